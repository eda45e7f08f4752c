//! The times at which a connector may retry what the broker has refused.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use foldhash::quality::FixedState;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The shortest time between two failing probes. A routing key can contain an ID, so there can be as
/// many routes as messages.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// The most routes that are remembered, in about 4 MB. Any other is tried at once by a new producer.
const MAX_ROUTES: usize = 100_000;

/// The schedule that a connector's successive producers share. Polling replaces its producer to
/// withdraw held records, which must not make the next one send them all again.
#[derive(Clone, Default)]
pub(crate) struct ProbeSchedule(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    next_turn: Option<Instant>,
    /// The paused routes, by their hashes. A collision only delays a message.
    pauses: HashMap<u64, Pause>,
}

/// The backoff of a route after a refusal.
#[derive(Clone, Copy)]
pub(super) struct Pause {
    pub(super) end: Instant,
    /// The number of pauses in a row, including this one.
    pub(super) count: u32,
    /// Whether a refusal breaks the link, which would duplicate all messages that are sent with it.
    pub(super) breaks_link: bool,
}

impl ProbeSchedule {
    /// Returns the time from which the caller may send one probe.
    pub(super) fn reserve_turn(&self) -> Instant {
        let now = Instant::now();
        let next = &mut self.0.lock().next_turn;
        let turn = next.map_or(now, |next| next.max(now));
        *next = Some(turn + PROBE_INTERVAL);
        turn
    }

    /// Returns a route's latest pause, which may have ended.
    pub(super) fn pause(&self, destination: &str, route: &str) -> Option<Pause> {
        self.0.lock().pauses.get(&hash(destination, route)).copied()
    }

    pub(super) fn has_pauses(&self) -> bool {
        !self.0.lock().pauses.is_empty()
    }

    /// Replaces or removes a route's pause. A pause is kept after its end, because its count sets the
    /// length of the next one, and because the route must still be tried with one message first.
    pub(super) fn set_pause(&self, destination: &str, route: &str, pause: Option<Pause>) {
        let key = hash(destination, route);
        let pauses = &mut self.0.lock().pauses;
        pauses.remove(&key);
        if pauses.len() < MAX_ROUTES {
            pauses.extend(pause.map(|pause| (key, pause)));
        }
    }
}

fn hash(destination: &str, route: &str) -> u64 {
    FixedState::default().hash_one((destination, route))
}
