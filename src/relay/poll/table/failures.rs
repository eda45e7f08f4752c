//! Keeps a row that makes a query fail from stopping more than its key, or else its table (rule R21).
//!
//! If the database cannot evaluate a configured expression for one row, every read fails. That row is
//! searched for and *masked*: queries skip the expression for it, and it is rejected in its turn. If
//! the row or its key cannot be determined, the whole table is *held* and tried again later.
//!
//! The rows whose marks fail are in `refused_marks`.

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Map, Value};

use super::PolledTable;
use crate::clock;
use crate::model::{Blocker, Cause, KeySource, Outbox, Problem};
use crate::relay::error::{EventError, EventLocation, EventRejection, Failure};
use crate::router::MessageOptions;
use crate::source::poll::interface::PollSession;
use crate::source::poll::{FailingRow, PolledRow, Rejection, RowId};
use crate::source::{DatabaseError, RowFailure};

/// The shortest time for which a table is held before it is tried again.
const HOLD_TIME: Duration = Duration::from_secs(1);
/// A table is held for at least this many times as long as a fruitless search has taken.
const SEARCH_PAUSE: u32 = 10;

/// The reason why a whole table waits. It is reported until a read succeeds.
pub(super) struct Hold {
    problem: Problem,
    /// The time of the next attempt, or `None` once that is allowed.
    until: Option<Instant>,
}

impl Hold {
    pub(super) fn problem(&self) -> Problem {
        self.problem.clone()
    }

    pub(super) const fn next_attempt(&self) -> Option<Instant> {
        self.until
    }

    /// Allows another attempt if it is due, and returns whether it has done so.
    pub(super) fn release(&mut self, now: Instant) -> bool {
        self.until.take_if(|until| *until <= now).is_some()
    }
}

