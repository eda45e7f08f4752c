//! The queue of pending messages and their grouping into transfers.

use std::collections::{HashMap, VecDeque};

use tokio::sync::OwnedSemaphorePermit;

use super::held_routes::HeldRoutes;
use super::lanes::Lanes;
use super::{DestinationLimits, EncodedMessage};
use crate::model::Sequence;

/// A message that has not been delivered yet.
pub(super) struct PendingMessage<M> {
    pub(super) sequence: Sequence,
    pub(super) message: M,
    /// The capacity permit, which is released when the message is delivered.
    pub(super) _permit: Option<OwnedSemaphorePermit>,
}

/// Removes the message with this sequence number, wherever in the queue it is.
pub(super) fn remove_from<M>(
    queue: &mut VecDeque<PendingMessage<M>>,
    sequence: Sequence,
) -> Option<PendingMessage<M>> {
    let index = queue
        .iter()
        .position(|pending| pending.sequence == sequence)?;
    queue.remove(index)
}

/// Messages that are sent in one transfer.
pub(super) type TransferGroup<M> = Vec<PendingMessage<M>>;

/// The undelivered messages of one destination, in order.
///
/// Consecutive messages with the same key are either sent in one atomic transfer, or the later one
/// waits until the earlier one is acknowledged. A message therefore never overtakes one that failed
/// transiently.
pub(super) struct PendingMessages<M> {
    queue: VecDeque<PendingMessage<M>>,
    mode: BatchMode,
    /// Takes over the messages if the destination turns out to have no atomic batches.
    pub(super) lanes: Lanes<M>,
    /// Whether the whole destination is unavailable, so that one message is sent at a time.
    pub(super) is_probing: bool,
}

/// The way in which messages are grouped. Each rejection of a batch selects a finer one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BatchMode {
    /// Messages are batched regardless of their keys.
    Combined,
    /// Messages are batched by key, with several transfers in flight. A partitioned queue can
    /// reject a transfer that contains different keys.
    ByKey,
    /// The given number of messages are sent individually to isolate the rejected one.
    Individual(usize),
    /// Each transfer is one message from the lanes.
    Unbatched,
}

/// A transfer that is being filled.
struct Batch<M> {
    messages: TransferGroup<M>,
    bytes: usize,
    limits: DestinationLimits,
}

impl<M: EncodedMessage> Batch<M> {
    fn new(limits: DestinationLimits) -> Self {
        Self {
            messages: Vec::new(),
            bytes: 0,
            limits,
        }
    }

    /// Adds the message, or returns it if it does not fit. The first message always fits. A
    /// returned message still counts, so that no smaller one overtakes it.
    fn add(&mut self, next: PendingMessage<M>) -> Option<PendingMessage<M>> {
        let size = next.message.size() + self.limits.framing_bytes;
        self.bytes = self.bytes.saturating_add(size);

        let is_full = self.bytes > self.limits.max_batch_bytes
            || self.messages.len() >= self.limits.max_batch_messages;
        if is_full && !self.messages.is_empty() {
            return Some(next);
        }
        self.messages.push(next);
        None
    }
}

impl<M: EncodedMessage> PendingMessages<M> {
    const MAX_IN_FLIGHT_TRANSFERS: usize = 100;

    pub(super) fn new(held: HeldRoutes<M>) -> Self {
        Self {
            queue: VecDeque::new(),
            mode: BatchMode::Combined,
            lanes: Lanes::new(held),
            is_probing: false,
        }
    }

    pub(super) fn push(&mut self, message: PendingMessage<M>) {
        match self.mode {
            BatchMode::Unbatched => self.lanes.push(message),
            _ => self.queue.push_back(message),
        }
    }

    /// Removes a message that is the first of its key. It must then be finished.
    pub(super) fn remove(&mut self, sequence: Sequence) -> Option<PendingMessage<M>> {
        remove_from(&mut self.queue, sequence).or_else(|| self.lanes.remove(sequence))
    }

    /// Returns whether a message can be sent now.
    pub(super) fn has_ready(&self) -> bool {
        !self.queue.is_empty() || self.lanes.has_ready()
    }

