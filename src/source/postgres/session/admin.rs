//! Administrative credentials.

use std::str::FromStr;

use postgres_protocol::escape::escape_literal;
use postgres_protocol::password::scram_sha_256;
use secrecy::{ExposeSecret, SecretString};
use tokio_postgres::config::Host;

use crate::source::postgres::{Password, ServerList, SourceError, SourceOptions};

impl SourceOptions {
    /// Returns options for connecting to the same database as another role. `url` has the form
    /// `postgres://user:password@host:port`, and only the user is required. `password` is used if
    /// the URL has none. The TLS settings are unchanged.
    ///
    /// # Errors
    /// Fails if the URL is invalid or specifies a different database.
    pub fn with_login_url(
        &self,
        url: &str,
        password: Option<SecretString>,
    ) -> Result<Self, SourceError> {
        // Discard the parse error: it could quote the URL, which contains a password.
        let config = tokio_postgres::Config::from_str(url).ok();
        let Some((config, user)) = config
            .as_ref()
            .and_then(|config| Some((config, config.get_user()?)))
        else {
            return Err(SourceError::Unusable(
                "--as requires a URL such as postgres://user:password@host:5432".to_owned(),
            ));
        };
        if let Some(url_database) = config.get_dbname().filter(|name| *name != self.database) {
            return Err(SourceError::Unusable(format!(
                "--as specifies database {url_database}, but the connector uses database {}; omit the database from the URL",
                self.database
            )));
        }
        let mut options = self.clone();
        options.user = user.to_owned();
        options.renewal = None;
        options.password = config
            .get_password()
            .map(|password| SecretString::from(String::from_utf8_lossy(password).into_owned()))
            .or(password)
            .map(Password::Text);
        if let Some(Host::Tcp(host)) = config.get_hosts().first() {
            let port = config.get_ports().first().copied().unwrap_or(5432);
            options.servers = ServerList::new(host, &port.to_string())
                .map_err(|error| SourceError::Unusable(format!("--as: {error}")))?;
        }
        Ok(options)
    }
}

/// Returns the password's SCRAM verifier as an SQL literal. This keeps the cleartext password out
/// of statements and the server log (PostgreSQL documentation, "CREATE ROLE").
pub fn password_verifier(password: &SecretString) -> String {
    escape_literal(&scram_sha_256(password.expose_secret().as_bytes()))
}
