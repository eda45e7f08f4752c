//! Tracking of rows that have been read but not yet marked.
//!
//! Such a row is still pending in the table, so every read must leave it out. It is *in flight* until
//! the broker acknowledges it, and then *delivered* until it is marked. A row that needs no record is
//! delivered at once. A row that is still in flight when its producer closes is forgotten, and is
//! therefore read again.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::hash::BuildHasher;
use std::ops::Range;

use foldhash::fast::FixedState;

use super::refused_marks::{RefusedMarks, SentRow};
use crate::model::RelationId;
use crate::sink::RouteRefusal;
use crate::source::poll::{RowHandle, RowId, RowSet};

/// The unmarked rows of all tables.
#[derive(Debug, Default)]
pub(super) struct UnmarkedRows {
    /// One entry for each record in flight, in order. It is empty once its row needs no more
    /// tracking.
    sent: VecDeque<Option<(RelationId, SentRow)>>,
    tables: BTreeMap<RelationId, TableRows>,
    /// Whether a row is acknowledged ahead of another with its key only where rule R3 allows that. It is
    /// then marked, or it would be repeated with each retry of the other.
    pub(super) is_order_kept_by_sink: bool,
}

#[derive(Debug, Default)]
struct TableRows {
    /// The rows that are in flight, delivered or refused.
    unmarked: RowSet,
    /// Rows that the broker has acknowledged.
    delivered: Vec<SentRow>,
    /// Delivered rows that the database does not let outboxd mark.
    refused: RefusedMarks,
    /// Rows that were in flight when the broker rejected one of them. They are resent one at a time,
    /// which shows the row at fault.
    suspects: RowSet,
    /// Rows that were withdrawn from a held route, until they are read again.
    withdrawn: HashMap<RowId, RouteRefusal>,
    /// The key hashes that [`UnmarkedRows::remember_key`] was given.
    keys: HashMap<RowId, u64>,
}

/// Hashes a key, to avoid copying it. A collision only delays a mark or a rejection.
fn hash_key(table: RelationId, key: &str) -> u64 {
    FixedState::default().hash_one((table, key))
}

impl UnmarkedRows {
    fn table(&mut self, table: RelationId) -> &mut TableRows {
        self.tables.entry(table).or_default()
    }

    /// Returns the unmarked rows of a table.
    pub(super) fn rows(&mut self, table: RelationId) -> &RowSet {
        &self.table(table).unmarked
    }

    /// Returns the rows and the keys of a table that a read must leave out.
    pub(super) fn exclusions(&mut self, table: RelationId) -> (&RowSet, Vec<&str>) {
        let rows = self.table(table);
        (&rows.unmarked, rows.refused.keys().collect())
    }

    /// Returns whether a table has rows that are in flight or about to be marked.
    pub(super) fn has_rows(&self, table: RelationId) -> bool {
        self.tables
            .get(&table)
            .is_some_and(|rows| rows.unmarked.len() > rows.refused.len())
    }

    /// Returns the refused marks of a table, if it has any.
    pub(super) fn refused(&self, table: RelationId) -> Option<&RefusedMarks> {
        let refused = &self.tables.get(&table)?.refused;
        (refused.len() > 0).then_some(refused)
    }

    pub(super) fn refused_mut(&mut self, table: RelationId) -> &mut RefusedMarks {
        &mut self.table(table).refused
    }

    /// Records that the row was passed to the producer.
    pub(super) fn on_sent(&mut self, table: RelationId, row: SentRow) {
        self.table(table).unmarked.insert(row.handle.id());
        self.sent.push_back(Some((table, row)));
    }

    /// Keeps the key of a row that is about to be sent or skipped, for [`Self::has_key`].
    pub(super) fn remember_key(&mut self, table: RelationId, row: &RowId, key: &str) {
        self.table(table)
            .keys
            .insert(row.clone(), hash_key(table, key));
    }

    /// Returns whether an unmarked row is remembered with this key.
    pub(super) fn has_key(&mut self, table: RelationId, key: &str) -> bool {
        let hash = hash_key(table, key);
        let rows = self.table(table);
        rows.keys
            .iter()
            .any(|(row, row_hash)| *row_hash == hash && rows.unmarked.contains(row))
    }

