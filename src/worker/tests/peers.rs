//! The brokers, the databases and the connector runs of one worker process, with their faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::oracle::Oracle;
use super::topic::Topic;
use super::view::{LOCKED_SERVER, View};
use crate::config::{ConfigErrors, Connector, Environment, LoadedConnector, WorkerConfig};
use crate::model::finding::Finding;
use crate::model::{Fix, SlotView, SubmittedConfig};
use crate::ops::{ConnectorStatus, Monitor};
use crate::relay::{Failure, RunFailure};
use crate::sink::{BrokerError, BrokerErrorKind, ConfigRecord, ConfigTail, ConfigTopic};
use crate::worker::host::{CallError, WorkerHost};

/// The duration of a call. Whatever the previous call has caused happens before it ends.
pub(super) const LATENCY: Duration = Duration::from_millis(10);
/// The duration of a slow call.
const DELAY: Duration = Duration::from_secs(5);
/// The time that a connector takes to stop.
const DRAIN_TIME: Duration = Duration::from_millis(500);
const OFFSETS_TOPIC: &str = "offsets";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Unreadable,
    /// The brokers say that the topic does not exist.
    ReportedMissing,
    SlowRead,
    /// The last record is not readable yet, as behind an open transaction.
    StaleRead,
    RefusedWrite,
    /// Only the first record is written.
    PartialWrite,
    LostAcknowledgement,
    /// The records are written after the write has failed.
    LateWrite,
    ConnectWorker,
    UnknownGroup,
    SlowLogin,
    // The oracle does not allow for the remaining faults, so only scripts use them.
    DatabaseStarting,
    /// Another process reads the slot.
    ActiveSlot,
    DroppedSlot,
    FailedLoad,
    FatalError,
}

/// What the replicas share, and the record of what has happened.
#[derive(Default)]
pub(super) struct Cluster {
    pub(super) topic: Topic,
    /// The view of a reader that misses no record.
    pub(super) complete: View,
    history: Vec<(Instant, String)>,
    /// The index in the history of the first violation.
    violation: Option<usize>,
    /// The faults that have taken effect, and the milestones that have been reached.
    pub(super) reached: BTreeSet<String>,
}

impl Cluster {
    pub(super) fn new() -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            complete: View::new(),
            ..Self::default()
        }))
    }

    pub(super) fn append(&mut self, records: &[ConfigRecord]) -> i64 {
        let keys = Vec::from_iter(records.iter().map(|record| &record.key));
        self.log(format!("the topic stores {keys:?}"));

        let last = self.topic.append(records.to_vec());
        self.complete.extend(&self.topic.read(self.complete.end));
        last
    }

    fn log(&mut self, event: String) {
        self.history.push((Instant::now(), event));
    }

    pub(super) fn reach(&mut self, state: impl std::fmt::Debug) {
        self.reached.insert(format!("{state:?}"));
    }

    /// Prints the history up to the first violation, and panics, if there is one.
    pub(super) fn assert_no_violation(&self, subject: &str) {
        let Some(last) = self.violation else { return };
        for (time, event) in &self.history[..=last] {
            println!("{:>9.2?} {event}", *time - self.history[0].0);
        }
        panic!("{subject} breaks a rule: {}", self.history[last].1);
    }
}

pub(super) struct Peers {
    label: String,
    pub(super) cluster: Arc<Mutex<Cluster>>,
    pub(super) oracle: Mutex<Oracle>,
    pub(super) fault: Mutex<Option<Fault>>,
    pub(super) monitor: Monitor,
    pub(super) shutdown: CancellationToken,
    /// The name of each connector that has started, in order.
    pub(super) starts: Mutex<Vec<String>>,
    /// The number of reads of the config topic that have begun.
    pub(super) reads: Mutex<usize>,
}

impl Peers {
    pub(super) fn new(label: &str, cluster: &Arc<Mutex<Cluster>>) -> Arc<Self> {
        Arc::new(Self {
            label: label.to_owned(),
            cluster: Arc::clone(cluster),
            oracle: Mutex::new(Oracle::new()),
            fault: Mutex::default(),
            monitor: Monitor::new("test"),
            shutdown: CancellationToken::new(),
            starts: Mutex::default(),
            reads: Mutex::default(),
        })
    }

    pub(super) fn log(&self, event: impl std::fmt::Display) {
        self.cluster.lock().log(format!("{}: {event}", self.label));
    }

    /// Records the first violation, because tokio would swallow a panic in the worker's tasks.
    pub(super) fn judge(&self, check: impl FnOnce(&mut Oracle) -> anyhow::Result<()>) {
        let result = check(&mut self.oracle.lock());
        if let Err(violation) = result {
            self.log(violation);
            let cluster = &mut *self.cluster.lock();
            cluster.violation.get_or_insert(cluster.history.len() - 1);
        }
    }

    fn has(&self, fault: Fault) -> bool {
        let is_active = *self.fault.lock() == Some(fault);
        if is_active {
            self.cluster.lock().reach(fault);
        }
        is_active
    }

    fn fail_on(&self, fault: Fault) -> Result<(), BrokerError> {
        if self.has(fault) {
            return Err(BrokerError {
                kind: BrokerErrorKind::Unreachable,
                reasons: format!("{fault:?}"),
            });
        }
        Ok(())
    }
}

#[async_trait]
impl ConfigTopic for Peers {
    fn name(&self) -> &str {
        "configs"
    }

    fn group(&self) -> &str {
        "connect"
    }

