//! The connector and the peers of one run.

use std::io::Write;
use std::sync::LazyLock;
use std::time::Duration;

use crate::config::{self, Environment, OnFatal, PoisonPolicy, PostgresSettings};
use crate::model::{TableSelection, TopicName};
use crate::sink::TransactionOptions;
use crate::source::poll::{Instances, OnRefusal};
use crate::source::postgres::{PublicationAutocreate, SnapshotMode};

pub(super) const DEAD_LETTER_TOPIC: &str = "dead";
/// The time after which the database ends the session of a silent instance.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(6);
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// A batch has about four transactions of a busy database.
pub(super) const BATCH_BYTES: u64 = 1 << 18;
pub(super) const TABLE_COUNT: usize = 2;
pub(super) const CLEANUP_DELAY: Duration = Duration::from_secs(3);

const SETTINGS: &str = "
connector.class=io.debezium.connector.postgresql.PostgresConnector
name=simulated
database.hostname=unused
database.user=relay
database.dbname=claims
topic.prefix=simulated
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
extended.headers.enabled=false
outboxd.sink.type=null
";

const ROUTER: &str = "
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
transforms.outbox.route.topic.replacement=${routedByValue}
";

/// Transforms that give every record of a change the router's topic, key, value and `id` header.
const CHANGES: &str = "
outboxd.debezium.version=3.6
message.key.columns=public.outbox:id,aggregatetype,aggregateid;public.events:id,aggregatetype,aggregateid
transforms=unwrap,id,topic,key,value
transforms.unwrap.type=io.debezium.transforms.ExtractNewRecordState
transforms.unwrap.delete.tombstone.handling.mode=rewrite-with-tombstone
transforms.id.type=org.apache.kafka.connect.transforms.HeaderFrom$Key
transforms.id.fields=id
transforms.id.headers=id
transforms.id.operation=copy
transforms.topic.type=io.confluent.connect.transforms.ExtractTopic$Key
transforms.topic.field=aggregatetype
transforms.key.type=org.apache.kafka.connect.transforms.ExtractField$Key
transforms.key.field=aggregateid
transforms.value.type=org.apache.kafka.connect.transforms.ExtractField$Value
transforms.value.field=payload
";

/// The WAL's settings without and with the router, for each [`Listing`].
static WAL: LazyLock<[[PostgresSettings; 3]; 2]> = LazyLock::new(|| {
    let names = "slot.name=claims\npublication.name=claims_pub";
    let lists = [
        "public.outbox,public.events",
        "public.outbox",
        "public.outbx",
    ];
    [CHANGES, ROUTER].map(|transforms| {
        lists.map(|list| load(transforms, &format!("{names}\ntable.include.list={list}")))
    })
});
static POLLING: LazyLock<PostgresSettings> = LazyLock::new(|| {
    load(
        ROUTER,
        "outboxd.source.mode=poll\noutboxd.poll.interval.ms=1000\ntable.include.list=public.outbox",
    )
});

fn load(transforms: &str, source: &str) -> PostgresSettings {
    let mut file = tempfile::NamedTempFile::with_suffix(".properties").unwrap();
    writeln!(file, "{SETTINGS}{transforms}{source}").unwrap();
    let loaded = config::load_connector(file.path(), None, &[], &Environment::default());
    loaded.unwrap().config.into_postgres().unwrap()
}

/// Loads the files now, so that this takes nothing from a seeded generator later.
pub(super) fn preload() {
    LazyLock::force(&WAL);
    LazyLock::force(&POLLING);
}

/// The tables that the connector's file lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Listing {
    Both,
    First,
    /// A misspelt name.
    Neither,
}

