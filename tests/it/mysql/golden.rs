//! Compares outboxd's records byte for byte with recordings of Debezium's MySQL connector.
//!
//! See `tests/data/golden/README.md`. `make golden CASE=name` runs one case and shows the
//! differences.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::sync::Mutex;

use crate::log::golden::avro;
use crate::log::golden::compare::{
    self, Actual, Expected, Outcome, RECORDED_REGISTRY, WORKER, now_millis,
};
use crate::log::golden::{golden_dir, run_concurrently, selected_cases};
use crate::support::mysql::{Database, Server, Session};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::registry::SchemaRegistry;
use crate::support::services::Services;
use crate::support::{eventually, topic};

const REPLACEMENT: &str = "transforms.outbox.route.topic.replacement";

#[tokio::test(flavor = "multi_thread")]
async fn output_matches_recordings() {
    let mut names = selected_cases("mysql");
    let server = Server::shared();
    names.retain(|name| Case::load(name).recording["not_on"][server.version()].is_null());
    // Names of databases are part of the output, so cases that share one run in turn.
    let lock = |name: &String| (Case::load(name).database().to_owned(), Mutex::new(()));
    let locks = Arc::new(BTreeMap::from_iter(names.iter().map(lock)));
    // Spreads those cases out, so that they do not all wait at the same time.
    names.sort_by_key(|name| Sha256::digest(name));
    let results = run_concurrently(names, move |name| {
        let locks = Arc::clone(&locks);
        async move {
            let case = Case::load(&name);
            let _guard = locks[case.database()].lock().await;
            case.replay().await
        }
    })
    .await;

    let count = results.len();
    let diffs: Vec<String> = (results.into_iter())
        .filter_map(|(name, result)| Some(format!("=== {name}\n{}", result.unwrap_or_else(Some)?)))
        .collect();
    println!("MySQL recordings: {} of {count} match", count - diffs.len());
    assert!(diffs.is_empty(), "{}", diffs.join("\n"));
}

/// A recording, without the faults of Debezium that it lists.
struct Case {
    recording: Value,
}

impl Case {
    fn load(name: &str) -> Self {
        let text = std::fs::read(golden_dir().join(format!("mysql/{name}.json"))).expect(name);
        let mut recording: Value = serde_json::from_slice(&text).expect(name);
        let mut records = list(&recording["records"]).to_vec();
        for fault in list(&recording["debezium_faults"]) {
            for index in list(&fault["records"]) {
                let record = &mut records[to_index(index)];
                assert!(
                    correct(record, fault),
                    "{name}: record {index} lacks {fault}"
                );
            }
        }
        if let Some(order) = recording["order"]["records"].as_array() {
            let record = |index: &Value| records[to_index(index)].clone();
            records = order.iter().map(record).collect();
        }
        let unsent = list(&recording["must_not_send"]);
        let records = records.into_iter().enumerate();
        let records = records.filter(|(index, _)| !unsent.contains(&json!(index)));
        let records: Vec<Value> = records.map(|(_, record)| record).collect();
        recording["records"] = records.into();
        if recording["refused"].is_string() {
            recording["outcome"] = json!("refused");
            recording["records"] = json!([]);
        }
        Self { recording }
    }

    fn database(&self) -> &str {
        self.recording["database"].as_str().unwrap_or("app")
    }

    /// Returns a server with the recorded options, and the version under test.
    fn server(&self) -> Server {
        let description = text(&self.recording["server"]);
        match description.split_once(' ') {
            None if description == "mariadb" => Server::shared_mariadb(),
            None => Server::shared(),
            // A start costs less than a shared server that is idle for the rest of the run.
            Some((_, arguments)) => {
                let mut server = Server::dedicated();
                for argument in arguments.split(' ') {
                    server = match argument {
                        "--" => server,
                        "--gtids" => server.gtids(),
                        option => server.option(option),
                    };
                }
                server.start()
            }
        }
    }