    async fn read(&self, from: i64) -> Result<ConfigTail, BrokerError> {
        *self.reads.lock() += 1;
        sleep(LATENCY).await;
        self.judge(|oracle| oracle.check_settled(self.monitor.connector_names()));

        let mut tail = self.cluster.lock().topic.read(from);
        if self.has(Fault::ReportedMissing) {
            tail = Topic::default().read(from);
        }
        if from > 0 && self.has(Fault::StaleRead) {
            tail.end = tail.records.pop().map_or(tail.end, |(offset, _)| offset);
        }
        if self.has(Fault::SlowRead) {
            sleep(DELAY).await;
        }

        let result = self.fail_on(Fault::Unreadable).map(|()| tail);
        self.oracle.lock().record_read(result.as_ref().ok());
        result
    }

    async fn append(&self, records: Vec<ConfigRecord>) -> Result<i64, BrokerError> {
        self.judge(|oracle| oracle.check_append(&records));
        sleep(LATENCY).await;
        self.fail_on(Fault::RefusedWrite)?;

        if let Err(error) = self.fail_on(Fault::PartialWrite) {
            self.cluster.lock().append(&records[..1]);
            return Err(error);
        }
        if let Err(error) = self.fail_on(Fault::LateWrite) {
            let cluster = Arc::clone(&self.cluster);
            tokio::spawn(async move {
                sleep(DELAY).await;
                cluster.lock().append(&records);
            });
            return Err(error);
        }

        let offset = self.cluster.lock().append(&records);
        self.fail_on(Fault::LostAcknowledgement)?;
        self.oracle.lock().record_acknowledgement(&records, offset);
        Ok(offset)
    }

    async fn store_offsets(
        &self,
        topic: &str,
        records: Vec<ConfigRecord>,
    ) -> Result<(), BrokerError> {
        let result = self.fail_on(Fault::RefusedWrite);
        self.judge(|oracle| {
            anyhow::ensure!(topic == OFFSETS_TOPIC);
            oracle.check_offsets(&records, result.is_ok())
        });
        result
    }

    async fn check_retention(&self) -> Result<Option<Finding>, BrokerError> {
        Ok(None)
    }

    async fn is_connect_active(&self) -> Result<bool, BrokerError> {
        sleep(LATENCY).await;
        let is_active = self.has(Fault::ConnectWorker);
        let result = self.fail_on(Fault::UnknownGroup).map(|()| is_active);
        self.oracle.lock().record_group(matches!(result, Ok(false)));
        result
    }
}

#[async_trait]
impl WorkerHost for Peers {
    async fn load(
        &self,
        name: &str,
        submitted: &SubmittedConfig,
    ) -> Result<LoadedConnector, CallError<ConfigErrors>> {
        sleep(LATENCY).await;
        if self.has(Fault::FailedLoad) {
            return Err(CallError::Thread("no thread".to_owned()));
        }
        load_connector(name, submitted).map_err(CallError::Returned)
    }

    async fn log_in(&self, config: &Connector) -> Result<Option<SlotView>, CallError<Finding>> {
        if self.has(Fault::SlowLogin) {
            sleep(DELAY).await;
        }

        let fix = Fix::Do("repair the database".to_owned());
        if config.source().location().contains(LOCKED_SERVER) {
            return Err(CallError::Returned(Finding::error("login failed", fix)));
        }
        if self.has(Fault::DatabaseStarting) {
            return Err(CallError::Returned(Finding::wait("not listening", fix)));
        }

        let slot = SlotView {
            retained_wal: Some(500),
            active: self.has(Fault::ActiveSlot),
            ..SlotView::default()
        };
        Ok((!self.has(Fault::DroppedSlot)).then_some(slot))
    }

    async fn run(
        &self,
        config: Connector,
        status: ConnectorStatus,
        stop: CancellationToken,
    ) -> Result<(), RunFailure> {
        let name = &config.name;
        if self.has(Fault::FatalError) {
            let failure = Failure::Unusable("the slot is lost".to_owned());
            return Err(RunFailure::Stopped(failure));
        }

        self.log(format_args!("{name} starts"));
        self.starts.lock().push(name.clone());
        self.judge(|oracle| oracle.check_start(&config, &status));
        status.report_streaming(None);

        stop.cancelled().await;
        if !self.shutdown.is_cancelled() {
            self.judge(|oracle| oracle.check_stop(name));
        }

        sleep(DRAIN_TIME).await;
        self.log(format_args!("{name} has ended"));
        let mut oracle = self.oracle.lock();
        oracle.confirm(name);
        oracle.runs.remove(name);
        Ok(())
    }
}

pub(super) fn load_worker() -> WorkerConfig {
    let environment = Environment::from([
        ("CONFIG_STORAGE_TOPIC", "configs"),
        ("OFFSET_STORAGE_TOPIC", OFFSETS_TOPIC),
    ]);
    let worker = WorkerConfig::load(None, &[], &environment);
    worker.unwrap().unwrap()
}

/// Loads each configuration only once, because loading would dominate the seeds' time.
pub(super) fn load_connector(name: &str, submitted: &SubmittedConfig) -> LoadResult {
    static WORKER: LazyLock<WorkerConfig> = LazyLock::new(load_worker);
    static LOADED: Mutex<BTreeMap<(String, SubmittedConfig), LoadResult>> =
        Mutex::new(BTreeMap::new());

    let mut loaded = LOADED.lock();
    let entry = loaded.entry((name.to_owned(), submitted.clone()));
    let result = entry.or_insert_with(|| WORKER.load_connector(name, submitted));
    result.clone()
}

type LoadResult = Result<LoadedConnector, ConfigErrors>;