    /// Records that the row produces no record, so it can be marked immediately.
    pub(super) fn on_skipped(&mut self, table: RelationId, row: SentRow) {
        let table = self.table(table);
        table.unmarked.insert(row.handle.id());
        table.delivered.push(row);
    }

    /// Treats all sent rows as acknowledged except the last `count`.
    pub(super) fn set_in_flight(&mut self, count: usize) {
        let acknowledged = self.sent.len().saturating_sub(count);
        for (table, row) in self.sent.drain(..acknowledged).flatten() {
            self.tables.entry(table).or_default().delivered.push(row);
        }
    }

    /// Makes rows ready to be marked that were acknowledged ahead of others, unless an earlier row
    /// with their key was not. The argument describes the records in flight.
    pub(super) fn set_acknowledgements(&mut self, acknowledgements: &[bool]) {
        self.set_in_flight(acknowledgements.len());
        if self.sent.len() != acknowledgements.len() {
            return;
        }

        // The earlier row of such a key may be sent again, and the later ones must then follow it
        // again (rule R3).
        let mut waiting_keys = HashSet::new();
        for (entry, is_acknowledged) in self.sent.iter_mut().zip(acknowledgements) {
            let key = entry
                .as_ref()
                .and_then(|(table, row)| Some(hash_key(*table, row.key.as_ref()?)));
            let must_wait = !is_acknowledged || key.is_some_and(|key| waiting_keys.contains(&key));

            if must_wait {
                waiting_keys.extend(key.filter(|_| !self.is_order_kept_by_sink));
            } else if let Some((table, row)) = entry.take() {
                self.tables.entry(table).or_default().delivered.push(row);
            }
        }
    }

    /// Returns whether the table has rows to mark.
    pub(super) fn has_delivered(&self, table: RelationId) -> bool {
        let rows = self.tables.get(&table);
        rows.is_some_and(|rows| !rows.delivered.is_empty())
    }

    /// Takes the rows of a table that are ready to be marked. Those that follow a refused row with
    /// their key are kept with that row instead.
    pub(super) fn take_delivered(&mut self, table: RelationId) -> Vec<SentRow> {
        let TableRows {
            delivered, refused, ..
        } = self.table(table);
        let rows = std::mem::take(delivered).into_iter();
        rows.filter_map(|row| refused.hold_back(row)).collect()
    }

    /// Puts back rows that could not be marked, ahead of those that have been delivered since.
    pub(super) fn restore_delivered(&mut self, table: RelationId, rows: Vec<SentRow>) {
        self.table(table).delivered.splice(..0, rows);
    }

    /// Stops tracking these rows, so that reads no longer leave them out.
    pub(super) fn on_marked(&mut self, table: RelationId, rows: &[RowHandle]) {
        let table = self.table(table);
        rows.iter().for_each(|row| table.unmarked.remove(row.id()));
        table.keys.retain(|row, _| table.unmarked.contains(row));
    }

    /// Remembers the rows of the records in flight with these indexes, whose routes are held, in
    /// place of earlier such rows.
    pub(super) fn set_withdrawn(&mut self, indexes: &[(usize, RouteRefusal)]) {
        for table in self.tables.values_mut() {
            table.withdrawn.clear();
        }

        for (index, refusal) in indexes {
            if let Some(Some((table, row))) = self.sent.get(*index) {
                let table = self.tables.entry(*table).or_default();
                table.withdrawn.insert(row.handle.id().clone(), *refusal);
            }
        }
    }

    /// Returns the reason if the row was withdrawn from a held route, and forgets it.
    pub(super) fn take_withdrawn(
        &mut self,
        table: RelationId,
        row: &RowId,
    ) -> Option<RouteRefusal> {
        let rows = &mut self.table(table).withdrawn;
        if rows.is_empty() {
            return None;
        }
        rows.remove(row)
    }

