//! Delivery of pause, resume and restart requests, and of new limits, to a relay.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::model::{PauseOrder, PauseReach, PauseRequest};

/// A blocking callback that stores a pause or a resume, or returns why it could not.
pub(crate) type PauseWriter = dyn Fn(PauseOrder) -> Result<PauseReach, String> + Send + Sync;

/// The desired state of a connector. The relay compares it with the state that it last applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DesiredState {
    /// Whether reading is suspended.
    pub paused: bool,
    /// The number of restart requests so far.
    restarts: u64,
}

/// A channel that carries the desired state from the HTTP handlers to the relay's thread.
#[derive(Default)]
pub(super) struct Control {
    state: watch::Sender<DesiredState>,
    /// The latest stored request that this replica has applied.
    applied: Mutex<Option<PauseRequest>>,
    pub(super) pause_writer: OnceLock<Arc<PauseWriter>>,
}

impl Control {
    pub(super) fn pause(&self, paused: bool) {
        self.state.send_modify(|state| state.paused = paused);
    }

    /// Applies a stored request, unless it is from a read that a later request has overtaken.
    pub(super) fn apply(&self, request: PauseRequest) {
        let mut applied = self.applied.lock();
        if *applied < Some(request) {
            *applied = Some(request);
            self.pause(request.is_paused);
        }
    }

    pub(super) fn has_applied_request(&self) -> bool {
        self.applied.lock().is_some()
    }

    pub(super) fn restart(&self) {
        self.state.send_modify(|state| state.restarts += 1);
    }

    pub(super) fn desired_state(&self) -> DesiredState {
        *self.state.borrow()
    }

    /// Waits until the desired state differs from the given state. Cancel-safe.
    pub(super) async fn wait_for_change(&self, last_seen: DesiredState) {
        let mut receiver = self.state.subscribe();
        // Cannot fail, because `self` owns the sender.
        let _ = receiver.wait_for(|state| *state != last_seen).await;
    }
}

/// The number of events and of bytes that a worker allows in flight (rule R5). They are zero until
/// it has assigned any. The relay reads them on the event path, so there is no lock.
#[derive(Debug, Default)]
pub(super) struct AssignedLimits {
    events: AtomicUsize,
    bytes: AtomicUsize,
}

impl AssignedLimits {
    pub(super) fn set(&self, events: usize, bytes: usize) {
        self.events.store(events, Relaxed);
        self.bytes.store(bytes, Relaxed);
    }

    pub(super) fn get(&self) -> Option<(usize, usize)> {
        let events = self.events.load(Relaxed);
        let bytes = self.bytes.load(Relaxed);
        (events > 0 && bytes > 0).then_some((events, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn change_made_before_wait_is_observed() {
        let control = Control::default();
        let last_seen = control.desired_state();
        control.pause(true);
        control.wait_for_change(last_seen).await;
        let paused_state = control.desired_state();
        assert!(paused_state.paused);
        control.restart();
        control.wait_for_change(paused_state).await;
        assert!(
            control.desired_state().paused,
            "a restart must not resume a paused connector"
        );
    }
}
