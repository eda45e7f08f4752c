//! librdkafka clients besides a producer's first, which report to the first one's context.
//!
//! A client gets records only after it has reached every leader in use, so that brokers which limit
//! their connections delay nothing.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::DeliveryResult;
use rdkafka::metadata::Metadata;
use rdkafka::producer::{BaseProducer, Producer, ProducerContext, PurgeConfig};
use rdkafka::{ClientContext, Statistics};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::{Demand, OpenedClients};
use crate::panics::inherit_watch;
use crate::sink::DeliveryFailure;
use crate::sink::kafka::access::{KafkaAuth, KafkaClientSettings};
use crate::sink::kafka::client::{KafkaRecord, RecordClient, Rejection};
use crate::sink::kafka::context::DeliveryContext;
use crate::sink::kafka::leaders::reach_leader;
use crate::sink::kafka::partitions::OrderedPartitioner;
use crate::sink::kafka::{KafkaProducer, librdkafka, settings};

/// The threads of all extra clients in the process. Each thread has up to three open files. With
/// these, 64 connectors stay within the limits that the manual gives.
static THREADS: Semaphore = Semaphore::const_new(384);
/// A client's threads besides one for each broker.
const OWN_THREADS: usize = 2;
/// The clients that are opened in addition and then closed. They show that the brokers still have
/// room for the reader and the writer of positions.
const SPARE_CLIENTS: usize = 2;
/// The time for handing a batch to a client, even if this thread is preempted meanwhile. The client would
/// otherwise send a part, and spin for the rest (see `paced_client`). With 1 ms, that doubles a backlog's CPU time.
const MIN_LINGER: Duration = Duration::from_millis(3);
/// The time in which a client must reach one leader. A shutdown can wait for it.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(in crate::sink::kafka) type ExtraProducer = BaseProducer<ExtraContext>;

/// The partitions in use that one broker leads.
struct Leader {
    /// A topic and a partition by which a client can address this broker.
    example: (String, i32),
    partitions: usize,
    busy_partitions: usize,
}

struct ExtraClient {
    producer: Arc<ExtraProducer>,
    _threads: SemaphorePermit<'static>,
}

/// What the clients that are being opened have in common.
struct Opening<'o> {
    first: &'o Weak<KafkaProducer>,
    settings: &'o KafkaClientSettings,
    shared: Arc<DeliveryContext>,
    leaders: Vec<Leader>,
}

/// Opens as many clients as would help, unless one of them fails. Blocks.
pub(in crate::sink::kafka) fn open(
    first: &Weak<KafkaProducer>,
    settings: &KafkaClientSettings,
    demand: Demand,
) -> OpenedClients {
    let Some(producer) = first.upgrade() else {
        return Ok(Vec::new());
    };
    let metadata = producer.client().fetch_metadata(None, TIMEOUT);
    let shared = Arc::clone(producer.context());
    drop(producer);

    // An outage or an election is reported elsewhere.
    let Ok(metadata) = metadata else {
        return Ok(Vec::new());
    };
    let brokers = metadata.brokers().len();
    shared.broker_count.store(brokers, Ordering::Relaxed);
    let demand = demand.with_brokers(brokers);

    let leaders = find_leaders(&metadata, &shared.partitions).unwrap_or_default();
    let missing = |it: &Leader| demand.missing_clients(it.partitions, it.busy_partitions);
    let count = leaders.iter().map(missing).max().unwrap_or_default();

    let threads = u32::try_from(brokers + OWN_THREADS).unwrap_or(u32::MAX);
    let acquire = |_| THREADS.try_acquire_many(threads).ok();
    let mut permits = Vec::from_iter((0..count + SPARE_CLIENTS).map_while(acquire));
    if permits.len() <= SPARE_CLIENTS {
        return Ok(Vec::new());
    }

    let opening = Opening {
        first,
        settings,
        shared,
        leaders,
    };
    let producers = opening.connect_all((demand.clients..).take(permits.len()))?;

    let _spare_permits = permits.split_off(permits.len() - SPARE_CLIENTS);
    let clients = producers.into_iter().zip(permits);
    Ok(Vec::from_iter(clients.map(|(producer, threads)| {
        opening.put_into_use(producer, threads)
    })))
}

/// Returns the leaders of the partitions in use, or `None` if one of those has none.
fn find_leaders(metadata: &Metadata, partitions: &OrderedPartitioner) -> Option<Vec<Leader>> {
    let mut leaders = BTreeMap::new();
    for topic in metadata.topics() {
        for partition in topic.partitions() {
            let Some(in_flight) = partitions.in_flight(topic.name(), partition.id()) else {
                continue;
            };

            let id = u32::try_from(partition.leader()).ok()?;
            let leader = leaders.entry(id).or_insert_with(|| Leader {
                example: (topic.name().to_owned(), partition.id()),
                partitions: 0,
                busy_partitions: 0,
            });
            leader.partitions += 1;
            leader.busy_partitions += usize::from(in_flight > 0);
        }
    }
    Some(leaders.into_values().collect())
}

