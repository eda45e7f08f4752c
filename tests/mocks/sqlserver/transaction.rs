//! Transactions: row locks and the undo log.

use std::collections::BTreeMap;

use super::DatabaseState;
use super::cdc::{NewRow, Writes};
use super::value::Value;

/// A table index, a row number and the row's previous values (`None` for an inserted row).
pub struct UndoEntry(usize, i64, Option<Vec<Value>>);

impl DatabaseState {
    /// Writes or deletes a row. A written row stays locked until the transaction ends.
    pub(super) fn write_row(
        &mut self,
        session: u64,
        table: usize,
        number: i64,
        values: Option<Vec<Value>>,
    ) {
        let previous = self.tables[table]
            .rows
            .remove(&number)
            .map(|row| row.values);
        self.tables[table].set_row(number, values, Some(session));
        self.session(session)
            .undo
            .push(UndoEntry(table, number, previous));
    }

    fn unlock(&mut self, session: u64) {
        let rows = self
            .tables
            .iter_mut()
            .flat_map(|table| table.rows.values_mut());
        for row in rows.filter(|row| row.locked_by == Some(session)) {
            row.locked_by = None;
        }
        self.session(session).transaction_depth = 0;
    }

    pub(super) fn commit(&mut self, session: u64) {
        let undo = std::mem::take(&mut self.session(session).undo);
        let writes = self.find_writes(undo);
        self.cdc.record_commit(writes, self.utc_offset);
        self.unlock(session);
    }

    /// Returns the inserts, updates and deletes of a transaction, including rows that it has deleted again.
    fn find_writes(&self, undo: Vec<UndoEntry>) -> Writes {
        let mut writes = Writes::default();
        // Going backwards, these are the values that each row had before its next write.
        let mut later_values = BTreeMap::new();
        for UndoEntry(table, number, before) in undo.into_iter().rev() {
            let is_insert = before.is_none();
            let current = || Some(self.tables[table].rows.get(&number)?.values.clone());
            let after = later_values.insert((table, number), before);
            match after.unwrap_or_else(current) {
                Some(values) => writes.new_rows.push(NewRow {
                    table,
                    is_update: !is_insert,
                    values,
                }),
                None => writes.deletes.push(table),
            }
        }
        writes.new_rows.reverse();
        writes
    }

    /// Undoes all but the first `kept` changes of a transaction.
    pub(super) fn undo(&mut self, session: u64, kept: usize) {
        let entries = self.session(session).undo.split_off(kept);
        for UndoEntry(table, number, previous) in entries.into_iter().rev() {
            self.tables[table].set_row(number, previous, Some(session));
        }
    }

    pub(super) fn roll_back(&mut self, session: u64) {
        self.undo(session, 0);
        self.unlock(session);
    }

    /// Commits the transaction that a test scheduled to commit during a scan, if any. Returns the
    /// row that the scan skips before the commit.
    pub(super) fn commit_during_scan(&mut self) -> Option<i64> {
        let (session, earlier_scans) = self.commit_during_scan.take()?;
        if earlier_scans > 0 {
            self.commit_during_scan = Some((session, earlier_scans - 1));
            return None;
        }
        let first = self.session(session).undo.first()?.1;
        self.commit(session);
        Some(first)
    }
}
