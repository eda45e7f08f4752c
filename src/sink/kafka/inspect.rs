//! Read-only inspection of a Kafka cluster's metadata and configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::admin::{AdminOptions, ResourceSpecifier};
use rdkafka::client::OAuthToken;
use rdkafka::config::{FromClientConfigAndContext, RDKafkaLogLevel};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::DeliveryResult;
use rdkafka::metadata::Metadata;
use rdkafka::producer::{Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext};
use serde_json::Value;

use super::access::{KafkaAuth, KafkaClientSettings};
use super::blocking::{CONNECTING_TIMEOUT, retry_timeout};
use crate::sink::{BrokerError, BrokerErrorKind, KafkaOptions};

/// Information about a Kafka cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The advertised addresses of the brokers, as `host:port`.
    pub brokers: Vec<String>,
    /// The topics visible to the client, with their partition counts.
    pub topics: BTreeMap<String, usize>,
    /// Whether the broker creates a missing topic on first write (`auto.create.topics.enable`), or
    /// `None` if the setting is unavailable.
    pub creates_topics: Option<bool>,
    /// Non-fatal errors that occurred while connecting, such as an unavailable bootstrap server.
    pub troubles: Vec<String>,
}

/// Queries the cluster without modifying it. May take slightly longer than the given timeout.
///
/// # Errors
/// Returns all client errors if no broker could be queried.
pub async fn inspect(
    options: &KafkaOptions,
    timeout: Duration,
) -> Result<ClusterInfo, BrokerError> {
    let settings = KafkaClientSettings::load(options);
    wait_for_token(&settings).await?;
    let task_settings = settings.clone();
    // librdkafka's calls are blocking.
    let result = tokio::task::spawn_blocking(move || metadata(&task_settings, timeout)).await;
    let (metadata, warnings) = result.map_err(|error| BrokerError {
        kind: BrokerErrorKind::Refused,
        reasons: error.to_string(),
    })??;
    let first_broker = metadata.brokers().first().map(|broker| broker.id());
    let creates_topics = match first_broker {
        Some(id) => fetch_broker_setting(&settings, id, "auto.create.topics.enable", timeout).await,
        None => None,
    };
    Ok(ClusterInfo {
        brokers: metadata
            .brokers()
            .iter()
            .map(|broker| format!("{}:{}", broker.host(), broker.port()))
            .collect(),
        topics: metadata
            .topics()
            .iter()
            .map(|topic| (topic.name().to_owned(), topic.partitions().len()))
            .collect(),
        creates_topics,
        troubles: warnings,
    })
}

/// Returns the addresses that the bootstrap servers advertise, even if [`inspect`] fails.
///
/// A client leaves the bootstrap server as soon as it knows these addresses. If they are wrong, it
/// may complete no request, and only its statistics show them.
pub(super) async fn learn_advertised(options: &KafkaOptions) -> Vec<String> {
    const TIMEOUT: Duration = Duration::from_secs(2);

    let mut settings = KafkaClientSettings::load(options);
    settings.config.set("statistics.interval.ms", "100");
    let collector = ErrorCollector {
        auth: settings.auth(),
        ..ErrorCollector::default()
    };
    let task = tokio::task::spawn_blocking(move || {
        let client: ThreadedProducer<ErrorCollector> =
            settings.config.create_with_context(collector).ok()?;
        std::thread::sleep(TIMEOUT);
        let addresses = client.context().advertised.lock().clone();
        Some(Vec::from_iter(addresses))
    });
    task.await.ok().flatten().unwrap_or_default()
}

/// Waits for the access token, if one is used, because the client's callback must not block.
pub(super) async fn wait_for_token(settings: &KafkaClientSettings) -> Result<(), BrokerError> {
    let Some(tokens) = &settings.tokens else {
        return Ok(());
    };
    match tokens.get().await {
        Ok(_) => Ok(()),
        Err(error) => Err(BrokerError {
            kind: BrokerErrorKind::Sasl,
            reasons: format!("outboxd.kafka.login: {error}"),
        }),
    }
}

pub(super) fn metadata(
    settings: &KafkaClientSettings,
    timeout: Duration,
) -> Result<(Metadata, Vec<String>), BrokerError> {
    cancellable_metadata(settings, timeout, &AtomicBool::new(false))
}