impl Opening<'_> {
    /// Connects a client for each index, each on a thread of its own.
    fn connect_all(
        &self,
        indexes: impl Iterator<Item = usize>,
    ) -> Result<Vec<ExtraProducer>, String> {
        std::thread::scope(|scope| {
            let spawn = |index| {
                let body = inherit_watch(move || self.connect(index));
                std::thread::Builder::new().spawn_scoped(scope, body)
            };
            let threads = Vec::from_iter(indexes.map(spawn));

            let results = threads.into_iter().map(|thread| {
                let thread = thread.map_err(|error| error.to_string())?;
                let failed = |_| Err("a client's thread has failed".to_owned());
                thread.join().unwrap_or_else(failed)
            });
            results.collect()
        })
    }

    /// Opens a client, and logs in to each leader.
    fn connect(&self, index: usize) -> Result<ExtraProducer, String> {
        let context = ExtraContext {
            shared: Arc::clone(&self.shared),
            auth: self.settings.auth(),
            index,
            is_in_use: AtomicBool::new(false),
        };
        let mut config = self.settings.config.clone();
        settings::require_linger(&mut config, MIN_LINGER);
        let producer = config.create_with_context(context);
        let producer: ExtraProducer = producer.map_err(|error| error.to_string())?;

        // A poll supplies the token, and discards the errors from before the client is in use.
        let serve_events = || producer.poll(Duration::from_millis(1));
        serve_events();
        for leader in &self.leaders {
            if self.first.strong_count() == 0 {
                return Err("the producer was closed".to_owned());
            }

            let (topic, partition) = &leader.example;
            let response = reach_leader(producer.client(), topic, *partition, TIMEOUT);
            response.map_err(|error| {
                format!(
                    "the leader of partition {partition} of topic {topic} did not respond ({error})"
                )
            })?;
        }

        serve_events();
        match producer.client().fatal_error() {
            Some((_, reason)) => Err(reason),
            None => Ok(producer),
        }
    }

    fn put_into_use(
        &self,
        producer: ExtraProducer,
        threads: SemaphorePermit<'static>,
    ) -> Box<dyn RecordClient> {
        let producer = Arc::new(producer);
        producer.context().is_in_use.store(true, Ordering::Relaxed);
        self.shared
            .extra_clients
            .lock()
            .push(Arc::downgrade(&producer));
        Box::new(ExtraClient {
            producer,
            _threads: threads,
        })
    }
}

impl RecordClient for ExtraClient {
    fn produce(&self, record: KafkaRecord<'_>) -> Result<(), Rejection> {
        self.producer.send(record).map_err(|(error, record)| {
            use RDKafkaErrorCode::{UnknownPartition, UnknownTopic};
            if matches!(
                error.rdkafka_error_code(),
                Some(UnknownPartition | UnknownTopic)
            ) {
                // The client takes in the response, although nobody waits for it.
                let client = self.producer.client();
                let _ = client.fetch_metadata(Some(record.topic), Duration::ZERO);
            }
            (error, record.headers)
        })
    }

    fn poll(&self) {
        self.producer.poll(Duration::ZERO);
    }

    fn purge(&self) {
        self.producer
            .purge(PurgeConfig::default().queue().inflight());
    }

    fn wait_until_unused(&mut self) {
        librdkafka::wait_for_last_owner(&self.producer);
    }

    fn fatal_error(&self) -> Option<DeliveryFailure> {
        let (code, reason) = self.producer.client().fatal_error()?;
        Some(DeliveryFailure::from_producer_error(code, &reason))
    }
}

/// Passes an extra client's callbacks on.
pub(in crate::sink::kafka) struct ExtraContext {
    shared: Arc<DeliveryContext>,
    /// The client's own token. Rejections are recorded in the shared context.
    auth: KafkaAuth,
    index: usize,
    /// The problems of a client that is only being tried are not the producer's.
    is_in_use: AtomicBool,
}

impl ExtraContext {
    fn if_in_use(&self) -> Option<&DeliveryContext> {
        let is_in_use = self.is_in_use.load(Ordering::Relaxed);
        is_in_use.then_some(&self.shared)
    }
}

impl ProducerContext for ExtraContext {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, opaque: usize) {
        self.shared.delivery(result, opaque);
    }
}

impl ClientContext for ExtraContext {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(
        &self,
        _: Option<&str>,
    ) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        self.auth.token()
    }

    fn stats(&self, statistics: Statistics) {
        if let Some(shared) = self.if_in_use() {
            shared.on_statistics(self.index, &statistics);
        }
    }

    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        if let Some(shared) = self.if_in_use() {
            shared.log(level, facility, message);
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        match self.if_in_use() {
            Some(shared) => shared.error(error, reason),
            None => tracing::debug!("Extra Kafka client: {error}: {reason}"),
        }
    }
}
