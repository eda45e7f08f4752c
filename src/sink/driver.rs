//! The interface through which the rest of outboxd uses a sink.
//!
//! Callers ask what a sink can do, never which it is. Every optional method defaults to "cannot",
//! so a new sink is refused where it lacks a feature instead of being skipped silently.

use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;

use super::{
    OffsetTopic, PositionTopic, RecordStore, Reports, SinkError, SinkProducer, TransactionalSink,
};
use crate::model::finding::Finding;
use crate::model::{Naming, Record, TopicName, advice};
use crate::token::Tokens;

/// The timeout for each request of [`SinkDriver::check`].
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// A configured sink. It has no connection, so it can be shared and can outlive its producers.
///
/// An implementation must guarantee the following:
///
/// - **Producers are independent.** The relay recovers from a failure by opening another producer,
///   so [`open`](Self::open) can be called any number of times, and a new producer must not inherit
///   the records or the failure of an earlier one.
/// - **The signature is stable.** The same brokers give the same [`signature`](Self::signature) in
///   every run and every release, because it is part of the connector's stored identity.
/// - **Inspection changes nothing.** [`check`](Self::check), [`preview`](Self::preview) and the
///   methods about sizes deliver no record and create no destination, because commands call them
///   beside a running connector.
/// - **The capabilities are true.** A configuration is validated against them alone, before any
///   optional method is called.
/// - **No text contains a secret,** or an event's payload, key or headers. Endpoints, findings and
///   errors are logged. Only a preview shows an event's content.
#[async_trait]
pub(crate) trait SinkDriver: Any + fmt::Debug + Send + Sync {
    /// Returns what every sink of this type can do.
    fn capabilities(&self) -> &'static Capabilities;

    /// Returns where the records go, for logs, traces and runbooks.
    fn endpoint(&self) -> Endpoint;

    /// Returns the values and tags for runbooks that the endpoint does not give.
    fn runbook_variables(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// Returns a text that identifies the brokers. Its digest is stored, so it must not change.
    fn signature(&self) -> String;

    /// Returns the brokers' own identifier, which is the same at all of their addresses, if they have
    /// one and respond within a few seconds.
    async fn cluster_id(&self) -> Option<String> {
        None
    }

    /// Opens a producer, which adds its delivery reports to `reports`.
    ///
    /// # Errors
    /// Fails if the settings are invalid. An unavailable broker is not an error, because the
    /// producer keeps trying to connect.
    fn open(&self, reports: Arc<Reports>) -> Result<Box<dyn SinkProducer>, SinkError>;

    /// Waits until a producer can be opened.
    ///
    /// # Errors
    /// Fails if that requires an access token, and none can be obtained.
    async fn ready(&self) -> Result<(), SinkError> {
        Ok(())
    }

    /// Returns a replacement for this driver that suits heartbeats, which nobody needs to receive.
    fn for_heartbeats(&self) -> Option<Arc<dyn SinkDriver>> {
        None
    }

    /// Returns the source of access tokens, if any.
    fn tokens(&self) -> Option<&Tokens> {
        None
    }

    /// Returns the findings for `outboxd check`. Sends and creates nothing.
    ///
    /// The scope is known only once the database has been checked. A driver can contact its brokers
    /// meanwhile, so that two timeouts do not add up.
    async fn check(&self, _scope: BoxFuture<'_, CheckScope>) -> Vec<Finding> {
        Vec::new()
    }

    /// Returns a replacement for this driver whose batches have at most `max_bytes`, unless they
    /// are that small already. A larger record is sent alone.
    fn with_smaller_batches(&self, _max_bytes: usize) -> Option<Arc<dyn SinkDriver>> {
        None
    }

    /// Returns the size above which the settings allow no record, whatever its destination.
    fn configured_size_limit(&self) -> Option<usize> {
        None
    }

    /// Returns the size limit of a destination's records, if it can be read without a producer.
    async fn size_limit(&self, _destination: &str) -> Option<usize> {
        None
    }

    /// Returns the record's size, the limit that it exceeds, and how to raise that limit. Returns
    /// `None` if the record may fit, or if the sink's own rejection says all that.
    fn explain_size(&self, _: &Record<'_>, _: DestinationLimit) -> Option<String> {
        None
    }

    /// Returns the message that a record becomes, or why it cannot become one. Returns `None` if the
    /// broker stores records as they are.
    fn preview(&self, _: &Record<'_>) -> Option<Result<super::MessagePreview, String>> {
        None
    }

    /// Returns access to delivered records, or a clause that says why they cannot be read back.
    fn records(&self) -> Result<&dyn RecordStore, &'static str> {
        Err("it does not store records")
    }

