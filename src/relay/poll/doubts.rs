//! Tracks the rows whose state is in doubt, and reports them if they keep others from being delivered.

use std::time::{Duration, Instant};

use crate::model::finding::Finding;
use crate::model::{Cause, Problem};
use crate::source::DatabaseError;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{DoubtfulRow, NewestRow, TableMapping};

/// The row at which the last read of a table, or of one key, stopped.
pub(super) struct StoppedRow {
    /// The row, and the time at which a read first stopped at it.
    row: Option<(DoubtfulRow, Instant)>,
    /// The time for which that is not reported.
    grace_period: Duration,
    is_reported: bool,
}

impl StoppedRow {
    pub(super) const fn new(grace_period: Duration) -> Self {
        Self {
            row: None,
            grace_period,
            is_reported: false,
        }
    }

    pub(super) fn on_read(&mut self, row: Option<DoubtfulRow>, now: Instant) {
        let previous = self.row.take();
        self.row = row.map(|row| {
            let previous = previous.filter(|(previous, _)| previous.id == row.id);
            (row, previous.map_or(now, |(_, since)| since))
        });
        let is_overdue = |(_, since): &(_, Instant)| now >= *since + self.grace_period;
        // Delivery has not resumed if the next row stops it again.
        self.is_reported = (self.row.as_ref()).is_some_and(|it| self.is_reported || is_overdue(it));
    }

    pub(super) const fn is_reported(&self) -> bool {
        self.is_reported
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        let (row, _) = self.row.as_ref().filter(|_| self.is_reported)?;
        Some(to_problem(&row.finding))
    }
}

fn to_problem(finding: &Finding) -> Problem {
    let cause = finding.cause.unwrap_or(Cause::RowStateUnclear);
    Problem::new(cause, finding.to_string())
}

/// The evidence on whether the application overrides a default that makes rows look delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DefaultMark {
    Unexamined,
    /// No row has been pending since these were the newest.
    Waiting(Vec<NewestRow>),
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
    ) -> Result<(), DatabaseError> {
        if matches!(self, Self::Unexamined | Self::Waiting(_)) && table.has_default_mark() {
            *self = self.after(session.newest_rows(table).await?);
        }
        Ok(())
    }

    fn after(&self, rows: Vec<NewestRow>) -> Self {
        let is_new = |row: &NewestRow| match self {
            Self::Waiting(earlier) => earlier.iter().all(|old| old.position != row.position),
            _ => false,
        };
        match rows.first() {
            Some(row) if row.was_never_pending || row.looks_delivered && is_new(row) => {
                Self::InEffect
            }
            _ => Self::Waiting(rows),
        }
    }

    pub(super) fn problem(&self, table: &TableMapping) -> Option<Problem> {
        let is_in_effect = *self == Self::InEffect && table.has_default_mark();
        is_in_effect.then(|| to_problem(&table.default_mark_in_effect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::RowId;

    const GRACE_PERIOD: Duration = Duration::from_secs(1);

    #[test]
    fn default_is_in_effect_if_a_row_appears_with_the_mark() {
        let row = |position: &str, looks_delivered, was_never_pending| NewestRow {
            position: position.to_owned(),
            looks_delivered,
            was_never_pending,
        };
        let first = vec![row("2", true, false), row("1", true, false)];
        let waiting = DefaultMark::Unexamined.after(first);

        for (state, newest, is_in_effect) in [
            (&DefaultMark::Unexamined, row("3", true, false), false),
            (&DefaultMark::Unexamined, row("3", true, true), true),
            (&waiting, row("3", true, false), true),
            (&waiting, row("3", false, false), false),
            (&waiting, row("1", true, false), false),
        ] {
            let next = state.after(vec![newest.clone()]);
            assert_eq!(next == DefaultMark::InEffect, is_in_effect, "{newest:?}");
        }
    }

    #[test]
    fn row_is_reported_only_if_it_stops_delivery_for_a_while() {
        let (mut stopped, start) = (StoppedRow::new(GRACE_PERIOD), Instant::now());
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
