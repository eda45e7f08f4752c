//! Runs a recorded case against outboxd.

use std::path::Path;

use serde_json::Value;

use super::compare::{
    Actual, Expected, Outcome, VERSION_OPTION, WORKER, now_millis, recorded_version,
};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::services::{Services, postgres_version};
use crate::support::{eventually, topic};

const REPLACEMENT: &str = "transforms.outbox.route.topic.replacement";

/// A test case and the records that Debezium produced for it.
pub struct Case {
    pub(super) recording: Value,
}

impl Case {
    pub fn load(name: &str) -> Self {
        let recordings = super::golden_dir().join("recordings");
        Self::from_file(&recordings.join(format!("{name}.json")))
    }

    pub fn from_file(file: &Path) -> Self {
        let text = std::fs::read(file).unwrap_or_else(|error| panic!("{file:?}: {error}"));
        Self {
            recording: serde_json::from_slice(&text).expect("the recording should be valid JSON"),
        }
    }

    /// Returns whether the server can run the case. Only a case that needs PostgreSQL 18 is
    /// recorded with it.
    pub fn is_supported_by_server(&self) -> bool {
        let version = self.recording["recorded_with"]["postgresql"].as_str();
        postgres_version() >= 18 || !version.is_some_and(|version| version.starts_with("18."))
    }

    pub fn description(&self) -> &str {
        self.recording["description"].as_str().unwrap_or_default()
    }

    pub fn recorded(&self) -> Expected {
        Expected::from_recording(&self.recording)
    }

    /// Returns whether prefixing the topic replacement isolates all of the case's topics. It does
    /// not if the regular expression might not match or if a later transform inspects the topic.
    pub fn has_isolated_topics(&self) -> bool {
        let connector = &self.recording["connector"];
        let regex = connector["transforms.outbox.route.topic.regex"].as_str();
        let transforms = connector["transforms"].as_str();
        matches!(transforms, Some("outbox" | "decode,outbox"))
            && matches!(regex, None | Some("(?<routedByValue>.*)" | "(.*)"))
    }

    /// Runs the case with outboxd and returns the records in Kafka.
    pub async fn run(&self) -> Actual {
        let database = TestDatabase::empty(Services::shared()).await;
        let prefix = match self.has_isolated_topics() {
            true => format!("{}.", database.name),
            false => String::new(),
        };
        let setup = self.setup(&database, &prefix);
        self.run_with(&setup, &database, &prefix).await
    }

    /// Runs the case with a custom configuration, which must add `prefix` to every topic.
    pub async fn run_with(&self, setup: &Setup, database: &TestDatabase, prefix: &str) -> Actual {
        let kafka = database.services.kafka.clone();
        for statement in self.statements("setup") {
            self.execute(database, statement).await;
        }
        if let Some(topics) = self.recording["topics"].as_object() {
            for (name, partitions) in topics {
                let partitions = partitions
                    .as_i64()
                    .expect("the partition count should be a number")
                    .try_into()
                    .unwrap();
                topic::create(&kafka, &format!("{prefix}{name}"), partitions).await;
            }
        }
        let before = self.record_counts(&kafka, prefix);
        let started = now_millis();
        let outboxd = setup.spawn();
        outboxd.expect_exit();
        let mut outcome = eventually("outboxd starts streaming or fails", async || {
            if outboxd.is_reading().await {
                return Some(Outcome::Ok);
            }
            outboxd.has_failed().await.then_some(Outcome::Failed)
        })
        .await;
        if outcome == Outcome::Ok {
            for statement in self.statements("statements") {
                self.execute(database, statement).await;
            }
            let end = database.wal_end().await;
            outcome = eventually("outboxd confirms all events or fails", async || {
                if outboxd.has_failed().await {
                    return Some(Outcome::Failed);
                }
                database.is_confirmed(&end).await.then_some(Outcome::Ok)
            })
            .await;
        }
        if outcome == Outcome::Failed && self.recording["outcome"] != "ok" {
            // If the broker is slow, outboxd reports the failure before the earlier events arrive.
            let total = |counts: &[(String, usize)]| counts.iter().map(|it| it.1).sum::<usize>();
            let expected = total(&before) + self.recording["records"].as_array().unwrap().len();
            eventually("the events before the failure arrive", async || {
                let has_exited = outboxd.exit_status().is_some();
                (has_exited || total(&self.record_counts(&kafka, prefix)) >= expected).then_some(())
            })
            .await;
        }
        let time_range = started..=now_millis();
        let mut records = Vec::new();
        for name in self.topics(&kafka, prefix) {
            let skip = before
                .iter()
                .find(|(known, _)| *known == name)
                .map_or(0, |(_, end)| *end);
            let recorded_name = name.strip_prefix(prefix).unwrap_or(&name).to_owned();
            for mut record in topic::read_all(&kafka, &name).split_off(skip) {
                record.topic.clone_from(&recorded_name);
                records.push(record);
            }
        }
        records.sort_by(|a, b| {
            (&a.topic, a.partition, a.offset).cmp(&(&b.topic, b.partition, b.offset))
        });
        Actual {
            outcome,
            records,
            time_range,
            log: outboxd.log(),
        }
    }

