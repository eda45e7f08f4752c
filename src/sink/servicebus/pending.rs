//! The queue of pending Service Bus messages and their grouping into transfers.

use std::collections::{HashSet, VecDeque};

use tokio::sync::OwnedSemaphorePermit;

use super::message::AmqpMessage;
use crate::model::Sequence;

/// A message that has not been delivered yet.
pub(super) struct PendingMessage {
    pub(super) sequence: Sequence,
    pub(super) message: AmqpMessage,
    /// The capacity permit, which is released when the message is delivered.
    pub(super) _permit: Option<OwnedSemaphorePermit>,
}

/// Messages that are sent in one transfer.
pub(super) type TransferGroup = Vec<PendingMessage>;

/// The undelivered messages of one queue or topic, in order.
///
/// Consecutive messages with the same key are either sent in one atomic transfer, or the later one
/// waits until the earlier one is acknowledged. A message therefore never overtakes one that failed
/// transiently.
#[derive(Default)]
pub(super) struct PendingMessages {
    queue: VecDeque<PendingMessage>,
    mode: BatchMode,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum BatchMode {
    /// Messages are batched regardless of their keys.
    #[default]
    Combined,
    /// Messages are batched by key, with several transfers in flight. A partitioned entity rejects
    /// a transfer that contains different keys.
    ByKey,
    /// The given number of messages are sent individually to isolate the rejected one.
    Individual(usize),
}

impl PendingMessages {
    /// The maximum number of messages per batch. Kept small for fast acknowledgements,
    /// because a timeout causes the entire batch to be resent.
    const MAX_BATCH_MESSAGES: usize = 250;
    const MAX_IN_FLIGHT_TRANSFERS: usize = 100;
    /// The overhead per batched message: the header of its data section.
    const MESSAGE_OVERHEAD: usize = 8;
    /// The overhead per batch: the IDs and keys of the first message.
    const BATCH_OVERHEAD: usize = 2048;

    pub(super) fn push(&mut self, message: PendingMessage) {
        self.queue.push_back(message);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Removes and returns the transfers that can be in flight together, each within the size
    /// limit.
    pub(super) fn take_transfers(&mut self, max_bytes: usize) -> Vec<TransferGroup> {
        match self.mode {
            BatchMode::Combined => vec![self.take_group(max_bytes, |_, _| true)],
            BatchMode::Individual(remaining) => {
                self.mode = match remaining {
                    0 | 1 => BatchMode::ByKey,
                    _ => BatchMode::Individual(remaining - 1),
                };
                self.queue
                    .pop_front()
                    .map(|message| vec![message])
                    .into_iter()
                    .collect()
            }
            BatchMode::ByKey => self.take_groups_by_key(max_bytes),
        }
    }

    fn take_groups_by_key(&mut self, max_bytes: usize) -> Vec<TransferGroup> {
        let mut groups = Vec::new();
        let mut keys = HashSet::new();
        while groups.len() < Self::MAX_IN_FLIGHT_TRANSFERS
            && let Some(next) = self.queue.front()
        {
            if let Some(key) = next.message.key()
                && !keys.insert(key.to_owned())
            {
                break;
            }
            groups.push(self.take_group(max_bytes, |first, next| {
                first.key().is_some() && first.key() == next.key()
            }));
        }
        groups
    }

    /// Removes the next message and any following messages that can share its transfer.
    fn take_group(
        &mut self,
        max_bytes: usize,
        can_batch: impl Fn(&AmqpMessage, &AmqpMessage) -> bool,
    ) -> TransferGroup {
        let mut group: TransferGroup = Vec::new();
        let mut bytes = Self::BATCH_OVERHEAD;
        while group.len() < Self::MAX_BATCH_MESSAGES
            && let Some(next) = self.queue.front()
        {
            bytes += next.message.size + Self::MESSAGE_OVERHEAD;
            if let Some(first) = group.first()
                && (bytes > max_bytes || !can_batch(&first.message, &next.message))
            {
                break;
            }
            group.extend(self.queue.pop_front());
        }
        group
    }

    /// Returns unaccepted messages to the front of the queue so that they are resent first.
    pub(super) fn requeue(&mut self, groups: Vec<TransferGroup>) {
        for message in groups.into_iter().flatten().rev() {
            self.queue.push_front(message);
        }
    }

    /// Switches to smaller transfers after a batch was rejected, either because of one message or
    /// because its messages cannot share a transfer.
    pub(super) fn split_batches(&mut self, rejected_count: usize) {
        self.mode = match self.mode {
            BatchMode::Combined => BatchMode::ByKey,
            BatchMode::ByKey | BatchMode::Individual(_) => BatchMode::Individual(rejected_count),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::OutgoingRecord;

    fn pending(keys: &str) -> PendingMessages {
        let mut pending = PendingMessages::default();
        for (number, key) in (0..).zip(keys.bytes()) {
            let key = [key];
            let record = OutgoingRecord {
                topic: "claims",
                partition: None,
                timestamp: None,
                key: (key != *b"-").then_some(&key),
                value: Some(&[0; 1000]),
                headers: &[],
            };
            pending.push(PendingMessage {
                sequence: Sequence(number),
                message: AmqpMessage::from_record(&record).unwrap(),
                _permit: None,
            });
        }
        pending
    }

    fn sequences(groups: &[TransferGroup]) -> Vec<Vec<u64>> {
        let numbers =
            |group: &TransferGroup| group.iter().map(|message| message.sequence.0).collect();
        groups.iter().map(numbers).collect()
    }

    const LARGE_LIMIT: usize = 256 * 1024;

    #[test]
    fn messages_are_batched_up_to_the_size_limit() {
        let mut pending = pending("abcab");
        let max_bytes = PendingMessages::BATCH_OVERHEAD + 3300;
        assert_eq!(sequences(&pending.take_transfers(max_bytes)), [[0, 1, 2]]);
        assert_eq!(
            sequences(&pending.take_transfers(10)),
            [[3]],
            "a transfer always contains at least one message"
        );
        assert_eq!(sequences(&pending.take_transfers(max_bytes)), [[4]]);
        assert!(pending.is_empty());
    }

    #[test]
    fn each_key_has_at_most_one_transfer_in_flight() {
        let mut pending = pending("aab--acc");
        let rejected = pending.take_transfers(LARGE_LIMIT);
        pending.requeue(rejected);
        pending.split_batches(8);
        let first = pending.take_transfers(LARGE_LIMIT);
        assert_eq!(sequences(&first), [vec![0, 1], vec![2], vec![3], vec![4]]);
        assert_eq!(
            sequences(&pending.take_transfers(LARGE_LIMIT)),
            [vec![5], vec![6, 7]]
        );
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
