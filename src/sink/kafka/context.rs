//! The producer's callbacks for delivery reports, errors, logs and statistics.
//!
//! Sequence numbers, not pointers, are passed through librdkafka, so an invalid delivery report
//! causes an error instead of a crash.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{DeliveryResult, Message};
use rdkafka::producer::ProducerContext;
use rdkafka::{ClientContext, Statistics};
use tracing::Span;

use super::access::KafkaAuth;
use super::auto_create::CreationErrors;
use super::oversized_batch::OversizedBatch;
use super::partitions::{FIRST_CLIENT, OrderedPartitioner};
use super::spread::extra_client::ExtraProducer;
use super::statistics::{LatestStatistics, partition_counts};
use super::throttle::Throttles;
use super::transactions::lookups;
use super::trust::TrustedCertificates;
use crate::clock;
use crate::model::{Cause, RateLimit, Sequence};
use crate::sink::{DeliveryFailure, DeliveryReport, Reports, Silence};

#[cfg(not(target_pointer_width = "64"))]
compile_error!("a sequence number must fit in librdkafka's opaque pointer");

/// Returns the value that librdkafka keeps with a record, and returns with its report.
pub(super) fn to_opaque(sequence: Sequence) -> usize {
    sequence.0 as usize
}

pub(super) fn from_opaque(opaque: usize) -> Sequence {
    Sequence(opaque as u64)
}

/// The producer context, which receives the delivery reports and errors of all its clients.
pub(crate) struct DeliveryContext {
    pub(super) partitions: OrderedPartitioner,
    /// Whether a missing topic may be created, by the brokers or with `topic.creation.*`.
    pub(super) can_create_topics: bool,
    pub(super) creation_errors: CreationErrors,
    pub(super) oversized_batch: OversizedBatch,
    pub(super) trusted: TrustedCertificates,
    /// The clients besides the first, for the health check.
    pub(super) extra_clients: Mutex<Vec<Weak<ExtraProducer>>>,
    /// The number of brokers at the latest attempt to add clients, or 0 before the first.
    pub(super) broker_count: AtomicUsize,
    statistics: Mutex<LatestStatistics>,
    throttles: Mutex<Throttles>,
    throttle_log_limit: Mutex<RateLimit>,
    /// Whether a record was delivered since the latest statistics, which may thus miss a throttle.
    are_statistics_outdated: AtomicBool,
    /// Whether the brokers return offsets for delivered records.
    has_offsets: AtomicBool,
    /// See [`lookups::are_all_dropped`].
    are_lookups_dropped: AtomicBool,
    pub(super) reports: Arc<Reports>,
    errors: Mutex<ClientErrors>,
    /// The first topic to which a record was delivered.
    topic: OnceLock<String>,
    pub(super) auth: KafkaAuth,
    /// The connector's span, which attributes log lines to the connector.
    span: Span,
}

/// Recent errors reported by the client.
#[derive(Default)]
struct ClientErrors {
    /// The time at which each error code was last logged, so that a long broker outage does not
    /// flood the log.
    last_logged: Vec<(RDKafkaErrorCode, Instant)>,
    /// The most recent error for any broker.
    last_broker_error: Option<String>,
    /// Whether that error is a failure of SASL or TLS.
    is_login_failure: bool,
    /// The most recent error for each broker and when it occurred, keyed by `host:port/id`.
    broker_errors: HashMap<String, (String, Instant)>,
    /// The latest failure to acquire a producer ID (required for sending) and when it occurred.
    producer_id_error: Option<(String, Instant)>,
}

/// The time without errors after which the client is assumed to have a producer ID. The client
/// retries a rejected request every 500 ms.
const PRODUCER_ID_ERROR_EXPIRY: Duration = Duration::from_secs(5);
/// Part of librdkafka's description of `RD_KAFKA_RESP_ERR__DESTROY_BROKER`.
const CONNECTION_RETIRED: &str = "Broker handle destroyed";
/// The minimum interval between log lines for the same error.
const ERROR_LOG_INTERVAL: Duration = Duration::from_secs(60);

