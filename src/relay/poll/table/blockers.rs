//! Names the rows that hold back others, and discards one on an operator's order.

use std::slice;

use super::PolledTable;
use crate::clock;
use crate::model::Problem;
use crate::ops::{SkipOrder, SkipRefusal};
use crate::relay::error::Failure;
use crate::relay::poll::backlog::name_dead_rows;
use crate::relay::poll::discard::discard_row;
use crate::source::poll::interface::PollSession;

impl PolledTable {
    /// Returns a problem for each of the first dead rows, and for each row that waits for a retry.
    pub(in crate::relay::poll) fn blocking_rows(&self) -> impl Iterator<Item = &Problem> {
        self.named_dead_rows.iter().chain(self.blocked.problems())
    }

    /// Looks up the first dead rows again. A row that was known keeps the time since which it blocks.
    pub(super) async fn name_dead_rows(
        &mut self,
        session: &dyn PollSession,
    ) -> Result<(), Failure> {
        let rows = name_dead_rows(session, &self.mapping).await;
        let mut rows = self
            .tolerate_refusal(session, "dead rows", rows)
            .await?
            .unwrap_or_default();

        for row in &mut rows {
            let earlier = self.named_dead_rows.iter().find(|earlier| *earlier == row);
            row.continue_from(earlier);
        }
        self.named_dead_rows = rows;
        Ok(())
    }

    /// Discards the event's row, which must not be in flight, and releases the rows behind it.
    pub(in crate::relay::poll) async fn discard(
        &mut self,
        session: &dyn PollSession,
        order: &SkipOrder,
    ) -> Result<(), SkipRefusal> {
        let id = &order.event.id;
        let is_event = |row: &Problem| row.blocker.iter().any(|blocker| blocker.id == *id);

        // A dead row can have been retried since it was named.
        if self.named_dead_rows.iter().any(is_event) {
            let renewal = self.name_dead_rows(session).await;
            renewal.map_err(|error| SkipRefusal::Database(error.to_string()))?;
            if !self.blocking_rows().any(is_event) {
                return Err(SkipRefusal::NoBlocker);
            }
        }

        discard_row(session, slice::from_ref(&self.mapping), id, &order.reason).await?;

        self.blocked.on_discarded(id);
        self.named_dead_rows.retain(|row| !is_event(row));
        self.hold = None;
        self.is_stale = true;
        self.must_count = true;
        self.next_sweep = clock::now();
        Ok(())
    }
}
