//! MySQL and MariaDB source options.

use std::time::Duration;

use secrecy::SecretString;

use crate::model::{Renewal, TableSelection};
pub(crate) use crate::tls::{Pem, TlsMode};

/// Connection and table selection options for MySQL or MariaDB.
#[derive(Debug, Clone)]
pub(crate) struct MySqlOptions {
    /// Host name or address (`database.hostname`).
    pub(crate) host: String,
    /// TCP port (`database.port`).
    pub(crate) port: u16,
    /// The account's name (`database.user`).
    pub(crate) user: String,
    /// The account's password, which can be empty (`database.password`).
    pub(crate) password: SecretString,
    pub(crate) tls: MySqlTlsOptions,
    /// Reloads the options above if they are read from files.
    pub(crate) renewal: Option<Renewal<MySqlOptions>>,
    /// Timeout for connecting and authenticating (`connect.timeout.ms`).
    pub(crate) connect_timeout: Duration,
    /// Maximum time without a response during a statement (`database.query.timeout.ms`).
    pub(crate) query_timeout: Duration,
    /// The database of table names without one, if the configuration names exactly one.
    pub(crate) database: Option<String>,
    /// The selection of outbox tables (`database.include.list`, `table.include.list`, etc.).
    pub(crate) tables: TableSelection,
    pub(crate) unsigned: UnsignedMode,
    /// Whether years below 100 are moved into 1970 to 2069 (`enable.time.adjuster`).
    pub(crate) adjusts_years: bool,
    /// Whether the schema of a signed TINYINT has 8 bits instead of 16.
    pub(crate) has_int8: bool,
    pub(crate) json_doubles: JsonDoubles,
}

impl MySqlOptions {
    pub(crate) const DEFAULT_PORT: u16 = 3306;

    /// Describes the source's location, such as "database claims at db.example.com".
    pub(crate) fn location(&self) -> String {
        match &self.database {
            Some(database) => format!("database {database} at {}", self.host),
            None => format!("the server at {}", self.host),
        }
    }
}

/// The representation of BIGINT UNSIGNED (`bigint.unsigned.handling.mode`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnsignedMode {
    /// The number as it is, with the schema of a long.
    Unchanged,
    /// A long, which is negative from 2^63.
    Wrapped,
    Decimal,
}

/// The spelling of a large or tiny double in a JSON document from the binlog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JsonDoubles {
    /// The fewest digits that identify it, which are those that the server shows.
    Shortest,
    /// As in Debezium 3.8, an integer has all digits of its binary value.
    ExactIntegers,
    /// As before Debezium 3.8, a fraction has them too.
    Exact,
}

/// The certificates and checks for TLS.
#[derive(Debug, Clone, Default)]
pub(crate) struct MySqlTlsOptions {
    pub(crate) mode: TlsMode,
    /// The CAs to trust instead of the system's.
    pub(crate) ca: Option<Pem>,
    /// The client's certificate chain and its unencrypted key. One file can hold both.
    pub(crate) identity: Option<(Pem, Pem)>,
}

#[cfg(test)]
impl MySqlOptions {
    /// Returns the default options for the table `app.outbox`.
    pub(crate) fn example() -> Self {
        let tables = crate::model::TableFilter::new(Some("app.outbox"), None).unwrap();
        Self {
            host: "localhost".to_owned(),
            port: Self::DEFAULT_PORT,
            user: "outboxd".to_owned(),
            password: "".into(),
            tls: MySqlTlsOptions::default(),
            renewal: None,
            connect_timeout: Duration::from_secs(30),
            query_timeout: Duration::from_secs(60),
            database: Some("app".to_owned()),
            tables: TableSelection::new(tables),
            unsigned: UnsignedMode::Wrapped,
            adjusts_years: true,
            has_int8: false,
            json_doubles: JsonDoubles::Exact,
        }
    }
}
