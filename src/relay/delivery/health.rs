//! Reports whether events can be delivered.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::clock;
use crate::model::{Cause, Problem, RateLimit};
use crate::ops::{ConnectorStatus, Runbook};

/// A source of schema changes that will stop delivery once earlier events are sent (rule R6).
pub(crate) trait SchemaWatch: Sync {
    /// Returns the problem that the change causes, if there is one.
    ///
    /// This is called between waits for the broker, so it must answer from memory. It must return
    /// an equal problem while nothing changes, or the status is reported anew each time. The
    /// implementation must log the problem itself.
    fn problem(&self) -> Option<Problem>;
}

/// The delivery health of a connector. The status is updated immediately. A problem is logged when
/// it starts, when its cause changes and when it ends. Each cause is logged at most once a minute,
/// which limits changes of the detail, and causes that alternate.
pub(crate) struct DeliveryHealth<'c> {
    status: &'c ConnectorStatus,
    schema: Option<&'c dyn SchemaWatch>,
    current: Option<Problem>,
    /// A problem of rows that are not in flight, which the broker's progress does not end.
    blockage: Option<Problem>,
    /// Whether the stream only retries a failure, whose problem still holds.
    is_retry: bool,
    /// Whether the error of an earlier attempt may still be unresolved.
    follows_error: bool,
    /// The count of progress while there last was a problem, until the resumption has been logged.
    stalled_at: Option<u64>,
    /// Whether the current reason has yet to be logged.
    needs_logging: bool,
    log_limits: BTreeMap<Cause, RateLimit>,
}

impl<'c> DeliveryHealth<'c> {
    /// Creates the state with no known problem.
    pub(crate) fn new(status: &'c ConnectorStatus, schema: Option<&'c dyn SchemaWatch>) -> Self {
        Self {
            status,
            schema,
            current: None,
            blockage: None,
            is_retry: false,
            follows_error: false,
            stalled_at: None,
            needs_logging: false,
            log_limits: BTreeMap::new(),
        }
    }

    /// Creates the state for a new stream, with any problem that was already logged on an earlier
    /// stream. The error that has ended that stream is reported until this one has recovered.
    pub(crate) fn start_stream(
        status: &'c ConnectorStatus,
        schema: Option<&'c dyn SchemaWatch>,
        previous_reason: Option<Problem>,
    ) -> Self {
        let is_stalled = previous_reason.is_some();
        let current = previous_reason.or(schema.and_then(SchemaWatch::problem));
        let is_retry = current.is_some() && status.has_failed();

        let unresolved = status.progress().unresolved();
        let follows_error = unresolved.is_some();
        let is_finishing = current.is_some() && !is_stalled;
        let current = current.or(unresolved);

        match &current {
            Some(reason) if is_finishing => status.report_finishing(reason.clone()),
            current => status.report_streaming(current.clone()),
        }
        let stalled_at = current.is_some().then(|| status.progress().steps());
        Self {
            current,
            is_retry,
            follows_error,
            stalled_at,
            ..Self::new(status, schema)
        }
    }

    /// Returns whether the stream's start should be announced. After a failure whose problem still
    /// holds, that would read as a recovery.
    pub(crate) fn is_start_notable(&self) -> bool {
        !self.is_retry
    }

    /// Awaits a query on a polled database. If it takes longer than `timeout`, a stall is reported
    /// until the next call to [`report`](Self::report).
    pub(crate) async fn watch_stall<T>(
        &mut self,
        timeout: Duration,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = std::pin::pin!(self.status.alive_during(work));
        if let Ok(outcome) = tokio::time::timeout(timeout, &mut work).await {
            return outcome;
        }

        let detail = format!(
            "the database has not responded for {} s; another session may have locked the outbox table",
            timeout.as_secs()
        );
        self.report(Some(
            Problem::new(Cause::TableLocked, detail).backdate(timeout),
        ));
        work.await
    }

