//! The digest by which exactly-once delivery recognises a row that it has sent.

use openssl::sha::Sha256;
use uuid::Uuid;

use super::{PolledRow, TableMapping};
use crate::source::table::InvalidRow;

/// The end of each value. This byte never occurs in UTF-8.
const TERMINATOR: u8 = 0xff;

/// The identity of a row's event. It is stored, so every release must compute the same value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct RowDigest(pub(crate) [u8; 12]);

impl RowDigest {
    /// Computes the digest from the table's name, and the row's key and content.
    pub(crate) fn of(table: &TableMapping, row: &PolledRow) -> Result<Self, InvalidRow> {
        let (columns, id_column) = (&table.relation().columns, &table.event_columns().id);
        let event_id = columns.iter().position(|column| column.name == *id_column);
        let event_id = event_id.map(|index| row.values.get(index)).transpose()?;
        Self::compute(
            &table.name().to_string(),
            row,
            columns.len(),
            event_id.flatten(),
        )
    }

    fn compute(
        table: &str,
        row: &PolledRow,
        columns: usize,
        event_id: Option<&str>,
    ) -> Result<Self, InvalidRow> {
        let mut hasher = Sha256::new();
        let mut add = |value: &str| {
            hasher.update(value.as_bytes());
            hasher.update(&[TERMINATOR]);
        };
        add(table);
        // A UUID names one event, whatever rewrites its row. Any other ID can be used again for a
        // new event with the same content, which only the version tells apart.
        if event_id.is_none_or(|id| Uuid::try_parse(id).is_err()) {
            add(&row.handle.version().to_string());
        }
        row.id().values().for_each(|value| add(&value));
        // NULLs are left out, so that a new column changes nothing.
        for index in 0..columns {
            row.values.get(index)?.into_iter().for_each(&mut add);
        }
        let digest = hasher.finish().first_chunk().copied();
        Ok(Self(digest.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::{RowHandle, RowId};
    use crate::source::table::StoredRow;

    const UUID: &str = "00000000-0000-0000-0000-000000000001";

    fn digest(version: i64, values: &[Option<&str>]) -> RowDigest {
        let texts = values.iter().map(|value| value.map(str::to_owned));
        let handle = RowHandle::new(RowId::from_number(7), version);
        let row = PolledRow::new(handle, StoredRow::from_texts(texts.collect()));
        RowDigest::compute("public.outbox", &row, values.len(), values[0]).unwrap()
    }

    #[test]
    fn version_counts_unless_the_event_has_a_uuid() {
        let (event, numbered) = ([Some(UUID), Some("{}")], [Some("7"), Some("{}")]);
        assert_eq!(digest(1, &event), digest(2, &event));
        assert_ne!(digest(1, &event), digest(1, &[Some(UUID), Some("[]")]));
        assert_ne!(digest(1, &numbered), digest(2, &numbered));
    }

    #[test]
    fn digest_is_the_documented_hash() {
        let text = b"public.outbox\xff1\xff7\xff7\xff{}\xff";
        let expected = &openssl::sha::sha256(text)[..12];
        assert_eq!(digest(1, &[Some("7"), None, Some("{}")]).0, expected);
    }
}
