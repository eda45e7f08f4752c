//! The settings that a connector has whatever its source.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::{
    ConfigFinding, ContextHeaders, DeliveryOptions, Heartbeat, Http, Log, OffsetStore, OnFatal,
    PoisonPolicy,
};
use crate::model::finding::{Finding, Severity};
use crate::model::{
    AvroConverter, AvroConverters, ChangeOptions, GapAuditOptions, SnapshotNarrowing,
    SubmittedConfig,
};
use crate::sink::{SinkDriver, TransactionOptions};
use crate::spelling::Spelling;
use crate::{convert, router};

/// The settings shared by connectors of every source.
#[derive(Clone)]
pub(crate) struct Settings {
    /// The connector's name (`name`). Defaults to the file name without its extension.
    pub(crate) name: String,
    /// The connector's file, used in suggested commands.
    pub(crate) file: PathBuf,
    /// The Connect worker file, if any, used in suggested commands.
    pub(crate) worker: Option<PathBuf>,
    /// The event router's settings.
    pub(crate) router: router::RouterSettings,
    /// The settings for the records of changes that no event router handles.
    pub(crate) changes: Arc<ChangeOptions>,
    /// The warning about a missing version, if the replaced Debezium evidently sent other records for
    /// a delete.
    pub(crate) changed_deletes: Option<Arc<ConfigFinding>>,
    /// The warnings about what the replaced Debezium is only guessed to have sent.
    pub(crate) guesses: Arc<[ConfigFinding]>,
    /// The settings of the automatic audits of a log's gaps.
    pub(crate) gap_audit: GapAuditOptions,
    /// Debezium's options that narrow a snapshot.
    pub(crate) snapshot_narrowing: Arc<SnapshotNarrowing>,
    /// The transforms applied before and after the router.
    pub(crate) transforms: Arc<router::TransformChain>,
    /// The settings for expanding JSON payloads, if enabled (`table.expand.json.payload`).
    pub(crate) expansion: Option<convert::Expansion>,
    /// The settings for decoding logical decoding messages into event fields
    /// (`DecodeLogicalDecodingMessageContent`).
    pub(crate) decoding: convert::Expansion,
    /// The converters that serialise records. For a key or value in [`Self::avro`], the converter
    /// only selects the column metadata and schema options.
    pub(crate) convert: convert::Options,
    /// The Avro converters of the key and the value.
    pub(crate) avro: AvroConverters,
    /// The values of Debezium's context headers, or `None` to omit them
    /// (`extended.headers.enabled`).
    pub(crate) context_headers: Option<ContextHeaders>,
    /// The logical name of the source (`topic.prefix`).
    pub(crate) topic_prefix: String,
    /// The destination of records.
    pub(crate) sink: Arc<dyn SinkDriver>,
    /// The settings for transactions, if events are to be delivered exactly once.
    pub(crate) transactions: Option<TransactionOptions>,
    /// The limits on events in flight.
    pub(crate) delivery: DeliveryOptions,
    /// Whether more events than [`DeliveryOptions::max_queue_size`] may be in flight while the
    /// broker needs them.
    pub(crate) can_grow_window: bool,
    /// The action taken on a failure that needs manual intervention (`outboxd.on.fatal`; rule R9).
    pub(crate) on_fatal: OnFatal,
    /// Whether headers with a null value are sent. Debezium Server omits them
    /// (`KafkaChangeConsumer`).
    pub(crate) null_headers: bool,
    /// Whether events with a null value are sent. Debezium Server's Event Hubs sink omits them
    /// (`EventHubsChangeConsumer`).
    pub(crate) null_values: bool,
    /// Whether records carry their event's WAL position in headers (`outboxd.position.headers`).
    pub(crate) position_headers: bool,
    /// The heartbeat settings, or `None` if heartbeats are disabled (`heartbeat.interval.ms`).
    pub(crate) heartbeat: Option<Heartbeat>,
    /// The policy for poison events.
    pub(crate) poison: PoisonPolicy,
    /// The log level and format.
    pub(crate) log: Log,
    /// The location of Debezium's offsets, which `outboxd adopt` and exactly-once delivery use.
    pub(crate) offsets: OffsetStore,
    /// The store that a connector's own `offsets.storage.topic` overrides, or else the same one.
    pub(crate) worker_offsets: OffsetStore,
    /// Whether [`Self::offsets`] is a topic that the user has named, rather than the default.
    pub(crate) names_offsets_topic: bool,
    /// The access to the offsets topic of the worker that runs this connector, if it is registered.
    pub(crate) worker_client: Option<WorkerClient>,
    /// The connector whose slot this one may take, because its worker has deleted that one.
    pub(crate) predecessor: Option<crate::model::ConnectorIdentity>,
    /// The metrics and health listener, or `None` with `outboxd.http.port=off`.
    pub(crate) http: Option<Http>,
    /// The connector's configured keys and values, as reported by the running process. Values that
    /// may contain secrets are replaced with `[hidden]`.
    pub(crate) settings: BTreeMap<String, String>,
    /// The options as the connector's file states them, including secrets.
    pub(crate) written: SubmittedConfig,
    /// The way in which advice must name the connector's options.
    pub(crate) spelling: Spelling,
}

