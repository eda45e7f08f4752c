//! The choice of each record's partition and client, and the admission of a partition's first record.
//!
//! A client sends its first record to each partition on its own, because until then the broker would
//! accept records that follow a gap. A partition changes its client, and a topic its number of
//! partitions, only while it has nothing in flight (rule R3).

mod dealer;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use foldhash::HashMap;
use parking_lot::{Mutex, MutexGuard};
use rdkafka::producer::Partitioner;

use crate::{clock, model};
use dealer::{Dealer, TopicClients};

/// The client that every producer has. It looks up the topics, and sends a partition's very first record.
pub(crate) const FIRST_CLIENT: usize = 0;

/// Returns the partition that the Java client selects for `key`: the murmur2 hash
/// (`org.apache.kafka.common.utils.Utils`) without its sign bit, modulo `partitions`.
///
/// Returns `None` if `partitions` is 0. A record without a key can be sent to any partition.
pub fn partition_of(key: &[u8], partitions: u32) -> Option<u32> {
    model::Partitioner::Java.partition_of(key, partitions)
}

/// Where an admitted record goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) client: usize,
    /// `None` if the number of partitions is unknown. The client then calls [`Partitioner::partition`].
    pub(super) partition: Option<i32>,
    /// Whether the record goes alone, because the client may not have written to its partition yet.
    pub(super) is_first: bool,
}

impl Route {
    /// The route of a record that finds out how many partitions its topic has.
    const LOOKUP: Self = Self {
        client: FIRST_CLIENT,
        partition: None,
        is_first: true,
    };
}

/// A partitioner that sends a client's first record to each partition on its own (rule R3).
///
/// A broker validates a producer's sequence numbers only after it has accepted one batch
/// (`ProducerAppendInfo.checkSequence`; KAFKA-15591). If two batches were in flight to a partition
/// that is new to the producer and the first was rejected, the broker would accept the second out
/// of order. The client would then also count the first as delivered (`rd_kafka_dr_implicit_ack`).
/// Even a transient rejection, such as from a newly elected leader, can cause this.
#[derive(Debug, Default)]
pub(super) struct OrderedPartitioner {
    algorithm: model::Partitioner,
    /// The time for which the records without a key share a partition, so that they form batches.
    sticky_time: Duration,
    state: Mutex<State>,
    /// Whether any topic may be unresolved. Atomic because it is checked on every poll.
    may_have_unresolved: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    topics: HashMap<String, TopicState>,
    dealer: Dealer,
}

#[derive(Debug, Default)]
struct TopicState {
    /// The number of partitions that the first client has reported, unless it is outdated.
    partition_count: Option<u32>,
    /// The highest number that it has ever reported.
    highest_count: u32,
    /// Whether an in-flight record is waiting for the partition count.
    is_awaiting_metadata: bool,
    /// The partitions that have been written to.
    partitions: HashMap<i32, PartitionState>,
    /// The partition that takes the records without a key, and since when.
    keyless_partition: Option<(u32, Instant)>,
    /// Whether any record has been acknowledged.
    has_delivered: bool,
    clients: TopicClients,
}

#[derive(Debug, Default)]
struct PartitionState {
    client: usize,
    /// The [deal](Dealer::current_deal) in which `client` was chosen.
    deal: Option<usize>,
    in_flight: usize,
    /// Whether the first record through `client` has been acknowledged.
    is_open: bool,
    /// Whether a record has been acknowledged, and no client has doubted the partition since.
    is_known: bool,
}

impl OrderedPartitioner {
    pub(super) fn new(algorithm: model::Partitioner, sticky_time: Duration) -> Self {
        Self {
            algorithm,
            sticky_time,
            ..Self::default()
        }
    }

    /// Returns the record's route if it may be sent now. An admitted record must be either sent or
    /// [withdrawn](Self::withdraw). If `partition` is `None`, the key determines the partition.
    pub(super) fn admit(
        &self,
        topic: &str,
        partition: Option<i32>,
        key: Option<&[u8]>,
    ) -> Option<Route> {
        let State { topics, dealer } = &mut *self.state();
        let state = match topics.get_mut(topic) {
            Some(state) => state,
            None => topics.entry(topic.to_owned()).or_default(),
        };

        let partition = partition.or_else(|| self.select(state, key));
        let route = state.admit(partition, dealer);
        if state.is_unresolved() {
            self.may_have_unresolved.store(true, Ordering::Relaxed);
        }

        if route.is_some() && dealer.count_record(&mut state.clients) {
            dealer.review(topics.values_mut().map(|topic| &mut topic.clients));
        }
        route
    }

