//! A client that behaves like librdkafka's idempotent producer.
//!
//! Each partition has one numbered batch in flight, which is repeated until it is answered, and
//! stored once. A refusal fails the whole batch and ends its partition, but others continue.
//! Reports appear only when the client is polled.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::{sleep, sleep_until};

use super::meter::{HeldRecord, Meter};
use super::transactions::Ticket;
use super::{Broker, BrokerAccess, Refusal};
use crate::model::{Cause, OutgoingRecord, Problem, Sequence};
use crate::simulation::fault::Fault;
use crate::simulation::oracle::Record;
use crate::simulation::world::World;
use crate::sink::kafka::SampleError;
use crate::sink::{
    DeliveryFailure, DeliveryReport, Reports, Silence, SinkError, SinkProbe, SinkProducer,
};

/// The interval at which a missing topic is looked up.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// A topic and a partition.
type Partition = (String, u8);

#[derive(Default)]
struct Lane {
    /// The name of this producer and partition on the broker.
    id: u64,
    next_batch: u64,
    queue: VecDeque<(Sequence, HeldRecord)>,
    is_sending: bool,
}

#[derive(Default)]
pub(super) struct ClientState {
    lanes: BTreeMap<Partition, Lane>,
    reports: Vec<DeliveryReport>,
    last_acknowledged: u64,
    missing_topics: BTreeSet<String>,
    /// The open transaction, if the producer is transactional.
    pub(super) ticket: Option<Ticket>,
    pub(super) is_closed: bool,
}

pub(super) struct Client {
    pub(super) access: BrokerAccess,
    pub(super) reports: Arc<Reports>,
    pub(super) state: Mutex<ClientState>,
    meter: Meter,
}

#[derive(Clone)]
struct Batch {
    lane: u64,
    number: u64,
    ticket: Option<Ticket>,
    records: Arc<[Record]>,
}

impl Broker {
    fn produce(&mut self, world: &World, batch: &Batch) -> Result<(), Refusal> {
        if let Some(ticket) = batch.ticket {
            self.coordinator.check_epoch(world, ticket)?;
        }
        if batch.number < self.next_batches.get(&batch.lane).copied().unwrap_or(0) {
            world.on_effect("broker", Fault::RepeatedRequest);
            return Ok(());
        }
        self.admit(world, &batch.records)?;
        match batch.ticket {
            Some(ticket) => {
                self.coordinator.add_partition(ticket, batch.lane);
                self.coordinator.add_records(batch.lane, &batch.records)?;
            }
            None => batch.records.iter().for_each(|it| self.store(world, it)),
        }
        self.next_batches.insert(batch.lane, batch.number + 1);
        Ok(())
    }
}

pub(super) fn to_failure(refusal: Refusal, topic: &str) -> DeliveryFailure {
    let error = match refusal {
        Refusal::TooLarge => SampleError::TooLarge,
        Refusal::MissingTopic => SampleError::UnknownTopic,
        Refusal::Transient => SampleError::NotEnoughReplicas,
        Refusal::Fenced => SampleError::Fenced,
        Refusal::NotInTransaction => SampleError::InvalidTransactionState,
    };
    error.to_failure(topic)
}

impl Client {
    /// Sends a partition's records until none is left, or one is refused.
    async fn send_lane(self: Arc<Self>, partition: Partition) {
        while let Some(batch) = self.next_batch(&partition) {
            let Some(response) = self.send_batch(&batch).await else {
                return;
            };
            let outcome = response.map_err(|refusal| to_failure(refusal, &partition.0));
            let state = &mut *self.state.lock();
            let lane = state.lanes.get_mut(&partition).unwrap();
            for (sequence, held) in lane.queue.drain(..batch.records.len()) {
                if !held.record.id.is_empty() {
                    if sequence.0 < state.last_acknowledged && outcome.is_ok() {
                        let fault = Fault::ReorderedAcknowledgement;
                        self.access.world().on_effect(&self.access.process, fault);
                    }
                    state.last_acknowledged = sequence.0;
                }
                let outcome = outcome.clone();
                state.reports.push(DeliveryReport { sequence, outcome });
            }
            if outcome.is_err() {
                return;
            }
            lane.next_batch += 1;
        }
    }

    fn next_batch(&self, partition: &Partition) -> Option<Batch> {
        let state = &mut *self.state.lock();
        let lane = state.lanes.get_mut(partition)?;
        let size = fastrand::usize(1..=self.access.world().options.batch_size);
        let records = lane.queue.iter().take(size);
        lane.is_sending = !lane.queue.is_empty();
        lane.is_sending.then(|| Batch {
            lane: lane.id,
            number: lane.next_batch,
            ticket: state.ticket,
            records: records.map(|(_, held)| held.record.clone()).collect(),
        })
    }

