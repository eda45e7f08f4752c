//! The HTTP address at which a replica answers.
//!
//! Whoever holds a slot, lock or lease shows it beside its [identity](super::ConnectorIdentity), so that a
//! standby can name the active replica. It needs no store, and ends with the session.

use std::fmt;
use std::net::SocketAddr;
use std::sync::OnceLock;

static OWN: OnceLock<ReplicaAddress> = OnceLock::new();

/// A host and a port, in characters that are safe in a URL and in SQL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReplicaAddress(String);

impl ReplicaAddress {
    pub(crate) const MAX_BYTES: usize = 64;

    /// Parses an address, which can be padded with zeros.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let text = str::from_utf8(bytes).ok()?.trim_end_matches('\0');
        let (_, port) = text.rsplit_once(':')?;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:[]".contains(c);

        let is_valid = port.parse::<u16>().is_ok() && text.chars().all(is_plain);
        is_valid.then(|| Self(text.to_owned()))
    }

    /// Returns the address of this process. A command has none.
    pub(crate) fn own() -> Option<&'static Self> {
        OWN.get()
    }

    /// Makes this the address of the process, unless it is too long to be shown.
    pub(crate) fn set_own(self) {
        if self.0.len() <= Self::MAX_BYTES {
            let _ = OWN.set(self);
        }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    /// Returns whether the replica can be reached only from its own host.
    pub(crate) fn is_loopback(&self) -> bool {
        let address = self.0.parse::<SocketAddr>();
        address.is_ok_and(|address| address.ip().is_loopback())
    }
}

impl fmt::Display for ReplicaAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

pub(crate) fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname");
    name.map_or("localhost".to_owned(), |name| name.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_host_and_a_port_are_an_address() {
        let parse = |text: &str| Some(ReplicaAddress::parse(text.as_bytes())?.to_string());

        assert_eq!(parse("10.0.0.7:8080\0\0").as_deref(), Some("10.0.0.7:8080"));
        assert_eq!(parse("[::1]:80").as_deref(), Some("[::1]:80"));
        for text in ["", "relay", "relay:http", "a/b?c:80", "user@relay:80"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
