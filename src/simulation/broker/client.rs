//! A client that behaves like librdkafka's idempotent producer, beneath the production code.
//!
//! It looks up a topic before it assigns records to partitions. Each partition has up to two
//! numbered batches in flight, which are repeated until they are answered. A missing topic fails
//! only its own records, and any other refusal is fatal. Events appear only when it is polled.
//! Each of a producer's clients learns of added partitions in its own time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{sleep, sleep_until};

use super::kafka::{Batch, Probe};
use super::meter::{HeldRecord, Meter};
use super::transactions::Ticket;
use super::{Broker, BrokerAccess, Refusal, SIZE_LIMIT, copy_record};
use crate::simulation::fault::Fault;
use crate::simulation::milestone::Milestone;
use crate::simulation::world::World;
use crate::sink::kafka::simulated::{
    DeliveryContext, Demand, FIRST_CLIENT, KafkaClient, KafkaRecord, OpenedClients, RecordClient,
    Rejection, SampleError, read_record,
};
use crate::sink::{DeliveryFailure, Reports, SinkProbe};

/// The interval at which a missing topic is looked up.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// The partition in the report of a record that never had one.
const UNASSIGNED: i32 = -1;

/// A topic and a partition.
type Partition = (String, i32);

struct Message {
    /// The number by which the record is reported.
    opaque: usize,
    partition: Option<i32>,
    held: HeldRecord,
}

#[derive(Default)]
struct Lane {
    /// The name of this producer and partition on the broker.
    id: u64,
    next_batch: u64,
    queue: VecDeque<Message>,
    /// The number of records at the front of the queue that await a response.
    in_flight: usize,
    is_sending: bool,
}

enum Event {
    Error(SampleError),
    /// The statistics, with a topic's number of partitions.
    PartitionCount(String, i32),
    /// The result for records of one partition, with their numbers.
    Reports(Partition, Vec<usize>, Result<(), SampleError>),
}

impl Event {
    fn reports(
        partition: &Partition,
        messages: impl IntoIterator<Item = Message>,
        outcome: Result<(), SampleError>,
    ) -> Self {
        let opaques = messages.into_iter().map(|message| message.opaque);
        Self::Reports(partition.clone(), opaques.collect(), outcome)
    }
}

#[derive(Default)]
pub(super) struct ClientState {
    /// The number of partitions of each topic that has been found.
    known_topics: BTreeMap<String, i32>,
    /// The records of each topic that is being looked up.
    unassigned: BTreeMap<String, Vec<Message>>,
    lanes: BTreeMap<Partition, Lane>,
    events: VecDeque<Event>,
    last_acknowledged: usize,
    fatal_error: Option<SampleError>,
    /// The open transaction, if the producer is transactional.
    pub(super) ticket: Option<Ticket>,
    pub(super) is_closed: bool,
}

impl ClientState {
    /// Fails the records that are not in flight, after a fatal error.
    fn purge_queues(&mut self) {
        for (partition, lane) in &mut self.lanes {
            if lane.queue.len() > lane.in_flight {
                let purged = lane.queue.drain(lane.in_flight..);
                let event = Event::reports(partition, purged, Err(SampleError::Purged));
                self.events.push_back(event);
            }
        }

        for (topic, purged) in std::mem::take(&mut self.unassigned) {
            let event = Event::reports(&(topic, UNASSIGNED), purged, Err(SampleError::Purged));
            self.events.push_back(event);
        }
    }
}

pub(super) struct Client {
    pub(super) access: BrokerAccess,
    pub(super) reports: Arc<Reports>,
    pub(super) state: Mutex<ClientState>,
    pub(super) meter: Meter,
    context: Arc<DeliveryContext>,
    /// The place among its producer's clients, which share the context and the meter.
    index: usize,
    /// Whether the client has the topics' size limit, and so rejects a larger record itself.
    checks_size: bool,
    /// The number of clients up to and including this one.
    number: usize,
    password: u32,
}

impl Client {
    pub(super) fn new(access: &BrokerAccess, reports: Arc<Reports>) -> Arc<Self> {
        let mut broker = access.broker();
        broker.clients += 1;

        Arc::new(Self {
            number: broker.clients,
            password: broker.passwords.in_file,
            access: access.clone(),
            state: Mutex::default(),
            meter: Meter::default(),
            context: Arc::new(DeliveryContext::without_login(
                Arc::clone(&reports),
                fastrand::bool(),
            )),
            index: FIRST_CLIENT,
            checks_size: access.world().options.reveals_size_limit && fastrand::bool(),
            reports,
        })
    }

