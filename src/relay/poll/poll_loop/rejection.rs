//! The part of the polling loop that handles a row whose event was rejected (rule R21).

use super::PollLoop;
use crate::clock;
use crate::model::{Cause, ErrorClass, Problem, quantity};
use crate::relay::error::{EventError, Failure, cause};
use crate::relay::poll::table::PolledTable;
use crate::source::poll::PolledRow;
use crate::spelling::spell;

impl PollLoop<'_, '_> {
    /// Blocks a rejected row until its retry, so that other rows can proceed. After too many
    /// attempts, the row is dead instead.
    pub(super) async fn handle_rejection(
        &mut self,
        table: &mut PolledTable,
        row: &PolledRow,
        key: Option<&str>,
        error: &EventError,
    ) -> Result<(), Failure> {
        if table.blocked.blocks_keys() && table.has_unknown_key(row, error) {
            table.hold_for_unknown_key(&error.event, &error.why);
            return Ok(());
        }

        // A dead row hides the rows with its key from reads. With exactly-once delivery, a committed
        // row that is hidden before its mark would drop out of the stored position, and be sent
        // again. The attempt is therefore not counted while the key has an unmarked row.
        let is_too_early = key.is_some_and(|key| self.unmarked.has_key(table.id(), key));
        let key = key.map(str::to_owned);
        let reason = error.why.to_string();
        let problem = Problem::new(cause::of_event(error), error.to_string());
        self.status.record_problem(ErrorClass::Poison, &problem);

        // A failure that is not caused by the row does not count as an attempt.
        let attempts = if error.is_caused_by_event() && !is_too_early {
            let stored = spell(reason.clone());
            table.record_rejection(self.session, row, &stored).await?
        } else {
            None
        };

        let max_attempts = self.polling.queue.max_attempts;
        let EventError { event, outbox, .. } = error;
        if let Some(mut attempts) = attempts
            && attempts >= max_attempts
        {
            let own_attempts = table.blocked.mark_dead(row.id(), key);
            // The count in such a table may include the attempts of other workers.
            if table.mapping.has_sql_states() {
                attempts = own_attempts;
            }

            self.status.record_poison_event();
            tracing::error!(
                "Event {event} from {outbox} was marked as dead after {}: {reason}. To inspect it, run `outboxd dead list FILE`, and to \
                 send dead rows again, `outboxd dead retry FILE --all`. First {}.",
                quantity(attempts, "attempt", "attempts"),
                error.at.suggested_fix(event)
            );
            return Ok(());
        }

        table.blocked.on_rejected(row.id(), key, clock::now());
        let problem = Problem {
            cause: Cause::RowsRejected,
            ..problem
        };
        let problem = problem.with_blocker(error.to_blocker());
        table.blocked.describe(row.id(), problem);

        let attempt_note = attempts.map_or(String::new(), |attempts| {
            format!(" (attempt {attempts} of {max_attempts})")
        });
        tracing::warn!(
            "Event {event} from {outbox} was rejected{attempt_note}: {reason}. It will be retried; {}.",
            error.at.suggested_fix(event)
        );
        Ok(())
    }
}