impl DeliveryContext {
    pub(super) fn new(reports: Arc<Reports>, auth: KafkaAuth) -> Self {
        Self {
            partitions: OrderedPartitioner::default(),
            can_create_topics: false,
            creation_errors: CreationErrors::default(),
            oversized_batch: OversizedBatch::default(),
            trusted: TrustedCertificates::default(),
            extra_clients: Mutex::default(),
            broker_count: AtomicUsize::default(),
            statistics: Mutex::default(),
            throttles: Mutex::default(),
            throttle_log_limit: Mutex::default(),
            are_statistics_outdated: AtomicBool::default(),
            has_offsets: AtomicBool::default(),
            are_lookups_dropped: AtomicBool::default(),
            reports,
            auth,
            errors: Mutex::default(),
            topic: OnceLock::new(),
            span: Span::current(),
        }
    }

    /// Passes the client's report of a record on to the relay. Every acknowledgement from Kafka
    /// takes this path. A delivered record has an offset, and any other has an error.
    pub(crate) fn on_report(
        &self,
        opaque: usize,
        topic: &str,
        partition: i32,
        offset: Result<i64, &KafkaError>,
    ) {
        let outcome = match offset {
            Ok(offset) => {
                self.topic.get_or_init(|| topic.to_owned());
                self.are_statistics_outdated.store(true, Ordering::Relaxed);
                self.partitions.on_delivered(topic, partition);
                self.check_acknowledged(offset)
            }
            Err(error) => Err(self.record_failure(error, topic, partition)),
        };

        self.reports.put(DeliveryReport {
            sequence: from_opaque(opaque),
            outcome,
        });
    }

    /// Checks that a broker acknowledged the record. A missing offset means that the client
    /// inferred delivery from a later record, which can be wrong, so a new producer resends it.
    ///
    /// Brokers that return no offsets at all have to be trusted. The first report tells which kind
    /// they are: it cannot be inferred, because a partition's first record is sent on its own.
    fn check_acknowledged(&self, offset: i64) -> Result<(), DeliveryFailure> {
        if offset >= 0 {
            self.has_offsets.store(true, Ordering::Relaxed);
        } else if self.has_offsets.load(Ordering::Relaxed) {
            let reason = "the client reported delivery of a record that no broker has acknowledged";
            let code = RDKafkaErrorCode::Inconsistent;
            return Err(DeliveryFailure::from_producer_error(code, reason));
        }
        Ok(())
    }

    /// Takes the statistics of the client with this index.
    pub(super) fn on_statistics(&self, client: usize, statistics: &Statistics) {
        let now = Instant::now();
        let mut throttles = self.throttles();
        throttles.update(client, statistics, now);
        if let Some(all) = self
            .statistics
            .lock()
            .update(client, statistics, &throttles)
        {
            self.reports.set_statistics(all);
        }

        if let Some(throttle) = throttles.longest()
            && self.throttle_log_limit.lock().check(now).is_some()
        {
            let _guard = self.span.enter();
            tracing::info!("Delivery is slowed down: {throttle}.");
        }
    }

