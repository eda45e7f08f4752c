//! Settings of the PostgreSQL source.

use std::borrow::Cow;
use std::path::PathBuf;
use std::time::Duration;

use super::{ClientCertificate, Password, ServerList, SourceError};
use crate::model::TableSelection;
use crate::model::{NameFilter, PublicationName, Renewal, SlotName};
use crate::tls::TlsMode;

/// Connection and capture settings of the PostgreSQL source.
#[derive(Debug, Clone)]
pub struct SourceOptions {
    /// Candidate database servers (`database.hostname`, `database.port`, default 5432).
    pub servers: ServerList,
    /// Role to log in as (`database.user`).
    pub user: String,
    /// The role's password, if configured (`database.password`).
    pub password: Option<Password>,
    /// Database that contains the outbox (`database.dbname`).
    pub database: String,
    /// TLS settings.
    pub tls: TlsOptions,
    /// Reloads the settings above if they come from files.
    pub renewal: Option<Renewal<SourceOptions>>,
    /// Timeout for connecting to one server and authenticating (`driver.connectTimeout`, 10 s).
    pub connect_timeout: Duration,
    /// Whether idle connections are probed (`database.tcpKeepAlive`).
    pub tcp_keepalive: bool,
    /// The replication slot (`slot.name`).
    pub slot: SlotName,
    /// Whether a new slot is synchronised to standbys (`slot.failover`, PostgreSQL 17 and later).
    pub failover: bool,
    /// Whether a clean shutdown drops the slot (`slot.drop.on.stop`).
    pub drop_on_stop: bool,
    /// The publication (`publication.name`).
    pub publication: PublicationName,
    /// Handling of a missing or mismatched publication (`publication.autocreate.mode`).
    pub autocreate: PublicationAutocreate,
    /// The outbox table filter (`table.include.list`, `table.exclude.list` …).
    pub tables: TableSelection,
    /// The prefix filter for logical decoding messages (`message.prefix.include.list` …,
    /// `LogicalDecodingMessageFilter`), or `None` if messages are not read.
    pub messages: Option<NameFilter>,
    /// Handling of rows that predate the slot (`snapshot.mode`).
    pub snapshot: SnapshotMode,
    /// Sort columns for the snapshot (`outboxd.snapshot.order.by`). If empty, rows are sent in
    /// physical order.
    pub snapshot_order: Vec<String>,
    /// Maximum interval between status updates (`status.update.interval.ms`, 10 s).
    pub status_interval: Duration,
    /// The WAL in one batch of a backlog, or 0 for no batches (`outboxd.catch.up.batch.bytes`).
    pub batch_bytes: u64,
}

impl SourceOptions {
    /// Returns the options with the connection settings reloaded, because credentials and other
    /// values read from files can change while outboxd is running.
    ///
    /// # Errors
    /// Fails if a file cannot be read. The error is retryable, because a file that is being
    /// replaced can be missing briefly.
    pub(super) fn reload(&self) -> Result<Cow<'_, Self>, SourceError> {
        match &self.renewal {
            None => Ok(Cow::Borrowed(self)),
            Some(renewal) => {
                let options = renewal.read(self).map_err(SourceError::NotYet)?;
                Ok(Cow::Owned(options))
            }
        }
    }

    /// Returns whether every configured server is on this machine.
    pub(crate) fn is_local(&self) -> bool {
        let mut servers = self.servers.iter();
        servers.all(|server| crate::model::is_local_host(&server.address().host))
    }

    /// Returns the options for a statement about another publication.
    pub(crate) fn with_publication(&self, publication: &PublicationName) -> Self {
        Self {
            publication: publication.clone(),
            ..self.clone()
        }
    }

    /// Returns whether only logical decoding messages are read, with no table include list.
    pub fn has_messages_only(&self) -> bool {
        self.messages.is_some() && !self.tables.has_include_list()
    }
}

/// TLS settings of the database connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsOptions {
    /// `database.sslmode`.
    pub mode: SslMode,
    /// Whether the user chose the mode. If not, only a verified or local server gets a token or a
    /// cleartext password.
    pub is_mode_explicit: bool,
    /// The CAs trusted to sign the server certificate (`database.sslrootcert`).
    pub authorities: Authorities,
    /// The client certificate (`database.sslcert`, `database.sslkey`).
    pub client: Option<ClientCertificate>,
}

