//! Deals partitions to a producer's extra clients, and limits the memory that their topics take.
//!
//! A client keeps a copy of each topic that it has written to, with all its partitions, until it is
//! closed. Every topic may have one extra client. It gets further ones in proportion to its records,
//! as far as the connector's memory share has room for the copies (rule R5).

use super::FIRST_CLIENT;

/// The memory of one client's copy of a topic, most of which is two histograms, and that of each
/// partition, with its part of the statistics. The manual's formula counts two copies.
const TOPIC_BYTES: usize = 32 * 1024;
const PARTITION_BYTES: usize = 4 * 1024;

/// A topic may use this multiple of the clients that correspond to its part of the records. A client's
/// load is in requests, of which a quiet topic needs more per record.
const CLIENT_FACTOR: usize = 4;
/// The number of records after which the topics' parts are compared again.
const REVIEW_RECORDS: usize = 1024;
/// The number of records at which all counts are halved, so that recent ones weigh more. A backlog
/// arrives in runs of one topic, which must not make that topic look busy.
const HISTORY_RECORDS: usize = 32 * REVIEW_RECORDS;

#[derive(Debug, Default)]
pub(super) struct Dealer {
    /// The number of partitions that have records in flight.
    pub(super) busy_partitions: usize,
    /// The number of clients besides the first.
    pub(super) extra_clients: usize,
    /// The memory for the copies beyond each topic's first extra client, and what they take.
    pub(super) max_copy_bytes: usize,
    pub(super) copy_bytes: usize,
    /// The number of times that a partition has gone to the next of all clients.
    turns: usize,
    recent_records: usize,
}

/// The extra clients of one topic.
#[derive(Debug, Default)]
pub(super) struct TopicClients {
    /// The number of the topic's partitions that have records in flight.
    pub(super) busy_partitions: usize,
    /// The clients that have a copy of the topic.
    holders: Vec<usize>,
    max_holders: usize,
    /// The number of times that all partitions have been told to move.
    deal: usize,
    /// The number of times that a partition has gone to the next of `holders`.
    turns: usize,
    recent_records: usize,
    partition_count: usize,
}

impl TopicClients {
    /// Records that the topic has at least this many partitions.
    pub(super) fn note_partitions(&mut self, count: usize) {
        self.partition_count = self.partition_count.max(count);
    }

    /// Returns the memory of the copies beyond the first holder's.
    const fn further_copy_bytes(&self) -> usize {
        self.holders.len().saturating_sub(1) * self.bytes_per_copy()
    }

    const fn bytes_per_copy(&self) -> usize {
        TOPIC_BYTES + self.partition_count * PARTITION_BYTES
    }
}

impl Dealer {
    /// Returns the deal in which the topic's partitions must have got their clients, or `None` while
    /// there is only the first client.
    pub(super) fn current_deal(&self, topic: &TopicClients) -> Option<usize> {
        (self.extra_clients > 0).then_some(topic.deal)
    }

    /// Returns the client for a partition of `topic`: the next of all, or else the next of the topic's
    /// own. There must be an extra client.
    pub(super) fn choose_client(&mut self, topic: &mut TopicClients) -> usize {
        // The first client is not paced, so it takes a share only if there is just one other.
        let candidates = self.extra_clients.max(2);
        let next = self.extra_clients - self.turns % candidates;
        if next == FIRST_CLIENT || topic.holders.contains(&next) || self.add_holder(topic, next) {
            self.turns += 1;
            return next;
        }

        topic.turns += 1;
        let own = topic.holders.get(topic.turns % topic.holders.len());
        own.copied().unwrap_or(FIRST_CLIENT)
    }

    /// Lets `client` have a copy of the topic, and returns `false` if it may not.
    fn add_holder(&mut self, topic: &mut TopicClients, client: usize) -> bool {
        if !topic.holders.is_empty() {
            if topic.holders.len() >= topic.max_holders || !self.has_room_for(topic) {
                return false;
            }
            self.copy_bytes += topic.bytes_per_copy();
        }

        topic.holders.push(client);
        true
    }

    const fn has_room_for(&self, topic: &TopicClients) -> bool {
        self.copy_bytes + topic.bytes_per_copy() <= self.max_copy_bytes
    }

    /// Deals a topic's partitions again, because clients have been added.
    pub(super) fn deal_again(&self, topic: &mut TopicClients) {
        topic.max_holders = topic.holders.len() + self.fair_clients(topic);
        topic.deal += 1;
    }

    /// Counts a record, and returns whether every topic is now due for a [review](Self::review).
    pub(super) const fn count_record(&mut self, topic: &mut TopicClients) -> bool {
        topic.recent_records += 1;
        self.recent_records += 1;
        self.recent_records.is_multiple_of(REVIEW_RECORDS)
    }

    /// Gives more clients to the topics that have become busy.
    pub(super) fn review<'t>(&mut self, topics: impl Iterator<Item = &'t mut TopicClients>) {
        let divisor = if self.recent_records < HISTORY_RECORDS {
            1
        } else {
            2
        };

        // Topics can have gained partitions.
        let mut copy_bytes = 0;
        for topic in topics {
            copy_bytes += topic.further_copy_bytes();

            // A move costs each partition a round trip, and a copy's memory is never returned.
            let fair_clients = self.fair_clients(topic);
            let is_worthwhile = fair_clients >= 2 * topic.holders.len().max(1)
                && topic.busy_partitions > topic.holders.len();
            if is_worthwhile && fair_clients > topic.max_holders && self.has_room_for(topic) {
                topic.max_holders = fair_clients;
                topic.deal += 1;
            }
            topic.recent_records /= divisor;
        }
        self.copy_bytes = copy_bytes;
        self.recent_records /= divisor;
    }

    /// Returns the number of clients that the topic's part of the recent records justifies. It gets
    /// the same part of the memory, so that the topics which are dealt first cannot take all of it.
    fn fair_clients(&self, topic: &TopicClients) -> usize {
        let part_of = |whole: usize| whole * topic.recent_records / self.recent_records.max(1);
        let useful = part_of(CLIENT_FACTOR * self.extra_clients).min(self.extra_clients);
        let affordable = 1 + part_of(self.max_copy_bytes / topic.bytes_per_copy());
        useful.min(affordable)
    }
}
