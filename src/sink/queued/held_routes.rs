//! The routes on which the broker has refused a message.
//!
//! A route is what selects the queues behind a destination, such as RabbitMQ's routing key. If one
//! of several queues refuses a message, each attempt leaves a copy in the others. A route is
//! therefore retried with one message at a time, a *probe*, and each success releases a few more.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::pending::PendingMessage;
use super::{EncodedMessage, MAX_BACKOFF};
use crate::model::ExponentialBackoff;
use crate::sink::probe_schedule::Pause;
use crate::sink::{ProbeSchedule, Reports, RouteRefusal};

/// The delay after a route's first refusal.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);

/// The held routes of one destination.
pub(super) struct HeldRoutes<M> {
    destination: String,
    routes: HashMap<Box<str>, HeldRoute<M>>,
    /// The paused routes, by the end of their backoff.
    paused: BTreeSet<(Instant, Box<str>)>,
    schedule: ProbeSchedule,
    /// The time from which this destination may send its next probe.
    turn: Option<Instant>,
    reports: Arc<Reports>,
}

/// A route is either paused, or has a message in flight whose outcome releases the next ones.
struct HeldRoute<M> {
    /// The messages that the broker has refused.
    refused: VecDeque<PendingMessage<M>>,
    /// The messages that arrived while the route was held, and have not been sent.
    untried: VecDeque<PendingMessage<M>>,
    refusal: RouteRefusal,
    is_paused: bool,
    last_pause: Pause,
}

/// A message that a route has released.
pub(super) enum Released<M> {
    WithOthers(PendingMessage<M>),
    Alone(PendingMessage<M>),
}

impl<M: EncodedMessage> HeldRoutes<M> {
    pub(super) fn new(destination: &str, schedule: ProbeSchedule, reports: Arc<Reports>) -> Self {
        Self {
            destination: destination.to_owned(),
            routes: HashMap::new(),
            paused: BTreeSet::new(),
            schedule,
            turn: None,
            reports,
        }
    }

    /// Returns a message that has not been sent yet, unless its route keeps it. An unroutable route
    /// keeps none, because an attempt leaves no copy, and an exchange can route by headers.
    pub(super) fn admit(&mut self, pending: PendingMessage<M>) -> Option<PendingMessage<M>> {
        if self.routes.is_empty() && !self.schedule.has_pauses() {
            return Some(pending);
        }

        // An earlier producer may have paused the route.
        let name = pending.message.route();
        if !self.routes.contains_key(name)
            && let Some(inherited) = self.schedule.pause(&self.destination, name)
        {
            self.pause(name, inherited, RouteRefusal::Unavailable);
        }

        match self.routes.get_mut(name) {
            Some(route) if route.refusal == RouteRefusal::Unavailable => {
                self.reports.mark_held(pending.sequence, route.refusal);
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
        refusal: RouteRefusal,
        breaks_link: bool,
    ) {
        self.reports.mark_held(pending.sequence, refusal);

        let name = pending.message.route();
        let earlier_pauses = match self.routes.get_mut(name) {
            Some(route) if route.is_paused => return route.refused.push_back(pending),
            Some(route) => route.last_pause.count,
            None => 0,
        };

        let backoff = ExponentialBackoff::new(FIRST_BACKOFF, MAX_BACKOFF).after(earlier_pauses);
        let pause = Pause {
            end: Instant::now() + backoff.with_jitter(fastrand::Rng::new()).next_delay(),
            count: earlier_pauses.saturating_add(1),
            breaks_link,
        };
        self.pause(name, pause, refusal).refused.push_back(pending);
    }

    /// Starts a route's backoff, and keeps any messages that it already holds.
    fn pause(&mut self, name: &str, pause: Pause, refusal: RouteRefusal) -> &mut HeldRoute<M> {
        // Later producers inherit the pause only if an attempt can leave a copy in some queue.
        let lasting = (refusal == RouteRefusal::Unavailable).then_some(pause);
        self.schedule.set_pause(&self.destination, name, lasting);
        self.paused.insert((pause.end, name.into()));

        let messages = self
            .routes
            .remove(name)
            .map(|route| (route.refused, route.untried));
        let (refused, untried) = messages.unwrap_or_default();
        self.routes.entry(name.into()).or_insert(HeldRoute {
            refused,
            untried,
            refusal,
            is_paused: true,
            last_pause: pause,
        })
    }

    /// Returns the queues of all held messages.
    pub(super) fn queues(&mut self) -> impl Iterator<Item = &mut VecDeque<PendingMessage<M>>> {
        self.routes
            .values_mut()
            .flat_map(|route| [&mut route.refused, &mut route.untried])
    }

    /// Returns the time at which [`Self::take_probe`] has to be called again.
    pub(super) fn next_probe(&self) -> Option<Instant> {
        let (due, _) = self.paused.first()?;
        if self.reports.is_withdrawing() {
            return None;
        }
        Some(self.turn.map_or(*due, |turn| turn.max(*due)))
    }

    /// Returns a message for a route whose backoff has ended, if it is this destination's turn.
    pub(super) fn take_probe(&mut self) -> Option<Released<M>> {
        if self.next_probe()? > Instant::now() {
            return None;
        }

        // All destinations share one rate of probes, so a due route may still have to wait.
        let turn = *self
            .turn
            .get_or_insert_with(|| self.schedule.reserve_turn());
        if turn > Instant::now() {
            return None;
        }
        self.turn = None;

        let (_, name) = self.paused.pop_first()?;
        let route = self.routes.get_mut(&name)?;
        route.is_paused = false;

        // An exchange can route by headers, so another message may have a queue that works.
        let probe = route
            .untried
            .pop_front()
            .or_else(|| route.refused.pop_front())?;
        if route.last_pause.breaks_link {
            Some(Released::Alone(probe))
        } else {
            Some(Released::WithOthers(probe))
        }
    }

    /// Records that the broker has taken a message, and returns those that may follow it.
    pub(super) fn on_accepted(&mut self, name: &str, was_refused: bool) -> Vec<PendingMessage<M>> {
        let Some(route) = self.routes.get_mut(name) else {
            return Vec::new();
        };
        if was_refused || route.refused.is_empty() {
            route.last_pause.count = 0;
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
            self.schedule.set_pause(&self.destination, name, None);
        }
        released
    }
}