/// Fetches the metadata of all topics, and gives up early once `is_cancelled` is set.
pub(super) fn cancellable_metadata(
    settings: &KafkaClientSettings,
    timeout: Duration,
    is_cancelled: &AtomicBool,
) -> Result<(Metadata, Vec<String>), BrokerError> {
    let settings = &settings.reload();
    let collector = ErrorCollector {
        auth: settings.auth(),
        ..ErrorCollector::default()
    };
    let client = ThreadedProducer::from_config_and_context(&settings.config, collector).map_err(
        |error| BrokerError {
            kind: BrokerErrorKind::Settings,
            reasons: error.to_string(),
        },
    )?;
    let deadline = Instant::now() + timeout;
    let mut request_timeout = CONNECTING_TIMEOUT;
    loop {
        let error = match client.client().fetch_metadata(None, request_timeout) {
            Ok(metadata) => return Ok((metadata, client.context().reasons())),
            Err(error) => error,
        };
        let is_over = Instant::now() >= deadline || is_cancelled.load(Ordering::Relaxed);
        if is_over || client.context().has_permanent_error() {
            let failure = client.context().to_broker_error(&error);
            return Err(with_ca_source(failure, &settings.config));
        }
        request_timeout = retry_timeout(&error, deadline);
    }
}

/// Appends the source of the trusted CA certificates to a TLS error, to help diagnose a rejected
/// broker certificate.
fn with_ca_source(mut error: BrokerError, config: &ClientConfig) -> BrokerError {
    if error.kind == BrokerErrorKind::Tls {
        let ca_source = match (config.get("ssl.ca.location"), config.get("ssl.ca.pem")) {
            (Some(location), _) => location.to_owned(),
            (None, Some(_)) => "ssl.ca.pem".to_owned(),
            (None, None) => "the system trust store".to_owned(),
        };
        error.reasons += &format!("; trusted CA certificates were loaded from {ca_source}");
    }
    error
}

/// Reads a broker setting. Returns `None` if the broker does not support the request (Event Hubs)
/// or the client lacks permission.
pub(super) async fn fetch_broker_setting<T: FromStr>(
    settings: &KafkaClientSettings,
    broker: i32,
    name: &str,
    timeout: Duration,
) -> Option<T> {
    fetch_setting(settings, ResourceSpecifier::Broker(broker), name, timeout).await
}

/// Reads a topic setting. Returns `None` if it is unavailable or cannot be parsed as `T`.
pub(super) async fn fetch_topic_setting<T: FromStr>(
    settings: &KafkaClientSettings,
    topic: &str,
    name: &str,
    timeout: Duration,
) -> Option<T> {
    fetch_setting(settings, ResourceSpecifier::Topic(topic), name, timeout).await
}