    /// Removes and returns the transfers that can be in flight together, each within the size
    /// limit.
    pub(super) fn take_transfers(&mut self, limits: DestinationLimits) -> Vec<TransferGroup<M>> {
        if limits.max_batch_messages == 1 {
            self.mode = BatchMode::Unbatched;
            for message in self.queue.drain(..) {
                self.lanes.push(message);
            }
        }

        match self.mode {
            BatchMode::Unbatched => {
                let limit = if self.is_probing { 1 } else { usize::MAX };
                let round = self.lanes.take_round(limit).into_iter();
                round.map(|message| vec![message]).collect()
            }
            _ if self.is_probing => self.take_first(),
            BatchMode::Combined => vec![self.take_combined(limits)],
            BatchMode::Individual(remaining) => {
                self.mode = match remaining {
                    0 | 1 => BatchMode::ByKey,
                    _ => BatchMode::Individual(remaining - 1),
                };
                self.take_first()
            }
            BatchMode::ByKey => self.take_groups_by_key(limits),
        }
    }

    fn take_first(&mut self) -> Vec<TransferGroup<M>> {
        Vec::from_iter(self.queue.pop_front().map(|message| vec![message]))
    }

    /// Removes the oldest messages that fit into one transfer.
    fn take_combined(&mut self, limits: DestinationLimits) -> TransferGroup<M> {
        let mut batch = Batch::new(limits);
        while let Some(next) = self.queue.pop_front() {
            if let Some(surplus) = batch.add(next) {
                self.queue.push_front(surplus);
                break;
            }
        }
        batch.messages
    }

    /// Removes one transfer for each of the oldest keys, wherever in the queue its messages are. A
    /// message without a key is a transfer of its own.
    fn take_groups_by_key(&mut self, limits: DestinationLimits) -> Vec<TransferGroup<M>> {
        let mut batches: Vec<Batch<M>> = Vec::new();
        let mut indexes: HashMap<Vec<u8>, usize> = HashMap::new();

        // Each message is visited once. Those that stay go to the back, which keeps their order.
        for _ in 0..self.queue.len() {
            let Some(next) = self.queue.pop_front() else {
                break;
            };

            let key = next.message.ordering_key();
            let mut index = key.and_then(|key| indexes.get(key).copied());
            if index.is_none() && batches.len() < Self::MAX_IN_FLIGHT_TRANSFERS {
                index = Some(batches.len());
                indexes.extend(key.map(|key| (key.to_owned(), batches.len())));
                batches.push(Batch::new(limits));
            }

            let surplus = match index.and_then(|index| batches.get_mut(index)) {
                Some(batch) => batch.add(next),
                None => Some(next),
            };
            self.queue.extend(surplus);
        }

        batches.into_iter().map(|batch| batch.messages).collect()
    }

    /// Returns unaccepted messages to the front of the queue so that they are resent first.
    pub(super) fn requeue(&mut self, groups: Vec<TransferGroup<M>>) {
        for message in groups.into_iter().flatten().rev() {
            match self.mode {
                BatchMode::Unbatched => self.lanes.requeue(message),
                _ => self.queue.push_front(message),
            }
        }
    }

