//! The pending messages of a destination without atomic batches.
//!
//! Only the first message of each key can be sent. If the broker refuses it, it waits with its route,
//! and the other routes continue.

use std::collections::{BTreeMap, VecDeque};

use foldhash::HashMap;
use tokio::time::Instant;

use super::held_routes::{HeldRoutes, Released};
use super::pending::{PendingMessage, remove_from};
use super::{EncodedMessage, ErrorKind, TransportError};
use crate::model::Sequence;
use crate::sink::RouteRefusal;

/// The most messages in flight together: half of what can be pending, so that the next round fills
/// meanwhile.
const MAX_ROUND_MESSAGES: usize = super::MAX_PENDING_MESSAGES / 2;
/// The size at which a round ends, because the broker's client copies what is in flight.
const MAX_ROUND_BYTES: usize = 4 * 1024 * 1024;

/// One queue for each key. A message without a key waits for no other.
pub(super) struct Lanes<M> {
    /// First messages that can be sent together.
    ready: VecDeque<PendingMessage<M>>,
    /// First messages that must each be sent alone, because the response to them could be mistaken
    /// for another's, or because their refusal closes the link.
    isolated: VecDeque<PendingMessage<M>>,
    /// First messages whose route is held.
    held: HeldRoutes<M>,
    /// The later messages of each key that has a first one, which may be in flight.
    followers: HashMap<Box<[u8]>, VecDeque<PendingMessage<M>>>,
    /// The last refusal of each pending message that has had any.
    refusals: BTreeMap<Sequence, TransportError>,
}

impl<M: EncodedMessage> Lanes<M> {
    pub(super) fn new(held: HeldRoutes<M>) -> Self {
        Self {
            ready: VecDeque::new(),
            isolated: VecDeque::new(),
            held,
            followers: HashMap::default(),
            refusals: BTreeMap::new(),
        }
    }

    /// Adds a message behind any others with its key.
    pub(super) fn push(&mut self, pending: PendingMessage<M>) {
        if let Some(key) = pending.message.ordering_key() {
            if let Some(followers) = self.followers.get_mut(key) {
                return followers.push_back(pending);
            }
            self.followers.insert(key.into(), VecDeque::new());
        }
        self.ready.extend(self.held.admit(pending));
    }

    /// Removes a message that is the first of its key, and is not in flight.
    pub(super) fn remove(&mut self, sequence: Sequence) -> Option<PendingMessage<M>> {
        let mut queues = [&mut self.ready, &mut self.isolated]
            .into_iter()
            .chain(self.held.queues());
        queues.find_map(|queue| remove_from(queue, sequence))
    }

    /// Returns whether a message can be sent now.
    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty() || !self.isolated.is_empty()
    }

    /// Returns the time at which [`Self::release_probe`] has to be called again.
    pub(super) fn next_probe(&self) -> Option<Instant> {
        self.held.next_probe()
    }

    /// Makes one message of a held route ready, if one is due.
    pub(super) fn release_probe(&mut self) {
        match self.held.take_probe() {
            Some(Released::WithOthers(probe)) => self.ready.push_back(probe),
            Some(Released::Alone(probe)) => self.isolated.push_back(probe),
            None => {}
        }
    }

    /// Removes up to `limit` messages that can be in flight together. Each must then be finished,
    /// requeued, isolated or held.
    pub(super) fn take_round(&mut self, limit: usize) -> Vec<PendingMessage<M>> {
        if let Some(isolated) = self.isolated.pop_front() {
            return vec![isolated];
        }

        let mut round = Vec::new();
        let mut bytes = 0;
        while round.len() < limit.min(MAX_ROUND_MESSAGES)
            && bytes < MAX_ROUND_BYTES
            && let Some(next) = self.ready.pop_front()
        {
            bytes += next.message.size();
            round.push(next);
        }
        round
    }

    /// Lets the next message with the same key follow one that is no longer pending.
    pub(super) fn finish(&mut self, pending: &PendingMessage<M>) {
        let was_refused = self.refusals.remove(&pending.sequence).is_some();
        let released = self.held.on_accepted(pending.message.route(), was_refused);
        self.ready.extend(released);

        let Some(key) = pending.message.ordering_key() else {
            return;
        };
        match self.followers.get_mut(key).and_then(VecDeque::pop_front) {
            Some(next) => self.ready.extend(self.held.admit(next)),
            None => drop(self.followers.remove(key)),
        }
    }

    /// Makes a message the next to be sent.
    pub(super) fn requeue(&mut self, pending: PendingMessage<M>) {
        self.ready.push_front(pending);
    }

    /// Has a message sent alone, so that the response can only be about it.
    pub(super) fn isolate(&mut self, pending: PendingMessage<M>) {
        self.isolated.push_back(pending);
    }

    /// Holds back a refused message, and with it its key and its route.
    pub(super) fn hold(
        &mut self,
        pending: PendingMessage<M>,
        error: &TransportError,
        breaks_link: bool,
    ) {
        self.refusals.insert(pending.sequence, error.clone());
        let refusal = match error.kind {
            ErrorKind::Unroutable => RouteRefusal::Unroutable,
            _ => RouteRefusal::Unavailable,
        };
        self.held.hold(pending, refusal, breaks_link);
    }

    /// Returns why the oldest of the refused messages is still pending.
    pub(super) fn refusal(&self) -> Option<&TransportError> {
        self.refusals.values().next()
    }
}
