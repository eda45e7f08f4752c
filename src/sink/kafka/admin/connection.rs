//! A client that sends no records, and says why it cannot connect.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::metadata::Metadata;
use rdkafka::{ClientConfig, TopicPartitionList};

use super::errors::{ErrorCollector, with_ca_source};
use super::fetching::FetchMode;
use super::native::reading::has_events;
use super::native::{AdminError, Request};
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::blocking::{CONNECTING_TIMEOUT, retry_timeout};
use crate::sink::kafka::leaders;
use crate::sink::{BrokerError, BrokerErrorKind};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// All requests block, and so does dropping it.
pub(in crate::sink::kafka) struct AdminConnection {
    /// A consumer without a group. Its callbacks run only while it has a caller.
    client: BaseConsumer<ErrorCollector>,
    config: ClientConfig,
    is_retired: AtomicBool,
    /// It is kept, because rdkafka leaks each copy that it fetches.
    cluster_id: OnceLock<String>,
}

impl AdminConnection {
    pub(in crate::sink::kafka) fn open(
        settings: &KafkaClientSettings,
    ) -> Result<Self, BrokerError> {
        Self::open_for(settings, FetchMode::default())
    }

    pub(super) fn open_for(
        settings: &KafkaClientSettings,
        mode: FetchMode,
    ) -> Result<Self, BrokerError> {
        let config = mode.apply(settings.config.clone());
        let collector = ErrorCollector::new(settings.auth());
        let client = config
            .create_with_context(collector)
            .map_err(|error| BrokerError {
                kind: BrokerErrorKind::Settings,
                reasons: error.to_string(),
            })?;

        let connection = Self {
            client,
            config,
            is_retired: AtomicBool::new(false),
            cluster_id: OnceLock::new(),
        };
        connection.serve_events();
        Ok(connection)
    }

    pub(in crate::sink::kafka) const fn consumer(&self) -> &BaseConsumer<ErrorCollector> {
        &self.client
    }

    /// Supplies a token, and collects errors. It discards records, so no partition may be assigned,
    /// here or in any request.
    pub(in crate::sink::kafka) fn serve_events(&self) {
        while has_events(self.client.client().native_client()) {
            self.client.poll(Duration::ZERO);
        }
    }

    pub(in crate::sink::kafka) fn is_login_rejected(&self) -> bool {
        self.client.context().is_login_rejected()
    }

    /// Keeps the client from any further caller.
    pub(in crate::sink::kafka) fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Relaxed)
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
            let response = self.client.fetch_metadata(topic, request_timeout);
            self.serve_events();
            let error = match response {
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

    /// Logs in to a partition's leader.
    pub(in crate::sink::kafka) fn reach_leader(
        &self,
        topic: &str,
        partition: i32,
        timeout: Duration,
    ) -> Result<(), BrokerError> {
        let response = leaders::reach_leader(self.client.client(), topic, partition, timeout);
        self.serve_events();
        response.map_err(|error| self.explain(&error))
    }

    /// Returns the cluster's ID, which the client learns from its first response.
    pub(in crate::sink::kafka) fn cluster_id(
        &self,
        timeout: Duration,
        is_cancelled: &AtomicBool,
    ) -> Result<String, BrokerError> {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline && !is_cancelled.load(Ordering::Relaxed) {
            match self.known_cluster_id() {
                Some(id) => return Ok(id),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
        Err(self.explain(&"the brokers have not named their cluster"))
    }

    pub(in crate::sink::kafka) fn known_cluster_id(&self) -> Option<String> {
        if let Some(id) = self.cluster_id.get() {
            return Some(id.clone());
        }
        let id = self.client.client().fetch_cluster_id(Duration::ZERO)?;
        Some(self.cluster_id.get_or_init(|| id).clone())
    }

    /// Returns the brokers' addresses that the client's statistics have shown so far.
    pub(in crate::sink::kafka) fn advertised(&self) -> Vec<String> {
        self.serve_events();
        self.client.context().advertised()
    }

    /// See [`Request::list_uncommitted_offsets`].
    pub(in crate::sink::kafka) fn list_uncommitted_offsets(
        &self,
        queries: &TopicPartitionList,
        timeout: Duration,
    ) -> Result<BTreeMap<(String, i32), i64>, AdminError> {
        let client = self.client.client().native_client();
        Request::new(client, timeout, &|| false)?.list_uncommitted_offsets(queries)
    }

    /// See [`Request::describe_group`].
    pub(in crate::sink::kafka) fn describe_group(
        &self,
        group: &str,
        broker: i32,
        timeout: Duration,
    ) -> Result<RDKafkaErrorCode, AdminError> {
        let client = self.client.client().native_client();
        Request::new(client, timeout, &|| false)?.describe_group(group, broker)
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
            self.serve_events();
            is_cancelled.load(Ordering::Relaxed)
                || (started_at.elapsed() >= CONNECTING_TIMEOUT && errors.is_login_rejected())
        };

        let client = self.client.client().native_client();
        let response = Request::new(client, timeout, &should_give_up).and_then(send);
        response.map_err(|error| self.explain(&error))
    }

    fn explain(&self, error: &dyn std::fmt::Display) -> BrokerError {
        self.serve_events();
        with_ca_source(self.client.context().to_broker_error(error), &self.config)
    }
}
