//! The statements that an application or an operator runs on the in-memory table.

use super::MemorySource;
use super::state::Shape;
use crate::source::poll::RowId;

impl MemorySource {
    /// Changes the shape of an empty table.
    pub(crate) fn with_shape(self, shape: Shape) -> Self {
        self.state().shape = shape;
        self
    }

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

    /// Returns the IDs of the committed rows that are marked, or of those that are not.
    pub(crate) fn ids(&self, is_marked: bool) -> Vec<String> {
        let state = self.state();
        let rows = state.rows.iter();
        rows.filter(|row| row.transaction.is_none() && row.is_delivered == is_marked)
            .map(|row| row.id.clone())
            .collect()
    }

    /// Returns the identity and the event ID of each committed row that is not marked, in order.
    pub(crate) fn unmarked_rows(&self) -> Vec<(RowId, String)> {
        let state = self.state();
        let rows = state.rows.iter();
        rows.filter(|row| row.transaction.is_none() && !row.is_delivered)
            .map(|row| (row.row_id.clone(), row.id.clone()))
            .collect()
    }

    /// Marks a row or makes it pending, with no attempts.
    pub(crate) fn set_marked(&self, id: &str, is_marked: bool) {
        for row in self.state().rows.iter_mut().filter(|row| row.id == id) {
            row.is_delivered = is_marked;
            row.attempts = 0;
            row.version += 1;
        }
    }

    /// Returns the IDs that were marked since the last call.
    pub(crate) fn take_marked(&self) -> Vec<String> {
        std::mem::take(&mut self.state().ids_marked)
    }
}
