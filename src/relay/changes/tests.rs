//! Tests of the loop and the commands with an in-memory change log.

mod coverage;
mod gaps;
mod obstacles;
mod row_order;
mod snapshots;
mod stored_formats;
mod stores;

use std::future::pending;
use std::io::Write;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use super::{
    ChangeConfig, ChangeRelay, ChangeSkipError, ChangeSkipRequest, ChangeStatus, PositionSnapshot,
    check_changes, peek_pending_changes, skip_changes,
};
use crate::config::{self, Environment, Settings};
use crate::model::finding::Severity;
use crate::relay::delivery::testing::{ManualSink, TestRun, wait_for};
use crate::relay::error::{Failure, RunFailure};
use crate::relay::event::OwnedRecord;
use crate::relay::supervisor::{ProcessMode, RunContext, supervise};
use crate::source::changes::ChangeSource;
use crate::source::memory::changes::{MemoryLog, MemoryLogState, Offset, position, side_record};
use crate::source::memory::table;

const SETTINGS: &str = "
connector.class=io.debezium.connector.postgresql.PostgresConnector
database.hostname=unused
database.user=unused
database.dbname=unused
topic.prefix=test
table.include.list=public.outbox
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
value.converter=org.apache.kafka.connect.storage.StringConverter
outboxd.sink.type=null
";
/// An event with this ID gets a route that is invalid in a topic name.
const POISON: &str = "poison";

/// Returns an event whose payload is its ID.
fn event(id: &str) -> [String; 4] {
    let route = if id == POISON { "a b!" } else { "claim" };
    [id, route, "key", id].map(str::to_owned)
}

struct TestConnector {
    settings: Settings,
    log: MemoryLog,
    sink: ManualSink,
}

impl ChangeConfig for TestConnector {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn change_source(&self) -> Arc<dyn ChangeSource> {
        Arc::new(self.log.clone())
    }
}

