//! SQL Server source options.

use std::path::PathBuf;
use std::time::Duration;

use secrecy::SecretString;

use crate::model::finding::Finding;
use crate::model::{Renewal, TableSelection, advice};
use crate::token::Tokens;

/// Connection and table selection options for SQL Server or Azure SQL.
#[derive(Debug, Clone)]
pub struct SqlServerOptions {
    /// Host name or address (`database.hostname`, `Data Source`).
    pub host: String,
    /// TCP port (`database.port`). Defaults to the named instance's port, or 1433.
    pub port: Option<u16>,
    /// A named instance (`database.instance`), whose port is resolved through SQL Server Browser.
    pub instance: Option<String>,
    /// The database that contains the outbox (`database.names`).
    pub database: String,
    /// The credentials.
    pub login: SqlServerLogin,
    /// Reloads the options above if they are read from files.
    pub renewal: Option<Renewal<SqlServerOptions>>,
    /// The encryption mode (`Encrypt`).
    pub encryption: Encryption,
    /// The server certificates to trust.
    pub trust: ServerTrust,
    /// The content of [`ServerTrust::File`], if that is a Java trust store.
    pub java_store: Option<JavaStore>,
    /// The name expected in the certificate, if it differs from `host` (`HostNameInCertificate`).
    pub host_name_in_certificate: Option<String>,
    /// The workload type declared to an availability group (`ApplicationIntent`).
    pub intent: ApplicationIntent,
    /// Timeout for connecting and authenticating (`Connect Timeout`, 15 s; Azure needs 30 s).
    pub connect_timeout: Duration,
    /// Maximum time without a response during a statement (`Command Timeout`, 30 s).
    pub command_timeout: Duration,
    /// The application name reported to the server (`Application Name`, outboxd).
    pub application_name: String,
    /// The selection of outbox tables (`table.include.list`, `table.exclude.list`, etc.).
    pub tables: TableSelection,
}

impl SqlServerOptions {
    /// Reports a connection that is not encrypted, or whose server is not verified.
    pub(super) fn check_tls(&self) -> Option<Finding> {
        if self.encryption == Encryption::Optional {
            return Some(Finding::warning(
                "Only the login to SQL Server is encrypted, unless the server requires more.",
                advice("unless the network is trusted, set driver.encrypt=true"),
            ));
        }

        (self.trust == ServerTrust::Any).then(|| {
            Finding::warning(
                "The certificate of SQL Server is not verified, so another server could pose as it.",
                advice("unless the network is trusted, remove trustServerCertificate, and name any private CA in driver.trustStore"),
            )
        })
    }
}

/// Credentials for SQL Server.
#[derive(Debug, Clone)]
pub enum SqlServerLogin {
    /// SQL Server authentication.
    Password {
        /// The login name (`database.user`, `User ID`).
        user: String,
        /// The password (`database.password`, `Password`).
        password: SecretString,
    },
    /// Microsoft Entra access tokens for `https://database.windows.net/.default`.
    Tokens(Tokens),
}

/// The `Encrypt` setting, with the same meaning as in Microsoft's drivers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encryption {
    /// Only the login is encrypted, unless the server forces encryption (`Optional`, `false`).
    Optional,
    /// All traffic is encrypted (`Mandatory`, `true`).
    Mandatory,
    /// The TLS handshake precedes all TDS traffic (`Strict`, TDS 8.0).
    Strict,
}

/// The policy for validating the server certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerTrust {
    /// Trust the system's CAs.
    System,
    /// Also trust the CAs in this PEM or DER file.
    File(PathBuf),
    /// Trust any certificate (`TrustServerCertificate=true`).
    Any,
}

/// The CAs of a Java trust store, in PEM format. The client library cannot read such a file.
#[derive(Debug, Clone)]
pub struct JavaStore {
    pub initial: String,
    pub renewal: Renewal<String>,
}

impl JavaStore {
    /// Returns the current CAs, or the initial ones while the file is being replaced.
    pub(super) fn read(&self) -> String {
        let current = self.renewal.read(&self.initial);
        current.unwrap_or_else(|_| self.initial.clone())
    }
}

/// The `ApplicationIntent` setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApplicationIntent {
    /// Connect to the primary replica. Required for polling.
    ReadWrite,
    /// Allow a secondary replica.
    ReadOnly,
}
