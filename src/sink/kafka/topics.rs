//! Background lookup and creation of topics before their first record is sent.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rdkafka::admin::{AdminOptions, NewTopic, TopicReplication};
use rdkafka::error::RDKafkaErrorCode;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::access::KafkaClientSettings;
use super::inspect::metadata;
use crate::model::quantity;
use crate::sink::{Reports, TopicCreation};

/// The timeout for metadata and topic creation requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before retrying a failed request.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A cache of partition counts that also creates missing topics if configured. Lookups run in the
/// background, and the first record of a topic waits for the result.
pub(super) struct TopicCache {
    client_settings: KafkaClientSettings,
    creation: Option<Arc<TopicCreation>>,
    reports: Arc<Reports>,
    /// The partition count of each topic, or 0 if the topic is missing.
    partition_counts: HashMap<String, i32>,
    requested_topics: HashSet<String>,
    /// Lookup results that have not been merged into the cache yet.
    results: Arc<Mutex<Vec<(String, i32)>>>,
    /// The lookup tasks, which are aborted when the producer is dropped.
    tasks: JoinSet<()>,
}

impl TopicCache {
    pub(super) fn new(
        client_settings: KafkaClientSettings,
        creation: Option<Arc<TopicCreation>>,
        reports: Arc<Reports>,
    ) -> Self {
        Self {
            client_settings,
            creation,
            reports,
            partition_counts: HashMap::new(),
            requested_topics: HashSet::new(),
            results: Arc::default(),
            tasks: JoinSet::new(),
        }
    }

    /// Returns the topic's partition count, 0 if it is missing, or `None` if the lookup is pending.
    /// The relay is woken when the lookup completes.
    pub(super) fn partitions(&mut self, topic: &str) -> Option<i32> {
        if let Some(count) = self.partition_counts.get(topic) {
            return Some(*count);
        }
        while self.tasks.try_join_next().is_some() {}
        let results = std::mem::take(&mut *self.results.lock());
        self.partition_counts.extend(results);
        if let Some(count) = self.partition_counts.get(topic) {
            return Some(*count);
        }
        if self.requested_topics.insert(topic.to_owned()) {
            let lookup = TopicLookup {
                topic: topic.to_owned(),
                client_settings: self.client_settings.clone(),
                creation: self.creation.clone(),
            };
            let (results, reports) = (Arc::clone(&self.results), Arc::clone(&self.reports));
            self.tasks.spawn(async move {
                let counts = lookup.run().await;
                let mut results = results.lock();
                results.extend(counts);
                reports.wake();
            });
        }
        None
    }
}

struct TopicLookup {
    topic: String,
    client_settings: KafkaClientSettings,
    creation: Option<Arc<TopicCreation>>,
}

impl TopicLookup {
    /// Returns the partition counts of all topics. The result always includes the requested topic.
    async fn run(self) -> HashMap<String, i32> {
        loop {
            let client_settings = self.client_settings.clone();
            // One request for all topics also serves later lookups.
            let result =
                tokio::task::spawn_blocking(move || metadata(&client_settings, REQUEST_TIMEOUT))
                    .await;
            // The broker health check reports the error.
            let Ok(Ok((metadata, _))) = result else {
                sleep(RETRY_INTERVAL).await;
                continue;
            };
            let topics = metadata.topics().iter();
            let mut counts: HashMap<String, i32> = topics
                .map(|topic| {
                    let count = i32::try_from(topic.partitions().len()).unwrap_or(i32::MAX);
                    (topic.name().to_owned(), count)
                })
                .collect();
            drop(metadata);
            if counts.get(&self.topic).is_none_or(|count| *count == 0) {
                let partition_count = match &self.creation {
                    Some(creation) => self.create_topic(creation).await,
                    None => Some(0),
                };
                let Some(partition_count) = partition_count else {
                    sleep(RETRY_INTERVAL).await;
                    continue;
                };
                counts.insert(self.topic, partition_count);
            }
            return counts;
        }
    }

    /// Creates the topic and returns its partition count, or `None` if no broker responded.
    async fn create_topic(&self, creation: &TopicCreation) -> Option<i32> {
        let settings = creation.settings(&self.topic);
        let replication = TopicReplication::Fixed(settings.replication_factor);
        let mut topic = NewTopic::new(&self.topic, settings.partitions, replication);
        for (name, value) in &settings.config {
            topic = topic.set(name, value);
        }
        let client = self.client_settings.admin_client().ok()?;
        let options = AdminOptions::new().request_timeout(Some(REQUEST_TIMEOUT));
        let results = client.create_topics(&[topic], &options).await.ok()?;
        match results.into_iter().next()? {
            Ok(_) => tracing::info!(
                "Created topic {} ({}).",
                self.topic,
                match settings.partitions {
                    -1 => "the broker's default number of partitions".to_owned(),
                    count => quantity(count, "partition", "partitions"),
                }
            ),
            // Another client created the topic first.
            Err((_, RDKafkaErrorCode::TopicAlreadyExists)) => {}
            Err((_, code)) => tracing::warn!(
                "Topic {} does not exist and could not be created with the topic.creation.* settings: {code}. \
                 Events for this topic will be blocked unless the broker creates it automatically; create it \
                 manually, or grant the client permission to create it.",
                self.topic
            ),
        }
        Some(settings.partitions.max(0))
    }
}
