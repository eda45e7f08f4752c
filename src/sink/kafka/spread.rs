//! Adds clients to a producer while its requests queue for a broker.
//!
//! librdkafka sends one partition per request, on one connection per broker, and a broker answers a
//! connection's requests in turn. With a replicated or distant broker, each busy partition therefore
//! waits for all others. Further clients bring further connections, and `partitions` deals the
//! partitions among them. This module can go once librdkafka combines partitions (its issue 1700).

pub(super) mod extra_client;
pub(super) mod health;
mod paced_client;

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::client::{KafkaClient, KafkaRecord, RecordClient, Rejection};
use super::context::DeliveryContext;
use crate::clock;
use crate::model::{ExponentialBackoff, quantity, scale_interval};
use crate::panics::{describe_task_error, inherit_watch};
use paced_client::PacedClient;
pub(super) use paced_client::{PacingLimits, Release};

/// The number of requests that an idempotent client has in flight on one connection.
const REQUESTS_PER_CONNECTION: usize = 5;

/// The memory of a client without its topics and certificates, and that of its thread, connection and
/// histograms for each broker.
const CLIENT_BYTES: usize = 256 * 1024;
const BROKER_BYTES: usize = 280 * 1024;
/// The memory that each client must leave for the topics, without which it would get few partitions.
const TOPIC_RESERVE_BYTES: usize = 192 * 1024;
/// The unit in which the clients' memory is reported. Each change restarts the window's growth.
const REPORTED_BYTES: usize = 1024 * 1024;

/// The time by which the periods with a queue must exceed those without. The gathered records of a
/// backlog queue briefly even for a broker that keeps up, and a new broker is slow for about two seconds.
const QUEUE_TIME: Duration = Duration::from_secs(3);
/// A broker that acknowledges nothing for longer is unhealthy, which more clients would not cure.
const MAX_SILENCE: Duration = Duration::from_millis(250);

/// The delays between two attempts to add clients.
const FIRST_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(60);

/// The clients that were opened and have reached every leader, or why there are none.
pub(crate) type OpenedClients = Result<Vec<Box<dyn RecordClient>>, String>;

/// The settings for a producer's clients.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SpreadOptions {
    pub(crate) max_clients: usize,
    /// The memory in which each client keeps its own copy of the trusted certificates.
    pub(crate) trust_store_bytes: usize,
    /// Whether clients are added even without a queue. This is for tests.
    pub(crate) is_eager: bool,
}

impl SpreadOptions {
    /// The option, and the property that carries it.
    pub(crate) const MAX_CLIENTS: &str = "outboxd.kafka.max.clients";
    pub(crate) const DEFAULT_MAX_CLIENTS: usize = 32;

    pub(crate) const ONE_CLIENT: Self = Self {
        max_clients: 1,
        trust_store_bytes: 0,
        is_eager: false,
    };

    /// Returns the memory of an extra client without its topics.
    fn client_bytes(self, brokers: usize) -> usize {
        CLIENT_BYTES + brokers.max(1) * BROKER_BYTES + self.trust_store_bytes
    }

    /// Returns the number of clients that a producer may have, with `bytes` for the extra ones.
    fn limit(self, bytes: usize, brokers: usize) -> usize {
        if self.is_eager {
            return self.max_clients;
        }

        let affordable = bytes / (self.client_bytes(brokers) + TOPIC_RESERVE_BYTES);
        self.max_clients.min(1 + affordable)
    }
}

/// A request for further clients.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Demand {
    /// The number of clients that there are, which is also the index of the next one.
    pub(crate) clients: usize,
    pub(crate) limit: usize,
    /// The memory for all extra clients.
    max_bytes: usize,
    options: SpreadOptions,
}

impl Demand {
    /// Returns the demand for a cluster with this many brokers, each of which costs a client memory.
    fn with_brokers(self, brokers: usize) -> Self {
        Self {
            limit: self.options.limit(self.max_bytes, brokers),
            ..self
        }
    }

    fn is_queue(self, busy_partitions: usize) -> bool {
        self.options.is_eager || busy_partitions > REQUESTS_PER_CONNECTION * self.clients
    }

    /// Returns how many further clients would help a broker that leads this many partitions in use.
    fn missing_clients(self, partitions: usize, busy_partitions: usize) -> usize {
        let useful = match self.is_queue(busy_partitions) {
            true if self.options.is_eager => self.limit,
            // The first client keeps no partition.
            true => self.limit.min(partitions + 1),
            false => 0,
        };
        useful.saturating_sub(self.clients)
    }
}

