//! The released configuration types, which are exhaustive, and the functions that load them.

mod conversion;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::config::{
    self, ChangeTables, ConfigErrors, ConfigFinding, ContextHeaders, DeliveryOptions, Environment,
    Heartbeat, Http, Log, OffsetStore, OnFatal, PoisonPolicy, Polling, Settings,
};
use crate::sink::SinkOptions;
use crate::source::cosmos::CosmosOptions;
use crate::source::poll::PollSource;
use crate::source::postgres::SourceOptions;
use crate::source::sqlserver::SqlServerOptions;
use crate::{convert, router};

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
        Settings::from(&self.common).token_expiries_with(self.source.token_expiry())
    }
}

impl Common {
    /// Returns a one-line description of the converters in use.
    pub fn converters(&self) -> String {
        Settings::from(self).converters()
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
    let loaded = config::load_connector(connector, worker, overrides, environment)?;
    Ok(LoadedConfig {
        config: conversion::to_released(loaded.config)?,
        warnings: loaded.warnings,
    })
}

/// Loads one connector per file, as [`load`] does. Returns the configurations and their warnings.
/// Each connector's limits are lowered to its share of the memory budget.
///
/// # Errors
/// Returns the problems of all connectors, including conflicts between them.
pub fn load_all(
    connectors: &[PathBuf],
    worker: Option<&Path>,
    overrides: &[String],
    environment: &Environment,
) -> Result<(Vec<AnyConfig>, Vec<ConfigFinding>), ConfigErrors> {
    let (loaded, warnings) = config::load_connectors(connectors, worker, overrides, environment)?;
    let configs = loaded.into_iter().map(conversion::to_released);
    Ok((configs.collect::<Result<_, _>>()?, warnings))
}