    /// Discards the unacknowledged rows of a closed producer, so that they are read again. The
    /// argument has the indexes of those that the broker may have rejected.
    pub(super) fn abandon_sent(&mut self, suspects: Range<usize>) {
        for (index, entry) in self.sent.drain(..).enumerate() {
            let Some((table, SentRow { handle: row, .. })) = entry else {
                continue;
            };

            let table = self.tables.entry(table).or_default();
            table.unmarked.remove(row.id());
            if suspects.contains(&index) {
                table.suspects.insert(row.id());
            }
        }
    }

    /// Discards the rows of all other tables, so that they are never marked.
    pub(super) fn retain_tables(&mut self, tables: &[RelationId]) {
        self.tables.retain(|table, _| tables.contains(table));
        for entry in &mut self.sent {
            entry.take_if(|(table, _)| !self.tables.contains_key(table));
        }
    }

    /// Returns whether the broker may have rejected the row, which must then be acknowledged before
    /// another is sent. This is true only once for each such row.
    pub(super) fn take_suspect(&mut self, table: RelationId, row: &RowId) -> bool {
        let suspects = &mut self.table(table).suspects;
        let is_suspect = suspects.contains(row);
        suspects.remove(row);
        is_suspect
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(id: u8) -> RowHandle {
        RowHandle::new(RowId::from_bytes(&[id]), 0)
    }

    fn sent(id: u8, key: Option<&str>) -> SentRow {
        SentRow {
            handle: row(id),
            key: key.map(Into::into),
            event: "".into(),
        }
    }

    fn take_delivered(unmarked: &mut UnmarkedRows, table: RelationId) -> Vec<RowHandle> {
        let rows = unmarked.take_delivered(table).into_iter();
        rows.map(|row| row.handle).collect()
    }

    #[test]
    fn acknowledged_row_waits_only_for_earlier_rows_with_its_key() {
        let (mut unmarked, table) = (UnmarkedRows::default(), RelationId(1));
        let keys = [Some("a"), None, Some("b"), Some("a"), None];
        for (id, key) in (1..).zip(keys) {
            unmarked.on_sent(table, sent(id, key));
        }
        unmarked.set_acknowledgements(&[false, false, true, true, true]);
        assert_eq!(take_delivered(&mut unmarked, table), [row(3), row(5)]);
        unmarked.set_in_flight(0);
        assert_eq!(
            take_delivered(&mut unmarked, table),
            [row(1), row(2), row(4)]
        );
    }

    #[test]
    fn only_unroutable_rows_are_recognised_after_a_withdrawal() {
        let (mut unmarked, table) = (UnmarkedRows::default(), RelationId(1));
        (1..=4).for_each(|id| unmarked.on_sent(table, sent(id, None)));
        unmarked.set_acknowledgements(&[false, true, false]);
        unmarked.set_withdrawn(&[(0, RouteRefusal::Unroutable)]);
        unmarked.abandon_sent(0..0);
        let marks = [2, 2, 3, 4].map(|id| unmarked.take_withdrawn(table, row(id).id()).is_some());
        assert_eq!(marks, [true, false, false, false]);
    }

    #[test]
    fn acknowledged_rows_are_kept_and_abandoned_rows_become_suspects() {
        let mut unmarked = UnmarkedRows::default();
        let (first_table, second_table) = (RelationId(1), RelationId(2));
        for (table, key) in [
            (first_table, 1),
            (second_table, 1),
            (first_table, 2),
            (first_table, 4),
        ] {
            unmarked.on_sent(table, sent(key, None));
        }
        unmarked.set_in_flight(2);
        let delivered = take_delivered(&mut unmarked, first_table);
        assert_eq!(delivered, [row(1)]);
        assert!(unmarked.rows(first_table).contains(row(1).id()));
        unmarked.on_marked(first_table, &delivered);
        unmarked.abandon_sent(0..usize::MAX);
        assert!(!unmarked.has_rows(first_table) && unmarked.has_rows(second_table));
        let rows = [
            (first_table, 2),
            (first_table, 4),
            (first_table, 4),
            (first_table, 5),
            (second_table, 2),
        ];
        let suspects = rows.map(|(table, key)| unmarked.take_suspect(table, row(key).id()));
        assert_eq!(suspects, [true, true, false, false, false]);
    }
}
