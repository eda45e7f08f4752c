//! Keeps a key's messages in order across destinations, for a broker whose queues can receive from
//! several (rule R3).
//!
//! A message waits here until no other destination has an earlier one with its key. Each destination
//! keeps the order of the messages that it has been given.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use foldhash::fast::FixedState;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::mpsc::Sender;

use super::pending::PendingMessage;

/// The input of a destination's sender.
pub(super) struct Destination<M> {
    pub(super) name: String,
    pub(super) channel: Sender<PendingMessage<M>>,
}

/// The order of each key's messages, which the producer and all its sender tasks share.
pub(super) struct KeyOrder<M>(Mutex<State<M>>);

struct State<M> {
    /// The fixed seed keeps the simulation repeatable.
    keys: HashMap<Box<[u8]>, KeyMessages<M>, FixedState>,
    /// The destinations that do not exist, and therefore hold back no other.
    missing: BTreeSet<String>,
}

/// The pending messages of one key.
struct KeyMessages<M> {
    /// The destinations that have been given messages with this key, and have not finished them.
    started: SmallVec<[Started<M>; 1]>,
    /// The later messages, in order.
    waiting: VecDeque<(Arc<Destination<M>>, PendingMessage<M>)>,
}

/// The messages of one key that a destination has been given.
struct Started<M> {
    destination: Arc<Destination<M>>,
    count: usize,
    /// Whether no queue receives the first of them, so that they hold back no other destination.
    is_unroutable: bool,
}

impl<M> KeyOrder<M> {
    pub(super) fn new() -> Self {
        Self(Mutex::new(State {
            keys: HashMap::default(),
            missing: BTreeSet::new(),
        }))
    }

    /// Passes a message to its destination once it is its turn.
    pub(super) fn push(
        &self,
        key: Box<[u8]>,
        destination: Arc<Destination<M>>,
        pending: PendingMessage<M>,
    ) {
        let State { keys, missing } = &mut *self.0.lock();
        let messages = keys.entry(key).or_insert_with(|| KeyMessages {
            started: SmallVec::new(),
            waiting: VecDeque::new(),
        });

        if messages.waiting.is_empty() && !messages.holds_back(&destination, missing) {
            messages.start(destination, pending);
        } else {
            messages.waiting.push_back((destination, pending));
        }
    }

    /// Records that a message is no longer pending.
    pub(super) fn finish(&self, key: &[u8], destination: &str) {
        self.update(key, destination, |started| {
            started.count -= 1;
            started.is_unroutable = false;
        });
    }

    /// Records why the destination has refused a key's first message.
    pub(super) fn on_refused(&self, key: &[u8], destination: &str, is_unroutable: bool) {
        self.update(key, destination, |started| {
            started.is_unroutable = is_unroutable
        });
    }

    pub(super) fn is_missing(&self, destination: &str) -> bool {
        self.0.lock().missing.contains(destination)
    }

    /// Records whether a destination is missing. If it is, the messages that wait for it are released.
    pub(super) fn set_missing(&self, destination: &str, is_missing: bool) {
        let State { keys, missing } = &mut *self.0.lock();
        if !is_missing {
            missing.remove(destination);
        } else if missing.insert(destination.to_owned()) {
            keys.values_mut()
                .for_each(|messages| messages.advance(missing));
        }
    }

    /// Changes a key's state at one destination, and passes on the messages that this releases.
    fn update(&self, key: &[u8], destination: &str, change: impl FnOnce(&mut Started<M>)) {
        let State { keys, missing } = &mut *self.0.lock();
        let Some(messages) = keys.get_mut(key) else {
            return;
        };

        if let Some(started) = messages.started_at(destination) {
            change(started);
        }
        messages.started.retain(|started| started.count > 0);
        messages.advance(missing);

        if messages.started.is_empty() {
            keys.remove(key);
        }
    }
}

impl<M> KeyMessages<M> {
    fn started_at(&mut self, destination: &str) -> Option<&mut Started<M>> {
        let mut started = self.started.iter_mut();
        started.find(|started| started.destination.name == destination)
    }

    /// Passes on the waiting messages that no other destination holds back.
    fn advance(&mut self, missing: &BTreeSet<String>) {
        while let Some((destination, pending)) = self.waiting.pop_front() {
            if self.holds_back(&destination, missing) {
                return self.waiting.push_front((destination, pending));
            }
            self.start(destination, pending);
        }
    }

    /// Returns whether a message for `destination` must wait for one at another destination.
    fn holds_back(&self, destination: &Destination<M>, missing: &BTreeSet<String>) -> bool {
        self.started.iter().any(|other| {
            let name = &other.destination.name;
            *name != destination.name && !other.is_unroutable && !missing.contains(name)
        })
    }

    fn start(&mut self, destination: Arc<Destination<M>>, pending: PendingMessage<M>) {
        // A sender exits only after a permanent rejection, which ends the producer.
        let _ = destination.channel.try_send(pending);
        match self.started_at(&destination.name) {
            Some(started) => started.count += 1,
            None => self.started.push(Started {
                destination,
                count: 1,
                is_unroutable: false,
            }),
        }
    }
}
