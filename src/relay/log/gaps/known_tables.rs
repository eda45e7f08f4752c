//! The outboxes that have been in a connector's stream, which tells a new one from a removed one.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::gap::Mark;
use crate::model::TableName;

/// The first bytes of a name's SHA-256 hash. After a collision, a new table counts as known, so it is
/// reported instead of being published.
type NameHash = [u8; 4];

/// The names of the existing outboxes that are or were streamed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct KnownTables {
    #[serde(serialize_with = "encode", deserialize_with = "decode")]
    names: BTreeSet<NameHash>,
    /// A time before which no other table was an outbox of this connector.
    pub(crate) since: Mark,
}

impl KnownTables {
    pub(super) fn new<'t>(names: impl Iterator<Item = &'t TableName>, since: Mark) -> Self {
        let names = names.map(hash).collect();
        Self { names, since }
    }

    pub(crate) fn contains(&self, table: &TableName) -> bool {
        self.names.contains(&hash(table))
    }

    pub(super) fn has_same_names(&self, other: &Self) -> bool {
        self.names == other.names
    }
}

fn hash(table: &TableName) -> NameHash {
    let name = format!("{}\0{}", table.schema, table.name);
    let [a, b, c, d, ..] = openssl::sha::sha256(name.as_bytes());
    [a, b, c, d]
}

fn encode<S: Serializer>(names: &BTreeSet<NameHash>, serializer: S) -> Result<S::Ok, S::Error> {
    let bytes: Vec<u8> = names.iter().flatten().copied().collect();
    serializer.serialize_str(&STANDARD_NO_PAD.encode(bytes))
}

fn decode<'d, D: Deserializer<'d>>(deserializer: D) -> Result<BTreeSet<NameHash>, D::Error> {
    let bytes = STANDARD_NO_PAD.decode(String::deserialize(deserializer)?);
    let bytes = bytes.map_err(serde::de::Error::custom)?;
    Ok(bytes.as_chunks().0.iter().copied().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If the hash changed, every unpublished outbox would look new, and its rows would be resent.
    #[test]
    fn stored_names_are_recognised() {
        let table = |schema: &str| TableName {
            schema: schema.to_owned(),
            name: "outbox".to_owned(),
        };
        let stored: KnownTables = serde_json::from_str(r#"{"names":"oSrFburjQ+k"}"#).unwrap();
        assert!(stored.contains(&table("t1")) && stored.contains(&table("t2")));
        assert!(!stored.contains(&table("t3")));
        let known = KnownTables::new([table("t2"), table("t1")].iter(), Mark::default());
        let written = serde_json::to_string(&known).unwrap();
        assert_eq!(serde_json::from_str(&written).ok(), Some(stored));
    }
}
