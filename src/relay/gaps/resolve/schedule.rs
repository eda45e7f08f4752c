//! Decides whether and when an automatic audit is repeated.

use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::audit::GapAudit;
use super::outcome::GapOutcome;
use crate::clock;
use crate::model::{ErrorChain, ExponentialBackoff, scale_interval};
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::Gap;
use crate::source::postgres::SourceError;

/// The bounds of the delay between audits of a gap. It doubles, because each audit scans a table.
const MIN_DELAY: Duration = Duration::from_secs(10);
const MAX_DELAY: Duration = Duration::from_secs(3600);
/// The number of consecutive audits of a gap that a migration or the end of a process may interrupt.
pub(super) const MAX_ATTEMPTS: u32 = 3;
/// The time after which an audit is abandoned, for example because it waits for a lock.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(600);
/// The size of the records beyond which an audit is repeated only after [`MAX_DELAY`].
const COSTLY_READ_BYTES: u64 = 16 << 20;

/// The audits of one gap so far.
#[derive(Clone)]
pub(super) struct Schedule {
    pub(super) due_at: Instant,
    pub(super) delays: ExponentialBackoff,
    last_message: String,
    /// Whether an attempt is stored and unfinished. It continues after an outage.
    pub(super) has_open_attempt: bool,
    /// Whether another audit by this process would reach the same limit.
    pub(super) is_finished: bool,
}

impl Schedule {
    pub(super) fn new() -> Self {
        Self {
            due_at: clock::now(),
            delays: ExponentialBackoff::new(scale_interval(MIN_DELAY), MAX_DELAY),
            last_message: String::new(),
            has_open_attempt: false,
            is_finished: false,
        }
    }

    /// Awaits an audit, and returns its outcome unless it must be repeated.
    pub(super) async fn run_audit(
        &mut self,
        gap: &Gap,
        is_rerouted: bool,
        audit: impl Future<Output = Result<GapAudit, Failure>>,
    ) -> Option<GapOutcome> {
        let mut outcome = match timeout(AUDIT_TIMEOUT, audit).await {
            Ok(Ok(result)) => {
                self.is_finished = result.omission().is_some();
                if result.audit.topic_bytes > COSTLY_READ_BYTES {
                    self.delays.raise_to(MAX_DELAY);
                }
                GapOutcome::of_result(gap, &result, is_rerouted)
            }
            Ok(Err(error)) => self.on_error(gap, &error)?,
            Err(_) => {
                self.is_finished = true;
                let reason = format!(
                    "the automatic audit did not finish within {} s",
                    AUDIT_TIMEOUT.as_secs()
                );
                GapOutcome::without_result(gap, reason)
            }
        };
        self.has_open_attempt = false;
        if let GapOutcome::Open(gap) = &mut outcome {
            gap.attempts = 0;
        }
        Some(outcome)
    }

    /// Returns the outcome of a failed audit, unless it must be repeated.
    pub(super) fn on_error(&mut self, gap: &Gap, error: &Failure) -> Option<GapOutcome> {
        let reason = ErrorChain(error).to_string();
        let postgres = error.database_error().and_then(|it| it.downcast_ref());
        let is_migration = postgres.is_some_and(SourceError::is_undefined_name);
        // The stream has logged in, so the credentials may be in the middle of a rotation.
        if error.class().is_transient() || error.is_auth_failure() {
            self.back_off();
        } else if is_migration && gap.attempts < MAX_ATTEMPTS {
            self.has_open_attempt = false;
        } else {
            return Some(GapOutcome::without_result(
                gap,
                format!("the audit failed: {reason}"),
            ));
        }
        self.report_wait(gap, &reason);
        None
    }

    pub(super) fn back_off(&mut self) {
        self.delays.next_delay();
    }

    /// Logs why a gap has no result yet, unless that has been reported.
    pub(super) fn report_wait(&mut self, gap: &Gap, reason: &str) {
        if !gap.is_tentative && gap.ongoing.is_none() && self.is_news(reason) {
            tracing::info!("Gap {} cannot be audited yet: {reason}.", gap.id);
        }
    }

    /// Returns whether the message differs from the last one.
    pub(super) fn is_news(&mut self, message: &str) -> bool {
        std::mem::replace(&mut self.last_message, message.to_owned()) != message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gap_after_kill(attempts: u32) -> Gap {
        Gap {
            is_tentative: true,
            attempts,
            ..Gap::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn audit_that_hangs_is_abandoned() {
        let (mut schedule, gap) = (Schedule::new(), gap_after_kill(1));
        let outcome = schedule
            .run_audit(&gap, false, std::future::pending())
            .await;
        assert!(matches!(outcome, Some(GapOutcome::Unverified(_))) && schedule.is_finished);
    }

    #[test]
    fn migrations_use_up_attempts_and_outages_do_not() {
        let (first, last) = (gap_after_kill(1), gap_after_kill(MAX_ATTEMPTS));
        let mut schedule = Schedule::new();
        schedule.has_open_attempt = true;
        let outage = SourceError::NotYet(String::new()).into();
        assert!(schedule.on_error(&last, &outage).is_none() && schedule.has_open_attempt);
        let migration = SourceError::Server {
            doing: "",
            message: String::new(),
            code: "42703".to_owned(),
            routine: String::new(),
            hint: String::new(),
        }
        .into();
        assert!(schedule.on_error(&first, &migration).is_none() && !schedule.has_open_attempt);
        assert!(matches!(
            schedule.on_error(&last, &migration),
            Some(GapOutcome::Unverified(_))
        ));
    }
}
