//! Tests of the polling loop with an in-memory table and the null sink.

use std::io::Write;
use std::ops::ControlFlow;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::retention::preview_retention;
use super::{PollRelay, PolledOutboxes, discard_row, peek_pending_rows};
use crate::config::{self, Environment, PollConfig, PostgresSettings};
use crate::ops::{ConnectorInfo, Monitor, SkipRefusal};
use crate::relay::stop::Stop;
use crate::relay::supervisor::{ProcessMode, RunContext, supervise};
use crate::source::memory::{InjectedFault, MemorySource, Shape};

const SETTINGS: &str = "
connector.class=io.debezium.connector.postgresql.PostgresConnector
database.hostname=unused
database.user=unused
database.dbname=unused
table.include.list=public.outbox
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
outboxd.source.mode=poll
outboxd.poll.interval.ms=25
outboxd.sink.type=null
";
const ROUTE: &str = "claim";
/// A route that is invalid in a topic name, so the event is rejected.
const INVALID_ROUTE: &str = "not a topic!";

pub(in crate::relay) struct TestConnector {
    config: PostgresSettings,
    table: MemorySource,
}

impl TestConnector {
    fn new(settings: &[&str]) -> Self {
        let mut file = tempfile::NamedTempFile::with_suffix(".properties").unwrap();
        writeln!(file, "{SETTINGS}{}", settings.join("\n")).unwrap();
        let loaded =
            config::load_connector(file.path(), None, &[], &Environment::default()).unwrap();
        let config = loaded.config.into_postgres().unwrap();
        let table = MemorySource::new(config.source.tables.clone());
        Self { config, table }
    }

    /// Returns a connector whose table has a marked row for each ID and payload.
    pub(in crate::relay) fn with_marked_rows(rows: &[(&str, &str)]) -> Self {
        let connector = Self::new(&[]);
        for (id, payload) in rows {
            connector.table.insert(id, ROUTE, "a", payload);
            connector.table.set_marked(id, true);
        }
        connector
    }

    /// Inserts rows with descending IDs, cycling through three keys. Returns the IDs, which are
    /// also the payloads.
    fn insert_many(&self, count: usize) -> Vec<String> {
        let ids: Vec<String> = (0..count).rev().map(|n| format!("{n:05}")).collect();
        for (id, key) in ids.iter().zip(["a", "b", "c"].iter().cycle()) {
            self.table.insert(id, ROUTE, key, id);
        }
        ids
    }

    pub(in crate::relay) fn poll_config(&self) -> PollConfig<'_> {
        let polling = self.config.polling.as_ref().unwrap();
        PollConfig {
            common: &self.config,
            polling,
            mapping: &self.config.source.mapping,
            source: &self.table,
        }
    }

    /// Runs one instance until this many rows are marked, and returns the IDs of all marked rows.
    async fn run_until(&self, marked_count: usize) -> Vec<String> {
        let stop_token = CancellationToken::new();
        let context = RunContext {
            config: &self.config,
            stop: &Stop::new(stop_token.clone(), self.config.delivery.shutdown_timeout),
            status: &Monitor::new("test").connector(ConnectorInfo::named("test")),
        };
        let relay = supervise(
            PollRelay::new(self.poll_config(), context),
            ProcessMode::Alone,
        );
        let stop = async {
            // Ignore a timeout: the caller's assertions report the missing rows.
            let _ = tokio::time::timeout(
                Duration::from_secs(30),
                self.table.wait_for_marks(marked_count),
            )
            .await;
            stop_token.cancel();
        };
        let (result, ()) = tokio::join!(Box::pin(relay), stop);
        result.map(drop).unwrap();
        self.table.ids_marked()
    }
}

#[tokio::test]
async fn rows_are_read_once_and_marked_in_insertion_order() {
    for instances in ["single", "keys", "any"] {
        let connector = TestConnector::new(&[
            &format!("outboxd.poll.instances={instances}"),
            "max.queue.size=16",
        ]);
        let ids = connector.insert_many(200);
        assert_eq!(connector.run_until(200).await, ids, "{instances}");
        assert_eq!(connector.table.payloads_read(), ids, "{instances}");
    }
}

#[tokio::test]
async fn acknowledged_rows_are_marked_after_reconnect_without_resending() {
    let connector = TestConnector::new(&[]);
    let ids = connector.insert_many(10);
    connector.table.inject(InjectedFault::Disconnect);
    assert_eq!(connector.run_until(10).await, ids);
    assert_eq!(connector.table.payloads_read(), ids);
}

#[tokio::test]
async fn row_changed_in_flight_is_resent() {
    let connector = TestConnector::new(&[]);
    connector.table.insert("1", ROUTE, "a", "first");
    let (id, payload) = ("1".to_owned(), "corrected".to_owned());
    connector
        .table
        .inject(InjectedFault::Update { id, payload });
    assert_eq!(connector.run_until(1).await, ["1"]);
    assert_eq!(connector.table.payloads_read(), ["first", "corrected"]);
}