    /// Returns the recorded connector, which uses the fixture's name as a prefix for its topics.
    fn setup(&self, fixture: &Database, services: Services) -> Setup {
        let kafka = services.kafka.clone();
        let mut setup = fixture.minimal_setup(services);
        setup.worker = Some(WORKER.to_owned());
        // Handshakes would be a large part of a case, and the other tests use TLS.
        setup.set("database.ssl.mode", "disabled");
        setup.set(
            compare::VERSION_OPTION,
            compare::recorded_version(&self.recording),
        );
        let connector = &self.recording["connector"];
        for (key, value) in connector.as_object().expect("missing connector") {
            match text(value).strip_prefix(RECORDED_REGISTRY) {
                Some(path) => {
                    let registry = SchemaRegistry::shared();
                    setup.set(key, &format!("http://{}{path}", registry.address()));
                }
                None if key == "database.server.id" => {}
                None => setup.set(key, text(value)),
            }
        }
        let name = &fixture.name;
        let route = connector[REPLACEMENT].as_str();
        let route = route.unwrap_or("outbox.event.${routedByValue}");
        setup.set(REPLACEMENT, &format!("{name}.{route}"));
        setup.set("schema.history.internal.kafka.bootstrap.servers", &kafka);
        setup.set("schema.history.internal.kafka.topic", "history");
        setup
    }

    /// Runs the case, and returns its differences from the recording.
    async fn replay(&self) -> Option<String> {
        let fixture = Database::create(&self.server()).await;
        let services = Services::without_postgres();
        let run = Run {
            kafka: services.kafka.clone(),
            setup: self.setup(&fixture, services),
            fixture: &fixture,
        };
        let (name, prefix) = (self.database(), format!("{}.", fixture.name));
        let reset = format!("DROP DATABASE IF EXISTS {name}; DROP DATABASE IF EXISTS {name}2");
        (fixture.execute(&format!("{reset}; CREATE DATABASE {name}"))).await;
        for (topic, count) in self.recording["topics"]
            .as_object()
            .expect("missing topics")
        {
            let count = count.as_i64().unwrap().try_into().unwrap();
            topic::create(&run.kafka, &format!("{prefix}{topic}"), count).await;
        }
        self.execute(&fixture.server, "setup").await;

        let started = now_millis();
        let outcome = self
            .deliver(&run)
            .await
            .map_or(Outcome::Failed, |()| Outcome::Ok);
        let actual = Actual {
            outcome,
            time_range: started..=now_millis(),
            records: run.read_records(&prefix),
            log: run.setup.combined_log(),
        };
        fixture.execute(&reset).await;
        let diff = match self.recording["subjects"].is_object() {
            true => avro::find_difference(&self.recording, actual, &prefix).await,
            false => compare::difference(&Expected::from_recording(&self.recording), &actual),
        };
        Some(format!("{}\n{}", self.recording["description"], diff?))
    }

    /// Runs the statements and outboxd. Returns `None` if the connector fails.
    async fn deliver(&self, run: &Run<'_>) -> Option<()> {
        let server = &run.fixture.server;
        // A recorded failure comes after its records, so their number proves nothing.
        let is_ok = self.recording["outcome"] == "ok";
        let mut remaining = is_ok.then(|| list(&self.recording["records"]).len());
        let mut outboxd = run.start().await?;
        let mut session = self.execute(server, "statements").await;
        if self.recording["while_stopped"].is_array() {
            run.wait_for_delivery(&outboxd, &session, None).await?;
            let delivered = count_delivered(&outboxd).await;
            remaining = remaining.map(|count| count.saturating_sub(delivered));
            assert_eq!(outboxd.stop().await, 0);
            session = self.execute(server, "while_stopped").await;
            outboxd = run.start().await?;
        }
        (run.wait_for_delivery(&outboxd, &session, remaining)).await?;
        assert_eq!(outboxd.stop().await, 0);
        Some(())
    }

    /// Runs a list of statements in a new session.
    async fn execute(&self, server: &Server, field: &str) -> Session {
        let session = server.root().await;
        session.execute(&format!("USE {}", self.database())).await;
        for statement in list(&self.recording[field]) {
            session.execute(text(statement)).await;
        }
        session
    }
}

