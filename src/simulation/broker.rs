//! The simulated broker, and the network between it and its clients.
//!
//! - `client` imitates librdkafka for the production Kafka producer, which `gathering` watches.
//! - `kafka` answers that client, and `transactions` adds transactions to both.
//! - `queue` and `exchange` are transports for the production queued producer.
//! - `offsets` is the topic with a log's position or state, and `records` has those that cleanup reads.
//! - `meter` shows the oracle what a producer holds.

mod client;
mod exchange;
mod gathering;
mod kafka;
mod meter;
mod offsets;
mod queue;
mod records;
mod transactions;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until};

use super::fault::Fault;
use super::options::{DEAD_LETTER_TOPIC, Sink};
use super::oracle::{EventNumber, Record, tombstone_id};
use super::process::{Peer, Process};
use super::world::{World, delay, millis};
use crate::model;
use crate::sink::queued::QueuedProducer;
use crate::sink::{
    Capabilities, Endpoint, NoTransactions, OffsetTopic, PositionTopic, RecordStore, Reports,
    SinkDriver, SinkError, SinkProducer, TransactionalSink,
};
use gathering::WatchedProducer;
use transactions::Coordinator;

pub(super) use offsets::OffsetRecord;

/// The size of the largest value that a topic accepts at first.
pub(super) const SIZE_LIMIT: usize = 1000;
/// The time for which a client waits for a response that does not come.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(400);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Refusal {
    TooLarge,
    MissingTopic,
    Transient,
    Fenced,
    /// The partition is not part of an open transaction.
    NotInTransaction,
}

type DelayedRequest = Box<dyn Fn(&mut Broker) + Send>;

/// The versions of the Kafka clients' password.
#[derive(Default)]
pub(super) struct Passwords {
    pub(super) in_file: u32,
    pub(super) oldest_accepted: u32,
    pub(super) newest_accepted: u32,
}

impl Passwords {
    fn accepts(&self, version: u32) -> bool {
        (self.oldest_accepted..=self.newest_accepted).contains(&version)
    }
}

#[derive(Default)]
pub(super) struct Broker {
    pub(super) passwords: Passwords,
    /// The number of Kafka clients that have been opened.
    pub(super) clients: usize,
    /// The clients up to this number send nothing to partition 0.
    pub(super) last_stuck_client: usize,
    /// The number of a client that sends nothing at all, or 0.
    pub(super) stuck_client: usize,
    /// The number of a client whose next request is a fatal error, or 0.
    pub(super) failing_client: usize,
    /// The partitions that every topic has gained.
    pub(super) added_partitions: i32,
    /// The time that each request with Kafka's records takes, for no reason that a client can see.
    pub(super) hidden_delay: Option<Duration>,
    pub(super) down_until: Option<Instant>,
    pub(super) offsets_down_until: Option<Instant>,
    /// Whether the offsets topic is reported as missing, until a client tries to create it.
    pub(super) hides_offsets: bool,
    /// Whether the offsets topic can only be read, as with too few in-sync replicas.
    pub(super) rejects_offsets: bool,
    pub(super) throttled_until: Option<Instant>,
    /// The quota for Kafka's records in bytes per second, and the time until which it is used up.
    pub(super) quota: Option<(u32, Instant)>,
    /// The time at which each missing topic is created.
    pub(super) missing_until: BTreeMap<String, Instant>,
    /// The time at which a queue is bound for each key that has none. Only exchanges have bindings.
    pub(super) unbound_until: BTreeMap<Vec<u8>, Instant>,
    /// Whether an exchange's queue refuses the keys that start with `full`.
    pub(super) has_full_queue: bool,
    /// The IDs of the events that it has refused. Each attempt would leave a copy in any other queue.
    pub(super) refused_ids: Vec<String>,
    pub(super) has_raised_limit: bool,
    /// What consumers can read, in order.
    pub(super) stored: Vec<(EventNumber, Record)>,
    pub(super) coordinator: Coordinator,
    pub(super) offset_record: Option<Arc<dyn OffsetRecord>>,
    /// The number of the next batch, for each producer and partition.
    next_batches: BTreeMap<u64, u64>,
    /// Requests that their clients have given up on.
    delayed: BTreeMap<u64, DelayedRequest>,
    last_id: u64,
}

