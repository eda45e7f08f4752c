//! The settings of one connector, as the core uses them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::{
    ChangeTables, ContextHeaders, DeliveryOptions, Heartbeat, Http, Log, OffsetStore, OnFatal,
    PoisonPolicy,
};
use crate::model::{AvroConverter, AvroConverters};
use crate::sink::{SinkDriver, TransactionOptions};
use crate::source::cosmos::CosmosOptions;
use crate::source::poll::Polling;
use crate::source::postgres::SourceOptions;
use crate::source::sqlserver::SqlServerOptions;
use crate::{convert, router};

/// The configuration of one connector, validated as far as possible without a connection. The
/// variant depends on the source database.
#[derive(Clone)]
pub(crate) enum Connector {
    /// A PostgreSQL connector.
    Postgres(PostgresSettings),
    /// A SQL Server or Azure SQL connector.
    SqlServer(SqlServerSettings),
    /// A connector that polls a Cosmos DB container.
    Cosmos(CosmosSettings),
}

/// The configuration of a connector that polls a Cosmos DB container.
#[derive(Clone)]
pub(crate) struct CosmosSettings {
    /// The source settings.
    pub(crate) source: CosmosOptions,
    /// The polling settings.
    pub(crate) polling: Polling,
    /// The source-independent settings.
    pub(crate) common: Settings,
}

/// The configuration of a SQL Server or Azure SQL connector.
#[derive(Clone)]
pub(crate) struct SqlServerSettings {
    /// The source settings.
    pub(crate) source: SqlServerOptions,
    /// The polling settings, or `None` to read the change tables.
    pub(crate) polling: Option<Polling>,
    /// The settings for reading change tables.
    pub(crate) changes: ChangeTables,
    /// The source-independent settings.
    pub(crate) common: Settings,
}

/// The configuration of a PostgreSQL connector.
#[derive(Clone)]
pub(crate) struct PostgresSettings {
    /// The source settings.
    pub(crate) source: SourceOptions,
    /// The polling settings, or `None` to read the WAL.
    pub(crate) polling: Option<Polling>,
    /// The minimum age of a record before its outbox row is deleted, or `None` to keep all rows
    /// (`outboxd.cleanup.after`).
    pub(crate) cleanup_after: Option<Duration>,
    /// The source-independent settings.
    pub(crate) common: Settings,
}

/// The settings shared by connectors of every source.
#[derive(Clone)]
pub(crate) struct Settings {
    /// The connector's name (`name`). Defaults to the file name without its extension.
    pub(crate) name: String,
    /// The connector's file, used in suggested commands.
    pub(crate) file: PathBuf,
    /// The Connect worker file, if any, used in suggested commands.
    pub(crate) worker: Option<PathBuf>,
    /// The event router's settings.
    pub(crate) router: router::Options,
    /// The transforms applied before and after the router.
    pub(crate) transforms: Arc<router::Chain>,
    /// The settings for expanding JSON payloads, if enabled (`table.expand.json.payload`).
    pub(crate) expansion: Option<convert::Expansion>,
    /// The settings for decoding logical decoding messages into event fields
    /// (`DecodeLogicalDecodingMessageContent`).
    pub(crate) decoding: convert::Expansion,
    /// The converters that serialise records. An Avro converter appears as JSON with schemas;
    /// [`Self::converters`] names the actual ones.
    pub(crate) convert: convert::Options,
    /// The values of Debezium's context headers, or `None` to omit them
    /// (`extended.headers.enabled`).
    pub(crate) context_headers: Option<ContextHeaders>,
    /// The logical name of the source (`topic.prefix`).
    pub(crate) topic_prefix: String,
    /// The destination of records.
    pub(crate) sink: Arc<dyn SinkDriver>,
    /// The settings for transactions, if events are to be delivered exactly once.
    pub(crate) transactions: Option<TransactionOptions>,
    /// The limits on events in flight.
    pub(crate) delivery: DeliveryOptions,
    /// The action taken on a failure that needs manual intervention (`outboxd.on.fatal`; rule R9).
    pub(crate) on_fatal: OnFatal,
    /// Whether headers with a null value are sent. Debezium Server omits them
    /// (`KafkaChangeConsumer`).
    pub(crate) null_headers: bool,
    /// Whether events with a null value are sent. Debezium Server's Event Hubs sink omits them
    /// (`EventHubsChangeConsumer`).
    pub(crate) null_values: bool,
    /// Whether records carry their event's WAL position in headers (`outboxd.position.headers`).
    pub(crate) position_headers: bool,
    /// The heartbeat settings, or `None` if heartbeats are disabled (`heartbeat.interval.ms`).
    pub(crate) heartbeat: Option<Heartbeat>,
    /// The policy for poison events.
    pub(crate) poison: PoisonPolicy,
    /// The log level and format.
    pub(crate) log: Log,
    /// The location of Debezium's offsets, which `outboxd adopt` and exactly-once delivery use.
    pub(crate) offsets: OffsetStore,
    /// The metrics and health listener, or `None` with `outboxd.http.port=off`.
    pub(crate) http: Option<Http>,
    /// The connector's configured keys and values, as reported by the running process. Values that
    /// may contain secrets are replaced with `[hidden]`.
    pub(crate) settings: BTreeMap<String, String>,
}

/// Omits the values, because any of them may come from a config provider.
impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").finish_non_exhaustive()
    }
}

/// Omits the values, like [`Connector`].
impl fmt::Debug for PostgresSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PostgresSettings").finish_non_exhaustive()
    }
}

impl Connector {
    /// Returns the PostgreSQL configuration, or `None` for another database.
    #[cfg(test)]
    pub(crate) fn into_postgres(self) -> Option<PostgresSettings> {
        match self {
            Self::Postgres(config) => Some(config),
            _ => None,
        }
    }

    pub(super) fn common_mut(&mut self) -> &mut Settings {
        match self {
            Self::Postgres(config) => &mut config.common,
            Self::SqlServer(config) => &mut config.common,
            Self::Cosmos(config) => &mut config.common,
        }
    }
}

impl Deref for Connector {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        match self {
            Self::Postgres(config) => &config.common,
            Self::SqlServer(config) => &config.common,
            Self::Cosmos(config) => &config.common,
        }
    }
}

impl Deref for SqlServerSettings {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.common
    }
}

impl Deref for PostgresSettings {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.common
    }
}

impl DerefMut for PostgresSettings {
    fn deref_mut(&mut self) -> &mut Settings {
        &mut self.common
    }
}

impl From<PostgresSettings> for Connector {
    fn from(config: PostgresSettings) -> Self {
        Self::Postgres(config)
    }
}

impl Settings {
    /// Returns whether the connector's configuration sets this key to a non-blank value.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        let value = self.settings.get(key);
        value.is_some_and(|value| !value.trim().is_empty())
    }

    /// Returns how long the transaction of a killed instance can hide records from readers.
    pub(crate) fn open_transaction_time(&self) -> Duration {
        let transactions = self.transactions.as_ref();
        transactions.map_or(Duration::ZERO, |it| it.timeout)
    }

    /// Returns a one-line description of the sink and its topics.
    pub(crate) fn destination(&self) -> String {
        let topics = self.transforms.describe_topics(&self.router.route);
        format!("{}, {topics}", self.sink)
    }

    /// Returns a one-line description of the converters in use.
    pub(crate) fn converters(&self) -> String {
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
