//! The small types that make up a connector's settings.

use std::path::PathBuf;
use std::time::Duration;

use crate::model::{HostPort, TableName, TopicName};

/// The settings of the HTTP listener for metrics and health checks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Http {
    /// The address or host name to listen on (`outboxd.http.host`, 127.0.0.1).
    pub host: String,
    /// The TCP port; 0 selects a free port (`outboxd.http.port`, 8080).
    pub port: u16,
    /// Whether remote clients may pause, resume and restart connectors (`outboxd.http.verbs`).
    pub verbs: bool,
}

impl Http {
    /// Returns the listener's address, as this host reaches it.
    pub(crate) fn local_address(&self) -> String {
        let address = HostPort::new(&self.host, self.port);
        address.into_local().to_string()
    }
}

/// The settings for heartbeat records and their action query (Debezium's `HeartbeatImpl`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    /// The interval between heartbeats (`heartbeat.interval.ms`).
    pub every: Duration,
    /// The heartbeat topic (`topic.heartbeat.prefix`, `topic.heartbeat.name`).
    pub topic: TopicName,
    /// The target partition. Kafka Connect uses partition 0; Debezium Server partitions by key.
    pub partition: Option<i32>,
    /// The statement to execute with each heartbeat (`heartbeat.action.query`).
    pub action: Option<String>,
}

/// Logging settings that apply unless `OUTBOXD_LOG` or `--log-format` overrides them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Log {
    /// The value of `quarkus.log.level`, mapped to an outboxd log level.
    pub level: &'static str,
    /// The value of `quarkus.log.console.json`.
    pub json: Option<bool>,
}

/// The location of Debezium's offsets (`offset.storage`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OffsetStore {
    /// A Kafka Connect worker's topic (`offset.storage.topic`, `offsets.storage.topic`).
    Topic(String),
    /// The offsets file of Debezium Server or a standalone worker (`offset.storage.file.filename`).
    File(PathBuf),
    /// Any other store, identified by its class name or a description.
    Elsewhere(String),
}

/// The configurable values of Debezium's context headers (`__debezium.context.*`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContextHeaders {
    /// `connectorLogicalName`: `topic.prefix`.
    pub logical_name: String,
}

impl ContextHeaders {
    /// The header names, in order (`ExtendedHeaders` in Debezium 3.4 and later).
    pub const NAMES: [&str; 4] = [
        "__debezium.context.connectorLogicalName",
        "__debezium.context.taskId",
        "__debezium.context.connectorName",
        "__debezium.context.runId",
    ];
}

/// The value of `outboxd.on.fatal`, which applies only to failures after the connector is ready to
/// stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnFatal {
    /// The process keeps running in the failed state and rechecks the cause every 30 s.
    Stay,
    /// The process exits with code 1.
    Exit,
}

/// The policy for events that can never be sent unchanged (`outboxd.poison.policy`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PoisonPolicy {
    /// The event blocks all later events until the cause is fixed.
    Stop,
    /// The event is sent to this topic together with the error (`outboxd.poison.topic`).
    DeadLetter(TopicName),
}

/// Limits on events in flight between the database and the broker (rule R5), and related timeouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeliveryOptions {
    /// The maximum number of events in flight (`max.queue.size`, 8192), within the connector's
    /// share of `outboxd.memory.budget.bytes`.
    pub max_queue_size: usize,
    /// The maximum number of bytes in flight (`max.queue.size.in.bytes`; absent or 0: 64 MiB),
    /// within the same share.
    pub max_queue_bytes: usize,
    /// The number of sent transactions that are recognised when the server resends them after a
    /// reconnect (`outboxd.resume.transactions`, 65,536; 0 for none; rule R4).
    pub resume_transactions: usize,
    /// The maximum wait for in-flight events on shutdown (`outboxd.shutdown.timeout.ms`, 10 s).
    pub shutdown_timeout: Duration,
    /// The maximum time by which events in flight may delay a database server's shutdown
    /// (`outboxd.server.shutdown.grace.ms`, 5 s; rule R11).
    pub server_shutdown_grace: Duration,
    /// The maximum time an event may remain unacknowledged before the connector is not ready
    /// (`outboxd.ready.max.unacknowledged.ms`, 10 s).
    pub ready_max_unacknowledged: Duration,
}

impl OffsetStore {
    /// The topic that is assumed when none is configured, taken from Kafka's sample configuration.
    pub(crate) const DEFAULT_TOPIC: &str = "connect-offsets";

    /// Returns the topic that stores the position of a change log, or for exactly-once delivery.
    pub(crate) fn position_topic(&self) -> &str {
        match self {
            Self::Topic(topic) => topic,
            Self::File(_) | Self::Elsewhere(_) => Self::DEFAULT_TOPIC,
        }
    }
}

/// The settings for reading SQL Server change tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeTables {
    /// The table that stores the delivered position (`outboxd.position.table`).
    pub kept_in: TableName,
    /// The starting point of a connector that has no stored position (`snapshot.mode`).
    pub first: FirstChange,
    /// The interval between polls for changes (`poll.interval.ms`).
    pub pause: Duration,
}

/// The `snapshot.mode` of a connector that reads change tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FirstChange {
    /// Start with the oldest available change.
    Oldest,
    /// Start with the first change made after startup.
    Next,
}
