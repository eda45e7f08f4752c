//! Administrative credentials.

use std::str::FromStr;

use postgres_protocol::escape::escape_literal;
use postgres_protocol::password::scram_sha_256;
use secrecy::{ExposeSecret, SecretString};
use tokio_postgres::config::Host;

use crate::source::postgres::{
    Authorities, ClientCertificate, Password, ServerList, SourceError, SourceOptions, SslMode,
    TlsOptions,
};
use crate::tls::{TlsRequest, UnsupportedTls};

impl SourceOptions {
    /// Returns options for connecting to the same database as another role. `url` has the form
    /// `postgres://user:password@host:port`, and only the user is required. `password` is used if
    /// the URL has none. The URL and libpq's variables can add to the connector's TLS settings.
    ///
    /// # Errors
    /// Fails if the URL is invalid or specifies a different database.
    pub fn with_login_url(
        &self,
        url: &str,
        password: Option<SecretString>,
    ) -> Result<Self, SourceError> {
        let (url, tls) = split_tls_request(url, &self.tls).map_err(|error| {
            SourceError::Unusable(format!("--as: {error}; correct or remove it"))
        })?;

        // Discard the parse error: it could quote the URL, which contains a password.
        let config = tokio_postgres::Config::from_str(&url).ok();
        // The library also parses `key=value` pairs, whose TLS settings would be lost.
        let config = config.filter(|_| url.starts_with("postgres"));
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
        options.tls.strengthen(&tls)?;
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

impl TlsOptions {
    /// Applies a request, except where it asks for less protection.
    fn strengthen(&mut self, request: &TlsRequest) -> Result<(), SourceError> {
        if let Some(mode) = request.mode() {
            self.mode = self.mode.max(SslMode::from_mode(mode));
        }
        self.is_mode_explicit |= request.has_explicit_mode();

        match request.authority.as_deref() {
            None => {}
            Some("system") => {
                self.authorities = Authorities::System;
                self.mode = SslMode::VerifyFull;
            }
            Some(path) => self.authorities = Authorities::File(path.into()),
        }
        // Anyone can get a certificate from a public CA, so the host name must be verified.
        if self.mode == SslMode::VerifyCa && self.authorities == Authorities::System {
            self.mode = SslMode::VerifyFull;
        }

        match (&request.certificate, &request.key) {
            (None, None) => {}
            (Some(certificate), Some(key)) => {
                self.client = Some(ClientCertificate {
                    certificate: certificate.into(),
                    key: key.into(),
                });
            }
            _ => {
                let message = "--as needs both sslcert and sslkey for a client certificate";
                return Err(SourceError::Unusable(message.to_owned()));
            }
        }
        Ok(())
    }
}

/// Returns the URL without its TLS parameters, and what they and libpq's variables ask for. No variable
/// replaces the connector's own CA.
fn split_tls_request(url: &str, own: &TlsOptions) -> Result<(String, TlsRequest), UnsupportedTls> {
    // A password can contain a question mark.
    let (login, location) = url.split_at(url.find('@').unwrap_or(0));
    let (address, query) = location.split_once('?').unwrap_or((location, ""));

    let (request, others) = TlsRequest::from_query(query)?;
    let request = request.with_postgres_variables(|name| match (name, &own.authorities) {
        ("PGSSLROOTCERT", Authorities::File(_)) => None,
        _ => std::env::var(name).ok(),
    })?;
    let separator = if others.is_empty() { "" } else { "?" };
    Ok((format!("{login}{address}{separator}{others}"), request))
}

/// Returns the password's SCRAM verifier as an SQL literal. This keeps the cleartext password out
/// of statements and the server log (PostgreSQL documentation, "CREATE ROLE").
pub fn password_verifier(password: &SecretString) -> String {
    escape_literal(&scram_sha_256(password.expose_secret().as_bytes()))
}