    fn open_extra(&self, index: usize) -> Box<dyn RecordClient> {
        let mut broker = self.access.broker();
        broker.clients += 1;

        Box::new(Arc::new(Self {
            number: broker.clients,
            access: self.access.clone(),
            reports: Arc::clone(&self.reports),
            state: Mutex::default(),
            meter: self.meter.clone(),
            context: Arc::clone(&self.context),
            index,
            ..*self
        }))
    }

    /// Returns the number of partitions that every topic has now.
    fn partition_count(&self) -> i32 {
        i32::from(self.access.world().options.partitions) + self.access.broker().added_partitions
    }

    /// Sometimes notices added partitions, as a periodic refresh does.
    fn refresh_topics(&self, state: &mut ClientState) {
        let count = self.partition_count();
        for (topic, known) in &mut state.known_topics {
            if *known != count && fastrand::bool() {
                *known = count;
                let event = Event::PartitionCount(topic.clone(), count);
                state
                    .events
                    .extend((self.index == FIRST_CLIENT).then_some(event));
                self.access
                    .world()
                    .on_effect(&self.access.process, Fault::AddedPartition);
            }
        }
    }

    /// Assigns the waiting records of a topic once it is found, or else fails them.
    async fn look_up(self: Arc<Self>, topic: String) {
        let name = topic.clone();
        let request = move |broker: &mut Broker, world: &World| vec![broker.find(world, &name)];
        let Some(response) = self.repeat(&[], request).await else {
            return;
        };

        let state = &mut *self.state.lock();
        let messages = state.unassigned.remove(&topic).unwrap_or_default();
        if response == [Ok(())] {
            state.known_topics.insert(topic, self.partition_count());
            for message in messages {
                self.assign(state, message);
            }
        } else {
            let outcome = Err(SampleError::UnknownTopic);
            for message in &messages {
                self.access
                    .world()
                    .oracle()
                    .on_refused(&message.held.record);
            }
            let event = Event::reports(&(topic, UNASSIGNED), messages, outcome);
            state.events.push_back(event);
        }
    }

    /// Adds a record to the queue of its partition.
    fn assign(self: &Arc<Self>, state: &mut ClientState, message: Message) {
        let record = &message.held.record;
        let key = (!record.key.is_empty()).then_some(&record.key[..]);
        let count = state.known_topics[&record.topic];
        let select = || self.context.select_partition(&record.topic, key, count);
        let partition = (
            record.topic.clone(),
            message.partition.unwrap_or_else(select),
        );

        let mut broker = self.access.broker();
        let lane = state.lanes.entry(partition.clone());
        let lane = lane.or_insert_with(|| Lane {
            id: broker.new_id(),
            ..Lane::default()
        });
        // A missing topic has no partition. It is added when its records are accepted.
        if let Some(ticket) = state.ticket.filter(|_| !broker.is_missing(&record.topic)) {
            broker.coordinator.add_partition(ticket, lane.id);
        }

        lane.queue.push_back(message);
        if !std::mem::replace(&mut lane.is_sending, true) {
            tokio::spawn(Arc::clone(self).send_lane(partition));
        }
    }

    /// Sends a partition's records until none is left, or one is refused.
    async fn send_lane(self: Arc<Self>, partition: Partition) {
        while let Some(batches) = self.next_batches(&partition) {
            if self.is_stuck(&partition) {
                return;
            }

            if self.access.broker().failing_client == self.number {
                self.access
                    .world()
                    .on_effect(&self.access.process, Fault::FailedClient);
                return self.on_response(&partition, &batches[0], Err(SampleError::Fatal));
            }

            let sent = batches.clone();
            let request = move |broker: &mut Broker, world: &World| {
                Vec::from_iter(sent.iter().map(|batch| broker.produce(world, batch)))
            };
            let Some(responses) = self.repeat(&batches, request).await else {
                return;
            };

            let hidden_delay = self.access.broker().hidden_delay;
            if let Some(delay) = hidden_delay {
                sleep(delay).await;
            }

            for (batch, response) in batches.iter().zip(responses) {
                self.on_response(&partition, batch, response.map_err(SampleError::from));
                if response.is_err() {
                    return;
                }
            }
        }
    }

