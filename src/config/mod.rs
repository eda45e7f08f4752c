//! Loads a typed [`Config`] from files and command-line flags.
//!
//! Loading has two stages:
//!
//! 1. *Raw*: the connector's file (Kafka Connect JSON or `.properties`), the Connect worker's
//!    properties and `--set` are merged into one ordered map of strings, each with its [`Origin`].
//!    Config provider references (`${file:…}`, `${dir:…}`, `${env:…}`) are then expanded.
//! 2. *Resolved*: every key is looked up in [`OPTIONS`], and the strings are parsed into the types
//!    that the other modules use.
//!
//! All problems are reported together, each with its origin and a fix. Loading only reads files; it
//! never accesses the network.

mod check;
mod environment;
mod explain;
mod forms;
mod identity;
mod inputs;
mod limits;
mod load_all;
mod memory;
mod options;
mod origin;
mod provider;
mod raw;
mod reader;
mod reload;
mod report;
mod resolve;
mod source;
#[cfg(test)]
mod tests;
mod transforms;
mod worker_settings;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

pub use crate::source::poll::{Instances, OnRefusal, Polling};
pub use environment::{EnvFileError, Environment};
pub use explain::{ExplainedProperty, Explanation, explain, reference};
pub(crate) use explain::{FileExplanation, explain_file};
pub use forms::mentions_connector;
#[doc(hidden)] // public only for tests/fuzz
pub use forms::{parse_keys, properties};
pub(crate) use inputs::is_secret_override;
pub use options::{KnownOption, OPTIONS, PropertyStatus, Section, Status};
pub use origin::{Layer, Origin};
pub use report::{ConfigErrors, ConfigFinding};
pub(crate) use source::{PollConfig, RelayMode, Source};
// Aliases for the released names.
pub use self::DeliveryOptions as Delivery;
pub(crate) use load_all::check_conflicts;
pub use load_all::load_all;
pub use report::ConfigFinding as Finding;

use crate::model::{AvroConverter, AvroConverters, TableName, TopicName};
use crate::sink::{SinkOptions, TransactionOptions};
use crate::source::cosmos::CosmosOptions;
use crate::source::postgres::SourceOptions;
use crate::source::sqlserver::SqlServerOptions;
use crate::{convert, router};
use memory::MemorySettings;
use raw::RawConfig;
use reader::ConfigReader;
use report::ConfigReport;
use transforms::Transforms;

// Aliases for names from earlier releases.
#[doc(hidden)]
pub use self::{
    ExplainedProperty as Explained, LoadedConfig as Loaded, PropertyStatus as Standing,
    mentions_connector as names_a_connector, parse_keys as keys_of,
};

/// The configuration of one connector, validated as far as possible without a connection. The
/// variant depends on the source database.
#[derive(Clone)]
pub enum AnyConfig {
    /// A PostgreSQL connector.
    Postgres(Config),
    /// A SQL Server or Azure SQL connector.
    SqlServer(SqlServerConfig),
    /// A connector that polls a Cosmos DB container.
    Cosmos(CosmosConfig),
}

/// The configuration of a connector that polls a Cosmos DB container.
#[derive(Clone)]
pub struct CosmosConfig {
    /// The source settings.
    pub source: CosmosOptions,
    /// The polling settings.
    pub polling: Polling,
    /// The source-independent settings.
    pub common: Common,
}

/// The configuration of a SQL Server or Azure SQL connector.
#[derive(Clone)]
pub struct SqlServerConfig {
    /// The source settings.
    pub source: SqlServerOptions,
    /// The polling settings, or `None` to read the change tables.
    pub polling: Option<Polling>,
    /// The settings for reading change tables.
    pub changes: ChangeTables,
    /// The source-independent settings.
    pub common: Common,
}

/// The configuration of a PostgreSQL connector.
#[derive(Clone)]
pub struct Config {
    /// The source settings.
    pub source: SourceOptions,
    /// The polling settings, or `None` to read the WAL.
    pub polling: Option<Polling>,
    /// The minimum age of a record before its outbox row is deleted, or `None` to keep all rows
    /// (`outboxd.cleanup.after`).
    pub cleanup_after: Option<Duration>,
    /// The source-independent settings.
    pub common: Common,
}