    /// Returns whether a record waits for this topic, which the client has not found yet.
    pub(super) fn is_unresolved(&self, topic: &str) -> bool {
        let topics = &self.state().topics;
        topics.get(topic).is_some_and(TopicState::is_unresolved)
    }

    /// Returns all [unresolved](Self::is_unresolved) topics.
    pub(super) fn unresolved_topics(&self) -> Vec<String> {
        let topics = &self.state().topics;
        let unresolved = topics.iter().filter(|(_, state)| state.is_unresolved());
        let names: Vec<String> = unresolved.map(|(name, _)| name.clone()).collect();
        self.may_have_unresolved
            .store(!names.is_empty(), Ordering::Relaxed);
        names
    }

    pub(super) fn has_unresolved_topics(&self) -> bool {
        self.may_have_unresolved.load(Ordering::Relaxed) && !self.unresolved_topics().is_empty()
    }

    /// Returns whether the topic, and the partition if one is given, are known to have existed.
    pub(super) fn has_existed(&self, topic: &str, partition: Option<i32>) -> bool {
        self.state().topics.get(topic).is_some_and(|state| {
            state.has_delivered && partition.is_none_or(|partition| state.has(partition))
        })
    }

    /// Returns the topics for which a record has been acknowledged.
    pub(super) fn written_topics(&self) -> Vec<String> {
        let topics = &self.state().topics;
        let written = topics.iter().filter(|(_, state)| state.has_delivered);
        written.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the number of partitions that have records in flight.
    pub(super) fn busy_partitions(&self) -> usize {
        self.state().dealer.busy_partitions
    }

    /// Returns the number of a partition's records in flight, or `None` if it has never had any.
    pub(super) fn in_flight(&self, topic: &str, partition: i32) -> Option<usize> {
        let state = self.state();
        Some(
            state
                .topics
                .get(topic)?
                .partitions
                .get(&partition)?
                .in_flight,
        )
    }

    /// Spreads the partitions over this many clients besides the first. Each partition admits no
    /// further record until it has none in flight, and then moves.
    pub(super) fn set_extra_clients(&self, count: usize) {
        let State { topics, dealer } = &mut *self.state();
        if std::mem::replace(&mut dealer.extra_clients, count) != count {
            for topic in topics.values_mut() {
                dealer.deal_again(&mut topic.clients);
            }
        }
    }

    /// Limits the memory for topics that are on several extra clients, and returns what they take.
    pub(super) fn share_memory(&self, bytes: usize) -> usize {
        let dealer = &mut self.state().dealer;
        dealer.max_copy_bytes = bytes;
        dealer.copy_bytes
    }

    /// Takes the number of partitions that the first client knows. Such a report can be old, so a
    /// difference only makes the topic's next record ask again.
    pub(super) fn compare_count(&self, topic: &str, count: u32) {
        if let Some(state) = self.state().topics.get_mut(topic) {
            state.partition_count.take_if(|known| *known != count);
            state.clients.note_partitions(count as usize);
        }
    }

    /// Cancels the admission of a record that was not sent.
    pub(super) fn withdraw(&self, topic: &str, route: Route) {
        let State { topics, dealer } = &mut *self.state();
        let Some(state) = topics.get_mut(topic) else {
            return;
        };

        state.is_awaiting_metadata = false;
        // A record without a partition was its topic's only one, wherever the client has put it.
        for (number, partition) in &mut state.partitions {
            if route.partition.is_none_or(|own| own == *number) {
                partition.remove_record(dealer, &mut state.clients);
            }
        }
    }

    /// Records that the client of a withdrawn record may not know its partition. Returns whether
    /// the record will get another route. If not, the partition does not exist.
    pub(super) fn doubt(&self, topic: &str, route: Route) -> bool {
        let topics = &mut self.state().topics;
        let (Some(state), Some(number)) = (topics.get_mut(topic), route.partition) else {
            return false;
        };

        if let Some(partition) = state.partitions.get_mut(&number) {
            partition.is_known = false;
        }
        if route.client != FIRST_CLIENT {
            return true;
        }
        let is_counted = |count: &mut u32| i64::from(number) < i64::from(*count);
        state.partition_count.take_if(is_counted).is_some()
    }

    /// Records that the broker acknowledged a record for this partition.
    pub(super) fn on_delivered(&self, topic: &str, number: i32) {
        let State { topics, dealer } = &mut *self.state();
        let Some(state) = topics.get_mut(topic) else {
            return;
        };
        state.has_delivered = true;

        let partition = state.partitions.entry(number).or_default();
        partition.is_known = true;
        partition.is_open = true;
        partition.remove_record(dealer, &mut state.clients);
    }

    /// Returns the partition for a key, unless the number of partitions is unknown.
    fn select(&self, topic: &mut TopicState, key: Option<&[u8]>) -> Option<i32> {
        let count = topic.partition_count?;
        if let Some(key) = key {
            return self
                .algorithm
                .partition_of(key, count)
                .map(u32::cast_signed);
        }

        let keyless = &mut topic.keyless_partition;
        keyless.take_if(|(_, since)| clock::elapsed(*since) >= self.sticky_time);
        let (partition, _) = keyless.get_or_insert_with(|| (fastrand::u32(..count), clock::now()));
        Some(partition.cast_signed())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl TopicState {
    /// Returns whether a record has been admitted, but nothing shows yet that the topic exists.
    fn is_unresolved(&self) -> bool {
        !self.has_delivered
            && self.partition_count.is_none()
            && (self.is_awaiting_metadata || self.has_records())
    }

    fn has_records(&self) -> bool {
        let mut partitions = self.partitions.values();
        partitions.any(|partition| partition.in_flight > 0)
    }

    /// Returns whether the partition is known to have existed.
    fn has(&self, number: i32) -> bool {
        i64::from(number) < i64::from(self.highest_count)
            || self.partitions.get(&number).is_some_and(|it| it.is_known)
    }

    fn admit(&mut self, partition: Option<i32>, dealer: &mut Dealer) -> Option<Route> {
        // The record in flight could be assigned to any partition.
        if self.is_awaiting_metadata {
            return None;
        }

        let Some(number) = partition else {
            // So could this one, including a partition whose records are with another client.
            self.is_awaiting_metadata = !self.has_records();
            return self.is_awaiting_metadata.then_some(Route::LOOKUP);
        };

        // A topic whose records name their partitions is counted only by the next statistics.
        self.clients.note_partitions(self.partitions.len());
        let state = self.partitions.entry(number).or_default();
        Some(Route {
            client: state.admit(dealer, &mut self.clients)?,
            partition,
            is_first: !state.is_open,
        })
    }
}

impl PartitionState {
    /// Returns the client for a record, if one may be sent now.
    fn admit(&mut self, dealer: &mut Dealer, topic: &mut TopicClients) -> Option<usize> {
        let deal = dealer.current_deal(topic).filter(|_| self.is_known);
        let must_move = self.deal != deal;
        if self.in_flight > 0 && (must_move || !self.is_open) {
            return None;
        }

        if must_move {
            let client = deal.map_or(FIRST_CLIENT, |_| dealer.choose_client(topic));
            self.assign(client, deal);
        }
        self.add_record(dealer, topic);
        Some(self.client)
    }

    /// Changes the partition's client. Nothing may be in flight.
    fn assign(&mut self, client: usize, deal: Option<usize>) {
        self.is_open &= client == self.client;
        self.client = client;
        self.deal = deal;
    }

    fn add_record(&mut self, dealer: &mut Dealer, topic: &mut TopicClients) {
        if self.in_flight == 0 {
            dealer.busy_partitions += 1;
            topic.busy_partitions += 1;
        }
        self.in_flight += 1;
    }

    fn remove_record(&mut self, dealer: &mut Dealer, topic: &mut TopicClients) {
        if self.in_flight == 1 {
            dealer.busy_partitions -= 1;
            topic.busy_partitions -= 1;
        }
        self.in_flight = self.in_flight.saturating_sub(1);
    }
}

impl Partitioner for OrderedPartitioner {
    /// Learns the number of partitions from the first client, and places the record that has waited
    /// for it. The client may defer this call until it has the topic's metadata.
    fn partition(
        &self,
        topic: &str,
        key: Option<&[u8]>,
        count: i32,
        _: impl Fn(i32) -> bool,
    ) -> i32 {
        let State { topics, dealer } = &mut *self.state();
        let state = topics.entry(topic.to_owned()).or_default();
        let count = u32::try_from(count).unwrap_or_default().max(1);
        state.partition_count = Some(count);
        state.highest_count = state.highest_count.max(count);
        state.clients.note_partitions(count as usize);
        state.keyless_partition = None;
        let selected = self.select(state, key).unwrap_or_default();

        if std::mem::take(&mut state.is_awaiting_metadata) {
            let partition = state.partitions.entry(selected).or_default();
            partition.assign(FIRST_CLIENT, None);
            partition.add_record(dealer, &mut state.clients);
        }
        selected
    }
}

#[cfg(test)]
mod tests;