/// The connector of one case. Its methods return `None` if it fails.
struct Run<'a> {
    fixture: &'a Database,
    setup: Setup,
    kafka: String,
}

impl Run<'_> {
    /// Starts outboxd and waits for its snapshot, which must not see the later statements.
    async fn start(&self) -> Option<Outboxd> {
        let outboxd = self.setup.spawn();
        outboxd.expect_exit();
        let is_complete = |offset: Value| offset["snapshot"].is_null();
        let mut throttle = Throttle::new();
        wait_until(&outboxd, "the first position is stored", async |_| {
            throttle.is_due() && (self.fixture.stored_offset(&self.kafka)).is_some_and(is_complete)
        })
        .await?;
        Some(outboxd)
    }

    /// Waits until `count` events are delivered, or else until the binlog's end is stored, which
    /// takes longer. Each case ends with an event, so no unexpected one can follow.
    async fn wait_for_delivery(
        &self,
        outboxd: &Outboxd,
        session: &Session,
        count: Option<usize>,
    ) -> Option<()> {
        let (end, mut throttle) = (session.binlog_end().await, Throttle::new());
        wait_until(outboxd, "all events are delivered", async |it| {
            (count.is_some() && Some(count_delivered(it).await) == count)
                || (throttle.is_due() && self.fixture.has_stored(&self.kafka, &end))
        })
        .await
    }

    fn read_records(&self, prefix: &str) -> Vec<topic::Record> {
        let mut records = Vec::new();
        for name in topic::list(&self.kafka) {
            let Some(recorded_name) = name.strip_prefix(prefix) else {
                continue;
            };
            for mut record in topic::read_all(&self.kafka, &name) {
                recorded_name.clone_into(&mut record.topic);
                records.push(record);
            }
        }
        records.sort_by_key(|it| (it.topic.clone(), it.partition, it.offset));
        records
    }
}

/// Limits the reads of the offsets topic, each of which costs as much CPU time as ten other checks.
struct Throttle(usize);

impl Throttle {
    fn new() -> Self {
        Self(0)
    }

    fn is_due(&mut self) -> bool {
        self.0 += 1;
        self.0.is_multiple_of(12)
    }
}

/// Waits for a condition, and returns `None` if the connector fails first.
async fn wait_until(
    outboxd: &Outboxd,
    description: &str,
    mut condition: impl AsyncFnMut(&Outboxd) -> bool,
) -> Option<()> {
    eventually(description, async || {
        if outboxd.has_failed().await {
            return Some(None);
        }
        condition(outboxd).await.then_some(Some(()))
    })
    .await
}

async fn count_delivered(outboxd: &Outboxd) -> usize {
    let (_, metrics) = outboxd.get("/metrics").await;
    let lines = metrics.lines();
    let series = lines.filter(|line| line.starts_with("outboxd_events_delivered_total{"));
    let counts = series.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap());
    counts.sum()
}

/// Replaces the text that Debezium sent with the correct one, and returns whether it occurred.
fn correct(record: &mut Value, fault: &Value) -> bool {
    let replace = |field: &mut Value| {
        let bytes = field.as_str().map(|it| STANDARD.decode(it).unwrap());
        let recorded = bytes.and_then(|it| String::from_utf8(it).ok());
        let Some(recorded) = recorded.filter(|it| it.contains(text(&fault["sent"]))) else {
            return false;
        };
        let corrected = recorded.replace(text(&fault["sent"]), text(&fault["correct"]));
        *field = STANDARD.encode(corrected).into();
        true
    };
    let mut has_occurred = replace(&mut record["key"]) | replace(&mut record["value"]);
    for header in record["headers"].as_array_mut().unwrap() {
        has_occurred |= replace(&mut header["value"]);
    }
    has_occurred
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn to_index(value: &Value) -> usize {
    value.as_u64().unwrap().try_into().unwrap()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("the field should be a string")
}