impl PolledTable {
    /// Returns whether the whole table waits for its next attempt.
    pub(in crate::relay::poll) fn is_held(&self) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.until.is_some())
    }

    fn hold(&mut self, problem: Problem, duration: Duration) {
        self.hold = Some(Hold {
            problem,
            until: Some(clock::now() + duration),
        });
        self.restart(clock::now());
    }

    /// Returns whether a rejected row may have a key that could not be determined.
    pub(in crate::relay::poll) fn has_unknown_key(
        &self,
        row: &PolledRow,
        error: &EventError,
    ) -> bool {
        let columns = self.mapping.event_columns();
        let is_unreadable = match (&columns.key_source, row.values.get(columns.key_index)) {
            (KeySource::Field(path), Ok(Some(json))) => path.extract_key(json.as_bytes()).is_err(),
            _ => false,
        };

        let failing = self.mapping.failing_rows().get(row.id());
        is_unreadable
            || matches!(&error.why, EventRejection::Selector(why) if why.is_from(MessageOptions::KEY))
            || failing.is_some_and(FailingRow::has_unknown_key)
    }

    /// Holds the table at an event whose key is unknown, because any later row could have that key.
    pub(in crate::relay::poll) fn hold_for_unknown_key(
        &mut self,
        event: &str,
        reason: impl Display,
    ) {
        let detail = format!(
            "delivery from {} stops at event {event}, whose key is unknown: {reason}. To continue, {}. To let \
             other rows overtake such a row, set outboxd.poll.refused=skip or outboxd.poison.policy=dead-letter",
            self.mapping.name(),
            EventLocation::Table.suggested_fix(event)
        );

        let outbox = Outbox::Table(self.mapping.name().clone());
        let reason = format!("its key is unknown: {reason}");
        let blocker = Blocker::new(event, &outbox, None, &reason);
        let problem = Problem::new(Cause::RowFailed, detail).with_blocker(blocker);
        self.hold(problem, HOLD_TIME);
    }

    /// Holds the table if a row with an unknown key may be in another instance's share, in which case
    /// no read of this one stops at it. Returns whether it has done so.
    pub(super) async fn hold_for_other_share(
        &mut self,
        session: &dyn PollSession,
    ) -> Result<bool, Failure> {
        if !self.waits_for_unknown_keys || !self.share.is_partial() {
            return Ok(false);
        }

        // The rows may have been corrected or discarded since they were found.
        let rows = self.mapping.failing_rows().with_unknown_key();
        let rows = Vec::from_iter(rows.map(|(id, _)| id.clone()));
        self.examine_rows(session, &rows).await?;

        let rows = self.mapping.failing_rows().with_unknown_key();
        let first = rows.map(|(_, row)| row).min_by_key(|row| &row.event);
        let Some(row) = first.cloned() else {
            return Ok(false);
        };
        self.hold_for_unknown_key(&row.event, row.describe());
        Ok(true)
    }

    /// Returns the result of a query, or `None` if a row has made it fail. That row is then masked, or
    /// else the table is held.
    pub(super) async fn isolate_failure<T>(
        &mut self,
        session: &dyn PollSession,
        result: Result<T, DatabaseError>,
    ) -> Result<Option<T>, Failure> {
        let reason = match result {
            Ok(value) => return Ok(Some(value)),
            Err(error) => self.recover_from_row_failure(session, error).await?,
        };

        let started = clock::now();
        if !self.mask_failing_rows(session).await? {
            let detail = format!(
                "{} cannot be polled, because a row that could not be singled out makes a query fail: {reason}. \
                 Check that outboxd.poll.pending and outboxd.poll.dead can be evaluated for every row, and the key \
                 for every dead one; the server's log has the statement",
                self.mapping.name()
            );
            self.hold(
                Problem::new(Cause::RowFailed, detail),
                HOLD_TIME.max(clock::elapsed(started) * SEARCH_PAUSE),
            );
        }
        Ok(None)
    }

    /// Searches for the rows that make queries fail, and returns whether it has masked any.
    pub(super) async fn mask_failing_rows(
        &mut self,
        session: &dyn PollSession,
    ) -> Result<bool, Failure> {
        let Some(evaluator) = session.evaluator() else {
            return Ok(false);
        };
        let search = Arc::make_mut(&mut self.mapping).search_failing_rows(evaluator);
        let search = Box::pin(search).await;

        let is_masked = self.tolerate_row_failure(session, search).await? == Some(true);
        if is_masked {
            self.are_failures_current = true;
            self.restart(clock::now());
        }
        Ok(is_masked)
    }

    /// Returns the result of a query that delivery can do without, or `None` if a row has made it fail.
    pub(super) async fn tolerate_row_failure<T>(
        &self,
        session: &dyn PollSession,
        result: Result<T, DatabaseError>,
    ) -> Result<Option<T>, Failure> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error) => self
                .recover_from_row_failure(session, error)
                .await
                .map(|_| None),
        }
    }

    /// Returns the reason if a row has caused the error, and makes the session usable again.
    async fn recover_from_row_failure(
        &self,
        session: &dyn PollSession,
        error: DatabaseError,
    ) -> Result<String, Failure> {
        let Some(RowFailure::Refused(reason)) = error.row_failure() else {
            return Err(error.into());
        };
        self.end_transaction(session).await?;
        Ok(reason.clone())
    }

    /// Ends the transaction that holds row locks, which a failed statement may have aborted.
    pub(super) async fn end_transaction(&self, session: &dyn PollSession) -> Result<(), Failure> {
        if self.share.locks_rows() {
            session.unlock_rows().await?;
        }
        Ok(())
    }

    /// Returns the rows of a batch, or none if it must be read again. A masked row may have been
    /// corrected since it was examined, and must not be rejected then.
    pub(super) async fn confirm_failures(
        &mut self,
        session: &dyn PollSession,
        rows: Vec<PolledRow>,
    ) -> Result<Vec<PolledRow>, Failure> {
        let failing = self.mapping.failing_rows();
        if std::mem::take(&mut self.are_failures_current) || failing.is_empty() {
            return Ok(rows);
        }

        let masked = rows.iter().map(PolledRow::id);
        let masked = Vec::from_iter(masked.filter(|id| failing.get(id).is_some()).cloned());
        if masked.is_empty() {
            return Ok(rows);
        }

        self.end_transaction(session).await?;
        let has_changed = self.examine_rows(session, &masked).await?;
        // Rows that were locked must be read again in any case, because their locks have ended.
        if !has_changed && !self.share.locks_rows() {
            return Ok(rows);
        }

        self.are_failures_current = true;
        self.restart(clock::now());
        Ok(Vec::new())
    }

    /// Evaluates the expressions for these rows again, and returns whether their masks have changed.
    async fn examine_rows(
        &mut self,
        session: &dyn PollSession,
        rows: &[RowId],
    ) -> Result<bool, Failure> {
        let Some(evaluator) = session.evaluator().filter(|_| !rows.is_empty()) else {
            return Ok(false);
        };
        let examine = Arc::make_mut(&mut self.mapping).examine_rows(evaluator, rows);
        Ok(Box::pin(examine).await?)
    }

    /// Returns the value of a dead letter if that of the record cannot be computed: a JSON object with
    /// the columns that the expression uses. The row may be deleted once the letter is delivered.
    pub(in crate::relay::poll) fn substitute_value(
        &self,
        row: &PolledRow,
        failing: &FailingRow,
    ) -> Option<Vec<u8>> {
        let table = self.mapping.table();
        let mut computed = table.facts.computed.iter();
        let value = computed.find(|value| value.column.name == MessageOptions::VALUE)?;
        if !failing.options.contains(&value.column.name) {
            return None;
        }

        let columns = value.inputs.iter().filter_map(|index| {
            let name = &table.relation.columns.get(*index)?.name;
            Some((name.clone(), Value::from(row.values.get(*index).ok()?)))
        });
        serde_json::to_vec(&Map::from_iter(columns)).ok()
    }

    /// Records a rejection. Returns the row's attempt count, if it is tracked and the row is
    /// unchanged.
    pub(in crate::relay::poll) async fn record_rejection(
        &mut self,
        session: &dyn PollSession,
        row: &PolledRow,
        reason: &str,
    ) -> Result<Option<i32>, Failure> {
        self.cursor.expect_change(row.id());
        let count = self.blocked.count_attempt(row.id());
        let rejection = Rejection { reason, count };

        let write = session.record_rejection(&self.mapping, &row.handle, rejection);
        let error = match write.await {
            Ok(attempts) => return Ok(attempts),
            Err(error) => error,
        };

        // The row stays pending and holds back its key, as when the table has no counter.
        let Some(failure) = error.row_failure() else {
            return Err(error.into());
        };
        tracing::warn!(
            "Could not record the failed attempt of event {} in {}: {failure}.",
            self.mapping.event_id(row),
            self.mapping.name()
        );
        self.end_transaction(session).await?;
        Ok(None)
    }
}
