//! The pending messages of a destination without atomic batches.
//!
//! Only the first message of each key can be sent. If the broker refuses it, it waits for a backoff
//! of its own, and the other keys continue.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use super::pending::PendingMessage;
use super::{MAX_BACKOFF, Message, TransportError};
use crate::model::{ExponentialBackoff, Sequence};

/// The most messages in flight together: half of what can be pending, so that the next round fills
/// meanwhile.
const MAX_ROUND_MESSAGES: usize = super::MAX_PENDING_MESSAGES / 2;
/// The size at which a round ends, because the broker's client copies what is in flight.
const MAX_ROUND_BYTES: usize = 4 * 1024 * 1024;
/// The delay after a message's first refusal.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);

/// One queue for each key. A message without a key waits for no other.
pub(super) struct Lanes<M> {
    /// First messages that can be sent together.
    ready: VecDeque<PendingMessage<M>>,
    /// First messages that must each be sent alone.
    suspects: VecDeque<PendingMessage<M>>,
    /// First messages by the end of their backoff, and whether each must then be sent alone.
    parked: BTreeMap<(Instant, Sequence), (PendingMessage<M>, bool)>,
    /// The later messages of each key that has a first one, which may be in flight.
    followers: HashMap<Box<[u8]>, VecDeque<PendingMessage<M>>>,
    /// The number of refusals of each pending message that has had any, and the last one.
    refusals: BTreeMap<Sequence, (u32, TransportError)>,
}

impl<M: Message> Lanes<M> {
    pub(super) fn new() -> Self {
        Self {
            ready: VecDeque::new(),
            suspects: VecDeque::new(),
            parked: BTreeMap::new(),
            followers: HashMap::new(),
            refusals: BTreeMap::new(),
        }
    }

    pub(super) fn push(&mut self, pending: PendingMessage<M>) {
        if let Some(key) = pending.message.ordering_key() {
            if let Some(followers) = self.followers.get_mut(key) {
                return followers.push_back(pending);
            }
            self.followers.insert(key.into(), VecDeque::new());
        }
        self.ready.push_back(pending);
    }

    /// Returns whether a message can be sent now.
    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
            || !self.suspects.is_empty()
            || self.next_retry().is_some_and(|at| at <= Instant::now())
    }

    /// Returns the time at which the next backoff ends.
    pub(super) fn next_retry(&self) -> Option<Instant> {
        self.parked.first_key_value().map(|(key, _)| key.0)
    }

    /// Removes the messages that can be in flight together. Each must then be finished, requeued,
    /// isolated or parked.
    pub(super) fn take_round(&mut self) -> Vec<PendingMessage<M>> {
        let now = Instant::now();
        while let Some(entry) = self.parked.first_entry().filter(|it| it.key().0 <= now) {
            match entry.remove() {
                (pending, true) => self.suspects.push_back(pending),
                (pending, false) => self.ready.push_back(pending),
            }
        }
        if let Some(suspect) = self.suspects.pop_front() {
            return vec![suspect];
        }
        let (mut round, mut bytes) = (Vec::new(), 0);
        while round.len() < MAX_ROUND_MESSAGES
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
        self.refusals.remove(&pending.sequence);
        let Some(key) = pending.message.ordering_key() else {
            return;
        };
        match self.followers.get_mut(key).and_then(VecDeque::pop_front) {
            Some(next) => self.ready.push_back(next),
            None => drop(self.followers.remove(key)),
        }
    }

    /// Makes a message the next to be sent.
    pub(super) fn requeue(&mut self, pending: PendingMessage<M>) {
        self.ready.push_front(pending);
    }

    /// Has a message sent alone, so that the response can only be about it.
    pub(super) fn isolate(&mut self, pending: PendingMessage<M>) {
        self.suspects.push_back(pending);
    }

    /// Holds back a refused message, and with it its key.
    pub(super) fn park(&mut self, pending: PendingMessage<M>, error: TransportError, alone: bool) {
        let earlier = self.refusals.get(&pending.sequence).map_or(0, |it| it.0);
        let refusal = (earlier.saturating_add(1), error);
        self.refusals.insert(pending.sequence, refusal);
        let backoff = ExponentialBackoff::new(FIRST_BACKOFF, MAX_BACKOFF).after(earlier);
        let delay = backoff.with_jitter(fastrand::Rng::new()).next_delay();
        let key = (Instant::now() + delay, pending.sequence);
        self.parked.insert(key, (pending, alone));
    }

    /// Returns why the oldest of the refused messages is still pending.
    pub(super) fn refusal(&self) -> Option<&TransportError> {
        self.refusals.first_key_value().map(|(_, it)| &it.1)
    }
}
