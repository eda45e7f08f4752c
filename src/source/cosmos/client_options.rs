//! Options that control how a connector uses its account.

use std::path::PathBuf;

/// The options for connections, request units and the lease.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ClientOptions {
    /// The file with the only server certificate that is trusted (`outboxd.cosmos.certificate`).
    pub(crate) certificate: Option<PathBuf>,
    /// The container that stores the lease, if it is not that of the events
    /// (`outboxd.cosmos.lease.container`).
    pub(crate) lease_container: Option<String>,
    pub(crate) throughput: ThroughputControl,
}

/// The limits on request units (`azure.cosmos.throughputControl.*`). The lower limit applies.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct ThroughputControl {
    /// The limit in request units per second.
    pub(crate) target: Option<f64>,
    /// The limit as a fraction of the provisioned throughput.
    pub(crate) threshold: Option<f64>,
    /// The value of the priority header: `Low` or `High`.
    pub(crate) priority: Option<&'static str>,
}

impl ClientOptions {
    pub(crate) const CERTIFICATE: &str = "outboxd.cosmos.certificate";
    pub(crate) const LEASE_CONTAINER: &str = "outboxd.cosmos.lease.container";
}

impl ThroughputControl {
    pub(crate) const ENABLED: &str = "azure.cosmos.throughputControl.enabled";
    pub(crate) const TARGET: &str = "azure.cosmos.throughputControl.targetThroughput";
    pub(crate) const THRESHOLD: &str = "azure.cosmos.throughputControl.targetThroughputThreshold";
    pub(crate) const PRIORITY: &str = "azure.cosmos.throughputControl.priorityLevel";
}