    pub(super) fn throttles(&self) -> MutexGuard<'_, Throttles> {
        self.throttles.lock()
    }

    /// Returns whether each lookup of the transaction coordinator has ended its connection.
    pub(super) fn are_lookups_dropped(&self) -> bool {
        self.are_lookups_dropped.load(Ordering::Relaxed)
    }

    /// Explains why a request went unanswered.
    pub(super) fn explain_silence(&self) -> Silence {
        let throttles = self.throttles();
        let is_outdated = self.are_statistics_outdated.load(Ordering::Relaxed);
        throttles.explain_silence(is_outdated, Instant::now())
    }

    /// Returns whether the producer has stopped accepting records.
    pub(super) fn has_failed(&self) -> bool {
        self.reports.is_finished()
    }

    /// Builds the failure for a record that the client has given up.
    fn record_failure(&self, error: &KafkaError, topic: &str, partition: i32) -> DeliveryFailure {
        use RDKafkaErrorCode::{UnknownPartition, UnknownTopic, UnknownTopicOrPartition};
        let is_missing = matches!(
            error.rdkafka_error_code(),
            Some(UnknownPartition | UnknownTopic | UnknownTopicOrPartition)
        );
        if is_missing && self.partitions.has_existed(topic, Some(partition)) {
            if self.can_create_topics {
                return DeliveryFailure::from_deleted_topic(topic);
            }
            // The event is not to blame for a partition that was chosen from an outdated count.
            if error.rdkafka_error_code() == Some(UnknownPartition) {
                let reason =
                    format!("a client does not find partition {partition} of topic {topic}");
                return DeliveryFailure::from_producer_error(
                    RDKafkaErrorCode::Inconsistent,
                    &reason,
                );
            }
        }

        let mut failure = DeliveryFailure::from_record_error(error, topic);
        if is_missing
            && self.partitions.is_unresolved(topic)
            && let Some(refusal) = self.creation_errors.get(topic)
        {
            failure.reason = refusal.reason;
            failure.hint = refusal.hint;
        }
        failure
    }

    /// Returns the latest error for `broker` (`host:port/id`), unless it is older than `since`.
    pub(super) fn broker_error(&self, broker: &str, since: Instant) -> Option<String> {
        let errors = self.errors();
        let (text, timestamp) = errors.broker_errors.get(broker)?;
        (*timestamp >= since).then(|| text.clone())
    }

    /// Returns the latest error for any broker, unless it is older than `since`.
    pub(super) fn last_error(&self, since: Instant) -> Option<String> {
        let errors = self.errors();
        let last = errors
            .broker_errors
            .values()
            .max_by_key(|(_, timestamp)| *timestamp);
        last.filter(|(_, timestamp)| *timestamp >= since)
            .map(|(text, _)| text.clone())
    }

    /// Returns the cause to report while no broker responds.
    pub(super) fn outage_cause(&self) -> Cause {
        // A delivery or a response clears the connection error, and makes the last error outdated.
        let is_current = self.reports.connection_error().is_some();
        if is_current && self.errors().is_login_failure {
            Cause::AuthenticationFailed
        } else {
            Cause::BrokerUnavailable
        }
    }

    /// Returns the error that currently prevents the client from acquiring a producer ID.
    pub(super) fn producer_id_error(&self) -> Option<String> {
        let errors = self.errors();
        let (text, timestamp) = errors.producer_id_error.as_ref()?;
        (timestamp.elapsed() < PRODUCER_ID_ERROR_EXPIRY).then(|| text.clone())
    }

    fn errors(&self) -> MutexGuard<'_, ClientErrors> {
        self.errors.lock()
    }

    /// Returns a topic that is known to exist.
    pub(super) fn topic(&self) -> Option<&str> {
        self.topic.get().map(String::as_str)
    }
}

impl ClientErrors {
    /// Records an error message if it refers to a broker.
    fn record_broker_error(&mut self, reason: &str) {
        if let Some(broker) = broker(reason) {
            let text = (reason.to_owned(), clock::now());
            self.broker_errors.insert(broker.to_owned(), text);
            self.last_broker_error = Some(reason.to_owned());
        }
    }

    /// Returns `true` if an error with this code should be logged now.
    fn should_log(&mut self, code: RDKafkaErrorCode, now: Instant) -> bool {
        let mut entries = self.last_logged.iter_mut();
        let Some((_, logged_at)) = entries.find(|(logged_code, _)| *logged_code == code) else {
            self.last_logged.push((code, now));
            return true;
        };

        let is_due = now.saturating_duration_since(*logged_at) >= ERROR_LOG_INTERVAL;
        if is_due {
            *logged_at = now;
        }
        is_due
    }
}

/// Strips the variable suffix of an error message: the duration of the attempt and the number of
/// suppressed identical errors (`rd_kafka_broker_set_error`).
fn strip_attempt_details(reason: &str) -> &str {
    reason
        .split_once(" (after ")
        .map_or(reason, |(prefix, _)| prefix)
}

/// Extracts the broker name from an error message (`rd_kafka_mk_brokername`).
fn broker(reason: &str) -> Option<&str> {
    let (name, _) = reason.split_once(": ")?;
    let broker = name.rsplit_once("://").map_or(name, |(_, broker)| broker);
    broker.contains('/').then_some(broker)
}

