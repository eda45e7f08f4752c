//! Parsing of the `--database` URL.

use std::iter::once;
use std::str::FromStr;

use secrecy::SecretString;
use tokio_postgres::config::Host;

use crate::config::{
    ConnectionProperty, ConnectionStringError, MySqlUrl, SqlServerConnectionString,
};
use crate::infer::dialect::SqlFlavour;
use crate::source::mysql::options::MySqlOptions;
use crate::tls::{TlsRequest, UnsupportedTls};

/// The parameters that stand for a part of the URL.
const URL_PARAMETERS: [&str; 5] = ["user", "password", "dbname", "host", "port"];

/// Values, each named as one of [`URL_PARAMETERS`] or as an option.
type Parameters = Vec<(&'static str, String)>;

const MYSQL_EXAMPLE: &str = "mysql://user@localhost:3306/claims";

/// Connection parameters parsed from a libpq, SQL Server, MySQL or JDBC URL.
#[derive(Debug)]
pub(super) struct DatabaseUrl {
    pub(super) dialect: SqlFlavour,
    pub(super) host: String,
    /// The port, or `None` for that of a named SQL Server instance.
    pub(super) port: Option<u16>,
    /// The hosts and ports after the first, if a PostgreSQL URL lists several.
    further_nodes: Vec<(String, u16)>,
    pub(super) user: String,
    pub(super) database: String,
    pub(super) password: Option<SecretString>,
    /// SQL Server's further options.
    pub(super) options: Vec<(&'static str, String)>,
    /// The TLS settings for PostgreSQL and MySQL.
    pub(super) tls: TlsRequest,
}

/// An invalid `--database` URL. Messages never include the URL, which may contain a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DatabaseUrlError {
    #[error(
        "--database requires a URL such as postgres://user@localhost:5432/claims, mysql://user@localhost:3306/claims, sqlserver://user@localhost:1433/claims or https://ACCOUNT.documents.azure.com/DATABASE/CONTAINER; the password can be set in PGPASSWORD, MYSQL_PWD or SQLCMDPASSWORD, and an account key in COSMOS_KEY"
    )]
    Invalid,
    #[error("--database does not specify a {0}; use a URL such as {1}")]
    Missing(&'static str, &'static str),
    #[error("in --database, {0} is not a parameter that outboxd knows; correct or remove it")]
    UnknownParameter(String),
    #[error("--database is invalid: {0}")]
    Jdbc(#[from] ConnectionStringError),
    #[error("--database is invalid: {0}; use a URL such as {MYSQL_EXAMPLE}?sslMode=REQUIRED")]
    MySql(&'static str),
    #[error("{0}; correct or remove it")]
    Tls(#[from] UnsupportedTls),
}

impl DatabaseUrl {
    /// Returns the value of `database.hostname`.
    pub(super) fn hosts(&self) -> String {
        let further = self.further_nodes.iter().map(|(host, _)| host.as_str());
        Vec::from_iter(once(self.host.as_str()).chain(further)).join(",")
    }

    /// Returns the value of `database.port`, which is a list only if the nodes' ports differ.
    pub(super) fn ports(&self) -> Option<String> {
        let first = self.port?;
        let further = self.further_nodes.iter().map(|(_, port)| *port);
        if further.clone().all(|port| port == first) {
            return Some(first.to_string());
        }
        let ports = once(first).chain(further).map(|port| port.to_string());
        Some(Vec::from_iter(ports).join(","))
    }

    fn parse_mysql(text: &str) -> Result<Self, DatabaseUrlError> {
        let url = MySqlUrl::parse(text).map_err(DatabaseUrlError::MySql)?;
        let missing = |part| DatabaseUrlError::Missing(part, MYSQL_EXAMPLE);
        Ok(Self {
            dialect: SqlFlavour::MySql,
            options: Vec::new(),
            tls: url.tls,
            host: url.host.unwrap_or_else(|| "localhost".to_owned()),
            further_nodes: Vec::new(),
            port: url.port.or(Some(MySqlOptions::DEFAULT_PORT)),
            user: url.user.ok_or(missing("user"))?,
            database: url.database.ok_or(missing("database"))?,
            password: url.password.map(SecretString::from),
        })
    }

    /// Fills in the TLS settings that the URL leaves to libpq's variables.
    pub(super) fn with_tls_variables(mut self) -> Result<Self, DatabaseUrlError> {
        if self.dialect == SqlFlavour::Postgres {
            let read = |name: &str| std::env::var(name).ok();
            self.tls = self.tls.with_postgres_variables(read)?;
        }
        Ok(self)
    }

    /// Returns the environment variable from which the database's own client reads the password.
    pub(super) fn password_variable(&self) -> &'static str {
        match self.dialect {
            SqlFlavour::Postgres => "PGPASSWORD",
            SqlFlavour::SqlServer => "SQLCMDPASSWORD",
            SqlFlavour::MySql => "MYSQL_PWD",
        }
    }

    /// Returns the schema of a table whose name has none.
    pub(super) fn default_schema(&self) -> &str {
        match self.dialect {
            SqlFlavour::Postgres => "public",
            SqlFlavour::SqlServer => "dbo",
            SqlFlavour::MySql => &self.database,
        }
    }

    /// Returns that variable, and the password.
    pub(super) fn secret(&self) -> (&'static str, Option<&SecretString>) {
        (self.password_variable(), self.password.as_ref())
    }
}

impl FromStr for DatabaseUrl {
    type Err = DatabaseUrlError;

    fn from_str(text: &str) -> Result<Self, DatabaseUrlError> {
        let text = text.trim();
        // Accept JDBC URLs.
        let text = text.strip_prefix("jdbc:").unwrap_or(text);
        let (text, dialect, example) = match text.split_once("://") {
            Some(("mysql" | "mariadb", _)) => return Self::parse_mysql(text),
            Some(("sqlserver" | "mssql", rest)) => (
                rest,
                SqlFlavour::SqlServer,
                "sqlserver://user@localhost:1433/claims",
            ),
            _ => (
                text,
                SqlFlavour::Postgres,
                "postgres://user@localhost:5432/claims",
            ),
        };
        let is_postgres = dialect == SqlFlavour::Postgres;
        let tls = match text.split_once('?') {
            Some((_, query)) if is_postgres => TlsRequest::from_query(query)?.0,
            // tokio-postgres also parses `key=value` pairs, whose TLS settings would be lost.
            _ if is_postgres && !text.contains("://") => return Err(DatabaseUrlError::Invalid),
            _ => TlsRequest::default(),
        };

        let (base, parameters) = match text.split_once(';') {
            // A URL's password can have a semicolon too.
            Some((address, rest))
                if !is_postgres
                    && (!rest.contains('@') || !address.contains('@') && rest.contains('=')) =>
            {
                split_jdbc(address, rest)?
            }
            _ => split_url(text, is_postgres)?,
        };

        // Both URLs have the same syntax, so tokio-postgres parses all but the further options.
        let scheme = if is_postgres { "" } else { "postgres://" };
        let mut query = form_urlencoded::Serializer::new(String::new());
        let mut options = Vec::new();
        for (name, value) in parameters {
            if URL_PARAMETERS.contains(&name) {
                query.append_pair(name, &value);
            } else if name != name_property(ConnectionProperty::TrustStorePassword) {
                // The options are written to a file, which must hold no secret.
                options.push((name, value));
            }
        }

        // tokio-postgres requires spaces to be encoded as %20.
        let query = query.finish().replace('+', "%20");
        let config = tokio_postgres::Config::from_str(&format!("{scheme}{base}?{query}"));
        let config = config.map_err(|_| DatabaseUrlError::Invalid)?;
        let mut hosts = config.get_hosts().iter().map(|host| match host {
            Host::Tcp(host) => host.clone(),
            // outboxd supports only TCP.
            Host::Unix(_) => "localhost".to_owned(),
        });
        let host = hosts.next().unwrap_or_else(|| "localhost".to_owned());
        // A single port applies to all hosts.
        let ports = config.get_ports().iter().copied().cycle().skip(1);
        let further_nodes = hosts.zip(ports).filter(|_| is_postgres).collect();

        let user = config
            .get_user()
            .ok_or(DatabaseUrlError::Missing("user", example))?;
        let port = config.get_ports().first().copied();
        // tokio-postgres substitutes its own default for a missing port.
        let stated = port.filter(|port| base.is_empty() || base.contains(&format!(":{port}")));
        let (port, database) = match is_postgres {
            true => (port.or(Some(5432)), config.get_dbname().or(Some(user))),
            false => (stated, config.get_dbname()),
        };
        Ok(Self {
            dialect,
            host,
            port,
            further_nodes,
            user: user.to_owned(),
            database: database
                .ok_or(DatabaseUrlError::Missing("database", example))?
                .to_owned(),
            password: config
                .get_password()
                .map(|password| String::from_utf8_lossy(password).into_owned().into()),
            options,
            tls,
        })
    }
}

/// Splits a URL into its parameters and the part before them.
fn split_url(text: &str, is_postgres: bool) -> Result<(&str, Parameters), DatabaseUrlError> {
    let (base, query) = text.split_once('?').unwrap_or((text, ""));

    let mut parameters = Vec::new();
    for (name, value) in form_urlencoded::parse(query.as_bytes()).into_owned() {
        let name = match URL_PARAMETERS.into_iter().find(|known| *known == name) {
            Some(name) => name,
            None if !is_postgres => {
                let property = ConnectionProperty::from_keyword(&name);
                let unknown = || DatabaseUrlError::UnknownParameter(format!("{name:?}"));
                name_property(property.ok_or_else(unknown)?)
            }
            // Those for TLS have been read, and outboxd sets the others itself.
            None => continue,
        };
        parameters.push((name, value));
    }
    Ok((base, parameters))
}

/// Like [`split_url`], for the properties of SQL Server's JDBC driver. They may also follow a URL.
fn split_jdbc<'t>(
    address: &'t str,
    properties: &str,
) -> Result<(&'t str, Parameters), DatabaseUrlError> {
    let is_url = address.contains(['@', '/']);
    let (base, server) = if is_url { (address, "") } else { ("", address) };

    let mut parsed =
        SqlServerConnectionString::parse(&format!("jdbc:sqlserver://{server};{properties}"))?;
    if let Some(keyword) = parsed.unknown_keywords.pop() {
        return Err(DatabaseUrlError::UnknownParameter(keyword));
    }

    let settings = parsed.settings.into_iter();
    Ok((
        base,
        settings
            .map(|(property, value)| (name_property(property), value))
            .collect(),
    ))
}

