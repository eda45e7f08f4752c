//! The health of a broker and its destinations.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{ErrorKind, TransportError};
use crate::model::Problem;

/// The health of the broker, updated by the senders and read by the probe.
#[derive(Default)]
pub(super) struct BrokerState(Mutex<Observations>);

#[derive(Default)]
struct Observations {
    last_response: Option<Instant>,
    /// The current error of each destination, or `None` if it accepts events.
    destinations: BTreeMap<String, Option<TransportError>>,
}

/// The period for which a response counts as evidence that the broker is available.
const RESPONSE_TTL: Duration = Duration::from_secs(10);

impl BrokerState {
    /// Records whether the outcome of a request is a response, even if it is an error.
    pub(super) fn observe<T>(
        &self,
        outcome: Result<T, TransportError>,
    ) -> Result<T, TransportError> {
        let error = outcome.as_ref().err();
        if error.is_none_or(|error| error.kind.is_response()) {
            self.0.lock().last_response = Some(Instant::now());
        }
        outcome
    }

    pub(super) fn has_recent_response(&self) -> bool {
        let last_response = self.0.lock().last_response;
        last_response.is_some_and(|timestamp| timestamp.elapsed() < RESPONSE_TTL)
    }

    /// Records that the destination has responded, and why it refuses some events, if it does.
    pub(super) fn mark_responsive(&self, destination: &str, refusal: Option<&TransportError>) {
        let mut state = self.0.lock();
        state.last_response = Some(Instant::now());

        // This runs after every round, so it allocates only if something has changed.
        if state.destinations.get(destination).map(Option::as_ref) != Some(refusal) {
            state
                .destinations
                .insert(destination.to_owned(), refusal.cloned());
        }
    }

    /// Records the error that blocks the destination.
    pub(super) fn mark_blocked(&self, destination: &str, error: TransportError) {
        self.0
            .lock()
            .destinations
            .insert(destination.to_owned(), Some(error));
    }

    /// Returns the error that blocks events for the destination.
    pub(super) fn error(&self, destination: &str) -> Option<Problem> {
        let state = self.0.lock();
        let error = state.destinations.get(destination)?.as_ref()?;
        Some(error.to_problem())
    }

    /// Returns whether the destination rejects all events until an operator or a consumer acts.
    pub(super) fn is_unavailable(&self, destination: &str) -> bool {
        let state = self.0.lock();
        let error = state.destinations.get(destination).and_then(Option::as_ref);
        error.is_some_and(TransportError::blocks_destination)
    }

    /// Returns the first configuration, connectivity or routing error of any destination.
    pub(super) fn persistent_error(&self) -> Option<Problem> {
        let state = self.0.lock();
        let mut errors = state.destinations.values().flatten();
        let is_persistent = |error: &&TransportError| {
            matches!(
                error.kind,
                ErrorKind::Configuration | ErrorKind::Unreachable | ErrorKind::Unroutable
            )
        };
        errors.find(is_persistent).map(TransportError::to_problem)
    }

    /// Returns any destination that has accepted events.
    pub(super) fn any_healthy_destination(&self) -> Option<String> {
        let state = self.0.lock();
        let mut destinations = state.destinations.iter();
        destinations
            .find(|(_, error)| error.is_none())
            .map(|(destination, _)| destination.clone())
    }
}