impl ProducerContext<OrderedPartitioner> for DeliveryContext {
    /// The sequence number, stored by value so that no allocation is needed.
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, opaque: usize) {
        let (message, offset) = match result {
            Ok(message) => (message, Ok(message.offset())),
            Err((error, message)) => {
                use RDKafkaErrorCode::{MessageBatchTooLarge, MessageSizeTooLarge};
                let code = error.rdkafka_error_code();
                if matches!(code, Some(MessageSizeTooLarge | MessageBatchTooLarge)) {
                    self.oversized_batch.on_rejected(message);
                }
                (message, Err(error))
            }
        };
        self.on_report(opaque, message.topic(), message.partition(), offset);
    }

    fn get_custom_partitioner(&self) -> Option<&OrderedPartitioner> {
        Some(&self.partitions)
    }
}

impl ClientContext for DeliveryContext {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(
        &self,
        _: Option<&str>,
    ) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        self.auth.token()
    }

    fn stats(&self, statistics: Statistics) {
        for (topic, count) in partition_counts(&statistics) {
            self.partitions.compare_count(topic, count);
        }
        let are_dropped = lookups::are_all_dropped(&statistics);
        self.are_lookups_dropped
            .store(are_dropped, Ordering::Relaxed);

        self.on_statistics(FIRST_CLIENT, &statistics);
        self.are_statistics_outdated.store(false, Ordering::Relaxed);
    }

    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        let _guard = self.span.enter();

        let (_thread, text) = message.split_once("]: ").unwrap_or_default();
        match facility {
            // These two conditions are not always reported to the error callback.
            "FAIL" => self
                .errors()
                .record_broker_error(strip_attempt_details(text)),
            // The client closes its bootstrap connection once it knows the brokers, and repeats a
            // request that this interrupts. Reporting that would hide the real cause of a delay.
            "GETPID" if text.contains(CONNECTION_RETIRED) => {}
            "GETPID" => {
                let text = text.trim_end_matches(": retrying").to_owned();
                self.errors().producer_id_error = Some((text, Instant::now()));
            }
            _ => {}
        }

        match level {
            RDKafkaLogLevel::Emerg
            | RDKafkaLogLevel::Alert
            | RDKafkaLogLevel::Critical
            | RDKafkaLogLevel::Error
            | RDKafkaLogLevel::Warning => {
                // The `error` callback also logs these, with rate limiting.
                tracing::debug!(facility, "Kafka client: {message}");
            }
            _ => tracing::trace!(facility, "Kafka client: {message}"),
        }
    }

    /// Handles a client error (`rd_kafka_conf_set_error_cb`). The client keeps retrying unless the
    /// error is fatal. A fatal error cannot be recognised here, because its event carries the code
    /// of the underlying cause.
    ///
    /// Errors are logged at info level, because one unavailable broker may be harmless. The relay
    /// logs a warning if delivery is affected.
    fn error(&self, error: KafkaError, reason: &str) {
        let _guard = self.span.enter();
        let code = error
            .rdkafka_error_code()
            .unwrap_or(RDKafkaErrorCode::Unknown);
        self.auth.record_error(code, reason);

        let explained = self.trusted.explain(strip_attempt_details(reason));
        let reason = explained.as_str();
        let mut errors = self.errors();
        errors.record_broker_error(reason);
        if code != RDKafkaErrorCode::AllBrokersDown {
            use RDKafkaErrorCode::{Authentication, SSL, SaslAuthenticationFailed};
            errors.is_login_failure =
                matches!(code, Authentication | SaslAuthenticationFailed | SSL);
        }

        match code {
            // The last broker's error is more useful than the count, which is also often wrong
            // ("0/1 brokers are down").
            RDKafkaErrorCode::AllBrokersDown => {
                let cause = errors.last_broker_error.as_deref().unwrap_or(reason);
                self.reports.set_connection_error(cause.to_owned());
            }
            RDKafkaErrorCode::Authentication
            | RDKafkaErrorCode::SaslAuthenticationFailed
            | RDKafkaErrorCode::SSL
            | RDKafkaErrorCode::Resolve => {
                self.reports.set_connection_error(reason.to_owned());
                errors.last_broker_error = Some(reason.to_owned());
            }
            _ => errors.last_broker_error = Some(reason.to_owned()),
        }

        self.reports.request_fatal_error_check();
        if code != RDKafkaErrorCode::AllBrokersDown && errors.should_log(code, clock::now()) {
            tracing::info!(error = %code, "Kafka client error: {reason}. Retrying.");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alternating_errors_are_each_logged_once_per_minute() {
        use RDKafkaErrorCode::{BrokerTransportFailure, Resolve};
        let start = Instant::now();
        let mut errors = ClientErrors::default();
        let mut log_count = 0;
        for second in 0..120 {
            for code in [BrokerTransportFailure, Resolve] {
                let now = start + Duration::from_secs(second);
                log_count += usize::from(errors.should_log(code, now));
            }
        }
        assert_eq!(log_count, 4);
    }

    #[test]
    fn latest_error_is_tracked_per_broker() {
        let context = DeliveryContext::new(Arc::default(), KafkaAuth::default());
        let before = Instant::now();
        context.log(
            RDKafkaLogLevel::Info,
            "FAIL",
            "[thrd:sasl_ssl://a:1/7]: sasl_ssl://a:1/7: Disconnected (after 5ms in state UP)",
        );
        let text = context.broker_error("a:1/7", before);
        assert_eq!(text.as_deref(), Some("sasl_ssl://a:1/7: Disconnected"));
        assert_eq!(context.last_error(before), text);
        assert_eq!(context.broker_error("a:1/8", before), None);
        assert_eq!(context.broker_error("a:1/7", Instant::now()), None);
    }

    #[test]
    fn closed_bootstrap_connection_is_not_a_producer_id_error() {
        use RDKafkaErrorCode::{CoordinatorLoadInProgress, DestroyBroker};
        for (code, is_reported) in [(DestroyBroker, false), (CoordinatorLoadInProgress, true)] {
            let context = DeliveryContext::new(Arc::default(), KafkaAuth::default());
            let line = format!(
                "[thrd:main]: Failed to acquire idempotence PID from broker a:1/bootstrap: {code}: retrying"
            );
            context.log(RDKafkaLogLevel::Warning, "GETPID", &line);
            assert_eq!(context.producer_id_error().is_some(), is_reported, "{line}");
        }
    }

    #[test]
    fn rejected_login_is_the_cause_of_an_outage_until_a_broker_responds() {
        use RDKafkaErrorCode::{AllBrokersDown, Authentication};
        let context = DeliveryContext::new(Arc::default(), KafkaAuth::default());
        for code in [Authentication, AllBrokersDown] {
            context.error(KafkaError::Global(code), "a:1/7: failed");
        }
        assert_eq!(context.outage_cause(), Cause::AuthenticationFailed);
        context.reports.clear_connection_error();
        assert_eq!(context.outage_cause(), Cause::BrokerUnavailable);
    }

    #[test]
    fn all_brokers_down_reports_the_last_broker_error() {
        let reports = Arc::new(Reports::default());
        let context = DeliveryContext::new(Arc::clone(&reports), KafkaAuth::default());
        let report = |code, reason: &str| context.error(KafkaError::Global(code), reason);
        for (elapsed, number) in [(0, "1/1"), (3, "0/1")] {
            report(
                RDKafkaErrorCode::BrokerTransportFailure,
                &format!("a:1: Connection refused (after {elapsed}ms in state CONNECT)"),
            );
            report(
                RDKafkaErrorCode::AllBrokersDown,
                &format!("{number} brokers are down"),
            );
            assert_eq!(
                reports.connection_error().as_deref(),
                Some("a:1: Connection refused")
            );
        }
    }

    #[test]
    fn missing_offset_is_trusted_only_if_brokers_return_none() {
        let context = DeliveryContext::new(Arc::default(), KafkaAuth::default());
        assert_eq!(context.check_acknowledged(-1001), Ok(()));
        assert_eq!(context.check_acknowledged(0), Ok(()));
        assert!(context.check_acknowledged(-1001).is_err());
    }
}
