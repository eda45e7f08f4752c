//! A connector, and the settings that depend on its source.
//!
//! Other modules ask [`SourceSettings`] or the source's driver instead of matching on a connector.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::time::{Duration, SystemTime};

use super::{ChangeTables, Settings};
use crate::model::{
    DatabaseKind, MappingOptions, NameFilter, Predicate, SourceKind, TableName, is_local_host,
};
use crate::source::cosmos::CosmosOptions;
use crate::source::mysql::binlog::columns::ColumnNames;
use crate::source::mysql::binlog::source::BinlogStart;
use crate::source::mysql::options::MySqlOptions;
use crate::source::poll::interface::PollSource;
use crate::source::poll::{Mapped, Polling};
use crate::source::postgres::{Password, SourceOptions};
use crate::source::sqlserver::{SqlServerLogin, SqlServerOptions};
use crate::source::table::directory::DirectorySource;
use crate::tls::TlsMode;

/// The configuration of one connector, validated as far as possible without a connection. The
/// variant depends on the source database.
///
/// `C` is `()` only during loading, because the common settings are resolved after the source's.
#[derive(Clone)]
pub(crate) enum Connector<C = Settings> {
    /// A PostgreSQL connector.
    Postgres(ConnectorSettings<SourceOptions, C>),
    /// A SQL Server or Azure SQL connector.
    SqlServer(ConnectorSettings<SqlServerOptions, C>),
    /// A MySQL or MariaDB connector.
    MySql(ConnectorSettings<MySqlOptions, C>),
    /// A connector that polls a Cosmos DB container.
    Cosmos(ConnectorSettings<CosmosOptions, C>),
}

/// The configuration of a connector for the database whose connection options are `D`.
#[derive(Clone)]
pub(crate) struct ConnectorSettings<D: DatabaseOptions, C = Settings> {
    /// The connection options, and the mapping of the tables.
    pub(crate) source: Mapped<D>,
    /// The polling settings, or `None` to read the database's log.
    pub(crate) polling: D::Polling,
    /// The settings for reading that log.
    pub(crate) capture: D::Capture,
    /// The source-independent settings.
    pub(crate) common: C,
}

pub(crate) type PostgresSettings = ConnectorSettings<SourceOptions>;
pub(crate) type SqlServerSettings = ConnectorSettings<SqlServerOptions>;
pub(crate) type MySqlSettings = ConnectorSettings<MySqlOptions>;
pub(crate) type CosmosSettings = ConnectorSettings<CosmosOptions>;

/// A database's connection options, which determine the types of its other settings.
pub(crate) trait DatabaseOptions {
    const KIND: DatabaseKind;
    /// `Option<Polling>`, or `Polling` if the database can only be polled.
    type Polling: Clone;
    /// The settings for reading the database's log, or `()` if it has none.
    type Capture: Clone;
}

impl DatabaseOptions for SourceOptions {
    const KIND: DatabaseKind = DatabaseKind::Postgres;
    type Polling = Option<Polling>;
    type Capture = WalSettings;
}

impl DatabaseOptions for SqlServerOptions {
    const KIND: DatabaseKind = DatabaseKind::SqlServer;
    type Polling = Option<Polling>;
    type Capture = ChangeTables;
}

impl DatabaseOptions for MySqlOptions {
    const KIND: DatabaseKind = DatabaseKind::MySql;
    type Polling = Option<Polling>;
    type Capture = BinlogSettings;
}

impl DatabaseOptions for CosmosOptions {
    const KIND: DatabaseKind = DatabaseKind::Cosmos;
    type Polling = Polling;
    type Capture = ();
}

/// The settings for reading PostgreSQL's WAL.
#[derive(Clone)]
pub(crate) struct WalSettings {
    /// The minimum age of a record before its outbox row is deleted, or `None` to keep all rows
    /// (`outboxd.cleanup.after`).
    pub(crate) cleanup_after: Option<Duration>,
    /// The rows that the initial snapshot sends (`outboxd.snapshot.filter`).
    pub(crate) snapshot_filter: Option<Predicate>,
    /// Whether a lost slot may be repaired unasked (`outboxd.on.lost.slot`).
    pub(crate) repairs_slot: bool,
}

