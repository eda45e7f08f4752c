//! Liveness and readiness of a connector.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use parking_lot::{Mutex, MutexGuard};

use crate::clock;
use crate::model::{Cause, Problem};

/// The lifecycle state of a connector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ConnectorHealthState {
    /// Not streaming yet. Contains a problem if startup is blocked.
    Starting(Option<Problem>),
    /// Retrying until an external problem is resolved.
    Waiting(Problem),
    /// Connected and delivering.
    Streaming,
    /// Connected, but currently unable to deliver.
    Degraded(Problem),
    /// Connected, but delivering only the events written before an error occurred.
    Finishing(Problem),
    /// Waiting to take over from another instance.
    Standby(Problem),
    /// Stopped by an error that requires manual intervention.
    Failed(Problem),
    /// Paused on request. Nothing is read until the connector is resumed.
    Paused,
}

impl ConnectorHealthState {
    /// Returns the state's name in API responses.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Starting(_) => "starting",
            Self::Waiting(_) => "waiting",
            Self::Streaming => "streaming",
            Self::Degraded(_) | Self::Finishing(_) => "degraded",
            Self::Standby(_) => "standby",
            Self::Failed(_) => "failed",
            Self::Paused => "paused",
        }
    }

    /// Returns whether the source is being read, even if nothing can be delivered.
    pub(super) const fn is_reading(&self) -> bool {
        matches!(
            self,
            Self::Streaming | Self::Degraded(_) | Self::Finishing(_)
        )
    }

    /// Returns the problem that was reported with the state.
    pub(super) const fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Waiting(problem)
            | Self::Degraded(problem)
            | Self::Finishing(problem)
            | Self::Standby(problem)
            | Self::Failed(problem)
            | Self::Starting(Some(problem)) => Some(problem),
            Self::Starting(None) | Self::Streaming | Self::Paused => None,
        }
    }
}

/// The health of one connector (rule R10).
///
/// Ages are computed at read time, so a stalled relay is reported as unhealthy even though it no
/// longer updates its state.
#[derive(Debug)]
pub(super) struct Health {
    created_at: Instant,
    /// Time of the relay loop's last iteration, in milliseconds since creation.
    last_alive: AtomicU64,
    /// Time at which the oldest unacknowledged event was passed to the sink, in milliseconds since
    /// creation, or [`NO_EVENT`].
    oldest_enqueued_at: AtomicU64,
    state: Mutex<TimedState>,
    /// The reason why a standby could not deliver after a takeover.
    standby_problem: Mutex<Option<Problem>>,
    /// The cause to report while paused, which depends on the source.
    pub(super) pause_cause: Cause,
    max_unacknowledged: Duration,
}

/// A state and the time at which its variant was entered.
#[derive(Debug)]
struct TimedState {
    state: ConnectorHealthState,
    since: SystemTime,
    /// The last problem since the connector was healthy. A retry does not restart its time.
    last_problem: Option<Problem>,
}

const NO_EVENT: u64 = u64::MAX;

impl Health {
    /// The relay loop runs at least every few seconds, even when idle. After this timeout it is
    /// considered stalled.
    const STALL_TIMEOUT: Duration = Duration::from_secs(30);
    /// The time after which a stalled loop is no longer expected to continue.
    const HANG_TIMEOUT: Duration = Duration::from_secs(600);

    pub(super) fn new(max_unacknowledged: Duration, pause_cause: Cause, now: Instant) -> Self {
        Self {
            created_at: now,
            last_alive: AtomicU64::new(0),
            oldest_enqueued_at: AtomicU64::new(NO_EVENT),
            state: Mutex::new(TimedState {
                state: ConnectorHealthState::Starting(None),
                since: clock::wall_time(),
                last_problem: None,
            }),
            standby_problem: Mutex::default(),
            pause_cause,
            max_unacknowledged,
        }
    }

    pub(super) fn record_alive(&self, now: Instant) {
        self.last_alive.store(self.millis(now), Ordering::Relaxed);
    }