    fn is_stuck(&self, (_, partition): &Partition) -> bool {
        let broker = self.access.broker();
        if broker.stuck_client == self.number {
            self.access
                .world()
                .on_effect(&self.access.process, Fault::StuckClient);
            return true;
        }

        let is_stuck = (*partition == 0 && self.number <= broker.last_stuck_client)
            || !broker.passwords.accepts(self.password);
        if is_stuck {
            let world = self.access.world();
            world.on_effect(&self.access.process, Fault::StuckProducer);
        }
        is_stuck
    }

    fn next_batches(&self, partition: &Partition) -> Option<Vec<Batch>> {
        let state = &mut *self.state.lock();
        let lane = state.lanes.get_mut(partition)?;
        lane.is_sending = !lane.queue.is_empty();
        if !lane.is_sending {
            return None;
        }

        let count = fastrand::usize(1..=self.access.world().options.batch_size);
        lane.in_flight = count.min(lane.queue.len());
        let messages = &lane.queue.make_contiguous()[..lane.in_flight];
        let batch_size = fastrand::usize(messages.len().div_ceil(2)..=messages.len());

        let numbered = (lane.next_batch..).zip(messages.chunks(batch_size));
        let batches = numbered.map(|(number, messages)| Batch {
            lane: lane.id,
            number,
            ticket: state.ticket,
            records: (messages.iter().map(|message| message.held.record.clone())).collect(),
        });
        Some(batches.collect())
    }

    fn on_response(&self, partition: &Partition, batch: &Batch, outcome: Result<(), SampleError>) {
        let state = &mut *self.state.lock();
        let lane = state.lanes.get_mut(partition).unwrap();
        let messages = Vec::from_iter(lane.queue.drain(..batch.records.len()));
        lane.in_flight -= messages.len();
        lane.next_batch += 1;

        // A position has no ID, and is not numbered like the events.
        if outcome.is_ok() && !batch.records[0].id.is_empty() {
            if messages[0].opaque < state.last_acknowledged {
                let fault = Fault::ReorderedAcknowledgement;
                self.access.world().on_effect(&self.access.process, fault);
            }
            state.last_acknowledged = messages[messages.len() - 1].opaque;
        }

        if outcome.is_ok() && self.index != FIRST_CLIENT {
            self.access
                .world()
                .on_reached(&self.access.process, Milestone::ExtraClient);
        }

        let reports = Event::reports(partition, messages, outcome);
        match outcome {
            Ok(()) | Err(SampleError::UnknownTopic) => state.events.push_back(reports),
            Err(error) => {
                lane.in_flight = 0;
                state.fatal_error.get_or_insert(error);
                state.events.extend([Event::Error(error), reports]);
                state.purge_queues();
            }
        }
    }

    /// Sends a request until it is answered, and waits for a missing topic for a while. `batches` are
    /// charged to the quota. Returns `None` if the client is closed first.
    async fn repeat(
        &self,
        batches: &[Batch],
        request: impl Fn(&mut Broker, &World) -> Vec<Result<(), Refusal>> + Clone + Send + 'static,
    ) -> Option<Vec<Result<(), Refusal>>> {
        let mut lookups = self.access.world().options.topic_lookups;
        while !self.state.lock().is_closed {
            let charge = |batch: &Batch| self.access.broker().charge(&batch.records);
            let admitted_at = batches.iter().filter_map(charge).max();
            if let Some(time) = admitted_at {
                sleep_until(time).await;
            }

            match self.access.exchange(request.clone()).await {
                None => self.on_timeout(),
                Some(responses) if responses[0] == Err(Refusal::MissingTopic) && lookups > 0 => {
                    lookups -= 1;
                    sleep(LOOKUP_INTERVAL).await;
                }
                Some(responses) => return Some(responses),
            }
        }
        None
    }

    fn on_timeout(&self) {
        let events = &mut self.state.lock().events;
        if events.is_empty() && self.access.is_down() {
            events.push_back(Event::Error(SampleError::AllBrokersDown));
        }
    }