#[tokio::test]
async fn rejected_row_blocks_its_key_only_with_hold_policy() {
    for (policy, expected) in [("hold", &["b1", "b2"][..]), ("skip", &["b1", "a2", "b2"])] {
        // With one attempt the row is dead immediately; with more it waits for a retry.
        for attempts in [1, 10] {
            let connector = TestConnector::new(&[
                &format!("outboxd.poll.refused={policy}"),
                &format!("outboxd.poll.max.attempts={attempts}"),
            ]);
            connector.table.insert("a1", INVALID_ROUTE, "a", "");
            for (id, key) in [("b1", "b"), ("a2", "a"), ("b2", "b")] {
                connector.table.insert(id, ROUTE, key, "");
            }
            assert_eq!(
                connector.run_until(expected.len()).await,
                expected,
                "{policy}, {attempts}"
            );
        }
    }
}

#[tokio::test]
async fn dead_row_blocks_its_key_after_restart() {
    let connector = TestConnector::new(&["outboxd.poll.max.attempts=1"]);
    connector.table.insert("a1", INVALID_ROUTE, "a", "");
    connector.table.insert("b1", ROUTE, "b", "");
    connector.run_until(1).await;
    connector.table.insert("a2", ROUTE, "a", "");
    connector.table.insert("b2", ROUTE, "b", "");
    assert_eq!(connector.run_until(2).await, ["b1", "b2"]);
}

/// Unit tests have limits of 50 rejected rows and 100 dead keys.
#[tokio::test]
async fn rejected_and_dead_rows_beyond_the_limits_block_only_their_keys() {
    for (policy, attempts) in [("hold", 1), ("hold", 1000), ("skip", 1000)] {
        let connector = TestConnector::new(&[
            &format!("outboxd.poll.refused={policy}"),
            &format!("outboxd.poll.max.attempts={attempts}"),
            "max.queue.size=16",
        ]);
        let keys: Vec<String> = (0..160).map(|key| key.to_string()).collect();
        for key in &keys {
            connector
                .table
                .insert(&format!("bad{key}"), INVALID_ROUTE, key, "bad");
        }
        for key in &keys {
            connector.table.insert(key, ROUTE, key, "");
        }
        let mut expected = if policy == "skip" { keys } else { Vec::new() };
        expected.extend(connector.insert_many(20));
        assert_eq!(connector.run_until(expected.len()).await, expected);
        // A new instance starts with the dead keys that are in the table.
        connector.table.insert("last", ROUTE, "a", "");
        expected.push("last".to_owned());
        assert_eq!(connector.run_until(expected.len()).await, expected);
    }
}

#[tokio::test]
async fn peek_shows_each_pending_row_once_and_marks_none() {
    let connector =
        TestConnector::new(&["value.converter=org.apache.kafka.connect.storage.StringConverter"]);
    let ids = connector.insert_many(120);
    let mut payloads = Vec::new();
    let mut collect_payload = |record: Result<crate::relay::event::OwnedRecord, String>| {
        payloads.push(String::from_utf8(record.unwrap().value.unwrap()).unwrap());
        match payloads.len() > ids.len() {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    };
    peek_pending_rows(connector.poll_config(), &mut collect_payload)
        .await
        .unwrap();
    assert_eq!(payloads, ids);
    assert!(connector.table.ids_marked().is_empty());
}

#[tokio::test]
async fn preview_of_retention_counts_every_page_and_deletes_nothing() {
    let mut connector = TestConnector::new(&[]);
    connector.table = connector.table.with_shape(Shape {
        has_retention: true,
        ..Shape::default()
    });
    let ids = connector.insert_many(5);
    for id in &ids {
        connector.table.set_marked(id, true);
    }

    let findings = preview_retention(connector.poll_config()).await.unwrap();

    assert!(
        findings[0].what.contains("5 delivered rows"),
        "{findings:?}"
    );
    assert_eq!(connector.table.ids(true), ids);
}

#[tokio::test]
async fn skip_discards_a_row_only_if_no_other_has_its_id() {
    let connector = TestConnector::new(&[]);
    for (id, key) in [("shared", "a"), ("shared", "b"), ("unique", "c")] {
        connector.table.insert(id, ROUTE, key, "");
    }
    let outboxes = PolledOutboxes::open(connector.poll_config()).await.unwrap();

    // A table that is listed twice stands for two tables with the same IDs.
    for (id, table_count, expected) in [
        ("shared", 1, Err(SkipRefusal::SharedId)),
        ("unique", 2, Err(SkipRefusal::SharedId)),
        ("unique", 1, Ok(())),
        ("unique", 1, Err(SkipRefusal::NoRow)),
    ] {
        let tables = vec![outboxes.tables[0].clone(); table_count];
        let result = discard_row(&*outboxes.session, &tables, id, "test").await;
        assert_eq!(result, expected, "{id} in {table_count}");
    }
    assert_eq!(connector.table.ids(false), ["shared", "shared"]);
}
