//! Tracking of rows that have been read but not yet marked.

use std::collections::{BTreeMap, VecDeque};

use crate::model::RelationId;
use crate::source::poll::{RowHandle, RowId, RowSet};

/// The unmarked rows of all tables.
#[derive(Debug, Default)]
pub(super) struct UnmarkedRows {
    /// Rows passed to the producer, in order. The front row is acknowledged first.
    sent: VecDeque<(RelationId, RowHandle)>,
    tables: BTreeMap<RelationId, TableRows>,
}

#[derive(Debug, Default)]
struct TableRows {
    unmarked: RowSet,
    /// Rows that the broker has acknowledged.
    delivered: Vec<RowHandle>,
    /// Rows that were in flight when the broker rejected one. They are resent one at a time.
    suspects: RowSet,
}

impl UnmarkedRows {
    fn table(&mut self, table: RelationId) -> &mut TableRows {
        self.tables.entry(table).or_default()
    }

    /// Returns the unmarked rows of a table.
    pub(super) fn rows(&mut self, table: RelationId) -> &RowSet {
        &self.table(table).unmarked
    }

    pub(super) fn has_rows(&self, table: RelationId) -> bool {
        self.tables
            .get(&table)
            .is_some_and(|rows| rows.unmarked.len() > 0)
    }

    /// Records that the row was passed to the producer.
    pub(super) fn on_sent(&mut self, table: RelationId, row: RowHandle) {
        self.table(table).unmarked.insert(row.id());
        self.sent.push_back((table, row));
    }

    /// Records that the row produces no record, so it can be marked immediately.
    pub(super) fn on_skipped(&mut self, table: RelationId, row: RowHandle) {
        let table = self.table(table);
        table.unmarked.insert(row.id());
        table.delivered.push(row);
    }

    /// Treats all sent rows as acknowledged except the last `count`.
    pub(super) fn set_in_flight(&mut self, count: usize) {
        let acknowledged = self.sent.len().saturating_sub(count);
        for (table, row) in self.sent.drain(..acknowledged) {
            self.tables.entry(table).or_default().delivered.push(row);
        }
    }

    /// Returns whether there are rows to mark.
    pub(super) fn has_delivered(&self) -> bool {
        self.tables
            .values()
            .any(|table| !table.delivered.is_empty())
    }

    /// Takes the rows of a table that are ready to be marked.
    pub(super) fn take_delivered(&mut self, table: RelationId) -> Vec<RowHandle> {
        std::mem::take(&mut self.table(table).delivered)
    }

    /// Puts back rows that could not be marked.
    pub(super) fn restore_delivered(&mut self, table: RelationId, rows: Vec<RowHandle>) {
        self.table(table).delivered.extend(rows);
    }

    pub(super) fn on_marked(&mut self, table: RelationId, rows: &[RowHandle]) {
        let table = self.table(table);
        rows.iter().for_each(|row| table.unmarked.remove(row.id()));
    }

    /// Discards the unacknowledged rows of a closed producer, so that they are read again.
    pub(super) fn abandon_sent(&mut self, has_rejection: bool) {
        for (table, row) in self.sent.drain(..) {
            let table = self.tables.entry(table).or_default();
            table.unmarked.remove(row.id());
            if has_rejection {
                table.suspects.insert(row.id());
            }
        }
    }

    /// Discards the rows of all other tables. No row may be in flight.
    pub(super) fn retain_tables(&mut self, tables: &[RelationId]) {
        self.tables.retain(|table, _| tables.contains(table));
    }

    /// Returns whether the row must be acknowledged before another is sent. This is true only once
    /// for each suspect.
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

    fn row(key: u8) -> RowHandle {
        RowHandle::new(RowId::from_bytes(&[key]), 0)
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
            unmarked.on_sent(table, row(key));
        }
        unmarked.set_in_flight(2);
        let delivered = unmarked.take_delivered(first_table);
        assert_eq!(delivered, [row(1)]);
        assert!(unmarked.rows(first_table).contains(row(1).id()));
        unmarked.on_marked(first_table, &delivered);
        unmarked.abandon_sent(true);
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
