//! The errors of an admin client's connections, which explain why a request has failed.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::{ClientConfig, ClientContext};
use serde_json::Value;

use crate::sink::kafka::access::KafkaAuth;
use crate::sink::kafka::trust::TrustedCertificates;
use crate::sink::{BrokerError, BrokerErrorKind};

/// A client context that collects the first error message for each error code.
#[derive(Default)]
pub(in crate::sink::kafka) struct ErrorCollector {
    errors: Mutex<Vec<(RDKafkaErrorCode, String)>>,
    /// The addresses of the brokers that the client has learnt of.
    advertised: Mutex<BTreeSet<String>>,
    auth: KafkaAuth,
}

impl ErrorCollector {
    pub(super) fn new(auth: KafkaAuth) -> Self {
        Self {
            auth,
            ..Self::default()
        }
    }

    pub(super) fn advertised(&self) -> Vec<String> {
        Vec::from_iter(self.advertised.lock().clone())
    }

    pub(super) fn is_login_rejected(&self) -> bool {
        use RDKafkaErrorCode::{Authentication, SSL, SaslAuthenticationFailed};
        let errors = self.errors();
        errors
            .iter()
            .any(|(code, _)| matches!(code, Authentication | SaslAuthenticationFailed | SSL))
    }

    fn errors(&self) -> Vec<(RDKafkaErrorCode, String)> {
        self.errors.lock().clone()
    }

    pub(super) fn reasons(&self) -> Vec<String> {
        // `AllBrokersDown` is redundant, because each broker has already reported its own error.
        self.errors()
            .into_iter()
            .filter(|(code, _)| *code != RDKafkaErrorCode::AllBrokersDown)
            .map(|(_, reason)| reason)
            .collect()
    }

    /// Returns `true` if retrying is unlikely to succeed soon.
    pub(super) fn has_permanent_error(&self) -> bool {
        self.errors().iter().any(|(code, reason)| {
            *code == RDKafkaErrorCode::AllBrokersDown
                || matches!(
                    kind(*code, reason),
                    BrokerErrorKind::Tls | BrokerErrorKind::Sasl
                )
        })
    }

    pub(super) fn to_broker_error(&self, last_error: &dyn std::fmt::Display) -> BrokerError {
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

/// Appends the source of the trusted CA certificates to a TLS error, to help diagnose a rejected
/// broker certificate.
pub(super) fn with_ca_source(mut error: BrokerError, config: &ClientConfig) -> BrokerError {
    if error.kind != BrokerErrorKind::Tls {
        return error;
    }

    let location = config.get("ssl.ca.location");
    let text = config.get("ssl.ca.pem");
    let ca_source = match (location, text) {
        (Some(location), _) => location,
        (None, Some(_)) => "the configured trust store or PEM text",
        (None, None) => "the system trust store",
    };
    error.reasons += &format!("; trusted CA certificates were loaded from {ca_source}");
    error.reasons = TrustedCertificates::read(config).explain(&error.reasons);
    error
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

impl ConsumerContext for ErrorCollector {}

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
        if code == RDKafkaErrorCode::PartitionEOF {
            return;
        }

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
