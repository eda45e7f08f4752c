//! The digest by which exactly-once delivery recognises a row that it has sent.

use openssl::sha::Sha256;
use uuid::Uuid;

use super::{PolledRow, TableMapping};
use crate::model::{Column, TypeOid, bytea};
use crate::source::table::InvalidRow;

/// The identity of a row's event. It is stored, so every release must compute the same value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct RowDigest(pub(crate) [u8; 12]);

/// The computation of the digests of one table, from its name and a row's key and event. A
/// migration that leaves the event's bytes as they are does not change the result.
pub(crate) struct RowHasher {
    table: String,
    /// The indexes of the event's columns, ordered by name, and whether each has type `bytea`.
    columns: Vec<(usize, bool)>,
    event_id: Option<usize>,
}

impl RowHasher {
    pub(crate) fn new(table: &TableMapping) -> Self {
        let events = table.event_columns();
        let columns = table.relation().columns.iter().enumerate();
        let columns = columns.filter(|(index, _)| events.used.contains(index));
        Self::for_columns(table.name().to_string(), columns.collect(), &events.id)
    }

    fn for_columns(table: String, mut columns: Vec<(usize, &Column)>, id_column: &str) -> Self {
        columns.sort_by_key(|(_, column)| &column.name);
        let event_id = columns.iter().find(|(_, column)| column.name == id_column);
        let describe = |(index, it): &(usize, &Column)| (*index, it.type_oid == TypeOid::BYTEA);
        Self {
            table,
            event_id: event_id.map(|(index, _)| *index),
            columns: columns.iter().map(describe).collect(),
        }
    }

    pub(crate) fn digest(&self, row: &PolledRow) -> Result<RowDigest, InvalidRow> {
        let mut hasher = Sha256::new();
        let mut add = |value: Option<&[u8]>| {
            let length = value.map_or(u64::MAX, |value| value.len() as u64);
            hasher.update(&length.to_be_bytes());
            hasher.update(value.unwrap_or_default());
        };
        add(Some(self.table.as_bytes()));
        // A UUID names one event, whatever rewrites its row. Any other ID can be used again for a
        // new event with the same content, which only the version tells apart.
        let event_id = self.event_id.map(|index| row.values.get(index));
        let is_uuid = |id: &str| Uuid::try_parse(id).is_ok();
        let version = row.handle.version().to_be_bytes();
        add((!event_id.transpose()?.flatten().is_some_and(is_uuid)).then_some(&version));
        for value in row.id().values() {
            add(Some(value.as_bytes()));
        }
        for (index, is_bytea) in &self.columns {
            let value = row.values.get(*index)?.map(str::as_bytes);
            let decoded = value.filter(|_| *is_bytea).and_then(bytea::decode);
            add(decoded.as_deref().or(value));
        }
        let digest = hasher.finish().first_chunk().copied();
        Ok(RowDigest(digest.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::{RowHandle, RowId};
    use crate::source::table::StoredRow;

    const UUID: (&str, TypeOid, &str) = ("id", TypeOid::TEXT, "00000000000000000000000000000001");
    const NUMBER: (&str, TypeOid, &str) = ("id", TypeOid::INT8, "7");
    const PAYLOAD: (&str, TypeOid, &str) = ("payload", TypeOid::TEXT, "{}");

    fn digest(version: i64, values: &[(&str, TypeOid, &str)]) -> RowDigest {
        let column = |(name, type_oid, _): &(&str, TypeOid, &str)| Column {
            name: (*name).to_owned(),
            type_oid: *type_oid,
            type_modifier: -1,
            is_key: false,
        };
        let columns: Vec<Column> = values.iter().map(column).collect();
        let hasher =
            RowHasher::for_columns("t".to_owned(), columns.iter().enumerate().collect(), "id");
        let texts = values.iter().map(|(.., text)| Some((*text).to_owned()));
        let handle = RowHandle::new(RowId::from_number(7), version);
        let row = PolledRow::new(handle, StoredRow::from_texts(texts.collect()));
        hasher.digest(&row).unwrap()
    }

    #[test]
    fn version_counts_unless_the_event_has_a_uuid() {
        assert_eq!(digest(1, &[UUID, PAYLOAD]), digest(2, &[UUID, PAYLOAD]));
        assert_ne!(digest(1, &[NUMBER, PAYLOAD]), digest(2, &[NUMBER, PAYLOAD]));
    }

    #[test]
    fn content_counts_but_not_the_type_or_place_of_its_column() {
        let original = digest(1, &[UUID, PAYLOAD]);
        assert_eq!(
            original,
            digest(1, &[("payload", TypeOid::BYTEA, r"\x7b7d"), UUID])
        );
        assert_ne!(
            original,
            digest(1, &[UUID, ("payload", TypeOid::TEXT, "[]")])
        );
    }

    #[test]
    fn stored_format_is_stable() {
        let parts: [&[u8]; 5] = [b"t", &1_i64.to_be_bytes(), b"7", b"7", b"{}"];
        let framed = parts.map(|part| [&(part.len() as u64).to_be_bytes(), part].concat());
        let expected = openssl::sha::sha256(&framed.concat());
        assert_eq!(digest(1, &[NUMBER, PAYLOAD]).0, expected[..12]);
    }
}