const fn name_property(property: ConnectionProperty) -> &'static str {
    match property {
        ConnectionProperty::Server => "host",
        ConnectionProperty::Port => "port",
        ConnectionProperty::Database => "dbname",
        ConnectionProperty::User => "user",
        ConnectionProperty::Password => "password",
        ConnectionProperty::Instance => "database.instance",
        ConnectionProperty::Encrypt => "driver.encrypt",
        ConnectionProperty::TrustServerCertificate => "driver.trustServerCertificate",
        ConnectionProperty::HostNameInCertificate => "driver.hostNameInCertificate",
        ConnectionProperty::ServerCertificate => "driver.serverCertificate",
        ConnectionProperty::TrustStorePassword => "driver.trustStorePassword",
        ConnectionProperty::ApplicationIntent => "driver.applicationIntent",
        ConnectionProperty::ConnectTimeout => "driver.loginTimeout",
        ConnectionProperty::CommandTimeout => "driver.queryTimeout",
        ConnectionProperty::ApplicationName => "driver.applicationName",
        ConnectionProperty::IntegratedSecurity => "driver.integratedSecurity",
        ConnectionProperty::Authentication => "driver.authentication",
        ConnectionProperty::IdentityClientId => "driver.msiClientId",
        ConnectionProperty::FailoverPartner => "driver.failoverPartner",
    }
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret;

    use super::*;

    #[test]
    fn trust_store_password_is_not_kept_for_the_file() {
        let text = "jdbc:sqlserver://db;user=a;databaseName=b;trustStorePassword=secret";
        assert!(text.parse::<DatabaseUrl>().unwrap().options.is_empty());
    }

    #[test]
    fn every_listed_node_is_kept() {
        for (text, ports) in [
            ("postgres://app@one,two/claims", "5432"),
            ("postgres://app@one:5432,two:5433/claims", "5432,5433"),
        ] {
            let url: DatabaseUrl = text.parse().unwrap();
            assert_eq!(url.hosts(), "one,two");
            assert_eq!(url.ports().as_deref(), Some(ports));
        }
    }

    #[test]
    fn parses_libpq_and_jdbc_urls() {
        let parse = |text: &str| {
            let url: DatabaseUrl = text.parse().unwrap();
            let password = url.password.map(|secret| secret.expose_secret().to_owned());
            let address = format!(
                "{}@{}:{}/{}",
                url.user,
                url.host,
                url.port.unwrap_or_default(),
                url.database
            );
            (address, password, url.options)
        };
        for (text, address, password) in [
            ("postgres://app@db/claims", "app@db:5432/claims", None),
            (
                "postgresql://app:p%40ss%20w@db:5433/claims?application_name=x",
                "app@db:5433/claims",
                Some("p@ss w"),
            ),
            ("postgres://app@localhost", "app@localhost:5432/app", None),
            (
                "jdbc:postgresql://db:5432/claims?user=app&password=a+b%25",
                "app@db:5432/claims",
                Some("a b%"),
            ),
            (
                "sqlserver://sa:a;b@db:1444/claims",
                "sa@db:1444/claims",
                Some("a;b"),
            ),
            ("mariadb://app:a;b@db/shop", "app@db:3306/shop", Some("a;b")),
            (
                "jdbc:mysql://db:3307/shop?user=app&useSSL=false&serverTimezone=UTC",
                "app@db:3307/shop",
                None,
            ),
            (
                "jdbc:sqlserver://db;DatabaseName=app;user=u;password={a;b=c}",
                "u@db:0/app",
                Some("a;b=c"),
            ),
            ("mssql://sa@db?database=claims", "sa@db:0/claims", None),
            (
                "jdbc:sqlserver://db:1433;databaseName=claims;user=sa;password=a+b@;",
                "sa@db:1433/claims",
                Some("a+b@"),
            ),
        ] {
            let password = password.map(str::to_owned);
            assert_eq!(
                parse(text),
                (address.to_owned(), password, Vec::new()),
                "{text}"
            );
        }
        let (_, _, tls) = parse("sqlserver://a@db/c?TrustServerCertificate=true");
        assert_eq!(tls, [("driver.trustServerCertificate", "true".to_owned())]);
        let (_, _, options) = parse(r"jdbc:sqlserver://db\east;database=c;user=a;loginTimeout=30");
        let expected = [
            ("database.instance", "east".to_owned()),
            ("driver.loginTimeout", "30".to_owned()),
        ];
        assert_eq!(options, expected);
    }

    #[test]
    fn tls_parameters_become_the_options_of_their_database() {
        for (text, expected) in [
            (
                "postgres://a@db/c?sslMode=verify-full&sslrootcert=/ca.pem",
                "database.sslmode=verify-full database.sslrootcert=/ca.pem",
            ),
            (
                "postgres://a@db/c?sslcert=/c.pem&sslkey=/c.key",
                "database.sslcert=/c.pem database.sslkey=/c.key",
            ),
            (
                "mysql://a@db/c?ssl-mode=VERIFY_CA&ssl-ca=/ca.pem",
                "database.ssl.mode=verify_ca database.ssl.truststore=/ca.pem",
            ),
            (
                "jdbc:mariadb://db/c?user=a&sslMode=verify-full",
                "database.ssl.mode=verify_identity",
            ),
        ] {
            let url: DatabaseUrl = text.parse().unwrap();
            let settings = crate::cli::init::tls::list_settings(url.dialect, &url.tls);
            let lines = settings
                .into_iter()
                .map(|setting| format!("{}={}", setting.key, setting.value.unwrap()));
            assert_eq!(Vec::from_iter(lines).join(" "), expected);
        }
    }

    #[test]
    fn invalid_url_is_rejected_without_echoing_it() {
        for (text, expected) in [
            ("S3cr3t", DatabaseUrlError::Invalid),
            (
                "postgres://db/claims",
                DatabaseUrlError::Missing("user", "postgres://user@localhost:5432/claims"),
            ),
            (
                "sqlserver://sa:S3cr3t@db",
                DatabaseUrlError::Missing("database", "sqlserver://user@localhost:1433/claims"),
            ),
            (
                "sqlserver://sa@db/claims?pasword=S3cr3t",
                DatabaseUrlError::UnknownParameter(r#""pasword""#.to_owned()),
            ),
            (
                "user=app password=S3cr3t sslmode=require application_name=a",
                DatabaseUrlError::Invalid,
            ),
        ] {
            let error = text.parse::<DatabaseUrl>().unwrap_err();
            assert_eq!(error, expected, "{text}");
            assert!(!error.to_string().contains("S3cr3t"));
        }
    }
}