    pub(super) fn set_oldest_unacknowledged(&self, since: Option<Instant>) {
        let since = since.map_or(NO_EVENT, |since| self.millis(since));
        self.oldest_enqueued_at.store(since, Ordering::Relaxed);
    }

    /// Replaces the state with the result of `next`. A result of `None` leaves the state unchanged.
    pub(super) fn transition(
        &self,
        next: impl FnOnce(&ConnectorHealthState) -> Option<ConnectorHealthState>,
    ) {
        let mut current = self.lock_state();
        if let Some(next) = next(&current.state) {
            if std::mem::discriminant(&next) != std::mem::discriminant(&current.state) {
                current.since = clock::wall_time();
            }
            match (next.problem(), &next) {
                (Some(problem), _) => {
                    let mut problem = problem.clone();
                    problem.continue_from(current.last_problem.as_ref());
                    current.last_problem = Some(problem);
                }
                (None, ConnectorHealthState::Starting(_)) => {}
                (None, _) => current.last_problem = None,
            }
            current.state = next;
        }
    }

    pub(super) fn state(&self) -> ConnectorHealthState {
        self.lock_state().state.clone()
    }

    /// Returns the state and the time at which its variant was entered.
    pub(super) fn state_since(&self) -> (ConnectorHealthState, SystemTime) {
        let current = self.lock_state();
        (current.state.clone(), current.since)
    }

    /// Makes the current state count as just entered.
    pub(super) fn restart_clock(&self) {
        self.lock_state().since = clock::wall_time();
    }