/// Returns the cluster's ID, which a new client learns from its first response.
pub(super) async fn fetch_cluster_id(settings: &KafkaClientSettings) -> Option<String> {
    const TIMEOUT: Duration = Duration::from_secs(5);
    const POLL_INTERVAL: Duration = Duration::from_millis(20);

    let client = settings.admin_client().ok()?;
    let wait = async {
        loop {
            match client.inner().fetch_cluster_id(Duration::ZERO) {
                Some(id) => return id,
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    };
    let id = tokio::time::timeout(TIMEOUT, wait).await.ok();

    // Closing the client waits for its threads.
    tokio::task::spawn_blocking(move || drop(client));
    id
}

async fn fetch_setting<T: FromStr>(
    settings: &KafkaClientSettings,
    resource: ResourceSpecifier<'_>,
    name: &str,
    timeout: Duration,
) -> Option<T> {
    let client = settings.admin_client().ok()?;
    let options = AdminOptions::new().request_timeout(Some(timeout));
    let results = client.describe_configs(&[resource], &options).await.ok()?;
    let config = results.into_iter().next()?.ok()?;
    config.get(name)?.value.as_ref()?.parse().ok()
}

/// A client context that collects the first error message for each error code.
#[derive(Default)]
struct ErrorCollector {
    errors: Mutex<Vec<(RDKafkaErrorCode, String)>>,
    /// The addresses of the brokers that the client has learnt of.
    advertised: Mutex<BTreeSet<String>>,
    auth: KafkaAuth,
}

impl ErrorCollector {
    fn errors(&self) -> Vec<(RDKafkaErrorCode, String)> {
        self.errors.lock().clone()
    }

    fn reasons(&self) -> Vec<String> {
        // `AllBrokersDown` is redundant, because each broker has already reported its own error.
        self.errors()
            .into_iter()
            .filter(|(code, _)| *code != RDKafkaErrorCode::AllBrokersDown)
            .map(|(_, reason)| reason)
            .collect()
    }

    /// Returns `true` if retrying is unlikely to succeed soon.
    fn has_permanent_error(&self) -> bool {
        self.errors().iter().any(|(code, reason)| {
            *code == RDKafkaErrorCode::AllBrokersDown
                || matches!(
                    kind(*code, reason),
                    BrokerErrorKind::Tls | BrokerErrorKind::Sasl
                )
        })
    }

    fn to_broker_error(&self, last_error: &KafkaError) -> BrokerError {
        let reasons = self.reasons();
        // Use the kind of the error that occurred at the latest stage of connecting.
        let latest_stage = self
            .errors()
            .iter()
            .map(|(code, reason)| kind(*code, reason))
            .max_by_key(|kind| match kind {
                BrokerErrorKind::Settings | BrokerErrorKind::Unreachable => 0,
                BrokerErrorKind::Name => 1,
                BrokerErrorKind::Tls => 2,
                BrokerErrorKind::Sasl => 3,
                BrokerErrorKind::Refused => 4,
            });
        BrokerError {
            kind: latest_stage.unwrap_or(BrokerErrorKind::Unreachable),
            reasons: match reasons.as_slice() {
                [] => last_error.to_string(),
                reasons => reasons.join("; "),
            },
        }
    }
}

fn kind(code: RDKafkaErrorCode, reason: &str) -> BrokerErrorKind {
    match code {
        // A disconnect reports no cause, so use the connection state (`rd_kafka_broker_state_names`).
        RDKafkaErrorCode::BrokerTransportFailure if reason.contains("in state SSL_HANDSHAKE") => {
            BrokerErrorKind::Tls
        }
        RDKafkaErrorCode::BrokerTransportFailure if reason.contains("in state AUTH") => {
            BrokerErrorKind::Sasl
        }
        RDKafkaErrorCode::Resolve => BrokerErrorKind::Name,
        RDKafkaErrorCode::SSL => BrokerErrorKind::Tls,
        RDKafkaErrorCode::Authentication
        | RDKafkaErrorCode::SaslAuthenticationFailed
        | RDKafkaErrorCode::UnsupportedSASLMechanism => BrokerErrorKind::Sasl,
        RDKafkaErrorCode::BrokerTransportFailure
        | RDKafkaErrorCode::AllBrokersDown
        | RDKafkaErrorCode::OperationTimedOut => BrokerErrorKind::Unreachable,
        _ => BrokerErrorKind::Refused,
    }
}

impl ProducerContext for ErrorCollector {
    type DeliveryOpaque = ();

    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {}
}

impl ClientContext for ErrorCollector {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(
        &self,
        _: Option<&str>,
    ) -> Result<OAuthToken, Box<dyn std::error::Error>> {
        self.auth.token()
    }

    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        tracing::debug!(facility, "Kafka client: {message}");
    }

    fn stats_raw(&self, json: &[u8]) {
        let statistics: Value = serde_json::from_slice(json).unwrap_or_default();
        let Some(Value::Object(brokers)) = statistics.get("brokers") else {
            return;
        };
        let addresses = brokers
            .values()
            .filter(|broker| broker.get("source").and_then(Value::as_str) == Some("learned"))
            .filter_map(|broker| broker.get("nodename")?.as_str());
        self.advertised.lock().extend(addresses.map(str::to_owned));
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let code = error
            .rdkafka_error_code()
            .unwrap_or(RDKafkaErrorCode::Unknown);
        let mut errors = self.errors.lock();
        if errors.iter().all(|(seen_code, _)| *seen_code != code) {
            errors.push((code, reason.to_owned()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn collect_errors(errors: &[(RDKafkaErrorCode, &str)]) -> BrokerError {
        let collector = ErrorCollector::default();
        for (code, reason) in errors {
            collector.error(KafkaError::Global(*code), reason);
        }
        collector.to_broker_error(&KafkaError::MetadataFetch(
            RDKafkaErrorCode::BrokerTransportFailure,
        ))
    }

    #[test]
    fn latest_stage_sets_kind_and_all_errors_are_listed() {
        use RDKafkaErrorCode::{AllBrokersDown, BrokerTransportFailure, Resolve, SSL};
        let combined_error = collect_errors(&[
            (BrokerTransportFailure, "a: refused"),
            (SSL, "b: unknown authority"),
            (SSL, "b: unknown authority, again"),
            (AllBrokersDown, "2/2 brokers are down"),
        ]);
        assert_eq!(combined_error.kind, BrokerErrorKind::Tls);
        assert_eq!(
            combined_error.to_string(),
            "a: refused; b: unknown authority"
        );
        assert_eq!(
            collect_errors(&[(Resolve, "c")]).kind,
            BrokerErrorKind::Name
        );
        let disconnected = "Disconnected (after 228ms in state SSL_HANDSHAKE)";
        let disconnected = collect_errors(&[(BrokerTransportFailure, disconnected)]);
        assert_eq!(disconnected.kind, BrokerErrorKind::Tls);
        assert_eq!(collect_errors(&[]).kind, BrokerErrorKind::Unreachable);
    }
}
