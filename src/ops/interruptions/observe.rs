//! Derives a connector's interruptions from its health.

use std::time::{Duration, Instant, SystemTime};

use super::{Interruption, InterruptionKind};
use crate::clock;
use crate::ops::ConnectorStatus;
use crate::ops::health::ConnectorHealthState;

/// The time after which a retry of a failed connector counts as a new interruption.
const MAX_RETRY_DURATION: Duration = Duration::from_secs(30);

impl ConnectorStatus {
    /// Updates the interruption history from the current health.
    pub(in crate::ops) fn update_interruptions(&self, now: Instant) {
        let (state, since) = self.health().state_since();
        let wall_clock = clock::wall_time();
        let problem = self.health().check_ready(now).err();
        // An event may have been pending before the state changed.
        let oldest_age = self.health().oldest_age(now).unwrap_or_default();
        let oldest_enqueued_at = wall_clock.checked_sub(oldest_age).unwrap_or(wall_clock);
        let mut interruptions = self.interruptions();
        let (kind, started_at, problem) = match (state, problem) {
            (
                ConnectorHealthState::Streaming
                | ConnectorHealthState::Finishing(_)
                | ConnectorHealthState::Standby(_),
                None,
            )
            | (ConnectorHealthState::Finishing(_) | ConnectorHealthState::Standby(_), Some(_)) => {
                return interruptions.end_current(since, wall_clock);
            }
            // Initial startup is not an interruption, and a restart is part of the current one.
            (ConnectorHealthState::Starting(None), _) | (_, None) => return,
            // Each retry of a failed connector briefly opens the stream.
            (ConnectorHealthState::Degraded(_), _)
                if interruptions.current_kind() == Some(InterruptionKind::Failed)
                    && clock::wall_time().duration_since(since).unwrap_or_default()
                        < MAX_RETRY_DURATION =>
            {
                return;
            }
            // An acknowledgement is overdue, or the relay has stalled.
            (ConnectorHealthState::Streaming, Some(problem)) => {
                (InterruptionKind::Waiting, oldest_enqueued_at, problem)
            }
            (ConnectorHealthState::Failed(_), Some(problem)) => {
                (InterruptionKind::Failed, since, problem)
            }
            (ConnectorHealthState::Paused, Some(problem)) => {
                (InterruptionKind::Paused, since, problem)
            }
            (
                ConnectorHealthState::Waiting(_)
                | ConnectorHealthState::Degraded(_)
                | ConnectorHealthState::Starting(Some(_)),
                Some(problem),
            ) => (
                InterruptionKind::Waiting,
                since.min(oldest_enqueued_at),
                problem,
            ),
        };
        interruptions.observe(Interruption::new(kind, started_at, problem), wall_clock);
    }

    /// Returns when the current state began. Retries do not restart an ongoing interruption.
    pub(in crate::ops) fn current_state_since(&self) -> SystemTime {
        let (state, since) = self.health().state_since();
        match (state, &self.interruptions().current) {
            (ConnectorHealthState::Starting(None), _) | (_, None) => since,
            (_, Some(interruption)) => interruption.started_at,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Cause, Problem};
    use crate::ops::{ConnectorInfo, Monitor};

    #[test]
    fn retries_do_not_restart_the_failure() {
        let connector = Monitor::new("2").connector(ConnectorInfo::named("claims"));
        let rejected = || Problem::new(Cause::EventRejected, "the event cannot be sent");
        let since = || {
            connector.update_interruptions(Instant::now());
            connector.current_state_since()
        };
        connector.report_failed(rejected());
        let failed_at = since();
        // The first retry falls between two observations, and the second is observed.
        for is_observed in [false, true] {
            connector.report_streaming(Some(rejected()));
            if is_observed {
                assert_eq!(since(), failed_at);
            }
            connector.report_failed(rejected());
            assert_eq!(since(), failed_at);
        }
        connector.report_streaming(None);
        assert_eq!(since(), connector.health().state_since().1);
    }
}
