//! The most recently observed reason for stalled delivery.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::clock;
use crate::model::{Cause, Problem};

/// The most recently observed problem between the producer and the brokers.
///
/// While an event is in flight, only an acknowledgement clears the problem, because brokers can
/// respond to probes while rejecting every record.
#[derive(Debug, Clone)]
pub(crate) struct BrokerHealth(Arc<SharedHealth>);

#[derive(Debug)]
struct SharedHealth {
    ack_timeout: Duration,
    state: Mutex<BrokerState>,
    changed: Notify,
}

#[derive(Debug)]
struct BrokerState {
    reason: Option<Problem>,
    oldest: Option<OldestEvent>,
    /// The deadline before which a successful probe does not clear the previous producer's error.
    inherited_until: Option<Instant>,
}

/// The oldest unacknowledged event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OldestEvent {
    pub(crate) topic: Arc<str>,
    /// The time at which the event was enqueued.
    pub(crate) since: Instant,
}

impl BrokerHealth {
    /// The lifetime of an inherited error. It must expire because an idle producer receives no
    /// acknowledgement that would clear it.
    const INHERITED_ERROR_TTL: Duration = Duration::from_secs(10);

    /// Creates the state with the given acknowledgement timeout. If the previous producer failed,
    /// its error is reported until this producer proves to be healthy.
    pub(crate) fn new(ack_timeout: Duration, previous_error: Option<Problem>) -> Self {
        let inherited_until = previous_error
            .is_some()
            .then(|| clock::now() + Self::INHERITED_ERROR_TTL);
        Self(Arc::new(SharedHealth {
            ack_timeout,
            state: Mutex::new(BrokerState {
                reason: previous_error,
                oldest: None,
                inherited_until,
            }),
            changed: Notify::new(),
        }))
    }

    /// Returns the reason delivery is stalled, if known.
    pub(crate) fn reason(&self) -> Option<Problem> {
        self.state().reason.clone()
    }

    /// Waits until the reason changes. Cancel-safe.
    pub(crate) async fn changed(&self) {
        self.0.changed.notified().await;
    }

    /// Returns the time within which an event should be acknowledged.
    pub(crate) fn ack_timeout(&self) -> Duration {
        self.0.ack_timeout
    }

    /// Updates the oldest event in flight. `has_received_ack` is true if any event was just
    /// acknowledged.
    pub(crate) fn update_oldest(
        &self,
        oldest: Option<(&Arc<str>, Instant)>,
        has_received_ack: bool,
    ) {
        let mut state = self.state();
        let current = state.oldest.as_ref();
        if current.map(|current| (&current.topic, current.since)) != oldest {
            state.oldest = oldest.map(|(topic, since)| OldestEvent {
                topic: Arc::clone(topic),
                since,
            });
        }

        // Keep the reason while an overdue event remains, because it refers to that event.
        let is_recent = |event: &OldestEvent| clock::elapsed(event.since) < self.0.ack_timeout;
        if has_received_ack && state.oldest.as_ref().is_none_or(is_recent) {
            state.reason = None;
            state.inherited_until = None;
        }
    }

    /// Returns the oldest event if its acknowledgement is overdue.
    pub(crate) fn overdue(&self) -> Option<OldestEvent> {
        let oldest = self.state().oldest.clone();
        oldest.filter(|event| clock::elapsed(event.since) >= self.0.ack_timeout)
    }

    /// Sets the reason delivery is stalled, such as unresponsive brokers.
    pub(super) fn set_reason(&self, reason: Problem) {
        self.set(&mut self.state(), Some(reason));
    }

    /// Records that the brokers responded to a probe.
    pub(crate) fn on_reachable(&self) {
        let mut state = self.state();
        let is_unexpired = |until: Instant| until > clock::now();
        if state.oldest.is_none() && !state.inherited_until.is_some_and(is_unexpired) {
            self.set(&mut state, None);
        }
    }

