//! Exchanges reports on the connectors with the other replicas, through the status topic.
//!
//! The latest report on a connector applies. A replica replaces another's only if it is more involved
//! or has just begun to read, and repeats its own so that it does not expire. This has a task of its
//! own, so a slow or denied topic delays nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::status_records::{decode, encode_connector, encode_task};
use crate::model::{AdvertisedAddress, scale_interval};
use crate::ops::{ConnectorReport, Involvement, Monitor, WorkerStatus};
use crate::sink::{BrokerError, BrokerErrorKind, StatusTopic};

const INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a report is repeated, with the current offset.
const REFRESH_INTERVAL: Duration = Duration::from_secs(15);
/// The age of the oldest record that is read. Older ones have been repeated, or are void.
const MAX_RECORD_AGE: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The interval after a denial, which the brokers log each time.
const DENIED_INTERVAL: Duration = Duration::from_secs(600);
/// The time by which the last reports can delay the exit.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// A connector's name and its report, or `None` if it has been deleted.
type ReportChange = (String, Option<ConnectorReport>);

/// The handle of the task that exchanges the reports.
pub(super) struct Reporter {
    may_write: Arc<AtomicBool>,
    stop: CancellationToken,
    finished: CancellationToken,
}

struct ReportExchange {
    topic: Arc<dyn StatusTopic>,
    monitor: Monitor,
    worker: WorkerStatus,
    /// The ID that marks this process's records. Several replicas can advertise one address.
    process: String,
    may_write: Arc<AtomicBool>,
    /// This replica's reports that no other has replaced, with the time of their last write.
    written: BTreeMap<String, (ConnectorReport, Instant)>,
    /// The connectors that this replica was reading at the last exchange.
    reading: BTreeSet<String>,
}

impl Reporter {
    pub(super) fn start(
        topic: Arc<dyn StatusTopic>,
        address: AdvertisedAddress,
        monitor: &Monitor,
    ) -> Self {
        let reporter = Self {
            may_write: Arc::default(),
            stop: CancellationToken::new(),
            finished: CancellationToken::new(),
        };
        let mut exchange = ReportExchange {
            topic,
            monitor: monitor.clone(),
            worker: monitor.enable_worker(),
            process: Uuid::new_v4().to_string(),
            may_write: Arc::clone(&reporter.may_write),
            written: BTreeMap::new(),
            reading: BTreeSet::new(),
        };
        exchange.worker.reports().enable(address);

        let stop = reporter.stop.clone();
        let finished = reporter.finished.clone().drop_guard();
        tokio::spawn(async move {
            let _finished = finished;
            stop.run_until_cancelled(exchange.run()).await;
            // Without these records, the reports expire instead.
            let _ = timeout(FINAL_WRITE_TIMEOUT, exchange.withdraw()).await;
        });
        reporter
    }

    /// Permits writes, which must not happen while a Kafka Connect worker may be active.
    pub(super) fn allow_writes(&self, may_write: bool) {
        self.may_write.store(may_write, Ordering::Relaxed);
    }

    /// Withdraws this replica's reports, and ends the task.
    pub(super) async fn finish(&self) {
        self.stop.cancel();
        self.finished.cancelled().await;
    }
}

impl ReportExchange {
    async fn run(&mut self) {
        let mut is_logged = false;
        loop {
            let outcome = self.exchange().await;
            let interval = match &outcome {
                Ok(()) => scale_interval(INTERVAL),
                Err(error) if error.kind == BrokerErrorKind::Refused => DENIED_INTERVAL,
                Err(_) => scale_interval(RETRY_INTERVAL),
            };
            match outcome {
                Ok(()) => is_logged = false,
                Err(error) if is_logged || error.kind == BrokerErrorKind::Refused => {
                    tracing::debug!("Cannot use the status topic: {error}");
                }
                Err(error) => {
                    is_logged = true;
                    tracing::info!(
                        "Cannot use the status topic, so the replicas' answers can differ: {error}"
                    );
                }
            }
            sleep(interval).await;
        }
    }

    async fn exchange(&mut self) -> Result<(), BrokerError> {
        // A worker without connectors causes no requests.
        if self.written.is_empty() && self.monitor.connector_names().is_empty() {
            return Ok(());
        }

        self.read().await?;
        let reports = self.monitor.own_reports();
        let board = self.worker.reports();
        board.retain(|name| reports.contains_key(name));

        let changes = self.find_changes(&reports);
        self.write(changes).await?;

        let reports = reports.into_iter();
        let reading = reports.filter(|(_, own)| own.involvement == Involvement::Reading);
        self.reading = reading.map(|(name, _)| name).collect();
        Ok(())
    }

