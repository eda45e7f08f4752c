//! Writes the marks of delivered rows, and singles out the rows that the database refuses.
//!
//! A table's rows are normally marked with one call. If a row makes that fail, it is repeated on ever
//! smaller parts until the row is found, so that the other keys are still marked (rule R21).

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use super::refused_marks::SentRow;
use crate::clock;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{Narrowing, TableMapping};
use crate::source::{DatabaseError, RowFailure};

/// Delivered rows of one table, in the order of delivery.
pub(super) struct Marks {
    pub(super) table: Arc<TableMapping>,
    pub(super) rows: Vec<SentRow>,
    /// Whether this is a single row whose mark was refused before.
    pub(super) is_retry: bool,
    /// Whether other rows of the table are refused now.
    pub(super) expects_failures: bool,
    /// Whether a refused row holds back the later rows of its key.
    pub(super) holds_keys: bool,
    /// Whether any mark on this table has worked.
    pub(super) is_proven: bool,
    /// The result, once every row has been tried.
    pub(super) outcome: Option<MarkOutcome>,
}

/// The result of writing one group of [`Marks`].
#[derive(Default)]
pub(super) struct MarkOutcome {
    /// The number of rows that the successful statements have marked.
    pub(super) count: u64,
    /// Whether a statement has failed. It may have marked rows, which `count` then lacks.
    pub(super) was_repeated: bool,
    /// The refused rows, by their index.
    pub(super) failures: BTreeMap<usize, RowFailure>,
    pub(super) duration: Duration,
}

/// Writes the marks. `holds_locks` tells whether they are part of the transaction that has read the rows.
pub(super) async fn write_marks(
    session: &dyn PollSession,
    marks: &mut [Marks],
    holds_locks: bool,
) -> Result<(), DatabaseError> {
    if holds_locks {
        match write_all_or_fail(session, marks).await {
            // The failure may have undone the other marks, so all are written again without the locks.
            Err(error) if error.row_failure().is_some() => session.unlock_rows().await?,
            result => return result,
        }
    }

    for marks in marks {
        marks.outcome = None;
        let mut outcome = marks.write_around_failures(session).await?;
        outcome.was_repeated |= holds_locks;
        marks.outcome = Some(outcome);
    }
    Ok(())
}

/// Marks each group with one call, and stops at the first failure.
async fn write_all_or_fail(
    session: &dyn PollSession,
    marks: &mut [Marks],
) -> Result<(), DatabaseError> {
    for marks in marks {
        let started = clock::now();
        let rows = Vec::from_iter(marks.rows.iter().map(|row| row.handle.clone()));
        marks.outcome = Some(MarkOutcome {
            count: session.mark_delivered(&marks.table, &rows).await?,
            duration: clock::elapsed(started),
            ..MarkOutcome::default()
        });
    }
    Ok(())
}

impl Marks {
    /// Marks every row that can be marked and that is not held back by one that cannot.
    async fn write_around_failures(
        &self,
        session: &dyn PollSession,
    ) -> Result<MarkOutcome, DatabaseError> {
        let started = clock::now();
        let mut outcome = MarkOutcome::default();
        let mut held_keys = HashSet::new();
        let mut ineffective_mark = None;

        let mut narrowing = Narrowing::new(self.rows.len(), self.rows.len());
        if self.expects_failures {
            narrowing.expect_failures();
        }
        while let Some(range) = narrowing.next_range() {
            let part = self.rows.get(range.clone()).unwrap_or_default();
            let free = part.iter().filter(|row| !held_keys.contains(&row.key));
            let handles = Vec::from_iter(free.map(|row| row.handle.clone()));
            if handles.is_empty() {
                continue;
            }

            let error = match session.mark_delivered(&self.table, &handles).await {
                Ok(count) => {
                    outcome.count += count;
                    continue;
                }
                Err(error) => error,
            };

            let Some(failure) = error.row_failure().cloned() else {
                return Err(error);
            };
            outcome.was_repeated = true;
            if failure == RowFailure::StillPending {
                ineffective_mark = Some(error);
            }

            // The search yields an index once the failing part is a single row.
            if let Some(index) = narrowing.on_failure(range) {
                outcome.failures.insert(index, failure);
                let keys = part.iter().map(|row| &row.key);
                held_keys.extend(keys.filter(|key| key.is_some() && self.holds_keys));
            }
        }

        // If no mark has ever made a row delivered, the mapping is at fault and not the rows.
        if let Some(error) = ineffective_mark.filter(|_| !self.is_proven && outcome.count == 0) {
            return Err(error);
        }

        outcome.duration = clock::elapsed(started);
        Ok(outcome)
    }
}