fn is_before(end: Option<Instant>) -> bool {
    end.is_some_and(|end| Instant::now() < end)
}

impl Broker {
    /// Makes all existing Kafka clients stuck for good.
    pub(super) const fn strand_clients(&mut self) {
        self.last_stuck_client = self.clients;
    }

    fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Charges records to the quota, and returns the time at which they may be sent.
    fn charge(&mut self, records: &[Record]) -> Option<Instant> {
        let (rate, used_until) = self.quota.as_mut()?;
        let bytes: usize = records.iter().map(|it| it.value.len()).sum();
        *used_until = Instant::now().max(*used_until) + Duration::from_secs(bytes as u64) / *rate;
        Some(*used_until)
    }

    fn is_missing(&self, topic: &str) -> bool {
        is_before(self.missing_until.get(topic).copied())
    }

    fn serves_offsets(&self, world: &World) -> bool {
        let is_down = is_before(self.offsets_down_until);
        if is_down {
            world.on_effect("broker", Fault::StoreOutage);
        }
        !is_down
    }

    const fn size_limit(&self) -> usize {
        SIZE_LIMIT * if self.has_raised_limit { 100 } else { 1 }
    }

    /// Decides whether a batch for one topic is accepted, which it is as a whole or not at all.
    fn admit(&self, world: &World, batch: &[Record]) -> Result<(), Refusal> {
        let is_too_large = |it: &Record| it.value.len() > self.size_limit();
        let refusal = if self.is_missing(&batch[0].topic) {
            world.on_effect("broker", Fault::MissingTopic);
            Refusal::MissingTopic
        } else if batch.iter().any(|it| !it.id.is_empty() && is_too_large(it)) {
            world.on_effect("broker", Fault::OversizedEvent);
            Refusal::TooLarge
        } else if world.hits("broker", Fault::TransientRejection) {
            return Err(Refusal::Transient);
        } else {
            return Ok(());
        };
        batch.iter().for_each(|it| world.oracle().on_refused(it));
        Err(refusal)
    }

    /// Makes a record visible to consumers.
    fn store(&mut self, world: &World, record: &Record) {
        let number = world.oracle().find(&record.id).unwrap_or(usize::MAX);
        world.record(
            "broker",
            format_args!("stores {number} in {}", record.topic),
        );
        let verdict = world.oracle().on_stored(record);
        (self.stored).extend(world.judge(verdict).map(|number| (number, record.clone())));
    }

    fn receive_delayed(&mut self, id: u64) -> bool {
        let request = self.delayed.remove(&id);
        request.map(|request| request(self)).is_some()
    }
}

/// Copies a record. A position has no ID.
fn copy_record(record: &model::Record<'_>) -> Record {
    let is_dead_letter = record.topic == DEAD_LETTER_TOPIC;
    let name = match is_dead_letter {
        true => "__outboxd.error.event.id",
        false => "id",
    };
    let id = record.headers.iter().find(|it| it.name == name);
    let id = String::from_utf8_lossy(id.and_then(|it| it.value).unwrap_or_default());
    let is_tombstone = record.value.is_none() && !is_dead_letter && !id.is_empty();
    Record {
        topic: record.topic.to_owned(),
        id: if is_tombstone {
            tombstone_id(&id)
        } else {
            id.into()
        },
        key: record.key.unwrap_or_default().to_vec(),
        value: record.value.unwrap_or_default().to_vec(),
        is_dead_letter,
    }
}

/// The broker as one process reaches it.
#[derive(Clone)]
pub(super) struct BrokerAccess {
    pub(super) broker: Arc<Mutex<Broker>>,
    pub(super) process: Arc<Process>,
}