    /// Switches to smaller transfers after a batch was rejected, either because of one message or
    /// because its messages cannot share a transfer.
    pub(super) fn split_batches(&mut self, rejected_count: usize) {
        self.mode = match self.mode {
            BatchMode::Combined => BatchMode::ByKey,
            BatchMode::ByKey | BatchMode::Individual(_) => BatchMode::Individual(rejected_count),
            BatchMode::Unbatched => BatchMode::Unbatched,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Letter(u8, [u8; 1]);

    impl EncodedMessage for Letter {
        fn ordering_key(&self) -> Option<&[u8]> {
            (self.0 != b'-').then_some(&self.1)
        }

        fn size(&self) -> usize {
            if self.0.is_ascii_uppercase() {
                5000
            } else {
                1000
            }
        }
    }

    /// Queues a message for each letter, which is its key. A capital is a large message.
    fn pending(keys: &str) -> PendingMessages<Letter> {
        let mut pending =
            PendingMessages::new(HeldRoutes::new("", Default::default(), Default::default()));
        for (number, key) in (0..).zip(keys.bytes()) {
            pending.push(PendingMessage {
                sequence: Sequence(number),
                message: Letter(key, [key.to_ascii_lowercase()]),
                _permit: None,
            });
        }
        pending
    }

    const fn limits(max_batch_bytes: usize) -> DestinationLimits {
        DestinationLimits {
            max_message_bytes: usize::MAX,
            max_batch_messages: 250,
            max_batch_bytes,
            framing_bytes: 8,
        }
    }

    fn sequences(groups: &[TransferGroup<Letter>]) -> Vec<Vec<u64>> {
        let numbers = |group: &TransferGroup<Letter>| {
            group.iter().map(|message| message.sequence.0).collect()
        };
        groups.iter().map(numbers).collect()
    }

    const LARGE_LIMIT: DestinationLimits = limits(256 * 1024);

    #[test]
    fn messages_are_batched_up_to_the_size_limit() {
        let mut pending = pending("abcab");
        let max_bytes = limits(3300);
        assert_eq!(sequences(&pending.take_transfers(max_bytes)), [[0, 1, 2]]);
        assert_eq!(
            sequences(&pending.take_transfers(limits(10))),
            [[3]],
            "a transfer always contains at least one message"
        );
        assert_eq!(sequences(&pending.take_transfers(max_bytes)), [[4]]);
        assert!(!pending.has_ready());
    }

    #[test]
    fn unavailable_destination_is_probed_with_its_first_message() {
        for max_batch_messages in [1, 250] {
            let mut pending = pending("abc");
            pending.is_probing = true;
            let limits = DestinationLimits {
                max_batch_messages,
                ..LARGE_LIMIT
            };
            assert_eq!(sequences(&pending.take_transfers(limits)), [[0]]);
        }
    }

    #[test]
    fn each_key_has_at_most_one_transfer_in_flight() {
        let mut pending = pending("aab--acc");
        let rejected = pending.take_transfers(LARGE_LIMIT);
        pending.requeue(rejected);
        pending.split_batches(8);
        assert_eq!(
            sequences(&pending.take_transfers(LARGE_LIMIT)),
            [vec![0, 1, 5], vec![2], vec![3], vec![4], vec![6, 7]]
        );
        assert!(!pending.has_ready());
    }

    #[test]
    fn keys_are_pipelined_without_atomic_batches() {
        let limits = DestinationLimits {
            max_batch_messages: 1,
            ..LARGE_LIMIT
        };
        let transfers = pending("aab--b").take_transfers(limits);
        assert_eq!(sequences(&transfers), [[0], [2], [3], [4]]);
    }

    #[test]
    fn alternating_keys_fill_their_batches() {
        let mut pending = pending(&"ab".repeat(500));
        pending.split_batches(2);
        for start in [0, 500] {
            let of_key = |key: u64| (start + key..start + 500).step_by(2).collect::<Vec<_>>();
            let groups = pending.take_transfers(limits(1024 * 1024));
            assert_eq!(sequences(&groups), [of_key(0), of_key(1)]);
        }
        assert!(!pending.has_ready());
    }

    #[test]
    fn small_message_does_not_overtake_one_that_did_not_fit() {
        let mut pending = pending("abAab");
        pending.split_batches(2);
        let max_bytes = limits(4000);
        for expected in [vec![vec![0], vec![1, 4]], vec![vec![2]], vec![vec![3]]] {
            assert_eq!(sequences(&pending.take_transfers(max_bytes)), expected);
        }
    }

    #[test]
    fn rejected_single_key_batch_is_resent_individually() {
        let mut pending = pending("aaab");
        pending.split_batches(4);
        let mut groups = pending.take_transfers(LARGE_LIMIT);
        let accepted = groups.pop();
        assert_eq!(accepted.map(|group| group.len()), Some(1));
        pending.requeue(groups);
        pending.split_batches(3);
        for number in 0..3 {
            assert_eq!(sequences(&pending.take_transfers(LARGE_LIMIT)), [[number]]);
        }
    }
}
