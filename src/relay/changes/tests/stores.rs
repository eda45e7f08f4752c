//! Tests of the position in the offsets topic, and of changes between the stores.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::time::sleep;

use super::{Offset, TestConnector, TestRun, event, side_record, wait_for};
use crate::config::OffsetStore;
use crate::model::finding::{Finding, Severity};
use crate::relay::changes::check_changes;
use crate::relay::delivery::testing::ManualSink;
use crate::relay::error::{Failure, RunFailure};
use crate::sink::TransactionSetupError::{self, Denied, Transient};
use crate::sink::{
    Capabilities, Endpoint, OffsetTopic, PositionTopic, Reports, SinkDriver, SinkError,
    SinkProducer, StoredValue,
};
use crate::source::changes::SideRecord;

#[derive(Debug, Default)]
struct TopicState {
    value: Option<Vec<u8>>,
    records: BTreeMap<SideRecord, Vec<u8>>,
    reads: usize,
    writes: usize,
    read_error: Option<TransactionSetupError>,
    write_error: Option<TransactionSetupError>,
    /// The number of reads that report the topic as missing.
    stale_reads: usize,
    is_stalled: bool,
}

impl TopicState {
    fn stored(&self) -> Option<usize> {
        let value = serde_json::from_slice(self.value.as_ref()?).unwrap();
        Offset::from_json(&value).map(|it| it.0)
    }
}

/// A sink with an offsets topic.
#[derive(Debug, Clone)]
struct Topic(ManualSink, watch::Sender<TopicState>);

