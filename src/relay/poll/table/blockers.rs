//! Names the rows that hold back others, and discards one on an operator's order.

use super::PolledTable;
use crate::clock;
use crate::model::Problem;
use crate::ops::{SkipOrder, SkipRefusal};
use crate::relay::error::Failure;
use crate::relay::poll::backlog::name_dead_rows;
use crate::source::DatabaseError;
use crate::source::poll::DeadSelection;
use crate::source::poll::interface::PollSession;

/// The first dead rows, which are read again when their number changes.
#[derive(Default)]
pub(super) struct NamedDeadRows {
    count: u64,
    rows: Vec<Problem>,
}

impl PolledTable {
    pub(in crate::relay::poll) fn blocking_rows(&self) -> impl Iterator<Item = &Problem> {
        self.named_dead_rows
            .rows
            .iter()
            .chain(self.blocked.problems())
    }

    pub(super) async fn name_dead_rows(
        &mut self,
        session: &dyn PollSession,
        count: u64,
    ) -> Result<(), Failure> {
        if count == self.named_dead_rows.count {
            return Ok(());
        }

        let rows = name_dead_rows(session, &self.mapping).await;
        let mut rows = self
            .outlast_refusal(session, rows)
            .await?
            .unwrap_or_default();
        for row in &mut rows {
            let earlier = self
                .named_dead_rows
                .rows
                .iter()
                .find(|earlier| *earlier == row);
            row.continue_from(earlier);
        }
        self.named_dead_rows = NamedDeadRows { count, rows };
        Ok(())
    }

    /// Discards the event's row, which must not be in flight, and releases the rows behind it.
    pub(in crate::relay::poll) async fn discard(
        &mut self,
        session: &dyn PollSession,
        order: &SkipOrder,
    ) -> Result<(), SkipRefusal> {
        let selection = DeadSelection::Ids(vec![order.event.id.clone()]);
        let to_refusal = |error: DatabaseError| SkipRefusal::Database(error.to_string());
        let rows = session.dead_rows(&self.mapping, &selection, 2).await;
        if rows.map_err(to_refusal)?.len() > 1 {
            return Err(SkipRefusal::SharedId);
        }

        let rows = session
            .discard(&self.mapping, &selection, &order.reason)
            .await
            .map_err(to_refusal)?;

        self.blocked.on_discarded(&order.event.id);
        self.named_dead_rows = NamedDeadRows::default();
        self.hold = None;
        self.is_stale = true;
        self.next_sweep = clock::now();
        rows.first().map(drop).ok_or(SkipRefusal::NoBlocker)
    }
}
