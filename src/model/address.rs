//! Server addresses: `host:port` pairs and URLs.

use std::fmt;
use std::net::IpAddr;

use url::{ParseError, Url};

/// A host name or an IP address without brackets, and a port.
///
/// The host is not validated. This is not a URL's authority, because libpq and librdkafka also
/// accept an IPv6 address without brackets, or with a zone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostPort {
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// Returns whether a host name or an IP address stands for this machine, without resolving it.
pub(crate) fn is_local_host(host: &str) -> bool {
    match host.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback(),
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

impl HostPort {
    /// Removes any brackets around the host.
    pub(crate) fn new(host: &str, port: u16) -> Self {
        let unbracketed = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        let host = unbracketed.unwrap_or(host).to_owned();
        Self { host, port }
    }

    /// Parses `HOST[:PORT]`. An IPv6 address must be in brackets to have a port.
    ///
    /// # Errors
    /// Returns the text of an invalid port.
    pub(crate) fn parse(text: &str, default_port: u16) -> Result<Self, &str> {
        match text.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
                let port = port.trim();
                Ok(Self::new(host, port.parse().map_err(|_| port)?))
            }
            _ => Ok(Self::new(text, default_port)),
        }
    }

    /// Parses Kafka's list of `[PROTOCOL://]HOST:PORT`. An invalid entry is `None`.
    pub(crate) fn parse_brokers(list: &str) -> impl Iterator<Item = Option<Self>> {
        list.split(',').map(|broker| {
            let (host, port) = broker.trim().rsplit_once(':')?;
            let port = port.parse().ok().filter(|port| *port > 0)?;
            (!host.is_empty()).then(|| Self::new(split_scheme(host).1.trim(), port))
        })
    }

    /// Returns the address at which this machine reaches a listener that is bound to this one.
    pub(crate) fn into_local(self) -> Self {
        match self.host.as_str() {
            "0.0.0.0" | "::" => Self::new("127.0.0.1", self.port),
            _ => self,
        }
    }
}

/// Formats as `db1:5432`, with brackets around an IPv6 address.
impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// Splits off the scheme of a URL, if it has one.
pub(crate) fn split_scheme(text: &str) -> (Option<&str>, &str) {
    match text.split_once("://") {
        Some((scheme, rest)) => (Some(scheme), rest),
        None => (None, text),
    }
}

/// Parses a URL that has a host, and ignores its scheme, which is optional. [`Url::parse`] alone
/// would change the case of an HTTPS URL's host, and drop an explicit port 443.
///
/// # Errors
/// The error never quotes the URL.
pub(crate) fn parse_endpoint(text: &str) -> Result<Url, ParseError> {
    let url = Url::parse(&format!("any://{}", split_scheme(text).1))?;
    match url.host_str() {
        None | Some("") => Err(ParseError::EmptyHost),
        Some(_) => Ok(url),
    }
}

/// The address under which a replica wants to be known, as far as it is configured.
#[derive(Debug, Clone, Default)]
pub(crate) struct AdvertisedAddress {
    pub(crate) host: Option<String>,
    pub(crate) port: Option<u16>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_may_be_any_name_or_address() {
        for (text, host, displayed) in [
            ("My_db", "My_db", "My_db:1"),
            ("db: 2", "db", "db:2"),
            ("::2", "::2", "[::2]:1"),
            ("[::2]", "::2", "[::2]:1"),
            ("[fe80::1%eth0]:3", "fe80::1%eth0", "[fe80::1%eth0]:3"),
        ] {
            let address = HostPort::parse(text, 1).unwrap();
            assert_eq!([&address.host, &address.to_string()], [host, displayed]);
        }
        assert_eq!(HostPort::parse("db:x", 1), Err("x"));
    }

    #[test]
    fn broker_needs_a_port_and_may_have_a_protocol() {
        let valid = HostPort::parse_brokers("a_1:1, SASL_SSL://b:2 ,[::1]:3,::1:4");
        let valid = Vec::from_iter(valid.map(|broker| broker.unwrap().to_string()));
        assert_eq!(valid, ["a_1:1", "b:2", "[::1]:3", "[::1]:4"]);
        assert!(HostPort::parse_brokers("a,:1,a:0,ssl://a,").all(|broker| broker.is_none()));
    }

    #[test]
    fn endpoint_keeps_its_spelling() {
        for (text, host, port) in [
            ("https://My_host:443/", "My_host", Some(443)),
            ("sb://[::1]:5672", "[::1]", Some(5672)),
            ("sb://a:/b", "a", None),
            ("a:80", "a", Some(80)),
        ] {
            let url = parse_endpoint(text).unwrap();
            assert_eq!((url.host_str(), url.port()), (Some(host), port));
        }
        for text in ["", "https:///a", "sb://:1"] {
            assert_eq!(parse_endpoint(text), Err(ParseError::EmptyHost), "{text}");
        }
    }
}