/// The settings for reading MySQL's binlog.
#[derive(Clone)]
pub(crate) struct BinlogSettings {
    /// The reader's ID (`database.server.id`).
    pub(crate) server_id: Option<u32>,
    pub(crate) start: BinlogStart,
    /// The table for the position, or `None` for Kafka Connect's offsets topic.
    pub(crate) position_table: Option<TableName>,
    pub(crate) column_names: ColumnNames,
    /// The rows that a snapshot sends (`outboxd.snapshot.filter`).
    pub(crate) snapshot_filter: Option<Predicate>,
    /// The sort columns for stored rows (`outboxd.snapshot.order.by`).
    pub(crate) snapshot_order: Vec<String>,
}

impl Default for BinlogSettings {
    fn default() -> Self {
        Self {
            server_id: None,
            start: BinlogStart::Snapshot,
            position_table: None,
            column_names: ColumnNames::default(),
            snapshot_filter: None,
            snapshot_order: Vec::new(),
        }
    }
}

/// What is known about any source without a connection.
pub(crate) trait SourceSettings {
    fn common(&self) -> &Settings;

    fn kind(&self) -> SourceKind;

    /// Describes the source's location, such as "database claims at db.example.com".
    fn location(&self) -> String;

    /// Returns the expiry time of the current access token, if authentication uses one.
    fn token_expiry(&self) -> Option<SystemTime>;

    /// Returns the polling configuration, or `None` if the source reads a log.
    fn polled(&self) -> Option<PollConfig<'_>>;
}

/// The database-independent configuration of a polling connector.
#[derive(Clone, Copy)]
pub(crate) struct PollConfig<'c> {
    pub(crate) common: &'c Settings,
    pub(crate) polling: &'c Polling,
    pub(crate) mapping: &'c MappingOptions,
    pub(crate) source: &'c dyn PollSource,
}

impl<'c> PollConfig<'c> {
    pub(crate) fn new<D>(common: &'c Settings, polling: &'c Polling, source: &'c Mapped<D>) -> Self
    where
        Mapped<D>: PollSource,
    {
        Self {
            mapping: &source.mapping,
            common,
            polling,
            source,
        }
    }
}

impl Connector {
    pub(crate) fn source(&self) -> &dyn SourceSettings {
        match self {
            Self::Postgres(config) => config,
            Self::SqlServer(config) => config,
            Self::MySql(config) => config,
            Self::Cosmos(config) => config,
        }
    }

    pub(super) fn common_mut(&mut self) -> &mut Settings {
        match self {
            Self::Postgres(config) => &mut config.common,
            Self::SqlServer(config) => &mut config.common,
            Self::MySql(config) => &mut config.common,
            Self::Cosmos(config) => &mut config.common,
        }
    }

    /// Returns the means to list the database's tables. A Cosmos DB connector names its container.
    pub(crate) fn directory(&self) -> Option<&dyn DirectorySource> {
        match self {
            Self::Postgres(config) => Some(&config.source.options),
            Self::SqlServer(config) => Some(&config.source.options),
            Self::MySql(config) => Some(&config.source.options),
            Self::Cosmos(_) => None,
        }
    }

    /// Returns whether the source is an SQL database on another machine.
    pub(crate) fn has_remote_tables(&self) -> bool {
        match self {
            Self::Postgres(config) => !config.source.is_local(),
            Self::SqlServer(config) => !is_local_host(&config.source.host),
            Self::MySql(config) => !is_local_host(&config.source.host),
            Self::Cosmos(_) => false,
        }
    }

    /// Returns the setting that would verify an unverified server, and the option for its CA. SQL Server
    /// is verified by default, and its own check reports an exception.
    pub(crate) fn missing_verification(&self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Postgres(config) if !config.source.tls.verifies_server() => {
                Some(("database.sslmode=verify-full", "database.sslrootcert"))
            }
            Self::MySql(config) if config.source.tls.mode < TlsMode::VerifyCa => Some((
                "database.ssl.mode=verify_identity",
                "database.ssl.truststore",
            )),
            _ => None,
        }
    }

