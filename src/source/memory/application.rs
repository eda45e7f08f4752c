//! The statements that an application or an operator runs on the in-memory table.

use super::MemorySource;
use super::state::MemoryRow;

impl MemorySource {
    /// Inserts rows in a transaction that stays open, and returns its ID.
    pub(crate) fn begin<'r>(&self, rows: impl Iterator<Item = [&'r str; 4]>) -> u64 {
        let mut state = self.state();
        let transaction = state.next_transaction;
        state.next_transaction += 1;
        state.open_transactions.insert(transaction);
        rows.for_each(|row| state.insert(row, Some(transaction)));
        transaction
    }

    pub(crate) fn commit(&self, transaction: u64) {
        let mut state = self.state();
        state.open_transactions.remove(&transaction);
        for row in &mut state.rows {
            row.transaction.take_if(|it| *it == transaction);
        }
    }

    /// Returns whether the row with this index is marked, or `None` if it is not committed.
    pub(crate) fn is_marked(&self, index: usize) -> Option<bool> {
        let state = self.state();
        let row = state.rows.get(index).filter(|it| it.transaction.is_none());
        row.map(|row| row.is_delivered)
    }

    /// Marks a row or makes it pending, with no attempts.
    pub(crate) fn set_marked(&self, index: usize, is_marked: bool) {
        let row: &mut MemoryRow = &mut self.state().rows[index];
        (row.is_delivered, row.attempts) = (is_marked, 0);
        row.version += 1;
    }

    /// Returns the IDs that were marked since the last call.
    pub(crate) fn take_marked(&self) -> Vec<String> {
        std::mem::take(&mut self.state().ids_marked)
    }
}
