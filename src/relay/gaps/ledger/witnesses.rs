//! The last delivered rows of each outbox, which show later whether it keeps its rows.
//!
//! No audit or repair sees a row that was deleted. Applications delete rows at once or by age, so if these
//! rows still exist, later ones very probably do too.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::{Deserialize, Serialize};

use crate::model::{TableName, Xid};

/// With several, one row that an application has left behind vouches for nothing.
const ROWS_PER_TABLE: usize = 3;
/// This bounds the stored state. The gaps of further tables stay open.
const MAX_TABLES: usize = 500;

/// Checksums of a row's table and ID. They are stored, so the function must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RowTrace {
    table: u32,
    id: u32,
}

impl RowTrace {
    /// The ID of a row that cleanup has deleted, which proves that it was kept until then.
    const CLEANED: u32 = 0;

    pub(crate) fn new(table: &TableName, id: &[u8]) -> Self {
        Self {
            table: table_checksum(table),
            id: crc32fast::hash(id),
        }
    }
}

fn table_checksum(table: &TableName) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(table.schema.as_bytes());
    hasher.update(&[0]);
    hasher.update(table.name.as_bytes());
    hasher.finalize()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Witness {
    pub(crate) trace: RowTrace,
    /// The transaction that wrote the row. Its `xmin` is no older.
    pub(crate) xid: Xid,
}

impl Witness {
    pub(crate) const fn is_cleaned(self) -> bool {
        self.trace.id == RowTrace::CLEANED
    }
}

/// The witnesses of each table, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Witnesses(BTreeMap<u32, Vec<Witness>>);

impl Witnesses {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    pub(crate) fn of(&self, table: &TableName) -> &[Witness] {
        self.0
            .get(&table_checksum(table))
            .map_or(&[], Vec::as_slice)
    }

    /// Adds a witness unless its table has enough, and returns whether it has.
    pub(crate) fn add(&mut self, witness: Witness) -> bool {
        let table = witness.trace.table;
        if self.0.len() >= MAX_TABLES && !self.0.contains_key(&table) {
            return false;
        }

        let rows = self.0.entry(table).or_default();
        let has_room = rows.len() < ROWS_PER_TABLE;
        if has_room {
            rows.push(witness);
        }
        has_room
    }

    /// Puts a witness in the place of its table's oldest.
    pub(crate) fn replace_oldest(&mut self, witness: Witness) {
        if let Some(rows) = self.0.get_mut(&witness.trace.table) {
            rows.remove(0);
            rows.push(witness);
        }
    }

    pub(crate) fn contains(&self, trace: RowTrace) -> bool {
        let mut rows = self.0.get(&trace.table).into_iter().flatten();
        rows.any(|row| row.trace == trace)
    }

    pub(crate) fn on_cleaned(&mut self, trace: RowTrace) {
        for row in self.0.get_mut(&trace.table).into_iter().flatten() {
            if row.trace == trace {
                row.trace.id = RowTrace::CLEANED;
            }
        }
    }
}

impl From<Witnesses> for String {
    fn from(witnesses: Witnesses) -> Self {
        let rows = witnesses.0.into_values().flatten();
        let words = rows.flat_map(|row| [row.trace.table, row.trace.id, row.xid.0]);
        STANDARD_NO_PAD.encode(Vec::from_iter(words.flat_map(u32::to_be_bytes)))
    }
}

impl TryFrom<String> for Witnesses {
    type Error = base64::DecodeError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = STANDARD_NO_PAD.decode(text)?;
        let words = bytes.as_chunks().0.iter().copied().map(u32::from_be_bytes);

        let mut witnesses = Self::default();
        for &[table, id, xid] in Vec::from_iter(words).as_chunks().0 {
            let trace = RowTrace { table, id };
            witnesses.add(Witness {
                trace,
                xid: Xid(xid),
            });
        }
        Ok(witnesses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str) -> TableName {
        TableName {
            schema: "public".to_owned(),
            name: name.to_owned(),
        }
    }

    fn witness(name: &str, xid: u32) -> Witness {
        Witness {
            trace: RowTrace::new(&table(name), &xid.to_be_bytes()),
            xid: Xid(xid),
        }
    }

    #[test]
    fn each_table_keeps_its_latest_rows_across_a_restart() {
        let mut witnesses = Witnesses::default();
        let added = Vec::from_iter((1..=4).map(|xid| witnesses.add(witness("a", xid))));
        assert_eq!(added, [true, true, true, false]);
        witnesses.replace_oldest(witness("a", 4));
        witnesses.add(witness("b", 2));
        witnesses.on_cleaned(witness("a", 2).trace);

        let json = serde_json::to_string(&witnesses).unwrap();
        let witnesses: Witnesses = serde_json::from_str(&json).unwrap();

        let [cleaned, rest @ ..] = witnesses.of(&table("a")) else {
            panic!("{witnesses:?}");
        };
        assert!(cleaned.is_cleaned());
        assert_eq!(rest, [witness("a", 3), witness("a", 4)]);
        assert_eq!(witnesses.of(&table("b")), [witness("b", 2)]);
    }

    #[test]
    fn number_of_tables_is_bounded() {
        let mut witnesses = Witnesses::default();
        for number in 0..=MAX_TABLES {
            witnesses.add(witness(&number.to_string(), 1));
        }
        assert_eq!(witnesses.len(), MAX_TABLES);
    }
}
