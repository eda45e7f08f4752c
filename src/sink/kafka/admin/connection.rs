//! A client that sends no records, and says why it cannot connect.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rdkafka::ClientConfig;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::metadata::Metadata;
use rdkafka::producer::{Producer, ThreadedProducer};

use super::errors::{ErrorCollector, with_ca_source};
use super::native::{AdminError, Request};
use crate::sink::kafka::access::{KafkaAuth, KafkaClientSettings};
use crate::sink::kafka::blocking::{CONNECTING_TIMEOUT, retry_timeout};
use crate::sink::{BrokerError, BrokerErrorKind};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// All requests block, and so does dropping it.
pub(in crate::sink::kafka) struct AdminConnection {
    /// librdkafka has only producers and consumers. This one's thread serves the token callback.
    client: ThreadedProducer<ErrorCollector>,
    config: ClientConfig,
}

impl AdminConnection {
    pub(in crate::sink::kafka) fn open(
        settings: &KafkaClientSettings,
    ) -> Result<Self, BrokerError> {
        // A producer ID would take another request, and a permission.
        let mut config = settings.config.clone();
        config.set("enable.idempotence", "false");
        config.set("enable.gapless.guarantee", "false");

        let collector = ErrorCollector::new(KafkaAuth::new(settings.tokens.clone()));
        let client = config
            .create_with_context(collector)
            .map_err(|error| BrokerError {
                kind: BrokerErrorKind::Settings,
                reasons: error.to_string(),
            })?;
        Ok(Self { client, config })
    }

    /// Asks for the metadata of one topic, or of all. Also returns the errors of the connections.
    pub(in crate::sink::kafka) fn metadata(
        &self,
        topic: Option<&str>,
        timeout: Duration,
        is_cancelled: &AtomicBool,
    ) -> Result<(Metadata, Vec<String>), BrokerError> {
        let errors = self.client.context();
        let deadline = Instant::now() + timeout;
        let mut request_timeout = CONNECTING_TIMEOUT;
        loop {
            let error = match self.client.client().fetch_metadata(topic, request_timeout) {
                Ok(metadata) => return Ok((metadata, errors.reasons())),
                Err(error) => error,
            };

            let is_over = Instant::now() >= deadline || is_cancelled.load(Ordering::Relaxed);
            if is_over || errors.has_permanent_error() {
                return Err(self.explain(&error));
            }
            request_timeout = retry_timeout(&error, deadline);
        }
    }

    /// Logs in to a partition's leader, by asking it for the offsets. `Write` permits that, and a
    /// service that refuses it has responded too.
    pub(in crate::sink::kafka) fn reach_leader(
        &self,
        topic: &str,
        partition: i32,
        timeout: Duration,
    ) -> Result<(), BrokerError> {
        match self
            .client
            .client()
            .fetch_watermarks(topic, partition, timeout)
        {
            Ok(_) | Err(KafkaError::MetadataFetch(RDKafkaErrorCode::TopicAuthorizationFailed)) => {
                Ok(())
            }
            Err(error) => Err(self.explain(&error)),
        }
    }

    /// Returns the cluster's ID, which the client learns from its first response.
    pub(in crate::sink::kafka) fn cluster_id(
        &self,
        timeout: Duration,
        is_cancelled: &AtomicBool,
    ) -> Result<String, BrokerError> {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline && !is_cancelled.load(Ordering::Relaxed) {
            match self.client.client().fetch_cluster_id(Duration::ZERO) {
                Some(id) => return Ok(id),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
        Err(self.explain(&"the brokers have not named their cluster"))
    }

    /// Returns the brokers' addresses that the client's statistics have shown so far.
    pub(in crate::sink::kafka) fn advertised(&self) -> Vec<String> {
        self.client.context().advertised()
    }

    pub(super) fn request<T>(
        &self,
        timeout: Duration,
        is_cancelled: &AtomicBool,
        send: impl FnOnce(Request<'_>) -> Result<T, AdminError>,
    ) -> Result<T, BrokerError> {
        let errors = self.client.context();
        let started_at = Instant::now();
        let should_give_up = || {
            is_cancelled.load(Ordering::Relaxed)
                || (started_at.elapsed() >= CONNECTING_TIMEOUT && errors.is_login_rejected())
        };

        let client = self.client.client().native_client();
        let response = Request::new(client, timeout, &should_give_up).and_then(send);
        response.map_err(|error| self.explain(&error))
    }

    fn explain(&self, error: &dyn std::fmt::Display) -> BrokerError {
        with_ca_source(self.client.context().to_broker_error(error), &self.config)
    }
}