impl Listing {
    pub(super) fn includes(self, table: usize) -> bool {
        self == Self::Both || self == Self::First && table == 0
    }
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
    /// Without the router, the WAL's connector also sends updates and deletes.
    pub(super) has_router: bool,
    /// Whether the queued producer's broker behaves like RabbitMQ.
    pub(super) has_exchanges: bool,
    /// Whether a change log's position is in the broker's offsets topic, or the WAL's file names one.
    pub(super) has_offsets_topic: bool,
    /// Whether the role has the publication from `setup` for its state.
    pub(super) has_empty_publication: bool,
    /// Whether the role owns the connector's publication at first.
    pub(super) owns_publication: bool,
    /// Whether a log's connector sends the rows from before it had a position (`snapshot.mode`).
    pub(super) has_snapshot: bool,
    /// Whether a change log's connector takes a snapshot instead of stopping at a gap.
    pub(super) accepts_gaps: bool,
    /// Whether the slot and the publication exist before the first start.
    pub(super) has_slot: bool,
    pub(super) publishes_all_tables: bool,
    /// Whether most of the WAL is other tables', so that a backlog is read in batches.
    pub(super) is_busy: bool,
    /// The number of tables at first. On the WAL, the application creates any other when it needs it.
    pub(super) tables: usize,
    /// The tables that the file lists at first.
    pub(super) listing: Listing,
    /// Whether outboxd deletes delivered rows: cleanup on the WAL, or a polled table's retention.
    pub(super) deletes_rows: bool,
    /// Whether a polled table's key is its UUID, instead of a number.
    pub(super) has_uuid_key: bool,
    pub(super) replicas: usize,
    pub(super) has_dead_letters: bool,
    pub(super) exits_on_fatal: bool,
    pub(super) on_refusal: OnRefusal,
    pub(super) max_attempts: i32,
    pub(super) max_events: usize,
    pub(super) max_bytes: usize,
    /// Whether `max_events` is a default, which can grow, rather than the user's choice.
    pub(super) has_default_window: bool,
    pub(super) has_uuids: bool,
    pub(super) partitions: u8,
    /// The number of clients that a Kafka producer opens as soon as it can.
    pub(super) max_clients: usize,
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
            has_router: true,
            has_exchanges: false,
            has_offsets_topic: false,
            has_empty_publication: false,
            owns_publication: true,
            has_snapshot: false,
            accepts_gaps: false,
            has_slot: true,
            publishes_all_tables: false,
            is_busy: false,
            tables: 1,
            listing: Listing::Both,
            deletes_rows: false,
            has_uuid_key: false,
            replicas: 1,
            has_dead_letters: false,
            exits_on_fatal: false,
            on_refusal: OnRefusal::Hold,
            max_attempts: 3,
            max_events: 64,
            max_bytes: 1 << 20,
            has_default_window: false,
            has_uuids: true,
            partitions: 3,
            max_clients: 1,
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

    pub(super) fn can_grow_window(&self) -> bool {
        self.has_default_window && self.sink == Sink::Kafka && !self.is_polled()
    }

    /// Returns whether the connector would publish the second table once that is created.
    pub(super) fn can_add_outbox(&self) -> bool {
        let is_table_awaited = self.tables == 1 && self.listing == Listing::Both;
        self.source == Source::Wal && is_table_awaited && !self.publishes_all_tables
    }

    /// Returns whether the WAL's role can do without owning the publication. The application has then
    /// created that for all its outboxes.
    pub(super) fn has_second_store(&self) -> bool {
        self.source == Source::Wal && (self.has_offsets_topic || self.has_empty_publication)
    }

    pub(super) fn has_cleanup(&self) -> bool {
        self.source == Source::Wal && self.deletes_rows
    }

    fn wal_settings(&self, listing: Listing) -> &'static PostgresSettings {
        &WAL[usize::from(self.has_router)][listing as usize]
    }

    pub(super) fn selection(&self, listing: Listing) -> TableSelection {
        self.wal_settings(listing).source.tables.clone()
    }

    /// Returns the connector's settings, apart from its sink.
    pub(super) fn settings(&self) -> PostgresSettings {
        let mut config = PostgresSettings::clone(if self.is_polled() {
            &*POLLING
        } else {
            self.wal_settings(self.listing)
        });
        if let (Some(polling), Source::Table(instances)) = (&mut config.polling, self.source) {
            (polling.instances, polling.on_refusal) = (instances, self.on_refusal);
            polling.queue.max_attempts = self.max_attempts;
        }

        config.source.tables = self.selection(self.listing);
        config.source.batch_bytes = BATCH_BYTES;
        if !self.has_snapshot {
            config.source.snapshot = SnapshotMode::NoData;
        }
        config.source.autocreate = if self.has_second_store() {
            PublicationAutocreate::Disabled
        } else if self.publishes_all_tables {
            PublicationAutocreate::AllTables
        } else {
            PublicationAutocreate::Filtered
        };
        config.names_offsets_topic = self.has_offsets_topic;
        config.capture.cleanup_after = self.has_cleanup().then_some(CLEANUP_DELAY);

        config.delivery.max_queue_size = self.max_events;
        config.delivery.max_queue_bytes = self.max_bytes;
        config.can_grow_window = self.can_grow_window();
        config.delivery.shutdown_timeout = SHUTDOWN_TIMEOUT;
        if self.has_dead_letters {
            config.poison = PoisonPolicy::DeadLetter(TopicName::new(DEAD_LETTER_TOPIC).unwrap());
        }
        if self.exits_on_fatal {
            config.on_fatal = OnFatal::Exit;
        }
        config.transactions = (self.sink == Sink::ExactlyOnce).then(|| TransactionOptions {
            timeout: SESSION_TIMEOUT,
            commit_interval: self.commit_interval,
            ..TransactionOptions::new(config.name.clone())
        });
        config
    }
}