/// The settings shared by connectors of every source.
#[derive(Clone)]
pub struct Common {
    /// The connector's name (`name`). Defaults to the file name without its extension.
    pub name: String,
    /// The connector's file, used in suggested commands.
    pub file: PathBuf,
    /// The Connect worker file, if any, used in suggested commands.
    pub worker: Option<PathBuf>,
    /// The event router's settings.
    pub router: router::Options,
    /// The transforms applied before and after the router.
    pub transforms: Arc<router::Chain>,
    /// The settings for expanding JSON payloads, if enabled (`table.expand.json.payload`).
    pub expansion: Option<convert::Expansion>,
    /// The settings for decoding logical decoding messages into event fields
    /// (`DecodeLogicalDecodingMessageContent`).
    pub decoding: convert::Expansion,
    /// The converters that serialise records. An Avro converter appears as JSON with schemas;
    /// [`Self::converters`] names the actual ones.
    pub convert: convert::Options,
    /// The values of Debezium's context headers, or `None` to omit them
    /// (`extended.headers.enabled`).
    pub context_headers: Option<ContextHeaders>,
    /// The logical name of the source (`topic.prefix`).
    pub topic_prefix: String,
    /// The destination of records.
    pub sink: SinkOptions,
    /// The limits on events in flight.
    pub delivery: DeliveryOptions,
    /// The action taken on a failure that needs manual intervention (`outboxd.on.fatal`; rule R9).
    pub on_fatal: OnFatal,
    /// Whether headers with a null value are sent. Debezium Server omits them
    /// (`KafkaChangeConsumer`).
    pub null_headers: bool,
    /// Whether events with a null value are sent. Debezium Server's Event Hubs sink omits them
    /// (`EventHubsChangeConsumer`).
    pub null_values: bool,
    /// Whether records carry their event's WAL position in headers (`outboxd.position.headers`).
    pub position_headers: bool,
    /// The heartbeat settings, or `None` if heartbeats are disabled (`heartbeat.interval.ms`).
    pub heartbeat: Option<Heartbeat>,
    /// The policy for poison events.
    pub poison: PoisonPolicy,
    /// The log level and format.
    pub log: Log,
    /// The location of Debezium's offsets, which `outboxd adopt` and exactly-once delivery use.
    pub offsets: OffsetStore,
    /// The metrics and health listener, or `None` with `outboxd.http.port=off`.
    pub http: Option<Http>,
    /// The connector's configured keys and values, as reported by the running process. Values that
    /// may contain secrets are replaced with `[hidden]`.
    pub settings: BTreeMap<String, String>,
}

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

/// The result of [`load`].
#[derive(Debug, Clone)]
pub struct LoadedConfig {
    /// The configuration.
    pub config: AnyConfig,
    /// Warnings about settings that do not have their expected effect, sorted by origin.
    pub warnings: Vec<ConfigFinding>,
}

/// Omits the values, because any of them may come from a config provider.
impl fmt::Debug for AnyConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyConfig").finish_non_exhaustive()
    }
}

/// Omits the values, like [`AnyConfig`].
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config").finish_non_exhaustive()
    }
}

impl OffsetStore {
    /// The topic that is assumed when none is configured, taken from Kafka's sample configuration.
    pub(crate) const DEFAULT_TOPIC: &str = "connect-offsets";

    /// Returns the topic that stores the position for exactly-once delivery.
    pub(crate) fn position_topic(&self) -> &str {
        match self {
            Self::Topic(topic) => topic,
            Self::File(_) | Self::Elsewhere(_) => Self::DEFAULT_TOPIC,
        }
    }
}

impl AnyConfig {
    /// Returns the PostgreSQL configuration, or `None` for another database.
    #[must_use]
    pub fn into_postgres(self) -> Option<Config> {
        match self {
            Self::Postgres(config) => Some(config),
            Self::SqlServer(_) => None,
            Self::Cosmos(_) => None,
        }
    }

    fn common_mut(&mut self) -> &mut Common {
        match self {
            Self::Postgres(config) => &mut config.common,
            Self::SqlServer(config) => &mut config.common,
            Self::Cosmos(config) => &mut config.common,
        }
    }
}

impl Deref for AnyConfig {
    type Target = Common;

