//! Kafka as a sink: its capabilities, and the entry points to its clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, MutexGuard};

use super::admin::{self, TopicAccess};
use super::offset_topic::KafkaOffsetTopic;
use super::read::KafkaReader;
use super::transactions::KafkaTransactions;
use super::{FixedPartition, KafkaOptions, OrderedProducer, findings, inspect, settings, size};
use crate::model::finding::Finding;
use crate::model::{HostPort, Partitioner, Record};
use crate::sink::{
    BrokerError, Capabilities, CheckScope, DestinationLimit, Endpoint, NoTransactions, OffsetTopic,
    PositionTopic, ReadLimits, RecordStore, Reports, SinkDriver, SinkError, SinkProducer,
    TopicReader, TransactionEvidence, TransactionOptions, TransactionalProducer, TransactionalSink,
};
use crate::token::Tokens;

pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    has_destinations: true,
    stores_records: true,
    gains_from_larger_window: true,
    ..Capabilities::basic("Kafka")
};

#[async_trait]
impl SinkDriver for KafkaOptions {
    fn capabilities(&self) -> &'static Capabilities {
        &CAPABILITIES
    }

    fn endpoint(&self) -> Endpoint {
        let first = HostPort::parse_brokers(&self.bootstrap_servers).next();
        Endpoint {
            description: format!("Kafka at {}", self.bootstrap_servers),
            system: "kafka",
            server: first.flatten().map(|it| (it.host, it.port)),
            brokers: Some(self.bootstrap_servers.clone()),
        }
    }

    fn runbook_variables(&self) -> Vec<(&'static str, String)> {
        Vec::from_iter(
            self.is_event_hubs()
                .then(|| ("sink", "eventhubs".to_owned())),
        )
    }

    fn signature(&self) -> String {
        let servers = self.bootstrap_servers.split(',').map(str::trim);
        let servers = Vec::from_iter(BTreeSet::from_iter(servers));
        servers.join(",").to_lowercase()
    }

    async fn cluster_id(&self) -> Option<String> {
        self.ready().await.ok()?;
        super::inspect::fetch_cluster_id(&super::KafkaClientSettings::load(self)).await
    }

    fn open(&self, reports: Arc<Reports>) -> Result<Box<dyn SinkProducer>, SinkError> {
        Ok(Box::new(OrderedProducer::open(self, None, reports)?))
    }

    async fn ready(&self) -> Result<(), SinkError> {
        if let Some(tokens) = &self.tokens {
            tokens.get().await?;
        }
        Ok(())
    }

    fn tokens(&self) -> Option<&Tokens> {
        self.tokens.as_ref()
    }

    async fn check(&self, scope: BoxFuture<'_, CheckScope>) -> Vec<Finding> {
        findings::check(self, scope).await
    }

    fn with_smaller_batches(&self, max_bytes: usize) -> Option<Arc<dyn SinkDriver>> {
        if settings::batch_size(self) <= max_bytes {
            return None;
        }

        let mut options = self.clone();
        let property = ("batch.size".to_owned(), max_bytes.max(1).to_string());
        options.properties.push(property);
        Some(Arc::new(options))
    }

    async fn size_limit(&self, topic: &str) -> Option<usize> {
        super::fetch_record_size_limit(self, topic).await
    }

    fn configured_size_limit(&self) -> Option<usize> {
        Some(settings::max_message_bytes(&settings::client_config(self)))
    }

    fn explain_size(&self, record: &Record<'_>, limit: DestinationLimit) -> Option<String> {
        size::explain(self, record, limit)
    }

    fn records(&self) -> Result<&dyn RecordStore, &'static str> {
        Ok(self)
    }

    fn offset_topic(&self, topic: PositionTopic) -> Option<Arc<dyn OffsetTopic>> {
        Some(Arc::new(KafkaOffsetTopic::new(self, topic)))
    }

    fn transactions(&self) -> Result<&dyn TransactionalSink, NoTransactions> {
        Ok(self)
    }
}

#[async_trait]
impl RecordStore for KafkaOptions {
    async fn open_reader(
        &self,
        timeout: Duration,
        limits: Option<ReadLimits>,
    ) -> Result<TopicReader, BrokerError> {
        let reader = KafkaReader::open(self, timeout).await?;
        Ok(TopicReader::new(reader, limits))
    }

    async fn open_uncommitted_reader(
        &self,
        timeout: Duration,
        limits: Option<ReadLimits>,
    ) -> Result<TopicReader, BrokerError> {
        let reader = KafkaReader::open(self, timeout).await?;
        Ok(TopicReader::new(reader.uncommitted(), limits))
    }

    async fn open_search_reader(&self, timeout: Duration) -> Result<TopicReader, BrokerError> {
        let reader = KafkaReader::open(self, timeout).await?;
        Ok(TopicReader::new(reader.for_search(), None))
    }

    async fn take_cleanup_turn(&self) -> Option<MutexGuard<'static, ()>> {
        static TURN: Mutex<()> = Mutex::const_new(());
        Some(TURN.lock().await)
    }

    async fn partition_counts(
        &self,
        timeout: Duration,
    ) -> Result<BTreeMap<String, usize>, BrokerError> {
        inspect::partition_counts(&super::KafkaClientSettings::load(self), timeout).await
    }

    async fn denied_topics(&self, topics: &[String], timeout: Duration) -> Vec<String> {
        let settings = super::KafkaClientSettings::load(self);
        let mut access = admin::allowed_operations(&settings, topics, timeout)
            .await
            .unwrap_or_default();
        access.retain(|_, access| matches!(access, TopicAccess::Allowed { read: false, .. }));
        access.into_keys().collect()
    }

    fn partitioner(&self) -> Partitioner {
        self.key_partitioner()
    }

    fn fixed_partition(&self) -> Option<&FixedPartition> {
        self.placement.as_ref()
    }
}

#[async_trait]
impl TransactionalSink for KafkaOptions {
    fn open_transactional(
        &self,
        options: &TransactionOptions,
        reports: Arc<Reports>,
    ) -> Result<TransactionalProducer, SinkError> {
        let (sink, transactions) = KafkaTransactions::open(self, options, reports)?;
        Ok((Box::new(sink), Box::new(transactions)))
    }

    async fn check_transactions(
        &self,
        options: &TransactionOptions,
        topic: &PositionTopic,
        is_own_position: for<'v> fn(&'v [u8]) -> bool,
    ) -> TransactionEvidence {
        findings::check_transactions(self, options, topic, is_own_position).await
    }
}
