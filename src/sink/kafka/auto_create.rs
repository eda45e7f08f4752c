//! The creation of a missing topic, requested only while a record waits for it in the producer.
//!
//! With `topic.creation.*`, a topic gets those settings or is not created. Otherwise the brokers are
//! asked to create it with theirs.
//!
//! A client that allows the latter does so in every metadata request, and it refreshes all topics that
//! it has ever used: periodically, and whenever a connection opens or closes. That would recreate
//! deleted topics. Neither the producer nor a shared client therefore allows it, but a temporary one.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::metadata::Metadata;
use rdkafka::producer::Producer;

use super::access::KafkaClientSettings;
use super::admin::AdminConnection;
use super::new_topic::NewTopic;
use super::{KafkaOptions, KafkaProducer, TopicCreation, TopicSettings, settings};
use crate::model::{ExponentialBackoff, quantity, scale_interval};
use crate::sink::DeliveryFailure;

/// The delay before the first check, by which the producer has usually found an existing topic.
const FIRST_DELAY: Duration = Duration::from_millis(20);
const MAX_DELAY: Duration = Duration::from_millis(500);
/// The timeout for a metadata request. It is short because closing the sink waits for it. A request
/// for creation takes effect even if its response is late.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout for a creation with `topic.creation.*`, and the time until it is repeated.
const CREATION_TIMEOUT: Duration = Duration::from_secs(15);
const CREATION_INTERVAL: Duration = Duration::from_secs(5);

/// The reason that each topic's latest creation has failed.
#[derive(Default)]
pub(super) struct CreationErrors(Mutex<HashMap<String, DeliveryFailure>>);

impl CreationErrors {
    pub(super) fn get(&self, topic: &str) -> Option<DeliveryFailure> {
        self.0.lock().get(topic).cloned()
    }

    fn set(&self, topic: &str, failure: Option<DeliveryFailure>) {
        let mut errors = self.0.lock();
        errors.remove(topic);
        errors.extend(failure.map(|failure| (topic.to_owned(), failure)));
    }
}

/// The owner of a thread that runs while records wait for topics that the producer has not found.
pub(super) struct AutoCreator {
    rules: Option<Arc<TopicCreation>>,
    thread: Option<JoinHandle<()>>,
    is_stopped: Arc<AtomicBool>,
}

impl AutoCreator {
    /// Returns `None` if the options allow no topic to be created.
    pub(super) fn new(options: &KafkaOptions) -> Option<Self> {
        (options.creation.is_some() || settings::allows_auto_creation(options)).then(|| Self {
            rules: options.creation.clone(),
            thread: None,
            is_stopped: Arc::default(),
        })
    }

    /// Starts the thread if it is needed. Never blocks.
    pub(super) fn poll(&mut self, producer: &Arc<KafkaProducer>, settings: &KafkaClientSettings) {
        self.thread.take_if(|thread| thread.is_finished());
        if self.thread.is_some() || !producer.context().partitions.has_unresolved_topics() {
            return;
        }

        let worker = Worker {
            producer: Arc::downgrade(producer),
            settings: settings.clone(),
            rules: self.rules.clone(),
            attempted_at: HashMap::new(),
            clients: Vec::new(),
            is_stopped: Arc::clone(&self.is_stopped),
        };
        let span = tracing::Span::current();
        let builder = std::thread::Builder::new().name("topic-creation".to_owned());
        let run = crate::panics::inherit_watch(move || span.in_scope(|| worker.run()));
        match builder.spawn(run) {
            Ok(thread) => self.thread = Some(thread),
            // The next poll tries again.
            Err(error) => tracing::debug!("Cannot start the thread that creates topics: {error}."),
        }
    }
}

impl Drop for AutoCreator {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            if thread.join().is_err() {
                tracing::error!("The thread that creates topics has failed.");
            }
        }
    }
}

struct Worker {
    producer: Weak<KafkaProducer>,
    settings: KafkaClientSettings,
    rules: Option<Arc<TopicCreation>>,
    /// The time of each topic's latest creation by the rules.
    attempted_at: HashMap<String, Instant>,
    /// The clients that allow automatic creation, opened when a topic turns out to be missing.
    clients: Vec<AdminConnection>,
    is_stopped: Arc<AtomicBool>,
}