    /// Returns the broker's response, or `None` if the client is closed first.
    async fn send_batch(&self, batch: &Batch) -> Option<Result<(), Refusal>> {
        let topic = &batch.records[0].topic;
        let mut lookups = self.access.world().options.topic_lookups;
        while !self.state.lock().is_closed {
            let admitted_at = self.access.broker().charge(&batch.records);
            if let Some(time) = admitted_at {
                sleep_until(time).await;
            }
            let batch = batch.clone();
            let request = move |broker: &mut Broker, world: &World| broker.produce(world, &batch);
            match self.access.exchange(request).await {
                None => {}
                Some(Err(Refusal::MissingTopic)) if lookups > 0 => {
                    self.state.lock().missing_topics.insert(topic.clone());
                    lookups -= 1;
                    sleep(LOOKUP_INTERVAL).await;
                    self.state
                        .lock()
                        .missing_topics
                        .retain(|it| it != topic || self.access.broker().is_missing(topic));
                }
                Some(response) => return Some(response),
            }
        }
        None
    }
}

pub(super) struct Producer(pub(super) Arc<Client>);

impl Producer {
    pub(super) fn new(access: &BrokerAccess, reports: Arc<Reports>) -> Self {
        Self(Arc::new(Client {
            access: access.clone(),
            reports,
            state: Mutex::default(),
            meter: Meter::default(),
        }))
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.0.state.lock().is_closed = true;
    }
}

#[async_trait]
impl SinkProducer for Producer {
    fn enqueue(
        &mut self,
        sequence: Sequence,
        record: &OutgoingRecord<'_>,
    ) -> Result<(), SinkError> {
        let (client, world) = (&self.0, self.0.access.world());
        if client.reports.is_finished() || client.meter.events() >= world.options.client_queue {
            return Err(SinkError::Full);
        }
        let held = client.meter.hold(world, record);
        let hash = held.record.key.iter().fold(0, |hash, byte| hash ^ byte);
        let partition = (record.topic.to_owned(), hash % world.options.partitions);
        let mut state = client.state.lock();
        let ticket = state.ticket;
        let lane = state.lanes.entry(partition.clone());
        let lane = lane.or_insert_with(|| Lane {
            id: client.access.broker().new_id(),
            ..Lane::default()
        });
        // A missing topic has no partition yet. It is added when its records are accepted.
        if let Some(ticket) = ticket.filter(|_| !client.access.broker().is_missing(record.topic)) {
            client
                .access
                .broker()
                .coordinator
                .add_partition(ticket, lane.id);
        }
        lane.queue.push_back((sequence, held));
        if !std::mem::replace(&mut lane.is_sending, true) {
            tokio::spawn(Arc::clone(client).send_lane(partition));
        }
        Ok(())
    }

    fn poll(&mut self) {
        for report in self.0.state.lock().reports.drain(..) {
            self.0.reports.put(report);
        }
    }

    fn terminal_failure(&self) -> Option<DeliveryFailure> {
        self.0.reports.terminal_failure()
    }

    fn is_topic_unavailable(&self, topic: &str) -> bool {
        self.0.state.lock().missing_topics.contains(topic)
    }

    async fn size_limit(&self, _: &str) -> Option<usize> {
        let access = &self.0.access;
        let limit = access.exchange(|broker, _| broker.size_limit()).await;
        limit.filter(|_| access.world().options.reveals_size_limit)
    }

    fn probe(&self) -> Option<Arc<dyn SinkProbe>> {
        Some(Arc::new(self.0.access.clone()))
    }
}

#[async_trait]
impl SinkProbe for BrokerAccess {
    async fn check_reachable(&self, timeout: Duration) -> Result<(), Problem> {
        let is_silent = || self.is_down() || self.throttle().is_some();
        if is_silent() {
            sleep(timeout).await;
        }
        match is_silent() {
            true => Err(Problem::new(Cause::BrokerUnavailable, "no broker responds")),
            false => Ok(()),
        }
    }

    fn explain_silence(&self) -> Silence {
        let throttle = self.throttle().filter(|_| !self.is_down());
        throttle.map_or(Silence::Unexplained, Silence::Throttled)
    }

    async fn diagnose_delay(&self, topic: &str, _: Instant, _: Duration) -> Option<Problem> {
        let detail = format!("topic {topic} does not exist; create the topic");
        let is_missing = self.broker().is_missing(topic);
        is_missing.then(|| Problem::new(Cause::DestinationUnavailable, detail))
    }
}
