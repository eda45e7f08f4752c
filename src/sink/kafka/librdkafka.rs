//! librdkafka's producer, with the helpers that look up and create its topics.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use rdkafka::config::FromClientConfigAndContext;
use rdkafka::producer::{Producer, PurgeConfig};

use super::access::KafkaClientSettings;
use super::auto_create::AutoCreator;
use super::client::{KafkaClient, KafkaRecord, RecordClient, Rejection};
use super::context::DeliveryContext;
use super::oversized_batch::OversizedBatch;
use super::partitions::OrderedPartitioner;
use super::producer::OrderedProducer;
use super::spread::{Demand, OpenedClients, SpreadOptions, extra_client};
use super::topics::TopicCache;
use super::trust::TrustedCertificates;
use super::{FixedPartition, KafkaOptions, KafkaProbe, KafkaProducer, settings};
use crate::panics::describe_task_error;
use crate::sink::{DeliveryFailure, Reports, SinkError, SinkProbe, TransactionOptions};

/// The client for real brokers.
pub(crate) struct Librdkafka {
    pub(super) producer: Arc<KafkaProducer>,
    pub(super) settings: KafkaClientSettings,
    /// The topic cache, present if topics must be looked up before their first record.
    topics: Option<Box<TopicCache>>,
    /// Present if missing topics may be created.
    auto_creator: Option<AutoCreator>,
    options: KafkaOptions,
}

impl OrderedProducer<Librdkafka> {
    /// Opens a producer, which writes in transactions if it has options for them.
    ///
    /// # Errors
    /// Fails if the settings are invalid.
    pub(crate) fn open(
        options: &KafkaOptions,
        transactions: Option<&TransactionOptions>,
        reports: Arc<Reports>,
    ) -> Result<Self, SinkError> {
        let settings = KafkaClientSettings::load(options);

        // Only this client may have the transactional ID, not those that share its settings.
        let mut config = settings.config.clone();
        if let Some(transactions) = transactions {
            settings::enable_transactions(&mut config, transactions);
        }

        let auto_creator = AutoCreator::new(options);
        let mut context = DeliveryContext::new(Arc::clone(&reports), settings.auth());
        context.oversized_batch = OversizedBatch::new(settings::batch_size(options));
        context.trusted = TrustedCertificates::read(&settings.config);
        let trust_store_bytes = context.trusted.client_bytes(&config);
        context.partitions =
            OrderedPartitioner::new(options.key_partitioner(), settings::sticky_time(options));
        context.can_create_topics = auto_creator.is_some();
        let producer = KafkaProducer::from_config_and_context(&config, context);
        // librdkafka leaves the end of a PEM text among this thread's OpenSSL errors, where it would fail
        // the next read from the database.
        drop(openssl::error::ErrorStack::get());
        let producer = producer.map_err(|error| SinkError::Settings(error.to_string()))?;

        let is_partitioned_by_key = matches!(options.placement, Some(FixedPartition::Key(_)));
        let topics = is_partitioned_by_key.then(|| {
            let creation = options.creation.clone();
            Box::new(TopicCache::new(settings.clone(), creation, reports))
        });

        let client = Librdkafka {
            producer: Arc::new(producer),
            settings,
            topics,
            auto_creator,
            options: options.clone(),
        };
        let spread = match transactions {
            // A transaction belongs to one client.
            Some(_) => SpreadOptions::ONE_CLIENT,
            None => settings::spread_options(options, trust_store_bytes),
        };
        Ok(Self::new(client, options.placement.clone(), spread))
    }

    #[cfg(test)]
    pub(crate) fn blocking_probe(&self) -> KafkaProbe {
        self.client().blocking_probe()
    }
}

impl Librdkafka {
    fn blocking_probe(&self) -> KafkaProbe {
        KafkaProbe::new(&self.producer, &self.context().reports, &self.settings)
    }
}

/// Blocks until no other thread uses a client.
pub(super) fn wait_for_last_owner<T>(client: &Arc<T>) {
    /// Longer than the requests of any probe.
    const TIMEOUT: Duration = Duration::from_secs(10);

    let deadline = Instant::now() + TIMEOUT;
    while Arc::strong_count(client) > 1 && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(5));
    }
}

impl RecordClient for Librdkafka {
    fn produce(&self, record: KafkaRecord<'_>) -> Result<(), Rejection> {
        let outcome = self.producer.send(record);
        outcome.map_err(|(error, record)| (error, record.headers))
    }

    fn poll(&self) {
        self.producer.poll(Duration::ZERO);
    }

    fn purge(&self) {
        self.producer
            .purge(PurgeConfig::default().queue().inflight());
    }

    fn wait_until_unused(&mut self) {
        self.auto_creator = None;
        wait_for_last_owner(&self.producer);
    }

    fn fatal_error(&self) -> Option<DeliveryFailure> {
        let (code, reason) = self.producer.client().fatal_error()?;
        Some(DeliveryFailure::from_producer_error(code, &reason))
    }
}

impl KafkaClient for Librdkafka {
    const HAS_THREADS: bool = true;

    fn context(&self) -> &DeliveryContext {
        self.producer.context()
    }

    fn max_message_bytes(&self) -> usize {
        settings::max_message_bytes(&self.settings.config)
    }

    fn prepare_topic(&mut self, topic: &str) -> Option<i32> {
        match &mut self.topics {
            Some(topics) => topics.partitions(topic),
            // No record has to wait, and nothing needs the partition count.
            None => Some(0),
        }
    }

    fn request_missing_topics(&mut self) {
        if let Some(auto_creator) = &mut self.auto_creator {
            auto_creator.poll(&self.producer, &self.settings);
        }
    }

    fn open_extra_clients(&self, demand: Demand) -> BoxFuture<'static, OpenedClients> {
        let first = Arc::downgrade(&self.producer);
        let settings = self.settings.clone();
        let open = move || extra_client::open(&first, &settings, demand);
        Box::pin(async move {
            let outcome = tokio::task::spawn_blocking(open).await;
            outcome.unwrap_or_else(|error| Err(describe_task_error(error)))
        })
    }

    async fn size_limit(&self, topic: &str) -> Option<usize> {
        super::fetch_record_size_limit(&self.options, topic).await
    }

    fn probe(&self) -> Arc<dyn SinkProbe> {
        Arc::new(self.blocking_probe())
    }
}