    fn deref(&self) -> &Common {
        match self {
            Self::Postgres(config) => &config.common,
            Self::SqlServer(config) => &config.common,
            Self::Cosmos(config) => &config.common,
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

impl Deref for SqlServerConfig {
    type Target = Common;

    fn deref(&self) -> &Common {
        &self.common
    }
}

impl Deref for Config {
    type Target = Common;

    fn deref(&self) -> &Common {
        &self.common
    }
}

impl DerefMut for Config {
    fn deref_mut(&mut self) -> &mut Common {
        &mut self.common
    }
}

impl From<Config> for AnyConfig {
    fn from(config: Config) -> Self {
        Self::Postgres(config)
    }
}

impl Config {
    /// Returns the purpose and expiry time of each access token in use.
    pub fn token_expiries(&self) -> impl Iterator<Item = (&'static str, SystemTime)> {
        self.token_expiries_with(&self.source)
    }
}

impl Common {
    /// Returns whether the connector's configuration sets this key to a non-blank value.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        let value = self.settings.get(key);
        value.is_some_and(|value| !value.trim().is_empty())
    }

    /// Returns the settings for transactions if events are to be delivered exactly once.
    pub(crate) fn transactions(&self) -> Option<TransactionOptions> {
        match &self.sink {
            SinkOptions::Kafka(options) => options.transactions(),
            SinkOptions::ServiceBus(_) | SinkOptions::Stdout | SinkOptions::Null => None,
        }
    }

    /// Returns how long the transaction of a killed instance can hide records from readers.
    pub(crate) fn open_transaction_time(&self) -> Duration {
        self.transactions().map_or(Duration::ZERO, |it| it.timeout)
    }

    /// Returns a one-line description of the sink and its topics.
    pub(crate) fn destination(&self) -> String {
        let topics = self.transforms.describe_topics(&self.router.route);
        format!("{}, {topics}", self.sink)
    }

    /// Returns a one-line description of the converters in use.
    pub fn converters(&self) -> String {
        let convert::Options {
            key, value, header, ..
        } = &self.convert;
        let describe = |converter, avro: Option<&AvroConverter>| match avro {
            None => format!("{converter}"),
            Some(avro) if avro.is_delegate => format!("BinaryDataConverter (delegate: {avro})"),
            Some(avro) => avro.to_string(),
        };
        let key = describe(key, self.avro().key.as_deref());
        let value = describe(value, self.avro().value.as_deref());
        format!("key: {key}; value: {value}; headers: {header}")
    }

    /// Returns the Avro converters, which take precedence over those in [`Self::convert`].
    pub(crate) fn avro(&self) -> &AvroConverters {
        &self.transforms.avro
    }
}

/// Loads one connector from the Connect worker's file, the connector's file and the `--set`
/// arguments (`key=value`), in increasing order of precedence. `${env:NAME}` is looked up in
/// `environment`. An empty path selects a Debezium Server configured only by environment variables.
///
/// # Errors
/// Returns all problems together; see [`ConfigErrors`].
pub fn load(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
) -> Result<LoadedConfig, ConfigErrors> {
    let report = ConfigReport::default();
    load_into(connector, worker, overrides, environment, report)
}

/// Like [`load`], but refuses a value that cannot be verified instead of assuming it.
///
/// # Errors
/// Returns all problems together.
pub(crate) fn load_verified(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
) -> Result<LoadedConfig, ConfigErrors> {
    let report = ConfigReport::refusing_assumptions();
    load_into(connector, worker, overrides, environment, report)
}

fn load_into(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
    mut report: ConfigReport,
) -> Result<LoadedConfig, ConfigErrors> {
    let loaded = load_connector(connector, worker, overrides, environment, &mut report);
    let config = loaded.map(|(config, _)| config);
    let (config, warnings) = report.finish(config)?;
    Ok(LoadedConfig { config, warnings })
}

/// Runs both loading stages. Returns `None` only if a problem has been reported.
fn load_connector(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
    report: &mut ConfigReport,
) -> Option<(AnyConfig, MemorySettings)> {
    let raw = load_raw(connector, worker, overrides, environment, report)?;
    let config = resolve_raw(&raw, connector, worker, report).1?;
    let memory = MemorySettings::read(&mut ConfigReader::new(&raw, report))?;
    Some((config, memory))
}

/// Runs the second loading stage. The configuration is `None` only if a problem was reported.
fn resolve_raw(
    raw: &RawConfig,
    connector: &Path,
    worker: Option<&Path>,
    report: &mut ConfigReport,
) -> (Transforms, Option<AnyConfig>) {
    let transforms = Transforms::read(&mut ConfigReader::new(raw, report));
    let config = resolve::resolve(raw, &transforms, connector, worker, report);
    (transforms, config)
}

/// Runs the first loading stage, which collects the keys and values from all inputs.
fn load_raw(
    connector: &Path,
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
    report: &mut ConfigReport,
) -> Option<RawConfig> {
    let worker_file = worker.map(|worker| forms::worker(worker, environment, report));
    let input = forms::connector(connector, environment, report);
    // Command-line arguments take precedence over environment variables.
    let mut override_entries = inputs::read_variables(environment);
    override_entries.extend(inputs::read_overrides(overrides, report));
    // Stop if a file is unreadable; otherwise all of its keys would be reported as missing.
    let worker_file = match worker_file {
        Some(None) => return None,
        Some(input) => input,
        None => None,
    };
    let mut input = input?;
    let has_other_input = worker_file.is_some()
        || override_entries
            .iter()
            .any(|(key, _)| key == "topic.prefix");
    if input.connector.is_empty() && !has_other_input {
        let file = Origin::file(Layer::Connector, &connector.to_string_lossy().into());
        let remedy = "add the connector settings";
        report.problem(&file, "", "the file contains no settings", remedy);
        return None;
    }
    if let Some(worker_file) = worker_file {
        input.add_worker(worker_file);
    }
    input.add_variables(&override_entries, environment, report);
    let mut raw = RawConfig::merge(connector, input, override_entries, environment, report);
    provider::resolve(&mut raw, environment, report);
    raw::old_names::apply_debezium_aliases(&mut raw, report);
    raw::old_names::apply_cosmos_aliases(&mut raw);
    raw.report_invalid(report);
    worker_settings::warn_if_missing(&raw, report);
    Some(raw)
}
