//! Automatic creation of a topic by the broker, requested only while a record waits for the topic.
//!
//! A client that allows automatic creation does so in every metadata request, and it refreshes all
//! topics that it has ever used: periodically, and whenever a connection opens or closes. That would
//! recreate deleted topics. The producer therefore never allows it, and a temporary client asks for
//! the missing topics instead.

use std::collections::HashMap;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, TryRecvError};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use rdkafka::config::FromClientConfigAndContext;
use rdkafka::error::{KafkaResult, RDKafkaErrorCode};
use rdkafka::message::DeliveryResult;
use rdkafka::metadata::Metadata;
use rdkafka::producer::{BaseProducer, Producer, ProducerContext};

use super::KafkaProducer;
use super::access::{KafkaClientSettings, QuietContext};
use crate::model::ExponentialBackoff;

/// The delay before the first check, by which the producer has usually found an existing topic.
const FIRST_DELAY: Duration = Duration::from_millis(20);
const MAX_DELAY: Duration = Duration::from_millis(500);
/// The timeout for a request. It is short because closing the sink waits for it. A request for
/// creation takes effect even if its response is late.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// The errors with which the brokers refused to create topics.
#[derive(Default)]
pub(super) struct CreationErrors(Mutex<HashMap<String, RDKafkaErrorCode>>);

impl CreationErrors {
    pub(super) fn get(&self, topic: &str) -> Option<RDKafkaErrorCode> {
        self.0.lock().get(topic).copied()
    }

    fn set(&self, topic: &str, code: RDKafkaErrorCode) {
        let mut errors = self.0.lock();
        errors.insert(topic.to_owned(), code);
    }
}

/// The owner of a thread that runs while records wait for topics that the producer has not found.
#[derive(Default)]
pub(super) struct AutoCreator {
    /// The thread, and a channel whose closing stops it.
    worker: Option<(JoinHandle<()>, Sender<()>)>,
}

impl AutoCreator {
    /// Starts the thread if it is needed. Never blocks.
    pub(super) fn poll(&mut self, producer: &Arc<KafkaProducer>, settings: &KafkaClientSettings) {
        self.worker.take_if(|(thread, _)| thread.is_finished());
        if self.worker.is_some() || !producer.context().partitions.has_unresolved_topics() {
            return;
        }
        let (stop_sender, stop) = mpsc::channel();
        let worker = Worker {
            producer: Arc::downgrade(producer),
            settings: settings.clone(),
            client: None,
            stop,
        };
        let span = tracing::Span::current();
        let builder = std::thread::Builder::new().name("topic-creation".to_owned());
        match builder.spawn(move || span.in_scope(|| worker.run())) {
            Ok(thread) => self.worker = Some((thread, stop_sender)),
            // The next poll tries again.
            Err(error) => tracing::debug!("Cannot start the thread that creates topics: {error}."),
        }
    }
}

impl Drop for AutoCreator {
    fn drop(&mut self) {
        if let Some((thread, stop_sender)) = self.worker.take() {
            drop(stop_sender);
            if thread.join().is_err() {
                tracing::error!("The thread that creates topics has failed.");
            }
        }
    }
}

struct Worker {
    producer: Weak<KafkaProducer>,
    settings: KafkaClientSettings,
    /// The client that allows automatic creation, opened when a topic turns out to be missing.
    client: Option<BaseProducer<QuietContext>>,
    stop: Receiver<()>,
}

impl Worker {
    fn run(mut self) {
        let mut delays = ExponentialBackoff::new(FIRST_DELAY, MAX_DELAY);
        while self.stop.recv_timeout(delays.next_delay()) == Err(RecvTimeoutError::Timeout)
            && let Some(producer) = self.producer.upgrade()
        {
            let partitions = &producer.context().partitions;
            let topics = partitions.unresolved_topics();
            if topics.is_empty() || producer.context().has_failed() {
                return;
            }
            for topic in topics {
                if self.is_stopped() {
                    return;
                }
                if partitions.is_unresolved(&topic)
                    && may_be_missing(&producer, &topic)
                    && !self.is_stopped()
                    && let Some(code) = self.request_creation(&topic)
                {
                    producer.context().creation_errors.set(&topic, code);
                }
            }
        }
    }

    fn is_stopped(&self) -> bool {
        self.stop.try_recv() == Err(TryRecvError::Disconnected)
    }

    /// Asks the brokers to create the topic, and returns the error in their response.
    fn request_creation(&mut self, topic: &str) -> Option<RDKafkaErrorCode> {
        if self.client.is_none() {
            self.client = open_client(&self.settings)
                .inspect_err(|error| tracing::debug!("Cannot create a Kafka client: {error}."))
                .ok();
        }
        let client = self.client.as_ref()?;
        // The client obtains its access token only when it is polled.
        client.poll(Duration::from_millis(1));
        let metadata = client.client().fetch_metadata(Some(topic), REQUEST_TIMEOUT);
        topic_error(&metadata.ok()?)
    }
}

/// Looks up the topic. The response also tells the producer about a topic that has appeared.
fn may_be_missing(producer: &KafkaProducer, topic: &str) -> bool {
    let client = producer.client();
    match client.fetch_metadata(Some(topic), REQUEST_TIMEOUT) {
        Ok(metadata) => topic_error(&metadata) == Some(RDKafkaErrorCode::UnknownTopicOrPartition),
        // A slow or throttled connection must not prevent the creation.
        Err(error) => error.rdkafka_error_code() == Some(RDKafkaErrorCode::OperationTimedOut),
    }
}

fn topic_error(metadata: &Metadata) -> Option<RDKafkaErrorCode> {
    metadata.topics().first()?.error().map(Into::into)
}

fn open_client(settings: &KafkaClientSettings) -> KafkaResult<BaseProducer<QuietContext>> {
    let mut config = settings.config.clone();
    config
        .set("allow.auto.create.topics", "true")
        // This client sends no records, so it needs no producer ID.
        .set("enable.idempotence", "false")
        .set("enable.gapless.guarantee", "false")
        .set("statistics.interval.ms", "0");
    BaseProducer::from_config_and_context(&config, settings.quiet_context())
}

impl ProducerContext for QuietContext {
    type DeliveryOpaque = ();

    fn delivery(&self, _: &DeliveryResult<'_>, (): ()) {}
}