    fn lock_state(&self) -> MutexGuard<'_, TimedState> {
        self.state.lock()
    }

    pub(super) fn standby_problem(&self) -> MutexGuard<'_, Option<Problem>> {
        self.standby_problem.lock()
    }

    /// Returns the age of the oldest unacknowledged event.
    pub(super) fn oldest_age(&self, now: Instant) -> Option<Duration> {
        let since = self.oldest_enqueued_at.load(Ordering::Relaxed);
        (since != NO_EVENT).then(|| self.elapsed(since, now))
    }

    /// Checks that the relay loop is running.
    ///
    /// # Errors
    /// Returns the problem if the loop has stalled.
    pub(super) fn check_live(&self, now: Instant) -> Result<(), Problem> {
        let age = self.elapsed(self.last_alive.load(Ordering::Relaxed), now);
        if age <= Self::STALL_TIMEOUT {
            return Ok(());
        }
        let detail = format!("the relay has been stalled for {} s", age.as_secs());
        Err(Problem::new(Cause::RelayStalled, detail).backdate(age))
    }

    /// Returns whether only a restart of the process can help, because a thread cannot be killed.
    pub(super) fn is_hung(&self, now: Instant) -> bool {
        self.elapsed(self.last_alive.load(Ordering::Relaxed), now) > Self::HANG_TIMEOUT
    }

    /// Checks that events are being delivered.
    ///
    /// # Errors
    /// Returns the problem if the connector is not ready.
    pub(super) fn check_ready(&self, now: Instant) -> Result<(), Problem> {
        self.check_live(now)?;
        if let Some(problem) = self.state_problem() {
            return Err(problem);
        }
        match self.oldest_age(now) {
            Some(age) if age > self.max_unacknowledged => {
                let detail = format!(
                    "the broker has not acknowledged the oldest event for {} s (outboxd.ready.max.unacknowledged.ms is {})",
                    age.as_secs(),
                    self.max_unacknowledged.as_millis()
                );
                Err(Problem::new(Cause::Unacknowledged, detail).backdate(age))
            }
            _ => Ok(()),
        }
    }

    /// Returns why the state is not that of a delivering connector.
    fn state_problem(&self) -> Option<Problem> {
        let current = self.lock_state();
        let (cause, detail) = match current.state {
            ConnectorHealthState::Starting(None) => (Cause::Starting, "starting"),
            ConnectorHealthState::Paused => (
                self.pause_cause,
                "paused; resume with PUT /connectors/NAME/resume",
            ),
            _ => return current.last_problem.clone(),
        };
        Some(Problem {
            cause,
            since: current.since,
            detail: detail.to_owned(),
            blocker: None,
        })
    }

    fn millis(&self, at: Instant) -> u64 {
        let millis = at.saturating_duration_since(self.created_at).as_millis();
        u64::try_from(millis).unwrap_or(NO_EVENT - 1)
    }

    fn elapsed(&self, millis: u64, now: Instant) -> Duration {
        Duration::from_millis(self.millis(now).saturating_sub(millis))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn problem(detail: &str) -> Problem {
        Problem::new(Cause::Other, detail)
    }

    #[test]
    fn ready_only_while_streaming() {
        let now = Instant::now();
        let health = Health::new(10 * SECOND, Cause::Paused, now);
        for (state, ready) in [
            (ConnectorHealthState::Starting(None), Err("starting")),
            (
                ConnectorHealthState::Starting(Some(problem("broker unavailable"))),
                Err("broker unavailable"),
            ),
            (
                ConnectorHealthState::Waiting(problem("no route")),
                Err("no route"),
            ),
            (
                ConnectorHealthState::Degraded(problem("broker unavailable")),
                Err("broker unavailable"),
            ),
            (
                ConnectorHealthState::Failed(problem("slot lost")),
                Err("slot lost"),
            ),
            (
                ConnectorHealthState::Paused,
                Err("paused; resume with PUT /connectors/NAME/resume"),
            ),
            (ConnectorHealthState::Streaming, Ok(())),
        ] {
            health.transition(|_| Some(state));
            let actual = health.check_ready(now).map_err(|problem| problem.detail);
            assert_eq!(actual, ready.map_err(str::to_owned));
            assert_eq!(health.check_live(now), Ok(()));
        }
    }

    #[test]
    fn retries_keep_the_start_time_of_a_cause_until_delivery_resumes() {
        let now = Instant::now();
        let health = Health::new(10 * SECOND, Cause::Paused, now);
        let report = |problem| {
            health.transition(|_| Some(ConnectorHealthState::Waiting(problem)));
            health.check_ready(now).unwrap_err().since
        };
        let first = report(problem("refused").backdate(3600 * SECOND));
        health.transition(|_| Some(ConnectorHealthState::Starting(None)));
        assert_eq!(report(problem("timed out")), first);
        health.transition(|_| Some(ConnectorHealthState::Streaming));
        assert!(report(problem("refused")) > first);
    }

    #[test]
    fn overdue_event_fails_readiness_until_acknowledged() {
        let now = Instant::now();
        let health = Health::new(10 * SECOND, Cause::Paused, now);
        health.transition(|_| Some(ConnectorHealthState::Streaming));
        health.set_oldest_unacknowledged(Some(now + SECOND));
        assert_eq!(health.check_ready(now + 11 * SECOND), Ok(()));
        let overdue_at = now + 12 * SECOND;
        assert_eq!(health.oldest_age(overdue_at), Some(11 * SECOND));
        let problem = health
            .check_ready(overdue_at)
            .expect_err("an overdue event must fail readiness");
        assert_eq!(problem.cause, Cause::Unacknowledged);
        let reason = problem.detail;
        assert!(
            reason.contains("11 s") && reason.contains("10000"),
            "{reason}"
        );
        assert_eq!(health.check_live(overdue_at), Ok(()));
        health.set_oldest_unacknowledged(None);
        assert_eq!(health.check_ready(overdue_at), Ok(()));
    }

    #[test]
    fn stalled_loop_is_neither_live_nor_ready() {
        let now = Instant::now();
        let health = Health::new(10 * SECOND, Cause::Paused, now);
        health.transition(|_| Some(ConnectorHealthState::Streaming));
        health.record_alive(now + 5 * SECOND);
        assert_eq!(health.check_live(now + 35 * SECOND), Ok(()));
        let stalled_at = now + 36 * SECOND;
        assert!(health.check_live(stalled_at).is_err() && health.check_ready(stalled_at).is_err());
        health.record_alive(stalled_at);
        assert_eq!(health.check_ready(stalled_at), Ok(()));
    }
}