/// A producer's clients besides the first. None is removed before the producer is closed.
pub(super) struct Spread {
    options: SpreadOptions,
    /// The number of clients that the options and the memory share permit.
    limit: usize,
    /// The half of the memory share that is not reserved for events.
    max_bytes: usize,
    /// The part of that half which the topics' copies have not taken.
    max_client_bytes: usize,
    extra_clients: Vec<PacedClient>,
    pacing: PacingLimits,
    queue: QueueTime,
    opening: JoinSet<OpenedClients>,
    delays: ExponentialBackoff,
    next_attempt: Instant,
    has_logged_failure: bool,
}

impl Spread {
    pub(super) fn new(options: SpreadOptions, pacing: PacingLimits) -> Self {
        Self {
            options,
            pacing,
            limit: 1,
            max_bytes: 0,
            max_client_bytes: 0,
            extra_clients: Vec::new(),
            queue: QueueTime::default(),
            opening: JoinSet::new(),
            delays: ExponentialBackoff::new(FIRST_DELAY, MAX_DELAY),
            next_attempt: clock::now(),
            has_logged_failure: false,
        }
    }

    pub(super) fn extra_clients(&self) -> impl Iterator<Item = &dyn RecordClient> {
        self.extra_clients.iter().map(|paced| &*paced.client)
    }

    /// Passes an admitted record to the client with this index. A series must end with [`Self::release`].
    pub(super) fn produce(
        &mut self,
        first: &impl KafkaClient,
        index: usize,
        record: KafkaRecord<'_>,
        is_series: bool,
    ) -> Result<(), Rejection> {
        match index
            .checked_sub(1)
            .and_then(|it| self.extra_clients.get_mut(it))
        {
            Some(client) => client.produce(record, is_series, first.context()),
            None => first.produce(record),
        }
    }

    pub(super) fn holds_records(&self) -> bool {
        self.extra_clients.iter().any(PacedClient::holds_records)
    }

    /// Hands the clients the records that have been held back from them.
    pub(super) fn release(&mut self, extent: Release, context: &DeliveryContext) {
        for client in &mut self.extra_clients {
            client.release(extent, context);
        }
    }

    /// Returns the part of the share that the clients take. None is added before the first call.
    pub(super) fn share_memory(&mut self, bytes: usize, context: &DeliveryContext) -> usize {
        self.max_bytes = bytes / 2;
        self.divide_memory(context)
    }

    /// Leaves the topics the memory that the clients do not need, and returns what both take.
    fn divide_memory(&mut self, context: &DeliveryContext) -> usize {
        let brokers = context.broker_count.load(Ordering::Relaxed);
        let client_bytes = self.extra_clients.len() * self.options.client_bytes(brokers);
        let room = self.max_bytes.saturating_sub(client_bytes);
        let copy_bytes = context.partitions.share_memory(room);

        self.max_client_bytes = self.max_bytes.saturating_sub(copy_bytes);
        self.limit = self.options.limit(self.max_client_bytes, brokers);

        let taken = client_bytes + copy_bytes;
        taken.next_multiple_of(REPORTED_BYTES).min(self.max_bytes)
    }

    /// Call this after each poll, with whether that has brought acknowledgements. Never blocks.
    pub(super) fn after_poll(&mut self, first: &impl KafkaClient, has_acknowledged: bool) {
        if let Some(opened) = self.opening.try_join_next() {
            self.add(opened.unwrap_or_else(|error| Err(describe_task_error(error))));
            // The topics' room must be known before their partitions are dealt.
            self.divide_memory(first.context());
            let partitions = &first.context().partitions;
            partitions.set_extra_clients(self.extra_clients.len());
        }

        if has_acknowledged {
            self.release(Release::Sendable, first.context());
        }
        self.open_if_needed(first, has_acknowledged);
    }

    fn open_if_needed(&mut self, first: &impl KafkaClient, has_acknowledged: bool) {
        let demand = Demand {
            clients: 1 + self.extra_clients.len(),
            limit: self.limit,
            max_bytes: self.max_client_bytes,
            options: self.options,
        };
        if demand.clients >= demand.limit || !self.opening.is_empty() {
            return;
        }

        let now = clock::now();
        let context = first.context();
        let is_queue = demand.is_queue(context.partitions.busy_partitions());
        let has_lasted =
            self.queue.observe(is_queue, has_acknowledged, now) || self.options.is_eager;
        let is_due = has_lasted && has_acknowledged && now >= self.next_attempt;
        if is_due && context.throttles().longest().is_none() {
            self.opening.spawn(first.open_extra_clients(demand));
        }
    }

