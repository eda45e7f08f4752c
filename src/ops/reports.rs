//! What the replicas of a worker report on their connectors, so that all give the same answers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::clock;
use crate::model::{AdvertisedAddress, HostPort, host_name};

/// The age at which a report is void, because its replica would have repeated it.
const MAX_REPORT_AGE: Duration = Duration::from_secs(45);

/// A connector as one replica sees it. It is stored, so fields may be added but never renamed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ConnectorReport {
    pub(crate) worker_id: String,
    /// The offset of the configuration in the config topic, or `None` for a file.
    pub(crate) version: Option<i64>,
    pub(crate) involvement: Involvement,
    pub(crate) connector: ReportedState,
    /// `None` if the connector is stopped.
    pub(crate) task: Option<ReportedState>,
    /// The confirmed position in the WAL.
    pub(crate) lsn: Option<u64>,
    pub(crate) topics: Vec<String>,
}

/// A state in Kafka Connect's terms, such as `RUNNING`, and its reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReportedState {
    pub(crate) state: String,
    pub(crate) trace: Option<String>,
}

/// How much a replica has to do with a connector. The most involved one speaks for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Involvement {
    /// It stands by, or has shut down.
    Absent,
    Starting,
    /// It knows why it does not read: there is an error, a pause or a stop.
    Halted,
    Reading,
}

/// The reports of the other replicas. It stays empty without a status topic.
#[derive(Default)]
pub(crate) struct ReportBoard(Mutex<Board>);

#[derive(Default)]
struct Board {
    /// `None` without a status topic.
    advertised: Option<AdvertisedAddress>,
    listener: Option<SocketAddr>,
    /// The Unix time at which this replica started.
    started_at: Duration,
    /// The latest report on each connector unless it is this replica's, and the Unix time of its write.
    foreign: BTreeMap<String, (ConnectorReport, Duration)>,
    /// The topics that one version of each connector has used in any replica.
    topics: BTreeMap<String, (Option<i64>, BTreeSet<String>)>,
}

impl ReportBoard {
    pub(crate) fn enable(&self, advertised: AdvertisedAddress) {
        let mut board = self.0.lock();
        board.advertised = Some(advertised);
        board.started_at = clock::unix_time();
    }

    pub(super) fn set_listener(&self, address: SocketAddr) {
        self.0.lock().listener = Some(address);
    }

    /// Returns this replica's name among the others, if it has a status topic.
    pub(crate) fn worker_id(&self) -> Option<String> {
        let board = self.0.lock();
        let AdvertisedAddress { host, port } = board.advertised.clone()?;

        // Replicas in containers all listen on 0.0.0.0.
        let ip = board.listener.map(|address| address.ip());
        let ip = ip.filter(|ip| !ip.is_unspecified());
        let host = host.or(ip.map(|ip| ip.to_string()));
        let port = port.or(board.listener.map(|address| address.port()));
        let address = HostPort::new(&host.unwrap_or_else(host_name), port.unwrap_or_default());
        Some(address.to_string())
    }

    /// Records another replica's report and the Unix time of its write, or with `None`, that the
    /// latest record is no such report.
    pub(crate) fn set_foreign(&self, name: &str, report: Option<(ConnectorReport, Duration)>) {
        let mut board = self.0.lock();
        let Some((report, written_at)) = report else {
            board.foreign.remove(name);
            return;
        };

        let topics = (report.version, report.topics.iter().cloned().collect());
        board.topics.insert(name.to_owned(), topics);
        // The other replica's clock can be ahead.
        let written_at = written_at.min(clock::unix_time());
        board.foreign.insert(name.to_owned(), (report, written_at));
    }

    /// Returns whether a report has this replica's address, and was written before it started. If the
    /// author is still alive, it will repeat the report.
    pub(crate) fn may_be_predecessors(
        &self,
        report: &ConnectorReport,
        written_at: Duration,
    ) -> bool {
        let started_at = self.0.lock().started_at;
        written_at < started_at && self.worker_id().as_ref() == Some(&report.worker_id)
    }

    /// Returns whether another replica's report was written before this replica started.
    pub(super) fn predates_start(&self, name: &str) -> bool {
        let board = self.0.lock();
        let foreign = board.foreign.get(name);
        foreign.is_some_and(|(_, written_at)| *written_at < board.started_at)
    }

    /// Returns the report of another replica that is involved with this version of the connector.
    pub(crate) fn foreign(&self, name: &str, version: Option<i64>) -> Option<ConnectorReport> {
        let (report, written_at) = self.0.lock().foreign.get(name)?.clone();
        let is_current = report.version == version && is_recent(written_at);
        (is_current && report.involvement != Involvement::Absent).then_some(report)
    }

    /// Forgets the connectors that are gone.
    pub(crate) fn retain(&self, exists: impl Fn(&str) -> bool) {
        let mut board = self.0.lock();
        board
            .foreign
            .retain(|name, (_, written_at)| exists(name) || is_recent(*written_at));

        let Board {
            foreign, topics, ..
        } = &mut *board;
        topics.retain(|name, _| exists(name) || foreign.contains_key(name));
    }

    /// Adds the topics that the connector has used before it came to this replica.
    pub(super) fn complete_topics(&self, name: &str, report: &mut ConnectorReport) {
        let mut board = self.0.lock();
        let (version, topics) = board.topics.entry(name.to_owned()).or_default();
        if std::mem::replace(version, report.version) != report.version {
            topics.clear();
        }

        topics.extend(report.topics.drain(..));
        report.topics.extend(topics.iter().cloned());
    }

    pub(super) fn reset_topics(&self, name: &str) {
        self.0.lock().topics.remove(name);
    }
}

fn is_recent(written_at: Duration) -> bool {
    clock::unix_time().saturating_sub(written_at) < MAX_REPORT_AGE
}
