//! Parses AMQP URLs, which can name several hosts.

use percent_encoding::percent_decode_str;

use crate::model::{HostPort, split_scheme};
use crate::tls::TlsRequest;

/// The parts of `amqp[s]://user:password@host1:port,host2:port/vhost`.
#[derive(Default)]
pub(crate) struct AmqpUrl {
    pub(crate) is_tls: bool,
    pub(crate) username: Option<String>,
    pub(crate) password: Option<String>,
    /// Each host, with its port if that is stated.
    pub(crate) hosts: Vec<(String, Option<u16>)>,
    /// `None` for the default. A lone slash also selects it, as in most clients.
    pub(crate) virtual_host: Option<String>,
    pub(crate) has_parameters: bool,
}

impl AmqpUrl {
    /// Parses a URL.
    ///
    /// # Errors
    /// Returns what is wrong. It never quotes the URL, in which a password could be anywhere.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = split_scheme(text);
        let is_tls = match scheme.map(str::to_ascii_lowercase).as_deref() {
            Some("amqp") => false,
            Some("amqps") => true,
            _ => return Err("the URL does not start with amqp:// or amqps://"),
        };
        if rest.contains("://") {
            return Err("the value is a list of URLs instead of one URL with a list of hosts");
        }
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        if login.contains(['/', '?', '#']) {
            return Err("the URL has an unencoded /, ? or # before an @");
        }
        let (location, parameters) = rest.split_once('?').unwrap_or((rest, ""));
        if !is_tls && Self::asks_for_tls(parameters) {
            return Err("the URL's parameters ask for TLS, which needs amqps://");
        }
        let (hosts, path) = location.split_once('/').unwrap_or((location, ""));
        let (username, password) = match login.split_once(':') {
            Some((username, password)) => (username, Some(password)),
            None => (login, None),
        };
        let decode_present = |text: &str| (!text.is_empty()).then(|| decode(text)).transpose();
        Ok(Self {
            is_tls,
            username: decode_present(username)?,
            password: password.map(decode).transpose()?,
            hosts: hosts.split(',').map(host).collect::<Result<_, _>>()?,
            virtual_host: decode_present(path)?,
            has_parameters: !parameters.is_empty(),
        })
    }

    /// Returns whether a URL's query asks for TLS or for verification.
    pub(crate) fn asks_for_tls(query: &str) -> bool {
        TlsRequest::is_wanted_by(query) || query.contains("verify_peer")
    }
}

fn decode(text: &str) -> Result<String, &'static str> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded
        .map(String::from)
        .map_err(|_| "the URL has a percent-encoded part that is not UTF-8")
}

fn host(text: &str) -> Result<(String, Option<u16>), &'static str> {
    let text = text.trim();
    let HostPort { host, port } =
        HostPort::parse(text, 0).map_err(|_| "the URL has an invalid port")?;
    let is_name = |c: char| c.is_alphanumeric() || "-._".contains(c);
    let is_valid = match text.starts_with('[') {
        true => host.parse::<std::net::Ipv6Addr>().is_ok(),
        false => !host.is_empty() && host.chars().all(is_name),
    };
    match is_valid {
        true => Ok((host, (port > 0).then_some(port))),
        false => Err("the URL has an empty or invalid host, or an IPv6 address without brackets"),
    }
}