    fn add(&mut self, opened: OpenedClients) {
        self.queue = QueueTime::default();
        self.next_attempt = clock::now() + scale_interval(self.delays.next_delay());

        match opened {
            Ok(clients) if clients.is_empty() => {}
            Ok(clients) => {
                let pace = |client| PacedClient::new(client, self.pacing);
                self.extra_clients.extend(clients.into_iter().map(pace));
                tracing::info!(
                    "Requests queue for a broker, so the partitions are now spread over {} Kafka clients.",
                    1 + self.extra_clients.len()
                );
            }
            Err(reason) if std::mem::replace(&mut self.has_logged_failure, true) => {
                tracing::debug!("Further Kafka clients still do not work: {reason}.");
            }
            Err(reason) => tracing::info!(
                "Requests queue for a broker, but delivery continues with {}, because further ones \
                 do not work: {reason}. If the brokers limit connections, lower {}.",
                quantity(
                    1 + self.extra_clients.len(),
                    "Kafka client",
                    "Kafka clients"
                ),
                SpreadOptions::MAX_CLIENTS
            ),
        }
    }

    /// Closes the clients, and returns once their connections are closed. Each can take a while.
    pub(super) fn close(&mut self) {
        std::thread::scope(|scope| {
            for PacedClient { mut client, .. } in self.extra_clients.drain(..) {
                client.wait_until_unused();
                // If no thread can be started, the client is dropped here.
                let body = inherit_watch(move || drop(client));
                let _ = std::thread::Builder::new().spawn_scoped(scope, body);
            }
        });
    }
}

/// The recent time for which requests have queued while the brokers kept acknowledging.
#[derive(Default)]
struct QueueTime {
    total: Duration,
    /// The time of the latest poll, and whether it left a queue.
    latest: Option<(Instant, bool)>,
    acknowledged_at: Option<Instant>,
}

impl QueueTime {
    /// Notes the result of a poll, and returns whether the queue has lasted.
    fn observe(&mut self, is_queue: bool, has_acknowledged: bool, now: Instant) -> bool {
        let required = scale_interval(QUEUE_TIME);
        let is_healthy = self
            .acknowledged_at
            .is_some_and(|time| now <= time + MAX_SILENCE);
        if let Some((time, was_queue)) = self.latest.replace((now, is_queue)) {
            let elapsed = now.saturating_duration_since(time);
            self.total = if was_queue && is_healthy {
                required.min(self.total + elapsed)
            } else {
                self.total.saturating_sub(elapsed)
            };
        }

        if has_acknowledged {
            self.acknowledged_at = Some(now);
        }
        self.total >= required
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Repeats periods, each with its milliseconds and whether requests queue during it. Each ends with
    /// an acknowledgement. Returns whether the queue ever lasts.
    fn lasts(pattern: &[(u64, bool)]) -> bool {
        let mut queue = QueueTime::default();
        let mut now = Instant::now();
        pattern.iter().cycle().take(1000).any(|(millis, is_queue)| {
            let has_lasted = queue.observe(*is_queue, true, now);
            now += Duration::from_millis(*millis);
            has_lasted
        })
    }

    #[test]
    fn only_a_healthy_broker_that_is_mostly_behind_has_a_lasting_queue() {
        let warming_up = [[(100, true); 20], [(100, false); 20]].concat();
        for (case, pattern, expected) in [
            ("steady", &[(5, true)][..], true),
            ("polled batches", &[(80, true), (50, false)], true),
            ("keeps up", &[(5, false)], false),
            ("gathered", &[(30, true), (70, false)], false),
            ("warming up", &warming_up, false),
            ("stalling", &[(5, true), (600, true)], false),
        ] {
            assert_eq!(lasts(pattern), expected, "{case}");
        }
    }

    #[test]
    fn clients_are_added_for_the_partitions_of_a_broker_with_a_queue() {
        for (clients, partitions, busy, expected) in [
            (1, 96, 5, 0),
            (1, 96, 6, 7),
            (1, 6, 6, 6),
            (6, 96, 30, 0),
            (6, 96, 31, 2),
        ] {
            let demand = Demand {
                clients,
                limit: 8,
                max_bytes: 0,
                options: SpreadOptions::ONE_CLIENT,
            };
            assert_eq!(demand.missing_clients(partitions, busy), expected);
        }
    }

    #[test]
    fn memory_brokers_and_option_each_limit_the_clients() {
        for (max_clients, mebibytes, trust_store_bytes, brokers, expected) in [
            (32, 32, 0, 2, 32),
            (32, 32, 0, 3, 26),
            (32, 32, 0, 6, 16),
            (32, 32, 1 << 20, 2, 17),
            (32, 8, 0, 2, 9),
            (32, 0, 0, 1, 1),
            (2, 32, 0, 1, 2),
        ] {
            let options = SpreadOptions {
                max_clients,
                trust_store_bytes,
                is_eager: false,
            };
            assert_eq!(options.limit(mebibytes << 20, brokers), expected);
        }
    }
}
