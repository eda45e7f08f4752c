//! Reports the rows that hold back others, and carries out an operator's skip.

use super::PollLoop;
use crate::clock;
use crate::model::MAX_LISTED_NAMES;
use crate::relay::poll::table::PolledTable;

impl PollLoop<'_, '_> {
    pub(super) fn report_blocking_rows(&self) {
        let mut rows = Vec::from_iter(self.tables.iter().flat_map(PolledTable::blocking_rows));
        rows.sort_by_key(|row| (row.since, &row.detail));
        let oldest = rows.into_iter().take(MAX_LISTED_NAMES);
        self.status.set_blocking_rows(oldest.cloned().collect());
    }

    /// Takes a new order, and returns whether the records in flight must be withdrawn for it.
    pub(super) fn accept_skip(&mut self) -> bool {
        if self.skip.is_some() {
            return false;
        }
        *self.skip = self.status.skips().take(|_| true);
        self.skip.is_some() && self.delivery.in_flight() > 0
    }

    /// Discards the row of an accepted order, once no transaction holds row locks.
    pub(super) async fn apply_skip(&mut self) {
        let Some(order) = self.skip.take_if(|_| !self.marking.holds_locks()) else {
            return;
        };
        let mut tables = self.tables.iter_mut();
        let Some(table) =
            tables.find(|table| table.mapping.name().to_string() == order.event.table)
        else {
            return;
        };

        let discard = Box::pin(table.discard(self.session, &order));
        let result = self.status.alive_during(discard).await;
        if result.is_ok() {
            self.status.record_skip(&order);
        }
        self.report_blocking_rows();
        self.timers.metrics = clock::now();
        order.answer(result);
    }
}
