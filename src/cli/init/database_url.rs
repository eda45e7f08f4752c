//! Parsing of the `--database` URL.

use std::str::FromStr;

use secrecy::SecretString;
use tokio_postgres::config::Host;

/// The environment variable from which libpq reads the password.
pub(super) const PASSWORD_VARIABLE: &str = "PGPASSWORD";

/// Connection parameters parsed from a libpq or JDBC URL.
#[derive(Debug)]
pub(super) struct DatabaseUrl {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) user: String,
    pub(super) database: String,
    pub(super) password: Option<SecretString>,
    /// `sslmode` and `sslrootcert`, if specified.
    pub(super) tls: Vec<(&'static str, String)>,
}

/// An invalid `--database` URL. Messages never include the URL, which may contain a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DatabaseUrlError {
    #[error(
        "--database requires a URL such as postgres://user@localhost:5432/claims; the password can be set in {PASSWORD_VARIABLE}"
    )]
    Invalid,
    #[error(
        "--database refers to SQL Server, but init supports only PostgreSQL; use connectors/claims-polling-sqlserver.properties as a template"
    )]
    SqlServer,
    #[error(
        "--database does not specify a {0}; use a URL such as postgres://user@localhost:5432/claims"
    )]
    Missing(&'static str),
}

impl FromStr for DatabaseUrl {
    type Err = DatabaseUrlError;

    fn from_str(text: &str) -> Result<Self, DatabaseUrlError> {
        let text = text.trim();
        // Accept JDBC URLs.
        let text = text.strip_prefix("jdbc:").unwrap_or(text);
        if ["sqlserver:", "mssql:", "Server="]
            .iter()
            .any(|prefix| text.starts_with(prefix))
        {
            return Err(DatabaseUrlError::SqlServer);
        }
        // tokio-postgres does not support all the TLS parameters that libpq and outboxd do.
        let (base, parameters) = text.split_once('?').unwrap_or((text, ""));
        let mut query = form_urlencoded::Serializer::new(String::new());
        let mut tls = Vec::new();
        for (name, value) in form_urlencoded::parse(parameters.as_bytes()) {
            match &*name {
                "sslmode" => tls.push(("database.sslmode", value.into_owned())),
                "sslrootcert" => tls.push(("database.sslrootcert", value.into_owned())),
                "user" | "password" | "dbname" | "host" | "port" => {
                    query.append_pair(&name, &value);
                }
                // Ignore other parameters, such as application_name: outboxd sets its own.
                _ => {}
            }
        }
        // tokio-postgres requires spaces to be encoded as %20.
        let query = query.finish().replace('+', "%20");
        let config = tokio_postgres::Config::from_str(&format!("{base}?{query}"));
        let config = config.map_err(|_| DatabaseUrlError::Invalid)?;
        let host = match config.get_hosts().first() {
            None => "localhost".to_owned(),
            Some(Host::Tcp(host)) => host.clone(),
            // outboxd supports only TCP.
            Some(Host::Unix(_)) => "localhost".to_owned(),
        };
        let user = config.get_user().ok_or(DatabaseUrlError::Missing("user"))?;
        Ok(Self {
            host,
            port: config.get_ports().first().copied().unwrap_or(5432),
            user: user.to_owned(),
            database: config.get_dbname().unwrap_or(user).to_owned(),
            password: config
                .get_password()
                .map(|password| String::from_utf8_lossy(password).into_owned().into()),
            tls,
        })
    }
}

#[cfg(test)]
mod tests {
    use secrecy::ExposeSecret;

    use super::*;

    #[test]
    fn parses_libpq_and_jdbc_urls() {
        let parse = |text: &str| {
            let url: DatabaseUrl = text.parse().unwrap();
            let password = url.password.map(|secret| secret.expose_secret().to_owned());
            let address = format!("{}@{}:{}/{}", url.user, url.host, url.port, url.database);
            (address, password, url.tls)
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
        ] {
            let password = password.map(str::to_owned);
            assert_eq!(
                parse(text),
                (address.to_owned(), password, Vec::new()),
                "{text}"
            );
        }
        let (_, _, tls) = parse("postgres://a@db/c?sslmode=verify-full&sslrootcert=/ca.pem");
        let expected = [
            ("database.sslmode", "verify-full".to_owned()),
            ("database.sslrootcert", "/ca.pem".to_owned()),
        ];
        assert_eq!(tls, expected);
    }

    #[test]
    fn invalid_url_is_rejected_without_echoing_it() {
        for (text, expected) in [
            ("S3cr3t", DatabaseUrlError::Invalid),
            ("postgres://db/claims", DatabaseUrlError::Missing("user")),
            (
                "jdbc:sqlserver://db;password=x",
                DatabaseUrlError::SqlServer,
            ),
        ] {
            let error = text.parse::<DatabaseUrl>().unwrap_err();
            assert_eq!(error, expected, "{text}");
            assert!(!error.to_string().contains("S3cr3t"));
        }
    }
}
