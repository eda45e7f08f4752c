//! The connector and the peers of one run.

use std::io::Write;
use std::sync::LazyLock;
use std::time::Duration;

use crate::config::{self, Environment, OnFatal, PoisonPolicy, PostgresSettings};
use crate::model::TopicName;
use crate::sink::TransactionOptions;
use crate::source::poll::{Instances, OnRefusal};

pub(super) const DEAD_LETTER_TOPIC: &str = "dead";
/// The time after which the database ends the session of a silent instance.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(6);
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

const SETTINGS: &str = "
connector.class=io.debezium.connector.postgresql.PostgresConnector
name=simulated
database.hostname=unused
database.user=relay
database.dbname=claims
topic.prefix=simulated
table.include.list=public.outbox
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
transforms.outbox.route.topic.replacement=${routedByValue}
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
extended.headers.enabled=false
outboxd.sink.type=null
";

static WAL: LazyLock<PostgresSettings> =
    LazyLock::new(|| load("slot.name=claims\npublication.name=claims_pub"));
static POLLING: LazyLock<PostgresSettings> =
    LazyLock::new(|| load("outboxd.source.mode=poll\noutboxd.poll.interval.ms=1000"));

fn load(source: &str) -> PostgresSettings {
    let mut file = tempfile::NamedTempFile::with_suffix(".properties").unwrap();
    writeln!(file, "{SETTINGS}{source}").unwrap();
    let loaded = config::load_connector(file.path(), None, &[], &Environment::default());
    loaded.unwrap().config.into_postgres().unwrap()
}

/// Loads the files now, so that this takes nothing from a seeded generator later.
pub(super) fn preload() {
    LazyLock::force(&WAL);
    LazyLock::force(&POLLING);
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Wal,
    Changes,
    Table(Instances),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sink {
    /// An idempotent producer.
    Kafka,
    /// A transactional producer.
    ExactlyOnce,
    /// The queued producer, over a broker that stores whatever it receives.
    Queued,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Options {
    pub(super) source: Source,
    pub(super) sink: Sink,
    /// Whether the queued producer's broker behaves like RabbitMQ.
    pub(super) has_exchanges: bool,
    /// Whether a change log's position is in the broker's offsets topic.
    pub(super) has_offsets_topic: bool,
    /// Whether a change log's connector starts with a snapshot.
    pub(super) has_snapshot: bool,
    pub(super) replicas: usize,
    pub(super) has_dead_letters: bool,
    pub(super) exits_on_fatal: bool,
    pub(super) on_refusal: OnRefusal,
    pub(super) max_attempts: i32,
    pub(super) max_events: usize,
    pub(super) max_bytes: usize,
    pub(super) has_uuids: bool,
    pub(super) partitions: u8,
    /// The number of records in one request, and in one read of a change log.
    pub(super) batch_size: usize,
    /// The number of records at which the Kafka client's queue is full.
    pub(super) client_queue: usize,
    /// Whether the client can find out a topic's size limit.
    pub(super) reveals_size_limit: bool,
    /// The number of times that the Kafka client looks for a missing topic before its records fail.
    pub(super) topic_lookups: u32,
    /// The longest time that a message to or from the broker takes without a fault, in milliseconds.
    pub(super) broker_latency: u64,
    pub(super) commit_interval: Duration,
}

impl Options {
    pub(super) const fn new(source: Source, sink: Sink) -> Self {
        Self {
            source,
            sink,
            has_exchanges: false,
            has_offsets_topic: false,
            has_snapshot: false,
            replicas: 1,
            has_dead_letters: false,
            exits_on_fatal: false,
            on_refusal: OnRefusal::Hold,
            max_attempts: 3,
            max_events: 64,
            max_bytes: 1 << 20,
            has_uuids: true,
            partitions: 3,
            batch_size: 8,
            client_queue: 1000,
            reveals_size_limit: true,
            topic_lookups: 12,
            broker_latency: 3,
            commit_interval: Duration::ZERO,
        }
    }

    pub(super) const fn is_polled(&self) -> bool {
        matches!(self.source, Source::Table(_))
    }

    /// Returns the connector's settings, apart from its sink.
    pub(super) fn settings(&self) -> PostgresSettings {
        let mut config = PostgresSettings::clone(if self.is_polled() { &POLLING } else { &WAL });
        if let (Some(polling), Source::Table(instances)) = (&mut config.polling, self.source) {
            (polling.instances, polling.on_refusal) = (instances, self.on_refusal);
            polling.queue.max_attempts = self.max_attempts;
        }
        config.delivery.max_queue_size = self.max_events;
        config.delivery.max_queue_bytes = self.max_bytes;
        config.delivery.shutdown_timeout = SHUTDOWN_TIMEOUT;
        if self.has_dead_letters {
            config.poison = PoisonPolicy::DeadLetter(TopicName::new(DEAD_LETTER_TOPIC).unwrap());
        }
        if self.exits_on_fatal {
            config.on_fatal = OnFatal::Exit;
        }
        config.transactions = (self.sink == Sink::ExactlyOnce).then(|| TransactionOptions {
            timeout: SESSION_TIMEOUT,
            may_fall_back: false,
            commit_interval: self.commit_interval,
            ..TransactionOptions::new(config.name.clone())
        });
        config
    }
}
