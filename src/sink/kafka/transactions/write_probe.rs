//! A test of the permission to write to the position's topic that stores nothing.

use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rdkafka::ClientContext;
use rdkafka::config::{FromClientConfigAndContext, RDKafkaLogLevel};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, ProducerContext};

use super::setup::SETUP_TIMEOUT;
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::blocking::run_blocking;
use crate::sink::{KafkaOptions, PositionTopic, TransactionSetupError};

const POLL_TIMEOUT: Duration = Duration::from_millis(50);

/// A client context that keeps the result of the only record.
#[derive(Default)]
struct Outcome(OnceLock<Result<(), KafkaError>>);

impl PositionTopic {
    /// Sends a record without a key. The topic must be compacted: a broker then rejects the record,
    /// but only after it has checked the permission. Access tokens are not supported.
    pub(in crate::sink::kafka) async fn probe_write(
        &self,
        kafka: &KafkaOptions,
        partition: i32,
    ) -> Result<(), TransactionSetupError> {
        let mut config = KafkaClientSettings::load(kafka).config;
        // An idempotent producer would report the rejection as a fatal error.
        config.set("enable.idempotence", "false");
        config.set("enable.gapless.guarantee", "false");
        config.set("message.timeout.ms", SETUP_TIMEOUT.as_millis().to_string());
        config
            .set("linger.ms", "0")
            .remove("queue.buffering.max.ms");
        let topic = self.name.clone();
        let outcome = run_blocking(move |is_cancelled| {
            let producer = BaseProducer::from_config_and_context(&config, Outcome::default())?;
            let record = BaseRecord::<(), ()>::to(&topic).partition(partition);
            producer.send(record).map_err(|(error, _)| error)?;
            while !is_cancelled.load(Ordering::Relaxed) {
                producer.poll(POLL_TIMEOUT);
                if let Some(outcome) = producer.context().0.get() {
                    return outcome.clone();
                }
            }
            Err(KafkaError::Canceled)
        });
        let Err(error) = outcome.await? else {
            return Ok(());
        };
        let reason = format!("topic {} cannot be written to ({error})", self.name);
        match error.rdkafka_error_code() {
            // Brokers before Kafka 2.4 report a corrupt message.
            Some(RDKafkaErrorCode::InvalidRecord | RDKafkaErrorCode::InvalidMessage) => Ok(()),
            Some(RDKafkaErrorCode::TopicAuthorizationFailed) => {
                Err(TransactionSetupError::Denied(reason))
            }
            _ => Err(TransactionSetupError::Transient(reason)),
        }
    }
}

impl ClientContext for Outcome {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        tracing::debug!(facility, "Kafka client: {message}");
    }

    /// Discards the statistics, which would otherwise be logged.
    fn stats_raw(&self, _: &[u8]) {}

    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!("Kafka client: {error}: {reason}");
    }
}

impl ProducerContext for Outcome {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        let result = result.as_ref().map(drop);
        let _ = self.0.set(result.map_err(|(error, _)| error.clone()));
    }
}