impl Worker {
    fn run(mut self) {
        let mut delays = ExponentialBackoff::new(FIRST_DELAY, MAX_DELAY);
        while !self.is_stopped() {
            std::thread::park_timeout(delays.next_delay());
            let Some(producer) = self.producer.upgrade() else {
                return;
            };
            let context = producer.context();
            let topics = context.partitions.unresolved_topics();
            if topics.is_empty() || context.has_failed() {
                return;
            }

            for topic in topics {
                let is_needed = || !self.is_stopped() && context.partitions.is_unresolved(&topic);
                if !(is_needed() && may_be_missing(&producer, &topic) && is_needed()) {
                    continue;
                }
                match self.rules.clone() {
                    Some(rules) => {
                        self.create(&topic, rules.settings(&topic), &context.creation_errors)
                    }
                    None => self.ask_brokers(&topic, &context.creation_errors),
                }
            }
        }
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    fn create(&mut self, name: &str, settings: &TopicSettings, errors: &CreationErrors) {
        let latest = self.attempted_at.get(name);
        if latest.is_some_and(|time| time.elapsed() < scale_interval(CREATION_INTERVAL)) {
            return;
        }

        let topic = NewTopic {
            name,
            settings,
            is_dry_run: false,
        };
        let outcome = topic.create(&self.settings, CREATION_TIMEOUT, &self.is_stopped);
        self.attempted_at.insert(name.to_owned(), Instant::now());
        if matches!(outcome, Ok(true)) {
            let partitions = match settings.partitions {
                -1 => "the broker's default number of partitions".to_owned(),
                count => quantity(count, "partition", "partitions"),
            };
            tracing::info!("Created topic {name} ({partitions}).");
        }

        let failure = outcome.err().map(|error| {
            let reason = format!(
                "it does not exist and cannot be created ({error}); {}",
                error.fix()
            );
            DeliveryFailure {
                hint: "",
                ..DeliveryFailure::from_topic_error(RDKafkaErrorCode::UnknownTopic, name, reason)
            }
        });
        errors.set(name, failure);
    }

    /// Asks the brokers to create the topic with their own settings.
    fn ask_brokers(&mut self, topic: &str, errors: &CreationErrors) {
        if self.clients.is_empty() {
            // During a rotation, either the files or the brokers have the new credentials first.
            let mut logins = vec![self.settings.reload(), self.settings.clone()];
            logins.dedup();
            self.clients = logins.into_iter().filter_map(open_client).collect();
        }

        let ask = |client: &AdminConnection| {
            client
                .metadata(Some(topic), Duration::ZERO, &self.is_stopped)
                .ok()
        };
        let Some((metadata, _)) = self.clients.iter().find_map(ask) else {
            return;
        };

        let refusal = topic_error(&metadata)
            .filter(|code| *code != RDKafkaErrorCode::UnknownTopicOrPartition);
        errors.set(topic, refusal.map(|code| explain_refusal(code, topic)));
    }
}

fn explain_refusal(code: RDKafkaErrorCode, topic: &str) -> DeliveryFailure {
    let mut failure = DeliveryFailure::from_topic_error(code, topic, code.to_string());
    if code == RDKafkaErrorCode::TopicAuthorizationFailed {
        failure.hint = "; the topic does not exist: create it, or grant the client Create on it";
    }
    failure
}

/// Looks up the topic. The response also tells the producer about a topic that has appeared.
fn may_be_missing(producer: &KafkaProducer, topic: &str) -> bool {
    let client = producer.client();
    match client.fetch_metadata(Some(topic), LOOKUP_TIMEOUT) {
        Ok(metadata) => topic_error(&metadata) == Some(RDKafkaErrorCode::UnknownTopicOrPartition),
        // A slow or throttled connection must not prevent the creation.
        Err(error) => error.rdkafka_error_code() == Some(RDKafkaErrorCode::OperationTimedOut),
    }
}

fn topic_error(metadata: &Metadata) -> Option<RDKafkaErrorCode> {
    metadata.topics().first()?.error().map(Into::into)
}

fn open_client(mut settings: KafkaClientSettings) -> Option<AdminConnection> {
    settings.config.set("allow.auto.create.topics", "true");
    AdminConnection::open(&settings)
        .inspect_err(|error| tracing::debug!("Cannot create a Kafka client: {error}."))
        .ok()
}
