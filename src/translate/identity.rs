//! The identity of a change to an unrouted table.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};

use super::tables::StreamTable;
use super::unrouted::UnroutedTable;
use super::{ChangePart, Event, EventRow, EventTranslator, Operation};
use crate::model::{Relation, RelationId, Row, RowChecksum, Value, key_id};

impl EventTranslator {
    /// Returns the table and the change, if the event is sent without the router.
    pub(super) fn as_change<'e, 'r>(
        &self,
        event: &'e Event<'r>,
    ) -> Option<(&UnroutedTable, &'e EventRow<'r>)> {
        match event {
            Event::Row(change) if self.settings.selection.unrouted().is_some() => {
                Some((self.tables.unrouted(change.relation)?, change))
            }
            _ => None,
        }
    }

    pub(crate) fn is_change(&self, event: &Event<'_>) -> bool {
        self.as_change(event).is_some()
    }

    /// Returns the [name](key_id::column_name) by which a query selects an unrouted table's IDs.
    pub(crate) fn key_id_column(&self, relation: &Relation) -> Option<String> {
        let table = self.tables.unrouted(relation.id)?;
        Some(key_id::column_name(relation, &table.id.indexes))
    }

    /// Returns what ties a dead letter to a row: a checksum of the table's name and the new row. It must
    /// not change between releases. The ID is not enough, because tables and later rows share it.
    pub(crate) fn dead_letter_checksum(&self, event: &Event<'_>) -> Option<u32> {
        let (table, change) = self.as_change(event)?;
        let name = table.name.to_string();
        let mut parts = vec![Some(name.as_bytes())];
        for value in table.values(change) {
            parts.push(value);
        }
        (change.part == ChangePart::NewRow).then(|| RowChecksum::of(parts.into_iter()).crc32)
    }

    /// Returns what ties a pending event to its row where the ID does not: the
    /// [`Self::dead_letter_checksum`] of a change, or else the [`Self::outbox_checksum`].
    pub(crate) fn origin_checksum(&self, event: &Event<'_>) -> Option<u32> {
        match event {
            Event::Row(_) if self.is_change(event) => self.dead_letter_checksum(event),
            Event::Row(row) => self.outbox_checksum(row.relation),
            Event::Message(_) => None,
        }
    }

    /// Returns a checksum of a routed table's name.
    pub(crate) fn outbox_checksum(&self, relation: RelationId) -> Option<u32> {
        let mut hasher = crc32fast::Hasher::new();
        match self.tables.described.get(&relation)? {
            StreamTable::Outbox(table) => table.name.hash(&mut hasher),
            StreamTable::Predating(table) => table.name.hash(&mut hasher),
            _ => return None,
        }
        Some(hasher.finalize())
    }

    /// Hashes a change. Only an insert has the hash of its stored row, even after a column was added.
    pub(crate) fn hash_change(&self, event: &Event<'_>, hasher: &mut impl Hasher) {
        let Some((table, change)) = self.as_change(event) else {
            return;
        };

        (&table.name, change.operation == Operation::Insert).hash(hasher);
        let values = table.values(change).enumerate();
        for value in values.filter(|(_, value)| value.is_some()) {
            value.hash(hasher);
        }
    }
}

impl UnroutedTable {
    /// Returns the ID of the row that this part of a change is about.
    pub(super) fn event_id<'r>(&self, change: &EventRow<'r>) -> Cow<'r, [u8]> {
        join(change, &self.id.indexes).unwrap_or(Cow::Borrowed(key_id::NO_ID.as_bytes()))
    }

    /// Returns the columns of the record's key, written like an ID.
    pub(super) fn raw_key<'r>(&self, change: &EventRow<'r>) -> Option<Cow<'r, [u8]>> {
        join(change, self.changes.key_columns())
    }

    /// Returns the texts of the captured columns as a JSON array, for a change that has no record.
    pub(super) fn raw_row(&self, change: &EventRow<'_>) -> Vec<u8> {
        let texts = self
            .changes
            .value_columns()
            .iter()
            .map(|index| column(change, *index));
        let texts = Vec::from_iter(texts.map(|text| text.map(String::from_utf8_lossy)));
        serde_json::to_vec(&texts).unwrap_or_default()
    }

    /// Returns the checksum of a new row. That of a delete matches no row.
    pub(super) fn checksum(&self, change: &EventRow<'_>) -> RowChecksum {
        match change.part {
            ChangePart::NewRow => RowChecksum::of(self.values(change)),
            ChangePart::Delete | ChangePart::Tombstone => RowChecksum::default(),
        }
    }

    fn values<'r>(&self, change: &EventRow<'r>) -> impl Iterator<Item = Option<&'r [u8]>> {
        let indexes = self
            .changes
            .primary_key()
            .iter()
            .chain(self.changes.value_columns());
        indexes.map(|index| column(change, *index))
    }
}

/// Returns `None` if there are no columns, or the change lacks one of them.
fn join<'r>(change: &EventRow<'r>, indexes: &[usize]) -> Option<Cow<'r, [u8]>> {
    let (first, others) = indexes.split_first()?;
    let mut text = Cow::Borrowed(column(change, *first)?);
    for index in others {
        text.to_mut().extend(key_id::SEPARATOR.bytes());
        text.to_mut().extend(column(change, *index)?);
    }
    Some(text)
}

/// Returns a column of the new row, or of the old one for the delete of a changed key.
fn column<'r>(change: &EventRow<'r>, index: usize) -> Option<&'r [u8]> {
    let is_old =
        change.part != ChangePart::NewRow || change.row.get(index) == Some(Value::Unchanged);
    let row: &Row<'r> = change
        .old_row
        .as_deref()
        .filter(|_| is_old)
        .unwrap_or(&change.row);
    match row.get(index)? {
        Value::Text(text) => Some(text),
        _ => None,
    }
}