    /// Sets the problem that every later [`report`](Self::report) includes.
    pub(crate) fn set_blockage(&mut self, blockage: Option<Problem>) {
        self.blockage = blockage;
    }

    /// Makes the next [`report`](Self::report) of this cause reach the log, because it is about another event.
    pub(crate) fn renew_log_limit(&mut self, cause: Cause) {
        self.log_limits.remove(&cause);
    }

    /// Reports the current reason delivery is stalled. If there is no such reason, a pending schema
    /// change is reported instead, but not logged: the code that detected it has already done so.
    pub(crate) fn report(&mut self, stall_reason: Option<Problem>) {
        self.update(Problem::most_urgent([stall_reason, self.blockage.clone()]));
        if self.needs_logging
            && let Some(problem) = self.take_unlogged(clock::now())
        {
            let problem = Runbook::refer(problem);
            tracing::warn!(cause = %problem.cause, "Not delivering: {problem}.");
        }
    }

    fn update(&mut self, stall_reason: Option<Problem>) {
        let is_stalled = stall_reason.is_some();
        let current = stall_reason.or_else(|| self.schema?.problem());
        let is_finishing = current.is_some() && !is_stalled;
        let current = current.or_else(|| self.unresolved_error());

        if current.is_some() {
            self.stalled_at = Some(self.status.progress().steps());
        } else {
            self.log_recovery();
        }
        if current == self.current {
            return;
        }

        self.needs_logging = is_stalled;
        match current.clone() {
            Some(problem) if is_finishing => self.status.report_finishing(problem),
            Some(problem) => self.status.report_degraded(problem),
            None => {
                self.log_limits.clear();
                self.status.clear_degraded();
            }
        }
        self.current = current;
    }

    fn unresolved_error(&mut self) -> Option<Problem> {
        if !self.follows_error {
            return None;
        }

        let unresolved = self.status.progress().unresolved();
        self.follows_error = unresolved.is_some();
        unresolved
    }

    /// Logs the end of a problem. Only progress shows that delivery has resumed.
    fn log_recovery(&mut self) {
        let Some(stalled_at) = self.stalled_at else {
            return;
        };

        let steps = self.status.progress().steps();
        if steps != stalled_at {
            self.stalled_at = None;
            tracing::info!("Delivery has resumed.");
        } else if let Some(problem) = &self.current {
            tracing::info!("The problem ({}) is no longer observed.", problem.cause);
        }
    }

    /// Returns the current problem if it has yet to be logged, and its cause's limit allows that.
    fn take_unlogged(&mut self, now: Instant) -> Option<Problem> {
        let problem = self.current.as_ref().filter(|_| self.needs_logging)?;
        self.log_limits
            .entry(problem.cause)
            .or_default()
            .check(now)?;
        self.needs_logging = false;
        Some(problem.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::{ConnectorInfo, Monitor};

    #[test]
    fn new_cause_is_logged_at_once_and_each_cause_once_a_minute() {
        use Cause::{DestinationUnavailable, Unacknowledged};
        let status = Monitor::new("test").connector(ConnectorInfo::named("test"));
        let (mut health, start) = (DeliveryHealth::new(&status, None), Instant::now());
        for (second, report, is_logged) in [
            (0, Some((Unacknowledged, "a")), true),
            (1, Some((DestinationUnavailable, "b")), true),
            (2, Some((DestinationUnavailable, "c")), false),
            (3, Some((Unacknowledged, "a")), false),
            (60, Some((Unacknowledged, "a")), true),
            (200, Some((Unacknowledged, "a")), false),
            (201, Some((Unacknowledged, "d")), true),
            (202, None, false),
            (203, Some((Unacknowledged, "d")), true),
        ] {
            let problem = report.map(|(cause, detail)| Problem::new(cause, detail));
            health.update(problem.clone());
            let logged = health.take_unlogged(start + Duration::from_secs(second));
            assert_eq!(logged, problem.filter(|_| is_logged), "{second}");
        }
    }
}