    /// Returns the reason that a record of this size is not accepted now.
    fn find_objection(&self, state: &ClientState, value_bytes: usize) -> Option<SampleError> {
        let world = self.access.world();
        if state.fatal_error.is_some() {
            Some(SampleError::Fatal)
        } else if self.checks_size && value_bytes > self.access.broker().size_limit() {
            world.on_effect(&self.access.process, Fault::OversizedEvent);
            Some(SampleError::TooLarge)
        } else if self.meter.events() >= world.options.client_queue {
            Some(SampleError::QueueFull)
        } else {
            None
        }
    }
}

impl RecordClient for Arc<Client> {
    fn produce(&self, record: KafkaRecord<'_>) -> Result<(), Rejection> {
        let state = &mut *self.state.lock();
        // A position has no ID, and its size is not limited.
        let is_event = read_record(&record, |outgoing| !copy_record(outgoing).id.is_empty());
        let limited_value = record.payload.filter(|_| is_event);
        if let Some(error) = self.find_objection(state, limited_value.map_or(0, <[u8]>::len)) {
            return Err((error.to_record_error(), record.headers));
        }

        let world = self.access.world();
        let count = state.known_topics.get(record.topic);
        if count
            .zip(record.partition)
            .is_some_and(|(count, named)| named >= *count)
        {
            world.on_reached(&self.access.process, Milestone::UnknownPartition);
            self.refresh_topics(state);
            return Err((
                SampleError::UnknownPartition.to_record_error(),
                record.headers,
            ));
        }

        let message = Message {
            opaque: record.delivery_opaque,
            partition: record.partition,
            held: read_record(&record, |outgoing| self.meter.hold(world, outgoing)),
        };
        if state.known_topics.contains_key(record.topic) {
            self.assign(state, message);
            return Ok(());
        }

        let waiting = state.unassigned.entry(record.topic.to_owned()).or_default();
        waiting.push(message);
        if waiting.len() == 1 {
            tokio::spawn(Arc::clone(self).look_up(record.topic.to_owned()));
        }
        Ok(())
    }

    fn poll(&self) {
        let state = &mut *self.state.lock();
        if self.index == FIRST_CLIENT {
            self.refresh_topics(state);
        }

        match state.events.pop_front() {
            None => {}
            Some(Event::PartitionCount(topic, count)) => {
                self.context.on_partition_count(&topic, count)
            }
            Some(Event::Error(error)) => self.context.on_error(error),
            Some(Event::Reports((topic, partition), opaques, outcome)) => {
                let offset = outcome.map(|()| 0).map_err(SampleError::to_record_error);
                for opaque in opaques {
                    let offset = offset.as_ref().copied();
                    self.context.on_report(opaque, &topic, partition, offset);
                }
            }
        }
    }

    fn purge(&self) {
        self.state.lock().is_closed = true;
    }

    fn fatal_error(&self) -> Option<DeliveryFailure> {
        let error = self.state.lock().fatal_error;
        error.map(SampleError::to_producer_failure)
    }
}

impl KafkaClient for Arc<Client> {
    const HAS_THREADS: bool = false;

    fn context(&self) -> &DeliveryContext {
        &self.context
    }

    /// At this limit, the largest ordinary events of a seed are neither gathered nor queued.
    fn max_message_bytes(&self) -> usize {
        4 * SIZE_LIMIT
    }

    fn prepare_topic(&mut self, _: &str) -> Option<i32> {
        Some(0)
    }

    fn request_missing_topics(&mut self) {}

    fn open_extra_clients(&self, demand: Demand) -> BoxFuture<'static, OpenedClients> {
        let first = Arc::clone(self);
        Box::pin(async move {
            let access = &first.access;
            let response = access.exchange(|_, _| ()).await;
            if response.is_none()
                || access
                    .world()
                    .hits(&access.process, Fault::RefusedConnection)
            {
                return Err("a connection has failed".to_owned());
            }

            // The process's limit on threads can leave fewer than were demanded.
            let end = fastrand::usize(demand.clients + 1..=demand.limit);
            Ok((demand.clients..end)
                .map(|index| first.open_extra(index))
                .collect())
        })
    }

    async fn size_limit(&self, _: &str) -> Option<usize> {
        let limit = self.access.exchange(|broker, _| broker.size_limit()).await;
        limit.filter(|_| self.access.world().options.reveals_size_limit)
    }

    fn probe(&self) -> Arc<dyn SinkProbe> {
        Arc::new(Probe {
            access: self.access.clone(),
            reports: Arc::clone(&self.reports),
            password: self.password,
        })
    }
}