    /// Records that the brokers are responding but have not accepted `event`. If no reason is
    /// given, the previous reason is kept.
    pub(crate) fn on_stalled(&self, event: &OldestEvent, reason: Option<Problem>) {
        let mut state = self.state();
        if state.oldest.as_ref() != Some(event) {
            return;
        }

        // The routine replacement of the last producer does not explain why this one has stalled.
        let previous = state.reason.clone();
        let previous = previous.filter(|problem| problem.cause != Cause::Starting);
        let reason = reason.or(previous).unwrap_or_else(|| {
            let detail = format!(
                "an event for destination {} was not acknowledged within {} ms \
                 (outboxd.ready.max.unacknowledged.ms), and the broker has not reported an error",
                event.topic,
                self.0.ack_timeout.as_millis()
            );
            Problem::new(Cause::Unacknowledged, detail)
        });
        self.set(&mut state, Some(reason));
    }

    fn set(&self, state: &mut BrokerState, reason: Option<Problem>) {
        if state.reason != reason {
            state.reason = reason;
            self.0.changed.notify_one();
        }
    }

    fn state(&self) -> MutexGuard<'_, BrokerState> {
        self.0.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACK_TIMEOUT: Duration = Duration::from_secs(10);

    fn health(previous_error: Option<&str>) -> BrokerHealth {
        BrokerHealth::new(ACK_TIMEOUT, previous_error.map(problem))
    }

    fn problem(detail: &str) -> Problem {
        Problem::new(Cause::BrokerUnavailable, detail)
    }

    /// Returns the current time minus the given duration.
    fn instant_ago(duration: Duration) -> Instant {
        Instant::now().checked_sub(duration).unwrap()
    }

    #[test]
    fn only_acknowledgement_clears_reason_while_event_is_in_flight() {
        let topic: Arc<str> = "t".into();
        let health = health(None);
        health.set_reason(problem("away"));
        let old = instant_ago(2 * ACK_TIMEOUT);
        health.update_oldest(Some((&topic, old)), false);
        health.on_reachable();
        assert_eq!(health.reason(), Some(problem("away")));
        let event = health.overdue().unwrap();
        health.on_stalled(&event, Some(problem("no leader")));
        health.on_stalled(&event, None);
        health.on_reachable();
        assert_eq!(health.reason(), Some(problem("no leader")));

        // An event for another topic is acknowledged while this one is still pending.
        health.update_oldest(Some((&topic, old)), true);
        assert_eq!(health.reason(), Some(problem("no leader")));
        health.update_oldest(Some((&topic, Instant::now())), true);
        assert_eq!(health.reason(), None);
        health.on_stalled(&event, None);
        assert_eq!(
            health.reason(),
            None,
            "the event has since been acknowledged"
        );
    }

    #[test]
    fn default_reason_suits_every_sink() {
        let exchange: Arc<str> = "orders".into();
        let health = health(None);
        health.update_oldest(Some((&exchange, instant_ago(2 * ACK_TIMEOUT))), false);
        health.on_stalled(&health.overdue().unwrap(), None);
        assert!(format!("{:?}", health.reason()).contains("for destination orders"));
    }

    #[test]
    fn successful_probe_clears_reason_when_idle() {
        let health = health(None);
        health.set_reason(problem("away"));
        health.on_reachable();
        assert_eq!(health.reason(), None);
        assert_eq!(health.overdue(), None);
    }

    #[test]
    fn successful_probe_does_not_clear_previous_producer_error() {
        let topic: Arc<str> = "t".into();
        let health = health(Some("refused"));
        health.on_reachable();
        assert_eq!(health.reason(), Some(problem("refused")));
        health.update_oldest(Some((&topic, Instant::now())), false);
        health.on_reachable();
        assert_eq!(health.reason(), Some(problem("refused")));
        health.update_oldest(None, true);
        assert_eq!(health.reason(), None);
    }
}
