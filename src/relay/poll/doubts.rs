//! Tracks whether a mapping that was detected by name keeps rows from being delivered.

use std::time::{Duration, Instant};

use crate::model::{Cause, Problem};
use crate::relay::error::Failure;
use crate::source::poll::findings::default_mark_in_effect;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{DoubtfulRow, TableMapping};

/// The time for which a row can stop delivery without being reported. A due time that the
/// application takes from its own clock can be slightly in the future.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The row at which the last read of a table stopped.
#[derive(Default)]
pub(super) struct StoppedRow {
    /// The row, and the time at which a read first stopped at it.
    row: Option<(DoubtfulRow, Instant)>,
    is_reported: bool,
}

impl StoppedRow {
    pub(super) fn on_read(&mut self, row: Option<DoubtfulRow>, now: Instant) {
        let previous = self.row.take();
        self.row = row.map(|row| {
            let previous = previous.filter(|(previous, _)| previous.id == row.id);
            (row, previous.map_or(now, |(_, since)| since))
        });
        let is_overdue = |(_, since): &(_, Instant)| now >= *since + GRACE_PERIOD;
        // Delivery has not resumed if the next row stops it again.
        self.is_reported = (self.row.as_ref()).is_some_and(|it| self.is_reported || is_overdue(it));
    }

    pub(super) const fn is_reported(&self) -> bool {
        self.is_reported
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        let (row, _) = self.row.as_ref().filter(|_| self.is_reported)?;
        Some(Problem::new(
            Cause::RowStateUnclear,
            row.finding.to_string(),
        ))
    }
}

/// The evidence on whether the application overrides a default that makes rows look delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DefaultMark {
    Unexamined,
    /// No row has been pending since this one was the newest with a mark.
    Waiting(Option<i64>),
    /// Rows have appeared with a mark, and none without.
    InEffect,
    /// A row has been pending, or other instances may be marking the rows.
    Trusted,
}

impl DefaultMark {
    /// Looks for rows that were never pending, if the table has such a default.
    pub(super) async fn examine(
        &mut self,
        session: &dyn PollSession,
        table: &TableMapping,
    ) -> Result<(), Failure> {
        if *self == Self::Trusted || !table.has_default_mark() {
            return Ok(());
        }
        let newest = session.newest_marked_row(table).await?;
        *self = match *self {
            Self::Unexamined => Self::Waiting(newest),
            Self::Waiting(first) if newest > first => Self::InEffect,
            unchanged => unchanged,
        };
        Ok(())
    }

    pub(super) fn problem(self, table: &TableMapping) -> Option<Problem> {
        let is_in_effect = self == Self::InEffect && table.has_default_mark();
        is_in_effect.then(|| {
            Problem::new(
                Cause::RowStateUnclear,
                default_mark_in_effect(table).to_string(),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::finding::Finding;
    use crate::source::poll::RowId;

    #[test]
    fn row_is_reported_only_if_it_stops_delivery_for_a_while() {
        let (mut stopped, start) = (StoppedRow::default(), Instant::now());
        for (id, periods, is_reported) in [
            (Some(1), 0, false),
            (Some(2), 1, false),
            (Some(2), 2, true),
            (Some(3), 2, true),
            (None, 2, false),
        ] {
            let row = id.map(|id| DoubtfulRow {
                id: RowId::from_bytes(&[id]),
                finding: Finding::ok("stopped"),
            });
            stopped.on_read(row, start + GRACE_PERIOD * periods);
            assert_eq!(stopped.problem().is_some(), is_reported, "{id:?}");
        }
    }
}