impl TestConnector {
    /// Creates a log with these transactions of event IDs, and a sink that acknowledges everything.
    fn new(transactions: &[&[&'static str]]) -> Self {
        let mut file = tempfile::NamedTempFile::with_suffix(".properties").unwrap();
        file.write_all(SETTINGS.as_bytes()).unwrap();
        let loaded = config::load_connector(file.path(), None, &[], &Environment::default());
        let config = loaded.unwrap().config.into_postgres().unwrap();
        let (mut settings, sink) = (config.common, ManualSink::default());
        settings.sink = Arc::new(sink.clone());
        sink.acknowledge(usize::MAX);
        let log = MemoryLog {
            tables: config.source.options.tables,
            state: Default::default(),
        };
        let transactions = transactions
            .iter()
            .map(|ids| ids.iter().copied().map(event).collect());
        log.state
            .send_modify(|it| it.transactions.extend(transactions));
        Self {
            settings,
            log,
            sink,
        }
    }

    fn change(&self, change: impl FnOnce(&mut MemoryLogState)) {
        self.log.state.send_modify(change);
    }

    fn stored(&self) -> Option<usize> {
        self.log.state.borrow().stored
    }

    async fn run(&self, run: TestRun, script: impl Future<Output = ()>) -> Result<(), RunFailure> {
        let context = RunContext {
            config: &self.settings,
            stop: &run.stop,
            status: &run.status,
        };
        let reader = ChangeRelay::new(self.change_source(), context);
        let relay = Box::pin(supervise(reader, ProcessMode::Alone));
        run.drive(relay, script).await
    }

    async fn run_until_sent(&self, records: usize) {
        let script = self.sink.wait_for_records(records);
        self.run(TestRun::new(), script).await.unwrap();
    }

    async fn skip(&self, event: &str, commit: Option<&str>) -> Result<usize, ChangeSkipError> {
        let request = ChangeSkipRequest {
            table: None,
            events: vec![event.to_owned()],
            commit: commit.map(str::to_owned),
            reason: "test".to_owned(),
        };
        let run = TestRun::new();
        skip_changes(self, &run.stop, &run.status, request).await
    }
}

#[tokio::test]
async fn only_whole_acknowledged_transactions_are_stored() {
    for (acknowledged, stored) in [(0, 0), (1, 1), (2, 1), (3, 2)] {
        let connector = TestConnector::new(&[&["a"], &["b", "c"], &["d"]]);
        connector.sink.acknowledge(acknowledged);
        let run = TestRun::with_shutdown_timeout(Duration::ZERO);
        let script = connector.sink.wait_for_records(4);
        connector.run(run, script).await.unwrap();
        assert_eq!(connector.stored(), Some(stored), "{acknowledged}");
    }
}

#[tokio::test]
async fn stop_completes_the_open_transaction_and_restart_continues_after_it() {
    let connector = TestConnector::new(&[&["a", "b", "c"]]);
    connector.run_until_sent(1).await;
    assert_eq!(connector.stored(), Some(1));
    connector.change(|log| log.transactions.push(vec![event("d")]));
    connector.run_until_sent(4).await;
    assert_eq!(connector.sink.ids(), ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn position_advances_over_transactions_without_events() {
    let connector = TestConnector::new(&[&["a"], &[], &[]]);
    let script = wait_for(&connector.log.state, |log| log.stored == Some(3));
    connector.run(TestRun::new(), script).await.unwrap();
}

#[tokio::test]
async fn lost_connection_causes_no_duplicates_of_acknowledged_events() {
    for events_read in 0..4 {
        let connector = TestConnector::new(&[&["a"], &["b", "c"], &["d"]]);
        connector.change(|log| log.disconnect_at = Some(events_read));
        connector.run_until_sent(4).await;
        assert_eq!(connector.log.state.borrow().disconnect_at, None);
        assert_eq!(connector.sink.ids(), ["a", "b", "c", "d"], "{events_read}");
        assert_eq!(connector.stored(), Some(3));
    }
}

#[tokio::test]
async fn lost_connection_resends_unacknowledged_events() {
    let connector = TestConnector::new(&[&["a"], &["b", "c", "d"]]);
    connector.sink.acknowledge(2);
    connector.change(|log| log.disconnect_at = Some(3));
    let script = async {
        connector.sink.wait_for_records(4).await;
        connector.sink.acknowledge(usize::MAX);
    };
    connector.run(TestRun::new(), script).await.unwrap();
    assert_eq!(connector.sink.ids(), ["a", "b", "c", "c", "d"]);
    assert_eq!(connector.stored(), Some(2));
}

#[tokio::test(start_paused = true)]
async fn stream_is_closed_while_the_broker_holds_up_reading() {
    let mut connector = TestConnector::new(&[&["a"], &["b", "c"], &["d"]]);
    connector.settings.delivery.max_queue_size = 1;
    connector.sink.acknowledge(1);
    let script = async {
        wait_for(&connector.log.state, |log| log.closed_streams > 0).await;
        connector.sink.acknowledge(usize::MAX);
        connector.sink.wait_for_records(4).await;
    };
    connector.run(TestRun::new(), script).await.unwrap();
    assert_eq!(connector.sink.ids(), ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn standby_takes_over_at_the_other_instances_position() {
    let connector = TestConnector::new(&[&["a"], &["b"]]);
    connector.change(|log| log.is_claimed = true);
    let script = async {
        wait_for(&connector.log.state, |log| log.refused_claims >= 2).await;
        assert_eq!(connector.stored(), None);
        connector.change(|log| (log.stored, log.is_claimed) = (Some(1), false));
        connector.sink.wait_for_records(1).await;
    };
    connector.run(TestRun::new(), script).await.unwrap();
    assert_eq!(connector.sink.ids(), ["b"]);
}

#[tokio::test]
async fn removed_changes_fail_the_check_and_stop_delivery() {
    let connector = TestConnector::new(&[&["a"], &["b"]]);
    let severities = async || {
        Vec::from_iter(
            check_changes(&connector)
                .await
                .findings
                .iter()
                .map(|it| it.severity),
        )
    };
    assert_eq!(severities().await, [Severity::Ok]);
    connector.change(|log| (log.stored, log.removed) = (Some(0), 1));
    assert_eq!(severities().await, [Severity::Error]);
    let result = connector.run(TestRun::new(), pending()).await;
    assert!(matches!(
        result,
        Err(RunFailure::Preflight(Failure::Unfit(_)))
    ));
    assert_eq!(
        (connector.sink.ids().len(), connector.stored()),
        (0, Some(0))
    );
}

#[tokio::test]
async fn inspection_commands_see_the_pending_events_and_store_nothing() {
    let connector = TestConnector::new(&[&["a"], &["b", "c"]]);
    connector.change(|log| log.stored = Some(1));
    let mut peeked = Vec::new();
    let mut visit = |record: Result<OwnedRecord, String>, commit: Option<String>| {
        let payload = String::from_utf8(record.unwrap().value.unwrap()).unwrap();
        peeked.push(format!("{payload} at {}", commit.unwrap()));
        ControlFlow::Continue(())
    };
    peek_pending_changes(&connector, &mut visit).await.unwrap();
    assert_eq!(peeked, ["b at 2", "c at 2"]);

    let snapshot = PositionSnapshot::read(&connector).await.unwrap().unwrap();
    let mut events = Vec::new();
    let visit = |id: &[u8], _, is_pending| events.push((id.to_vec(), is_pending));
    assert_eq!(snapshot.for_each_event(visit).await.unwrap(), None);
    assert_eq!(events, [(b"b".to_vec(), true), (b"c".to_vec(), true)]);

    let status = ChangeStatus::read(&connector).await.unwrap();
    assert_eq!(
        (status.position, status.is_claimed),
        (Some(position(1)), Some(false))
    );
}

#[tokio::test]
async fn skip_omits_one_event_and_ends_with_its_transaction() {
    let connector = TestConnector::new(&[&["a", POISON, "b"], &["c", POISON]]);
    let ambiguous = connector.skip(POISON, None).await;
    assert!(matches!(
        ambiguous,
        Err(ChangeSkipError::Ambiguous { count: 2, .. })
    ));
    assert_eq!(connector.skip(POISON, Some("1")).await.unwrap(), 1);
    assert_eq!(connector.sink.ids(), ["a", "b"]);
    assert_eq!(connector.stored(), Some(1));
}

/// Returns an event that can be sent, but has the ID of the poison event.
fn valid_event_with_poison_id() -> [String; 4] {
    [POISON, "claim", "key", "valid"].map(str::to_owned)
}

#[tokio::test]
async fn skip_spares_the_same_id_in_another_transaction_or_table() {
    let connector = TestConnector::new(&[&[POISON]]);
    connector.change(|log| {
        log.transactions
            .insert(0, vec![valid_event_with_poison_id()])
    });

    let request = ChangeSkipRequest {
        table: Some("public.events".to_owned()),
        events: vec![POISON.to_owned()],
        commit: Some("2".to_owned()),
        reason: "test".to_owned(),
    };
    let run = TestRun::new();
    let result = skip_changes(&connector, &run.stop, &run.status, request).await;
    assert!(matches!(result, Err(ChangeSkipError::NotPending { .. })));

    assert_eq!(connector.skip(POISON, Some("2")).await.unwrap(), 1);
    assert_eq!(connector.sink.ids(), [POISON]);
}

#[tokio::test]
async fn skip_is_refused_if_its_transaction_has_the_id_twice() {
    let connector = TestConnector::new(&[&[POISON]]);
    connector.change(|log| log.transactions[0].push(valid_event_with_poison_id()));

    for commit in [None, Some("1")] {
        let result = connector.skip(POISON, commit).await;
        assert!(matches!(result, Err(ChangeSkipError::SharedId(_))));
    }
    assert_ne!(connector.stored(), Some(1));
}

#[tokio::test(start_paused = true)]
async fn skip_of_a_blocker_spares_a_later_event_with_its_id() {
    let connector = TestConnector::new(&[&[POISON, "a"]]);
    connector.change(|log| log.transactions[0].push(valid_event_with_poison_id()));
    let run = TestRun::new();
    let status = run.status.clone();

    let script = async {
        let mut checks = tokio::time::interval(Duration::from_millis(100));
        while status.blockers().is_empty() {
            checks.tick().await;
        }

        // The task that stores and answers skips does not run here.
        tokio::select! {
            biased;
            () = wait_for(&connector.log.state, |log| log.stored == Some(1)) => {}
            result = status.skip_blocker(POISON, "public.outbox", "test") => panic!("{result:?}"),
        }
    };
    connector.run(run, script).await.unwrap();
    assert_eq!(connector.sink.ids(), ["a", POISON]);
}
