//! Background lookup of partition counts, for a producer whose partition depends on a fixed key.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::access::KafkaClientSettings;
use super::inspect::partition_counts;
use crate::sink::{Reports, TopicCreation};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before retrying a failed request.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A cache of partition counts. The first record of a topic waits for its lookup.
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
            let rules = self.creation.as_ref();
            let planned = rules.map_or(0, |rules| rules.settings(topic).partitions);
            let lookup = look_up(self.client_settings.clone(), topic.to_owned(), planned);
            let (results, reports) = (Arc::clone(&self.results), Arc::clone(&self.reports));
            self.tasks.spawn(async move {
                let counts = lookup.await;
                let mut results = results.lock();
                results.extend(counts);
                reports.wake();
            });
        }
        None
    }
}

/// Returns the partition counts of all topics, which also serve later lookups. If `topic` is missing,
/// it has the count that is `planned` for its creation.
async fn look_up(producer: KafkaClientSettings, topic: String, planned: i32) -> Vec<(String, i32)> {
    let mut settings = producer.clone();
    let mut counts = loop {
        match partition_counts(&settings, REQUEST_TIMEOUT).await {
            Ok(counts) => break counts,
            // The broker health check reports the error.
            Err(_) => sleep(RETRY_INTERVAL).await,
        }

        // During a rotation, either the files or the brokers have the new credentials first.
        settings = if settings == producer {
            producer.reload()
        } else {
            producer.clone()
        };
    };

    counts
        .entry(topic)
        .or_insert(usize::try_from(planned).unwrap_or_default());
    counts
        .into_iter()
        .map(|(name, count)| (name, i32::try_from(count).unwrap_or(i32::MAX)))
        .collect()
}