    async fn read(&mut self) -> Result<(), BrokerError> {
        let records = self.topic.read_recent(MAX_RECORD_AGE).await?;
        let board = self.worker.reports();

        for (name, dated) in records.iter().filter_map(decode) {
            match dated {
                Some(dated) if dated.process.as_ref() == Some(&self.process) => {
                    let own = dated.report;
                    board.set_foreign(name, None);
                    // It can follow a record that another replica wrote at the same time.
                    if own.involvement == Involvement::Absent {
                        self.written.remove(name);
                    } else {
                        self.written.insert(name.to_owned(), (own, Instant::now()));
                    }
                }
                foreign => {
                    self.written.remove(name);
                    let foreign = foreign.map(|dated| {
                        let written_at = dated.written_at();
                        (dated.report, written_at)
                    });
                    let foreign = foreign.filter(|(report, written_at)| {
                        !board.may_be_predecessors(report, *written_at)
                    });
                    board.set_foreign(name, foreign);
                }
            }
        }
        Ok(())
    }

    fn find_changes(&self, reports: &BTreeMap<String, ConnectorReport>) -> Vec<ReportChange> {
        let due = reports.iter().filter(|(name, own)| self.is_due(name, own));
        let due = due.map(|(name, own)| (name.clone(), Some(own.clone())));
        let written = self.written.keys();
        let deleted = written.filter(|name| !reports.contains_key(*name));
        Vec::from_iter(due.chain(deleted.map(|name| (name.clone(), None))))
    }

    fn is_due(&self, name: &str, own: &ConnectorReport) -> bool {
        if let Some(foreign) = self.worker.reports().foreign(name, own.version) {
            // The other replica has lost the source, and may have died.
            let has_taken_over =
                own.involvement == Involvement::Reading && !self.reading.contains(name);
            return has_taken_over || own.involvement > foreign.involvement;
        }

        let is_involved = own.involvement != Involvement::Absent;
        match self.written.get(name) {
            Some((last, written_at)) => {
                let is_old = written_at.elapsed() >= scale_interval(REFRESH_INTERVAL);
                is_old || has_news(own, last)
            }
            None => is_involved,
        }
    }

    async fn write(&mut self, mut changes: Vec<ReportChange>) -> Result<(), BrokerError> {
        if changes.is_empty() || !self.may_write.load(Ordering::Relaxed) {
            return Ok(());
        }

        let mut records = Vec::new();
        for (name, report) in &mut changes {
            report.iter_mut().for_each(unassign_if_absent);
            let last = self.written.get(name).map(|(last, _)| last);
            let pair = report.as_ref().zip(last);
            if pair.is_none_or(|(report, last)| has_news(report, last)) {
                records.push(encode_task(name, report.as_ref()));
            }
            records.push(encode_connector(name, report.as_ref(), &self.process));
        }
        self.topic.write(records).await?;

        for (name, report) in changes {
            self.worker.reports().set_foreign(&name, None);
            match report.filter(|report| report.involvement != Involvement::Absent) {
                Some(report) => self.written.insert(name, (report, Instant::now())),
                None => self.written.remove(&name),
            };
        }
        Ok(())
    }

    /// Reports that this replica no longer runs its connectors.
    async fn withdraw(&mut self) -> Result<(), BrokerError> {
        let mut reports = self.monitor.own_reports();
        let withdraw = |name: &String| {
            let report = reports.remove(name).map(|report| ConnectorReport {
                involvement: Involvement::Absent,
                ..report
            });
            (name.clone(), report)
        };
        let changes = self.written.keys().map(withdraw).collect();
        self.write(changes).await
    }
}

/// Returns whether more has changed than the offset and the traces, which can do so every second.
fn has_news(report: &ConnectorReport, last: &ConnectorReport) -> bool {
    let task_state = |report: &ConnectorReport| Some(report.task.as_ref()?.state.clone());
    report.version != last.version
        || report.involvement != last.involvement
        || report.connector.state != last.connector.state
        || task_state(report) != task_state(last)
        || report.lsn.is_some() != last.lsn.is_some()
        || report.topics != last.topics
}

fn unassign_if_absent(report: &mut ConnectorReport) {
    if report.involvement == Involvement::Absent {
        for part in std::iter::once(&mut report.connector).chain(&mut report.task) {
            "UNASSIGNED".clone_into(&mut part.state);
            part.trace = None;
        }
    }
}