    /// Returns the record in which a connector can store its position, if the broker has one. This
    /// makes no connection.
    fn offset_topic(&self, _topic: PositionTopic) -> Option<Arc<dyn OffsetTopic>> {
        None
    }

    /// Returns the transactions that exactly-once delivery needs.
    fn transactions(&self) -> Result<&dyn TransactionalSink, NoTransactions> {
        Err(NoTransactions {
            reason: "the sink has no transactions",
            fix: "set outboxd.sink.type=kafka",
        })
    }
}

/// Describes the destination for log messages.
impl fmt::Display for dyn SinkDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.endpoint().description)
    }
}

/// What every sink of one type does, whatever its options. The rest of a configuration can
/// therefore be validated even if those options are invalid.
#[derive(Debug)]
pub(crate) struct Capabilities {
    /// The broker's name in messages.
    pub(crate) name: &'static str,
    /// The rules for the names of destinations.
    pub(crate) naming: Naming,
    /// Whether records go to queues or topics, which `check` can inspect.
    pub(crate) has_destinations: bool,
    /// Whether [`SinkDriver::records`] succeeds.
    pub(crate) stores_records: bool,
    /// Whether more records in flight make the requests larger, and so raise the rate.
    pub(crate) gains_from_larger_window: bool,
    /// Tells whether the sink treats two header names as the same header.
    pub(crate) is_same_header: fn(&str, &str) -> bool,
    /// Whether the broker can drop a message whose ID it has already seen.
    pub(crate) deduplicates_by_message_id: bool,
    /// Whether consumers read a correlation ID where others would read the record key.
    pub(crate) has_correlation_id: bool,
    /// Whether a record has a routing key, which selects the queues behind its destination.
    pub(crate) has_routing_key: bool,
    /// Whether consumers also expect the trace context in `Diagnostic-Id`.
    pub(crate) has_diagnostic_id: bool,
    /// What the broker uses the key for, if it must be text.
    pub(crate) text_key_use: Option<&'static str>,
}

impl Capabilities {
    /// Returns the capabilities of a sink that takes records as they are, and has no features.
    pub(crate) const fn basic(name: &'static str) -> Self {
        Self {
            name,
            naming: Naming::Kafka,
            has_destinations: false,
            stores_records: false,
            gains_from_larger_window: false,
            is_same_header: |first, second| first == second,
            deduplicates_by_message_id: false,
            has_correlation_id: false,
            has_routing_key: false,
            has_diagnostic_id: false,
            text_key_use: None,
        }
    }

    /// Returns the warning for a sink that acknowledges events although no broker has them.
    pub(crate) fn consumption_warning(&self) -> Option<Finding> {
        (!self.has_destinations).then(|| {
            Finding::warning(
                format!(
                    "This connector consumes events: those that it sends to {} count as delivered, and will \
                     never reach a broker.",
                    self.name
                ),
                advice("to see pending events without consuming them, use `outboxd peek FILE` instead"),
            )
        })
    }
}

/// Where a sink sends its records. Contains no secrets.
#[derive(Debug, Default)]
pub(crate) struct Endpoint {
    /// A noun phrase for log messages.
    pub(crate) description: String,
    /// OpenTelemetry's `messaging.system`.
    pub(crate) system: &'static str,
    /// The host and port of one broker.
    pub(crate) server: Option<(String, u16)>,
    /// The value of `$BROKERS` in runbooks.
    pub(crate) brokers: Option<String>,
}

/// What a connector needs from its sink.
#[derive(Debug, Default)]
pub(crate) struct CheckScope {
    /// The routed topics that are known so far.
    pub(crate) topics: Vec<TopicName>,
    pub(crate) dead_letter_topic: Option<TopicName>,
    pub(crate) heartbeat_topic: Option<TopicName>,
    /// The age at which cleanup reads records back, if it is enabled.
    pub(crate) cleanup_after: Option<Duration>,
}

/// The size limit of a record's destination in bytes, if it is known.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DestinationLimit {
    /// The record has not been sent.
    Untested(Option<usize>),
    /// The record was rejected because of its size.
    Exceeded(Option<usize>),
}

/// The reason that a sink cannot deliver exactly once, and the alternative.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NoTransactions {
    pub(crate) reason: &'static str,
    pub(crate) fix: &'static str,
}
