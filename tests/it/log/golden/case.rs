//! A recorded case, done again.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;

use super::compare::{Expected, Found, Outcome};
use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::services::Services;
use crate::support::{eventually, topic};

/// What the recorder's Connect worker had, where a case names no converters of its own.
pub const WORKER: &str = "key.converter=org.apache.kafka.connect.json.JsonConverter\n\
                      value.converter=org.apache.kafka.connect.json.JsonConverter\n";
const REPLACEMENT: &str = "transforms.outbox.route.topic.replacement";

/// A case with what Debezium made of it.
pub struct Case {
    recording: Value,
}

impl Case {
    pub fn load(name: &str) -> Self {
        let recordings = super::folder().join("recordings");
        Self::of_file(&recordings.join(format!("{name}.json")))
    }

    pub fn of_file(file: &Path) -> Self {
        let text = std::fs::read(file).unwrap_or_else(|error| panic!("{file:?}: {error}"));
        Self {
            recording: serde_json::from_slice(&text).expect("JSON"),
        }
    }

    /// Whether the converters were the worker's, see [`WORKER`].
    pub fn names_no_converter(&self) -> bool {
        let connector = &self.recording["connector"];
        ["key.converter", "value.converter"]
            .iter()
            .all(|converter| connector[converter].is_null())
    }

    /// Leaves the records of other topics out.
    pub fn keep_topics(&mut self, kept: impl Fn(&str) -> bool) {
        let records = self.recording["records"].as_array_mut().expect("records");
        records.retain(|record| record["topic"].as_str().is_some_and(&kept));
    }

    pub fn description(&self) -> &str {
        self.recording["description"].as_str().unwrap_or_default()
    }

    pub fn recorded(&self) -> Expected {
        Expected::of_recording(&self.recording)
    }

    /// Whether a prefix before the replacement makes all its topics its own: not where the
    /// regular expression need not match, or a further transform looks at the topic.
    pub fn has_topics_of_its_own(&self) -> bool {
        let connector = &self.recording["connector"];
        let regex = connector["transforms.outbox.route.topic.regex"].as_str();
        let transforms = connector["transforms"].as_str();
        matches!(transforms, Some("outbox" | "decode,outbox"))
            && matches!(regex, None | Some("(?<routedByValue>.*)" | "(.*)"))
    }

    /// Does it all with outboxd; what is in Kafka then.
    pub async fn run(&self) -> Found {
        let database = TestDatabase::empty(Services::shared()).await;
        let prefix = match self.has_topics_of_its_own() {
            true => format!("{}.", database.name),
            false => String::new(),
        };
        let setup = self.setup(&database, &prefix);
        self.run_with(&setup, &database, &prefix).await
    }

    /// The same with a configuration of one's own, which puts the prefix before all topics.
    pub async fn run_with(&self, setup: &Setup, database: &TestDatabase, prefix: &str) -> Found {
        let kafka = database.services.kafka.clone();
        for statement in self.statements("setup") {
            self.execute(database, statement).await;
        }
        if let Some(topics) = self.recording["topics"].as_object() {
            for (name, partitions) in topics {
                let partitions = partitions.as_i64().expect("a number").try_into().unwrap();
                topic::create(&kafka, &format!("{prefix}{name}"), partitions).await;
            }
        }
        let before = self.ends(&kafka, prefix);
        let started = now();
        let mut outboxd = setup.spawn();
        let mut outcome = eventually("it streams or fails", async || {
            outboxd
                .log()
                .contains("Streaming ")
                .then_some(Outcome::Ok)
                .or(failed(&mut outboxd))
        })
        .await;
        if outcome == Outcome::Ok {
            for statement in self.statements("statements") {
                self.execute(database, statement).await;
            }
            let end = database.wal_end().await;
            outcome = eventually("it is over", async || match failed(&mut outboxd) {
                Some(failed) => Some(failed),
                None => database.confirmed(&end).await.then_some(Outcome::Ok),
            })
            .await;
        }
        let took = started..=now();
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
        Found {
            outcome,
            records,
            took,
            log: outboxd.log(),
        }
    }

    /// Its topics that there are: all with its prefix, or, without one, those recorded.
    fn topics(&self, kafka: &str, prefix: &str) -> Vec<String> {
        let recorded = self.recorded().topics();
        let is_ours = |name: &String| match prefix {
            "" => recorded.contains(name),
            prefix => name.starts_with(prefix),
        };
        topic::all(kafka).into_iter().filter(is_ours).collect()
    }

    /// Where its topics end now.
    fn ends(&self, kafka: &str, prefix: &str) -> Vec<(String, usize)> {
        let topics = self.topics(kafka, prefix);
        let end = |name: String| {
            let end = topic::count(kafka, &name);
            (name, usize::try_from(end).expect("a count"))
        };
        topics.into_iter().map(end).collect()
    }

    fn setup(&self, database: &TestDatabase, prefix: &str) -> Setup {
        let mut setup = Setup::bare(database);
        setup.worker = Some(WORKER.to_owned());
        let connector = self.recording["connector"].as_object().expect("settings");
        for (key, value) in connector {
            let value = value.as_str().expect("a setting");
            match key.as_str() {
                "slot.name" => {}
                // One that is missing on purpose stays so.
                "publication.name" if connector["publication.autocreate.mode"] != "disabled" => {}
                _ => setup.set(key, value),
            }
        }
        let replacement = connector.get(REPLACEMENT).and_then(Value::as_str);
        let replacement = replacement.unwrap_or("outbox.event.${routedByValue}");
        setup.set(REPLACEMENT, &format!("{prefix}{replacement}"));
        setup
    }

    fn statements(&self, key: &str) -> &[Value] {
        self.recording[key].as_array().expect("a list")
    }

    /// A statement, or a list of them in one transaction. What failed at the recording has to
    /// fail again.
    async fn execute(&self, database: &TestDatabase, statement: &Value) {
        let sql = match statement {
            Value::Array(list) => {
                let list: Vec<&str> = list.iter().filter_map(Value::as_str).collect();
                format!("BEGIN;\n{};\nCOMMIT", list.join(";\n"))
            }
            text => text.as_str().expect("a statement").to_owned(),
        };
        let Err(error) = database.sql.batch_execute(&sql).await else {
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

fn failed(outboxd: &mut Outboxd) -> Option<Outcome> {
    let has_failed = outboxd.has_ended().is_some() || outboxd.log().contains("Failed.");
    has_failed.then_some(Outcome::Failed)
}

/// Milliseconds since 1970.
fn now() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("after 1970");
    since.as_millis().try_into().expect("a few centuries")
}