impl SinkDriver for Topic {
    fn capabilities(&self) -> &'static Capabilities {
        self.0.capabilities()
    }

    fn endpoint(&self) -> Endpoint {
        self.0.endpoint()
    }

    fn signature(&self) -> String {
        self.0.signature()
    }

    fn open(&self, reports: Arc<Reports>) -> Result<Box<dyn SinkProducer>, SinkError> {
        self.0.open(reports)
    }

    fn offset_topic(&self, topic: PositionTopic) -> Option<Arc<dyn OffsetTopic>> {
        if let Some(record) = side_record(&topic.key) {
            return Some(Arc::new(Beside(self.1.clone(), record)));
        }
        assert!(topic.key.ends_with(br#"",{"server":"test"}]"#));
        Some(Arc::new(self.clone()))
    }
}

/// A record beside the position.
struct Beside(watch::Sender<TopicState>, SideRecord);

#[async_trait]
impl OffsetTopic for Beside {
    async fn read(&self) -> Result<Option<StoredValue>, TransactionSetupError> {
        let value = self.0.borrow().records.get(&self.1).cloned();
        Ok(Some(StoredValue {
            partition: 0,
            value,
        }))
    }

    async fn prepare(&self) -> Result<Option<Finding>, TransactionSetupError> {
        Ok(None)
    }

    async fn write(&self, value: Vec<u8>) -> Result<(), TransactionSetupError> {
        self.0
            .send_modify(|state| drop(state.records.insert(self.1, value)));
        Ok(())
    }
}

#[async_trait]
impl OffsetTopic for Topic {
    async fn read(&self) -> Result<Option<StoredValue>, TransactionSetupError> {
        self.1.send_modify(|it| it.reads += 1);
        let state = self.1.borrow();
        let (partition, value) = (0, state.value.clone());
        let stored = (state.reads > state.stale_reads).then_some(StoredValue { partition, value });
        state.read_error.clone().map_or(Ok(stored), Err)
    }

    async fn prepare(&self) -> Result<Option<Finding>, TransactionSetupError> {
        Ok(None)
    }

    async fn write(&self, value: Vec<u8>) -> Result<(), TransactionSetupError> {
        self.1.send_modify(|it| it.writes += 1);
        wait_for(&self.1, |it| !it.is_stalled).await;
        let error = self.1.borrow().write_error.clone();
        error.map_or(Ok(()), Err)?;
        self.1.send_modify(|it| it.value = Some(value));
        Ok(())
    }
}

/// Returns a connector that stores its position in the topic, and would start after its events if
/// it had none.
fn with_topic(stored: Option<usize>) -> (TestConnector, watch::Sender<TopicState>) {
    let mut connector = TestConnector::new(&[&["a"], &["b"]]);
    let topic = watch::Sender::new(TopicState {
        value: stored.map(|it| Offset(it, false).to_json().to_string().into()),
        ..TopicState::default()
    });
    connector.settings.sink = Arc::new(Topic(connector.sink.clone(), topic.clone()));
    connector.change(|log| {
        (log.uses_topic, log.starts_with_snapshot) = (true, true);
        log.deleted = vec!["a".to_owned(), "b".to_owned(), "c".to_owned()];
    });
    (connector, topic)
}

#[tokio::test]
async fn topic_gets_only_acknowledged_positions() {
    for acknowledged in 0..3 {
        let (connector, topic) = with_topic(Some(0));
        connector.sink.acknowledge(acknowledged);
        let run = TestRun::with_shutdown_timeout(Duration::ZERO);
        let script = connector.sink.wait_for_records(2);
        connector.run(run, script).await.unwrap();
        assert_eq!(topic.borrow().stored(), Some(acknowledged));
        assert_eq!(connector.stored(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn unreadable_or_seemingly_missing_topic_is_no_first_start() {
    let errors = [Transient("down".into()), Denied("no; fix".into())];
    for error in errors.map(Some).into_iter().chain([None]) {
        let (connector, topic) = with_topic(Some(1));
        topic.send_modify(|it| (it.stale_reads, it.read_error) = (1, error));
        let script = async {
            wait_for(&topic, |it| it.reads >= 3).await;
            topic.send_modify(|it| it.read_error = None);
            connector.sink.wait_for_records(1).await;
        };
        connector.run(TestRun::new(), script).await.unwrap();
        assert_eq!(connector.sink.ids(), ["b"]);
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_sent_before_the_topic_has_accepted_a_write() {
    let (connector, topic) = with_topic(Some(0));
    topic.send_modify(|it| it.write_error = Some(Denied("no; fix".into())));
    let script = wait_for(&topic, |it| it.writes >= 3);
    connector.run(TestRun::new(), script).await.unwrap();
    assert_eq!(connector.sink.ids().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn slow_or_failing_write_does_not_hold_up_delivery() {
    for is_stalled in [true, false] {
        let (connector, topic) = with_topic(Some(0));
        let error = (!is_stalled).then(|| Transient("down".into()));
        let script = async {
            connector.sink.wait_for_records(2).await;
            topic.send_modify(|it| (it.is_stalled, it.write_error) = (is_stalled, error));
            wait_for(&topic, |it| it.writes >= 2).await;
            connector.change(|log| log.transactions.push(vec![event("c")]));
            connector.sink.wait_for_records(3).await;
            assert_eq!(topic.borrow().stored(), Some(0));
            topic.send_modify(|it| (it.is_stalled, it.write_error) = (false, None));
            wait_for(&topic, |it| it.stored() == Some(3)).await;
        };
        connector.run(TestRun::new(), script).await.unwrap();
        assert_eq!(connector.sink.ids(), ["a", "b", "c"]);
    }
}

#[tokio::test(start_paused = true)]
async fn position_without_events_is_stored_rarely_and_at_the_stop() {
    let (connector, topic) = with_topic(Some(2));
    let script = async {
        for _ in 0..50 {
            connector.change(|log| log.transactions.push(Vec::new()));
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(topic.borrow().writes, 1);
    };
    connector.run(TestRun::new(), script).await.unwrap();
    assert_eq!(topic.borrow().stored(), Some(52));
}

#[tokio::test(start_paused = true)]
async fn running_connector_restores_a_position_that_the_topic_has_lost() {
    let (connector, topic) = with_topic(Some(0));
    let script = async {
        wait_for(&topic, |it| it.stored() == Some(2)).await;
        topic.send_modify(|it| it.value = None);
        connector.change(|log| {
            log.disconnect_at = Some(2);
            log.transactions.push(vec![event("c")]);
        });
        connector.sink.wait_for_records(3).await;
    };
    connector.run(TestRun::new(), script).await.unwrap();
    assert_eq!(connector.sink.ids(), ["a", "b", "c"]);
    assert_eq!(topic.borrow().stored(), Some(3));
}

#[tokio::test(start_paused = true)]
async fn empty_store_continues_from_the_other_one() {
    let (connector, topic) = with_topic(None);
    connector.change(|log| log.stored = Some(1));
    connector.run_until_sent(1).await;
    assert_eq!(topic.borrow().stored(), Some(2));

    connector.change(|log| {
        (log.uses_topic, log.stored) = (false, None);
        log.transactions.push(vec![event("c")]);
    });
    let reads = topic.borrow().reads;
    topic.send_modify(|it| it.read_error = Some(Transient("down".into())));
    let script = async {
        wait_for(&topic, |it| it.reads >= reads + 2).await;
        topic.send_modify(|it| it.read_error = None);
        connector.sink.wait_for_records(2).await;
    };
    connector.run(TestRun::new(), script).await.unwrap();
    assert_eq!(connector.sink.ids(), ["b", "c"]);
    assert_eq!(connector.stored(), Some(3));
}

#[tokio::test(start_paused = true)]
async fn gaps_and_their_closures_move_to_the_other_store() {
    for starts_in_topic in [true, false] {
        let (connector, _topic) = with_topic(None);
        connector.change(|log| {
            log.uses_topic = starts_in_topic;
            log.starts_with_snapshot = false;
            log.obstacles = [(0, "damaged"), (1, "unknown")].into();
        });
        connector.skip_place("0").await.unwrap();
        connector.skip_place("1").await.unwrap();
        let gaps = connector.gaps().await.open;
        assert!(connector.dismiss(gaps[0].id).await);

        connector.change(|log| {
            log.uses_topic = !starts_in_topic;
            log.transactions.push(vec![event("c")]);
        });
        connector.run_until_sent(3).await;
        assert_eq!(connector.gaps().await.open, gaps[1..]);
    }
}

#[tokio::test]
async fn sink_without_offsets_topic_needs_a_table() {
    let connector = TestConnector::new(&[&["a"]]);
    connector.change(|log| log.uses_topic = true);
    let findings = check_changes(&connector).await.findings;
    assert!(matches!(&findings[..], [it] if it.to_string().contains("outboxd.position.table")));
    let result = connector.run(TestRun::new(), pending()).await;
    assert!(matches!(
        result,
        Err(RunFailure::Preflight(Failure::Unfit(_)))
    ));
}

#[tokio::test]
async fn check_reports_an_unread_offsets_file_and_a_namesake() {
    let worst = async |connector: &TestConnector| {
        let findings = check_changes(connector).await.findings;
        findings.iter().map(|it| it.severity).max().unwrap()
    };
    let (mut connector, topic) = with_topic(None);
    assert_eq!(worst(&connector).await, Severity::Ok);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("offsets.dat");
    connector.settings.worker_offsets = OffsetStore::File(file.clone());
    assert_eq!(worst(&connector).await, Severity::Warning);
    std::fs::write(&file, "damaged").unwrap();
    assert_eq!(worst(&connector).await, Severity::Wait);

    for (location, severity) in [
        ("an in-memory log", Severity::Ok),
        ("another", Severity::Warning),
    ] {
        let mut offset = Offset(1, false).to_json();
        offset["outboxd_source"] = location.into();
        topic.send_modify(|it| it.value = Some(offset.to_string().into()));
        assert_eq!(worst(&connector).await, severity);
    }
}