/// A worker's own Kafka client. A registered connector may use it for the worker's offsets topic only.
#[derive(Clone)]
pub(crate) struct WorkerClient {
    pub(crate) offsets_topic: String,
    pub(crate) driver: Arc<dyn SinkDriver>,
}

impl Settings {
    /// Returns the errors for a start that is certainly the first. After a later one, consumers have
    /// outboxd's records already, and the missing options would change those again.
    pub(crate) fn refuse_guesses(&self) -> Vec<Finding> {
        let refuse = |guess: &ConfigFinding| {
            let warning = guess.to_warning();
            Finding {
                severity: Severity::Error,
                what: format!(
                    "{} A first start does not guess what Debezium has sent.",
                    warning.what
                ),
                ..warning
            }
        };
        self.guesses.iter().map(refuse).collect()
    }

    /// Returns the client for an offsets topic at the sink's brokers. As in Kafka Connect, the
    /// producer's principal needs no access to the worker's topic.
    pub(crate) fn offsets_client(&self, topic: &str) -> &dyn SinkDriver {
        // A worker's login also reads the topics that the worker had before.
        let topics = [topic, self.offsets.position_topic()];
        match &self.worker_client {
            Some(worker)
                if topics.contains(&worker.offsets_topic.as_str()) && self.sends_to(worker) =>
            {
                &*worker.driver
            }
            _ => &*self.sink,
        }
    }

    /// Returns settings for reading a former offsets topic with the login of the present one.
    pub(crate) fn with_former_offsets_topic(&self, topic: String) -> Self {
        let mut former = self.clone();
        if let Some(worker) = &mut former.worker_client
            && worker.offsets_topic == self.offsets.position_topic()
        {
            worker.offsets_topic.clone_from(&topic);
        }
        former.offsets = OffsetStore::Topic(topic);
        former
    }

    /// Returns settings for reading the worker's offsets topic, if that is not at the sink's brokers.
    pub(crate) fn at_other_worker_brokers(&self) -> Option<Self> {
        let worker = self
            .worker_client
            .as_ref()
            .filter(|worker| !self.sends_to(worker))?;
        Some(Self {
            sink: Arc::clone(&worker.driver),
            offsets: OffsetStore::Topic(worker.offsets_topic.clone()),
            ..self.clone()
        })
    }

    fn sends_to(&self, worker: &WorkerClient) -> bool {
        worker.driver.signature() == self.sink.signature()
    }

    /// Returns whether the connector's configuration sets this key to a non-blank value.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        let value = self.settings.get(key);
        value.is_some_and(|value| !value.trim().is_empty())
    }

    /// Returns the connector's key in Kafka Connect's offsets topic. Debezium's `field` is `server`.
    pub(crate) fn offset_key(&self, field: &str) -> String {
        serde_json::json!([self.name, { field: self.topic_prefix }]).to_string()
    }

    /// Returns how long the transaction of a killed instance can hide records from readers.
    pub(crate) fn open_transaction_time(&self) -> Duration {
        let transactions = self.transactions.as_ref();
        transactions.map_or(Duration::ZERO, |it| it.timeout)
    }

    /// Returns a one-line description of the sink and its topics.
    pub(crate) fn destination(&self) -> String {
        let pattern = if self.transforms.has_router() {
            self.router.topic_pattern()
        } else {
            format!("{}.SCHEMA.TABLE", self.topic_prefix)
        };
        let topics = self.transforms.describe_topics(&pattern);
        format!("{}, {topics}", self.sink)
    }

    /// Returns a one-line description of the converters in use.
    pub(crate) fn converters(&self) -> String {
        let convert::Options {
            key, value, header, ..
        } = &self.convert;
        let describe = |converter, avro: Option<&AvroConverter>| match avro {
            None => format!("{converter}"),
            Some(avro) if avro.is_delegate => format!("BinaryDataConverter (delegate: {avro})"),
            Some(avro) => avro.to_string(),
        };
        let key = describe(key, self.avro.key.as_deref());
        let value = describe(value, self.avro.value.as_deref());
        format!("key: {key}; value: {value}; headers: {header}")
    }
}
