//! Parsing and resolution of the configured database hosts.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::model::{HostPort, quantity};
use crate::source::postgres::SourceError;

/// Candidate database hosts, tried in order until a primary is found (PostgreSQL documentation,
/// libpq, "Specifying Multiple Hosts").
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerList(Vec<Host>);

/// One entry of a [`ServerList`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Host(HostPort);

/// A configured host resolved to one address. Related sessions connect to the same address, even if
/// DNS changes in between.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// The configured host name, which the server certificate must match.
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
}

/// An error in a list of hosts and ports.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ServerListError {
    /// An empty entry in the host list.
    #[error("host {0} in the list is empty")]
    EmptyHost(usize),
    /// An invalid TCP port.
    #[error("'{0}' is not a valid port")]
    Port(String),
    /// The number of ports is neither one nor the number of hosts.
    #[error("could not match {ports} ports to {}", quantity(*.hosts, "host", "hosts"))]
    Count {
        /// Number of entries in `database.hostname`.
        hosts: usize,
        /// Number of entries in `database.port`.
        ports: usize,
    },
}

impl ServerList {
    /// Returns the host and port if the list has exactly one entry.
    pub fn only(&self) -> Option<(String, u16)> {
        match self.0.as_slice() {
            [Host(only)] => Some((only.host.clone(), only.port)),
            _ => None,
        }
    }

    /// Parses `database.hostname` and `database.port`: comma-separated hosts, with either one port
    /// for all or one per host. A host may include its own port (`db1:5433`), as in the JDBC URL
    /// that Debezium builds.
    ///
    /// # Errors
    /// Fails if a host is empty, a port is invalid, or the host and port counts differ.
    pub fn new(hosts: &str, ports: &str) -> Result<Self, ServerListError> {
        let ports: Vec<u16> = ports.split(',').map(port).collect::<Result<_, _>>()?;
        let names: Vec<&str> = hosts.split(',').map(str::trim).collect();
        let count_mismatch = ServerListError::Count {
            hosts: names.len(),
            ports: ports.len(),
        };
        let ports = match ports.as_slice() {
            [shared_port] => vec![*shared_port; names.len()],
            host_ports if host_ports.len() == names.len() => ports,
            _ => return Err(count_mismatch),
        };
        let hosts = names.into_iter().zip(ports).enumerate();
        hosts
            .map(|(index, (name, port))| match name {
                "" => Err(ServerListError::EmptyHost(index + 1)),
                name => Host::new(name, port),
            })
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Host> {
        self.0.iter()
    }
}

impl Host {
    pub(crate) const fn address(&self) -> &HostPort {
        &self.0
    }

    fn new(text: &str, default_port: u16) -> Result<Self, ServerListError> {
        match HostPort::parse(text, default_port) {
            Ok(address) if address.port > 0 => Ok(Self(address)),
            Ok(address) => Err(ServerListError::Port(address.port.to_string())),
            Err(port) => Err(ServerListError::Port(port.to_owned())),
        }
    }

    /// Resolves the host name to one or more addresses.
    ///
    /// # Errors
    /// Fails if the name cannot be resolved within `limit`.
    pub(crate) async fn resolve(&self, limit: Duration) -> Result<Vec<Server>, SourceError> {
        let lookup = tokio::net::lookup_host((self.0.host.as_str(), self.0.port));
        let lookup_result = match tokio::time::timeout(limit, lookup).await {
            Ok(lookup_result) => lookup_result,
            Err(_) => Err(std::io::ErrorKind::TimedOut.into()),
        };
        let addresses = lookup_result.map_err(|source| SourceError::Io {
            server: self.to_string(),
            doing: "resolving the host name",
            source,
        })?;
        Ok(addresses
            .map(|address| Server {
                name: self.0.host.clone(),
                address,
            })
            .collect())
    }
}

fn port(text: &str) -> Result<u16, ServerListError> {
    let port = text.trim().parse().ok().filter(|port| *port != 0);
    port.ok_or_else(|| ServerListError::Port(text.trim().to_owned()))
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Formats as `db1:5432, db2:5432`.
impl fmt::Display for ServerList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, host) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { ", " };
            write!(f, "{separator}{host}")?;
        }
        Ok(())
    }
}

/// Formats as `db1:5432 (10.0.0.7)`, or as the address alone if the host is an IP address.
impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.name.parse::<IpAddr>().is_ok() {
            return write!(f, "{}", self.address);
        }
        write!(
            f,
            "{}:{} ({})",
            self.name,
            self.address.port(),
            self.address.ip()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_host_lists_like_libpq() {
        for (hosts, ports, expected) in [
            ("db", "5432", "db:5432"),
            (" a , b ", "5432", "a:5432, b:5432"),
            ("a,b", "1, 2", "a:1, b:2"),
            ("a:7,b", "5432", "a:7, b:5432"),
            ("::1,[::2],[::3]:9", "5", "[::1]:5, [::2]:5, [::3]:9"),
        ] {
            let list = ServerList::new(hosts, ports).unwrap();
            assert_eq!(list.to_string(), expected);
        }
    }

    #[test]
    fn rejects_malformed_lists() {
        use ServerListError::{Count, EmptyHost, Port};
        for (hosts, ports, expected) in [
            ("a,,b", "1", EmptyHost(2)),
            ("a", "0", Port("0".to_owned())),
            ("a:x", "1", Port("x".to_owned())),
            ("a,b", "1,2,3", Count { hosts: 2, ports: 3 }),
        ] {
            assert_eq!(ServerList::new(hosts, ports), Err(expected));
        }
    }

    #[test]
    fn server_display_includes_name_and_address() {
        let server = |name: &str, address: &str| Server {
            name: name.to_owned(),
            address: address.parse().unwrap(),
        };
        assert_eq!(
            server("db", "10.0.0.7:5432").to_string(),
            "db:5432 (10.0.0.7)"
        );
        assert_eq!(server("::1", "[::1]:5432").to_string(), "[::1]:5432");
    }
}