    /// Returns whether the connector logs in to an SQL database with a cloud identity's tokens.
    pub(crate) fn has_token_login(&self) -> bool {
        match self {
            Self::Postgres(config) => matches!(config.source.password, Some(Password::Token(_))),
            Self::SqlServer(config) => matches!(config.source.login, SqlServerLogin::Tokens(_)),
            Self::MySql(_) | Self::Cosmos(_) => false,
        }
    }

    /// Overrules `slot.drop.on.stop`.
    pub(super) fn keep_slot(&mut self) {
        if let Self::Postgres(config) = self {
            config.source.drop_on_stop = false;
        }
    }

    /// Returns the settings of a connector that reads PostgreSQL's WAL.
    pub(crate) fn wal(&self) -> Option<&PostgresSettings> {
        match self {
            Self::Postgres(config) if config.polling.is_none() => Some(config),
            _ => None,
        }
    }

    /// Returns the settings of a connector that reads MySQL's binlog.
    pub(crate) fn binlog(&self) -> Option<&MySqlSettings> {
        match self {
            Self::MySql(config) if config.polling.is_none() => Some(config),
            _ => None,
        }
    }

    /// Returns the PostgreSQL configuration, or `None` for another database.
    #[cfg(test)]
    pub(crate) fn into_postgres(self) -> Option<PostgresSettings> {
        match self {
            Self::Postgres(config) => Some(config),
            _ => None,
        }
    }

    /// Returns the MySQL configuration, or `None` for another database.
    #[cfg(test)]
    pub(crate) fn into_mysql(self) -> Option<MySqlSettings> {
        match self {
            Self::MySql(config) => Some(config),
            _ => None,
        }
    }

    /// Returns the purpose and expiry time of each access token in use.
    pub(crate) fn token_expiries(&self) -> impl Iterator<Item = (&'static str, SystemTime)> {
        self.token_expiries_with(self.source().token_expiry())
    }
}

impl PostgresSettings {
    /// Returns whether logical decoding messages are sent as Debezium's records, beside change events.
    pub(crate) fn has_unrouted_messages(&self) -> bool {
        self.source.messages.is_some()
            && self.source.tables.has_unrouted()
            && !self.transforms.decodes_messages()
    }

    /// Returns whether the file asks for logical decoding messages. One that sends change events reads
    /// them by default, although most databases have none.
    pub(crate) fn expects_messages(&self) -> bool {
        match &self.source.messages {
            None => false,
            Some(NameFilter::Include(_)) => true,
            Some(NameFilter::All | NameFilter::Exclude(_)) => !self.has_unrouted_messages(),
        }
    }
}

impl Settings {
    pub(crate) fn token_expiries_with(
        &self,
        database: Option<SystemTime>,
    ) -> impl Iterator<Item = (&'static str, SystemTime)> + use<> {
        let sink = self.sink.tokens().and_then(|tokens| tokens.expires());
        let expiries = [("kafka", sink), ("database", database)];
        expiries
            .into_iter()
            .filter_map(|(purpose, expiry)| Some((purpose, expiry?)))
    }
}

impl<D: DatabaseOptions> SourceSettings for ConnectorSettings<D>
where
    Mapped<D>: PollSource,
    for<'p> &'p D::Polling: Into<Option<&'p Polling>>,
{
    fn common(&self) -> &Settings {
        &self.common
    }

    fn kind(&self) -> SourceKind {
        D::KIND.source(self.polled().is_some())
    }

    fn location(&self) -> String {
        self.source.location()
    }

    fn token_expiry(&self) -> Option<SystemTime> {
        self.source.token_expiry()
    }

    fn polled(&self) -> Option<PollConfig<'_>> {
        let polling: Option<&Polling> = (&self.polling).into();
        Some(PollConfig::new(&self.common, polling?, &self.source))
    }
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

impl Deref for Connector {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        self.source().common()
    }
}

impl<D: DatabaseOptions> Deref for ConnectorSettings<D> {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.common
    }
}

impl<D: DatabaseOptions> DerefMut for ConnectorSettings<D> {
    fn deref_mut(&mut self) -> &mut Settings {
        &mut self.common
    }
}