impl BrokerAccess {
    fn broker(&self) -> MutexGuard<'_, Broker> {
        self.broker.lock()
    }

    fn world(&self) -> &Arc<World> {
        &self.process.world
    }

    fn is_down(&self) -> bool {
        is_before(self.broker().down_until) || !self.process.can_reach(Peer::Broker)
    }

    fn throttle(&self) -> Option<String> {
        let is_throttled = is_before(self.broker().throttled_until);
        is_throttled.then(|| "the broker is throttling this client".to_owned())
    }

    /// Sends a request once. Returns `None` if no response arrives, which leaves its effect unknown.
    async fn exchange<T>(
        &self,
        request: impl Fn(&mut Broker, &World) -> T + Send + 'static,
    ) -> Option<T> {
        let (process, world) = (&self.process, self.world());
        let latency = || millis(1..=world.options.broker_latency);
        process.pass_message().await;
        sleep(latency()).await;
        let response = if self.is_down() {
            world.on_effect(process, Fault::BrokerOutage);
            sleep(REQUEST_TIMEOUT).await;
            None
        } else if world.hits(process, Fault::LostRequest) {
            None
        } else if world.hits(process, Fault::DelayedRequest) {
            self.delay(request);
            None
        } else {
            let response = self.handle(request);
            (!world.hits(process, Fault::LostAcknowledgement)).then_some(response)
        };
        let throttled_until = self.broker().throttled_until;
        match throttled_until {
            _ if response.is_none() => sleep(REQUEST_TIMEOUT).await,
            Some(end) if is_before(throttled_until) => {
                world.on_effect(process, Fault::Throttling);
                sleep_until(end).await;
            }
            _ if world.hits(process, Fault::DelayedAcknowledgement) => sleep(delay()).await,
            _ => sleep(latency()).await,
        }
        process.pass_message().await;
        response
    }

    fn handle<T>(&self, request: impl Fn(&mut Broker, &World) -> T) -> T {
        let mut broker = self.broker();
        let earlier_count = broker.stored.len();
        let response = request(&mut broker, self.world());
        // With transactions, a former reader is fenced.
        if self.world().options.sink != Sink::ExactlyOnce {
            let process = self.process.to_string();
            for (_, record) in &broker.stored[earlier_count..] {
                self.world().oracle().on_sent_by(&process, record);
            }
        }

        // A delayed request does the most harm between two others, which a timer would rarely hit.
        let oldest = broker.delayed.keys().next().copied();
        if oldest.is_some_and(|id| fastrand::u8(..3) == 0 && broker.receive_delayed(id)) {
            self.world().on_effect("broker", Fault::ReorderedRequest);
        }
        response
    }

    fn delay<T>(&self, request: impl Fn(&mut Broker, &World) -> T + Send + 'static) {
        let (access, world) = (self.clone(), Arc::clone(self.world()));
        let id = self.broker().new_id();
        let request = move |broker: &mut Broker| drop(request(broker, &world));
        self.broker().delayed.insert(id, Box::new(request));
        tokio::spawn(async move {
            sleep(REQUEST_TIMEOUT + delay()).await;
            access.broker().receive_delayed(id);
        });
    }
}

impl fmt::Debug for BrokerAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the broker of {}", self.process)
    }
}

impl SinkDriver for BrokerAccess {
    fn capabilities(&self) -> &'static Capabilities {
        const CAPABILITIES: Capabilities = Capabilities::basic("the simulated broker");
        &CAPABILITIES
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint {
            description: self.capabilities().name.to_owned(),
            ..Endpoint::default()
        }
    }

    fn signature(&self) -> String {
        "simulated".to_owned()
    }

    fn open(&self, reports: Arc<Reports>) -> Result<Box<dyn SinkProducer>, SinkError> {
        Ok(match self.world().options.sink {
            Sink::Kafka | Sink::ExactlyOnce => Box::new(WatchedProducer::new(self, reports)),
            Sink::Queued if self.world().options.has_exchanges => {
                let (transport, runtime) = (exchange::Exchange::new(self), Handle::current());
                Box::new(QueuedProducer::on_runtime(transport, reports, runtime))
            }
            Sink::Queued => {
                let (transport, runtime) = (queue::Queue::new(self), Handle::current());
                Box::new(QueuedProducer::on_runtime(transport, reports, runtime))
            }
        })
    }

    fn offset_topic(&self, topic: PositionTopic) -> Option<Arc<dyn OffsetTopic>> {
        Some(Arc::new(offsets::Offsets {
            records: self.broker().offset_record.clone()?,
            broker: self.clone(),
            key: topic.key,
        }))
    }

    fn records(&self) -> Result<&dyn RecordStore, &'static str> {
        Ok(self)
    }

    fn transactions(&self) -> Result<&dyn TransactionalSink, NoTransactions> {
        Ok(self)
    }
}