    /// Returns the existing topics that have the prefix, or the recorded topics if it is empty.
    fn topics(&self, kafka: &str, prefix: &str) -> Vec<String> {
        let recorded = self.recorded().topics();
        let belongs_to_case = |name: &String| match prefix {
            "" => recorded.contains(name),
            prefix => name.starts_with(prefix),
        };
        topic::list(kafka)
            .into_iter()
            .filter(belongs_to_case)
            .collect()
    }

    /// Returns the current record count of each of the case's topics.
    fn record_counts(&self, kafka: &str, prefix: &str) -> Vec<(String, usize)> {
        let topics = self.topics(kafka, prefix);
        let end = |name: String| {
            let end = topic::count(kafka, &name);
            (
                name,
                usize::try_from(end).expect("the count should be non-negative"),
            )
        };
        topics.into_iter().map(end).collect()
    }

    pub(super) fn setup(&self, database: &TestDatabase, prefix: &str) -> Setup {
        let replacement = self.recording["connector"][REPLACEMENT].as_str();
        let replacement = replacement.unwrap_or("outbox.event.${routedByValue}");

        let mut setup = self.recorded_setup(database);
        setup.set(REPLACEMENT, &format!("{prefix}{replacement}"));
        setup
    }

    /// Returns the recorded configuration for `database`, with its topics unchanged.
    pub(super) fn recorded_setup(&self, database: &TestDatabase) -> Setup {
        let mut setup = Setup::minimal(database);
        setup.worker = Some(WORKER.to_owned());
        // Handshakes would be a large part of a case, and the other tests use TLS.
        setup.set("database.sslmode", "disable");
        setup.set(VERSION_OPTION, recorded_version(&self.recording));
        setup.connector.remove("publication.autocreate.mode");
        let connector = self.recording["connector"]
            .as_object()
            .expect("the connector should be an object");
        let autocreate_mode = &self.recording["connector"]["publication.autocreate.mode"];
        for (key, value) in connector {
            let value = value.as_str().expect("each setting should be a string");
            match key.as_str() {
                "slot.name" => {}
                // Keep the name of a publication that is deliberately missing.
                "publication.name" if autocreate_mode != "disabled" => {}
                _ => setup.set(key, value),
            }
        }
        setup
    }

    fn statements(&self, key: &str) -> &[Value] {
        self.recording[key]
            .as_array()
            .expect("statements should be an array")
    }

    /// Executes a statement, or a list of statements in one transaction. Only errors that also
    /// occurred during the recording are accepted.
    async fn execute(&self, database: &TestDatabase, statement: &Value) {
        let sql = match statement {
            Value::Array(list) => {
                let list: Vec<&str> = list.iter().filter_map(Value::as_str).collect();
                format!("BEGIN;\n{};\nCOMMIT", list.join(";\n"))
            }
            text => text
                .as_str()
                .expect("each statement should be a string")
                .to_owned(),
        };
        let Err(error) = database.client.batch_execute(&sql).await else {
            return;
        };
        let message = error.as_db_error().map(|error| error.message().to_owned());
        let expected = self.recording["sql_errors"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        assert!(
            message.is_some_and(|message| expected.contains(&message.into())),
            "{error:?}: {sql}"
        );
        database.execute("ROLLBACK").await;
    }
}
