//! Parses the URL of a MySQL or MariaDB server.

use percent_encoding::percent_decode_str;

use crate::config::reader::ConfigReader;
use crate::model::{HostPort, split_scheme};
use crate::tls::TlsRequest;

const KEY: &str = "outboxd.database.connection.string";
const UNSUPPORTED_TLS: &str = "sslMode is not DISABLED, PREFERRED, REQUIRED, VERIFY_CA or \
                               VERIFY_IDENTITY, or another TLS parameter cannot be honoured";

/// The parts of `[jdbc:]mysql://user:password@host:port/database?parameters`.
#[derive(Default)]
pub(crate) struct MySqlUrl {
    pub(crate) host: Option<String>,
    pub(crate) port: Option<u16>,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) database: Option<String>,
    pub(crate) tls: TlsRequest,
    has_other_parameters: bool,
}

impl MySqlUrl {
    /// Reads the option. All parts are absent if it is not set.
    pub(super) fn read(reader: &mut ConfigReader<'_>) -> Option<Self> {
        let Some(text) = reader.text(KEY) else {
            return reader.has_no_error(KEY).then(Self::default);
        };
        let fix = "use a URL such as mysql://user:password@host:3306/database?sslMode=REQUIRED";
        let url = Self::parse(text).inspect_err(|error| reader.problem(KEY, *error, fix));
        let url = url.ok()?;
        if url.has_other_parameters {
            let message = "parameters other than user, password and those for TLS have no effect";
            reader.warning(KEY, message, "remove them from the URL");
        }
        Some(url)
    }

    /// Parses a URL. An error never quotes it, because a password could be anywhere.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = split_scheme(text);
        let scheme = scheme.unwrap_or_default().to_ascii_lowercase();
        if !["mysql", "mariadb"].contains(&scheme.trim_start_matches("jdbc:")) {
            return Err("the value does not start with mysql://, mariadb:// or jdbc:mysql://");
        }
        let (location, parameters) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = location.split_once('/').unwrap_or((location, ""));
        let is_misplaced = |pair: &str| pair.split('=').next().is_some_and(|it| it.contains('@'));
        if database.contains('@') || parameters.split('&').any(is_misplaced) {
            return Err("the URL has an unencoded / or ? before an @");
        }
        let (login, address) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        if address.contains(',') {
            return Err("the URL has several hosts, but all instances must use one endpoint");
        }
        let address = HostPort::parse(address, 0).map_err(|_| "the URL has an invalid port")?;
        let (tls, parameters) = TlsRequest::from_query(parameters).map_err(|_| UNSUPPORTED_TLS)?;
        let mut url = Self {
            host: Some(address.host).filter(|host| !host.is_empty()),
            port: Some(address.port).filter(|port| *port > 0),
            user: decode(user)?,
            password: decode(password)?,
            database: decode(database)?,
            tls,
            has_other_parameters: false,
        };
        for pair in parameters.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            url.set_parameter(&name.replace(['-', '_'], "").to_ascii_lowercase(), value)?;
        }
        Ok(url)
    }

    fn set_parameter(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        match name {
            "user" => self.user = decode(value)?,
            "password" => self.password = decode(value)?,
            _ => self.has_other_parameters = true,
        }
        Ok(())
    }
}

/// Decodes a part of the URL, which is absent if it is empty.
fn decode(text: &str) -> Result<Option<String>, &'static str> {
    let decoded = percent_decode_str(text).decode_utf8();
    let decoded = decoded.map_err(|_| "the URL has a percent-encoded part that is not UTF-8")?;
    Ok((!decoded.is_empty()).then(|| decoded.into_owned()))
}