impl TlsOptions {
    /// Returns whether the certificate chain is verified. As in libpq, `require` verifies it if a CA
    /// file is configured (PostgreSQL documentation, libpq, "Protection Provided in Different Modes").
    pub(crate) fn verifies_server(&self) -> bool {
        match self.mode {
            SslMode::Disable | SslMode::Allow | SslMode::Prefer => false,
            SslMode::Require => matches!(self.authorities, Authorities::File(_)),
            SslMode::VerifyCa | SslMode::VerifyFull => true,
        }
    }
}

/// The source of trusted CA certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Authorities {
    /// The system trust store, used if the setting is absent or `system`.
    System,
    /// A PEM file.
    File(PathBuf),
}

/// `database.sslmode`, with libpq's meaning (PostgreSQL documentation, "SSL Support").
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SslMode {
    /// Never encrypted.
    Disable,
    /// Plaintext, unless the server requires TLS.
    Allow,
    /// TLS if the server supports it, otherwise plaintext. Debezium's default.
    Prefer,
    /// Always encrypted. Behaves like verify-ca if `database.sslrootcert` is set; otherwise the
    /// server certificate is not verified.
    Require,
    /// Always encrypted; the certificate must be signed by a trusted CA.
    VerifyCa,
    /// Like verify-ca, and the certificate must also match the host name.
    VerifyFull,
}

impl SslMode {
    pub(crate) const fn from_mode(mode: TlsMode) -> Self {
        match mode {
            TlsMode::Disabled => Self::Disable,
            TlsMode::Allowed => Self::Allow,
            TlsMode::Preferred => Self::Prefer,
            TlsMode::Required => Self::Require,
            TlsMode::VerifyCa => Self::VerifyCa,
            TlsMode::VerifyIdentity => Self::VerifyFull,
        }
    }
}

/// `publication.autocreate.mode`, with Debezium's meaning
/// (`PostgresReplicationConnection.initPublication`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PublicationAutocreate {
    /// Never create or alter the publication. A missing publication is an error.
    Disabled,
    /// Create the publication for the tables that match the filters, and add missing tables until
    /// the slot exists, and new or recreated outboxes afterwards. Unlike Debezium, never remove
    /// tables, as other consumers may need them.
    Filtered,
    /// The default: create the publication for the tables matching the filters, or use an existing
    /// one unchanged. Debezium's default, `all_tables`, also leaves an existing one unchanged.
    /// A superuser's registered connector with the event router gets that default.
    Unsaid,
    /// Create a `FOR ALL TABLES` publication, or use an existing one unchanged.
    AllTables,
    /// Create an empty publication, or use an existing one unchanged.
    NoTables,
}

/// `snapshot.mode`: the handling of rows written before the slot existed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotMode {
    /// Existing rows are not sent (`no_data`, or its former name `never`).
    NoData,
    /// Existing rows are sent before the slot is created (`initial`, the default).
    Initial,
    /// Like `Initial`, but also takes a snapshot if a previously used slot is missing.
    WhenNeeded,
}

#[cfg(test)]
impl SourceOptions {
    /// Returns the options of a connector that reads both rows and logical decoding messages.
    pub(super) fn example() -> Self {
        let tables = crate::model::TableFilter::new(Some("public.outbox"), None).unwrap();
        Self {
            servers: ServerList::new("unused", "5432").unwrap(),
            user: "relay".to_owned(),
            password: None,
            database: "app".to_owned(),
            tls: TlsOptions {
                mode: SslMode::Disable,
                is_mode_explicit: true,
                authorities: Authorities::System,
                client: None,
            },
            renewal: None,
            connect_timeout: Duration::ZERO,
            tcp_keepalive: false,
            slot: SlotName::new("claims").unwrap(),
            failover: false,
            drop_on_stop: false,
            publication: PublicationName::new("claims_pub").unwrap(),
            autocreate: PublicationAutocreate::Filtered,
            tables: TableSelection::new(tables),
            messages: Some(NameFilter::All),
            snapshot: SnapshotMode::Initial,
            snapshot_order: Vec::new(),
            status_interval: Duration::ZERO,
            batch_bytes: 0,
        }
    }
}
