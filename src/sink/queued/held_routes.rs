//! The routes on which the broker has refused a message.
//!
//! If one of several queues refuses a message, each attempt leaves a copy in the others. A route is
//! therefore retried with one message at a time, and each success releases a few more.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::pending::PendingMessage;
use super::{ErrorKind, MAX_BACKOFF, Message};
use crate::model::ExponentialBackoff;

/// The delay after a route's first refusal.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// The shortest time between two failing probes of a producer. A routing key can contain an ID, so
/// there can be as many routes as messages.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// Gives a producer's destinations their turns to probe.
#[derive(Clone, Default)]
pub(super) struct ProbeTurns(Arc<Mutex<Option<Instant>>>);

impl ProbeTurns {
    fn reserve(&self, now: Instant) -> Instant {
        let mut next = self.0.lock();
        let turn = next.map_or(now, |next| next.max(now));
        *next = Some(turn + PROBE_INTERVAL);
        turn
    }
}

/// The held routes of one destination.
pub(super) struct HeldRoutes<M> {
    routes: HashMap<Box<str>, HeldRoute<M>>,
    /// The paused routes, by the end of their backoff.
    schedule: BTreeSet<(Instant, Box<str>)>,
    turns: ProbeTurns,
    /// The time from which this destination may send its next probe.
    turn: Option<Instant>,
}

/// A route is either paused, or has a message on its way whose outcome releases the next ones.
struct HeldRoute<M> {
    refused: VecDeque<PendingMessage<M>>,
    untried: VecDeque<PendingMessage<M>>,
    is_paused: bool,
    pauses: u32,
    /// Whether a new message may try at once, because the attempt leaves no copy.
    admits_new: bool,
    /// Whether a refusal breaks the link, which would duplicate all messages that are sent with it.
    breaks_link: bool,
}

/// A message that a route has released.
pub(super) enum Released<M> {
    WithOthers(PendingMessage<M>),
    Alone(PendingMessage<M>),
}

impl<M: Message> HeldRoutes<M> {
    pub(super) fn new(turns: ProbeTurns) -> Self {
        Self {
            routes: HashMap::new(),
            schedule: BTreeSet::new(),
            turns,
            turn: None,
        }
    }

    /// Returns a message that has not been sent yet, unless its route keeps it.
    pub(super) fn admit(&mut self, pending: PendingMessage<M>) -> Option<PendingMessage<M>> {
        match self.routes.get_mut(pending.message.route()) {
            Some(route) if !route.admits_new => {
                route.untried.push_back(pending);
                None
            }
            _ => Some(pending),
        }
    }

    /// Keeps a refused message, and pauses its route.
    pub(super) fn hold(
        &mut self,
        pending: PendingMessage<M>,
        refusal: ErrorKind,
        breaks_link: bool,
    ) {
        let name = Box::<str>::from(pending.message.route());
        let route = self
            .routes
            .entry(name.clone())
            .or_insert_with(|| HeldRoute {
                refused: VecDeque::new(),
                untried: VecDeque::new(),
                is_paused: false,
                pauses: 0,
                admits_new: false,
                breaks_link,
            });
        route.refused.push_back(pending);
        route.admits_new = refusal == ErrorKind::Unroutable;
        route.breaks_link = breaks_link;

        if !route.is_paused {
            let backoff = ExponentialBackoff::new(FIRST_BACKOFF, MAX_BACKOFF).after(route.pauses);
            let delay = backoff.with_jitter(fastrand::Rng::new()).next_delay();
            self.schedule.insert((Instant::now() + delay, name));
            route.is_paused = true;
            route.pauses = route.pauses.saturating_add(1);
        }
    }

    /// Returns the time at which [`Self::take_probe`] has to be called again.
    pub(super) fn next_probe(&self) -> Option<Instant> {
        let (due, _) = self.schedule.first()?;
        Some(self.turn.map_or(*due, |turn| turn.max(*due)))
    }

    /// Returns a message for a route whose backoff has ended, if it is this destination's turn.
    pub(super) fn take_probe(&mut self) -> Option<Released<M>> {
        let now = Instant::now();
        self.schedule.first().filter(|(due, _)| *due <= now)?;
        self.turn.get_or_insert_with(|| self.turns.reserve(now));
        self.turn.take_if(|turn| *turn <= now)?;

        let (_, name) = self.schedule.pop_first()?;
        let route = self.routes.get_mut(&name)?;
        route.is_paused = false;

        // An exchange can route by headers, so another message may have a queue that works.
        let probe = route
            .untried
            .pop_front()
            .or_else(|| route.refused.pop_front())?;
        Some(match route.breaks_link {
            true => Released::Alone(probe),
            false => Released::WithOthers(probe),
        })
    }

    /// Records that the broker has taken a message, and returns those that may follow it.
    pub(super) fn on_accepted(&mut self, name: &str, was_refused: bool) -> Vec<PendingMessage<M>> {
        let Some(route) = self.routes.get_mut(name) else {
            return Vec::new();
        };
        if was_refused {
            route.pauses = 0;
        }

        let mut released = Vec::new();
        if !route.is_paused {
            // Only failing probes are limited, so that many routes recover quickly.
            self.turn = Some(Instant::now());
            released.extend(route.refused.drain(..route.refused.len().min(2)));
        }
        released.extend(route.untried.drain(..route.untried.len().min(2)));

        if route.refused.is_empty() && route.untried.is_empty() {
            self.routes.remove(name);
        }
        released
    }
}
