//! The outboxes that have been in a connector's stream, which tells a new one from a removed one.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::gap::Mark;
use crate::model::{RelationId, TableName};

/// The first bytes of a name's SHA-256 hash. After a collision, a new table counts as known, so it is
/// reported instead of being published.
type NameHash = [u8; 4];

/// The number of dropped outboxes whose names are remembered.
const MAX_DROPPED: usize = 1024;

/// What a connector knows about an outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// It is or was streamed.
    Streamed,
    New,
    /// It has the name of a streamed outbox, and a check in between found no table of that name.
    Dropped,
    /// It has taken the place of a streamed outbox.
    Replaced,
}

impl Origin {
    /// Returns whether the table may contain the delivered rows of another.
    pub(crate) fn is_recreated(self) -> bool {
        matches!(self, Self::Dropped | Self::Replaced)
    }
}

/// The outboxes that are or were streamed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct KnownTables {
    /// The names that still exist.
    #[serde(serialize_with = "encode", deserialize_with = "decode")]
    names: BTreeSet<NameHash>,
    /// The OIDs of those tables. Earlier releases store none.
    #[serde(serialize_with = "encode", deserialize_with = "decode")]
    ids: BTreeSet<[u8; 4]>,
    /// The names that no longer exist, oldest first.
    #[serde(serialize_with = "encode", deserialize_with = "decode")]
    dropped: Vec<NameHash>,
    /// A time before which no other table was an outbox of this connector.
    pub(crate) since: Mark,
}

impl KnownTables {
    /// Takes over the current outboxes, of which those that fail `is_streamed` keep their origin.
    pub(super) fn update(
        &mut self,
        tables: &[(RelationId, TableName)],
        is_streamed: impl Fn(&TableName) -> bool,
        since: Mark,
    ) {
        let is_known = |name| is_streamed(name) || self.contains(name);
        let names = tables.iter().map(|(_, name)| name);
        let names: BTreeSet<NameHash> = names.filter(|it| is_known(*it)).map(hash).collect();
        self.dropped.extend(&self.names);
        self.dropped.retain(|name| !names.contains(name));
        let excess = self.dropped.len().saturating_sub(MAX_DROPPED);
        self.dropped.drain(..excess);
        let streamed = tables.iter().filter(|(_, name)| is_streamed(name));
        self.ids = streamed.map(|(id, _)| id.0.to_be_bytes()).collect();
        (self.names, self.since) = (names, since);
    }

    pub(crate) fn contains(&self, table: &TableName) -> bool {
        self.names.contains(&hash(table))
    }

    pub(crate) fn origin(&self, id: RelationId, table: &TableName) -> Origin {
        let is_same = self.ids.is_empty() || self.ids.contains(&id.0.to_be_bytes());
        match self.contains(table) {
            true if is_same => Origin::Streamed,
            true => Origin::Replaced,
            false if self.dropped.contains(&hash(table)) => Origin::Dropped,
            false => Origin::New,
        }
    }

    pub(super) fn has_same_tables(&self, other: &Self) -> bool {
        self.names == other.names && self.ids == other.ids
    }
}

fn hash(table: &TableName) -> NameHash {
    let name = format!("{}\0{}", table.schema, table.name);
    let [a, b, c, d, ..] = openssl::sha::sha256(name.as_bytes());
    [a, b, c, d]
}

fn encode<'v, S: Serializer>(
    values: impl IntoIterator<Item = &'v [u8; 4]>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let bytes: Vec<u8> = values.into_iter().flatten().copied().collect();
    serializer.serialize_str(&STANDARD_NO_PAD.encode(bytes))
}

fn decode<'d, D: Deserializer<'d>, T: FromIterator<[u8; 4]>>(
    deserializer: D,
) -> Result<T, D::Error> {
    let bytes = STANDARD_NO_PAD.decode(String::deserialize(deserializer)?);
    let bytes = bytes.map_err(serde::de::Error::custom)?;
    Ok(bytes.as_chunks::<4>().0.iter().copied().collect())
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
        assert_eq!(stored.origin(RelationId(1), &table("t1")), Origin::Streamed);

        let mut known = stored;
        known.update(&[(RelationId(1), table("t1"))], |_| true, Mark::default());
        let written = serde_json::to_string(&known).unwrap();
        let known: KnownTables = serde_json::from_str(&written).unwrap();
        for (id, schema, expected) in [
            (1, "t1", Origin::Streamed),
            (9, "t1", Origin::Replaced),
            (9, "t2", Origin::Dropped),
            (9, "t3", Origin::New),
        ] {
            assert_eq!(known.origin(RelationId(id), &table(schema)), expected);
        }
    }
}
