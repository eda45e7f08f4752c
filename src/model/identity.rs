//! The identity by which an instance tells a replica of its connector from another connector.
//!
//! It is published in lock keys, which every role can take and list. `application_name` must stay
//! `outboxd`, because replicas recognise each other by that name.

use std::fmt;

use openssl::sha::sha256;

use super::replica_address::ReplicaAddress;

/// A connector's name, and digests of the settings that decide which events it takes and where they
/// go. Instances of different releases compare these, so the digests must not change.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectorIdentity {
    /// The digests of the name, the tables, the selection of rows, and the destination.
    digests: [[u8; 4]; 4],
    /// The name for messages, in characters that need no escaping. Empty if it is unknown.
    label: String,
}

/// The parts in which two identities differ.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct IdentityDifference {
    pub(crate) name: bool,
    pub(crate) tables: bool,
    pub(crate) rows: bool,
    pub(crate) destination: bool,
}

/// The parts of the text with which an instance holds a lease. Earlier releases write fewer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LeaseHolder<'t> {
    pub(crate) instance: &'t str,
    pub(crate) address: Option<ReplicaAddress>,
    pub(crate) connector: Option<ConnectorIdentity>,
}

impl<'t> LeaseHolder<'t> {
    /// Reverses [`ConnectorIdentity::to_lease_holder`].
    pub(crate) fn parse(text: &'t str) -> Self {
        let (rest, identity) = text.rsplit_once(' ').unwrap_or((text, ""));
        let connector = ConnectorIdentity::parse(identity);
        let rest = if connector.is_some() { rest } else { text };

        let (instance, address) = rest.rsplit_once(" @").unwrap_or((rest, ""));
        Self {
            instance,
            address: ReplicaAddress::parse(address.as_bytes()),
            connector,
        }
    }
}

impl ConnectorIdentity {
    /// The length of the part of [`Self::to_bytes`] that comparisons need.
    pub(crate) const DIGEST_BYTES: usize = 16;
    const MAX_LABEL_BYTES: usize = 64;

    pub(crate) fn new(name: &str, tables: &str, rows: &str, destination: &str) -> Self {
        Self {
            digests: [name, tables, rows, destination].map(short_digest),
            label: to_label(name),
        }
    }

    /// Returns the digests, followed by the name.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        [self.digests.as_flattened(), self.label.as_bytes()].concat()
    }

    /// Reverses [`Self::to_bytes`]. The name can be missing, or padded with zeros.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (digests, name) = bytes.split_at_checked(Self::DIGEST_BYTES)?;
        Some(Self {
            digests: digests.as_chunks().0.try_into().ok()?,
            label: to_label(String::from_utf8_lossy(name).trim_end_matches('\0')),
        })
    }

    /// Parses the displayed form.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (name, digests) = text.split_once('#')?;
        let digests = u128::from_str_radix(digests, 16).ok()?.to_be_bytes();
        Self::from_bytes(&[&digests, name.as_bytes()].concat())
    }

    /// Returns the text with which this instance holds a lease.
    pub(crate) fn to_lease_holder(&self, instance: &str) -> String {
        match ReplicaAddress::own() {
            Some(address) => format!("{instance} @{address} {self}"),
            None => format!("{instance} {self}"),
        }
    }

    pub(crate) fn name(&self) -> Option<&str> {
        Some(self.label.as_str()).filter(|label| !label.is_empty())
    }

    pub(crate) fn compare(&self, other: &Self) -> IdentityDifference {
        let differs = |index| self.digests.get(index) != other.digests.get(index);
        let [name, tables, rows, destination] = std::array::from_fn(differs);
        IdentityDifference {
            name,
            tables,
            rows,
            destination,
        }
    }

    pub(crate) const fn destination(&self) -> u32 {
        let [.., destination] = self.digests;
        u32::from_be_bytes(destination)
    }

    /// Takes over the other's destination, once both are known to reach the same one.
    pub(crate) const fn assume_destination_of(&mut self, other: &Self) {
        self.digests[3] = other.digests[3];
    }

    /// Takes over all but the name, for a connector that has been replaced by the other.
    pub(crate) fn assume_settings_of(&mut self, other: &Self) {
        let [name, ..] = self.digests;
        let [_, tables, rows, destination] = other.digests;
        self.digests = [name, tables, rows, destination];
    }

    pub(crate) fn is_replica_of(&self, other: &Self) -> bool {
        self.digests == other.digests
    }
}

/// The stored form: the name, `#`, and the digests in hexadecimal.
impl fmt::Display for ConnectorIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digests = hex::encode(self.digests.as_flattened());
        write!(f, "{}#{digests}", self.label)
    }
}

impl IdentityDifference {
    /// Returns whether the identities are those of two connectors, and not of one that was renamed
    /// or reconfigured.
    pub(crate) fn is_another_connector(self) -> bool {
        self.name && self.affects_events()
    }

    /// Returns whether the two would send different events, or send them to different places.
    pub(crate) const fn affects_events(self) -> bool {
        self.tables || self.rows || self.destination
    }
}

/// Lists the parts, as in "name and tables".
impl fmt::Display for IdentityDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            self.name.then_some("name"),
            self.tables.then_some("tables"),
            self.rows.then_some("selection of rows"),
            self.destination.then_some("destination"),
        ];
        match Vec::from_iter(parts.into_iter().flatten()).split_last() {
            None => Ok(()),
            Some((last, [])) => f.write_str(last),
            Some((last, others)) => write!(f, "{} and {last}", others.join(", ")),
        }
    }
}

/// Returns the first bytes of the text's SHA-256 hash.
pub(crate) fn short_digest(text: &str) -> [u8; 4] {
    let [a, b, c, d, ..] = sha256(text.as_bytes());
    [a, b, c, d]
}

fn to_label(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let characters = name.chars().take(ConnectorIdentity::MAX_LABEL_BYTES);
    let label: String = characters
        .map(|c| if is_plain(c) { c } else { '?' })
        .collect();
    // A suggested statement that is printed on one line would take this for a comment.
    label.replace("--", "-?")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_survives_each_stored_form() {
        for name in ["claims", "it's; #1\n$$ é", &"x".repeat(300)] {
            let identity = ConnectorIdentity::new(name, "t", "r", "d");
            let text = identity.to_string();
            assert!(!text.contains([' ', ';', '\n', '\'']) && text.len() < 100);
            let holder = format!("my host @10.0.0.7:8080 {text}");
            let expected = LeaseHolder {
                instance: "my host",
                address: ReplicaAddress::parse(b"10.0.0.7:8080"),
                connector: Some(identity.clone()),
            };
            assert_eq!(LeaseHolder::parse(&holder), expected);
            let without_address = identity.to_lease_holder("my host");
            assert_eq!(LeaseHolder::parse(&without_address).instance, "my host");
            let padded = [identity.to_bytes(), vec![0; 3]].concat();
            assert_eq!(ConnectorIdentity::from_bytes(&padded), Some(identity));
        }
        assert_eq!(LeaseHolder::parse("my host").instance, "my host");
        assert_eq!(ConnectorIdentity::from_bytes(&[1; 15]), None);
    }

    #[test]
    fn names_with_the_same_label_are_different() {
        let [first, second] = ["é", "ü"].map(|name| ConnectorIdentity::new(name, "", "", ""));
        assert_eq!(first.compare(&second).to_string(), "name");
    }
}
