//! Searches the offsets topics that a connector may have used before its own.
//!
//! Most candidates belong to others. The search therefore waits for no transaction, passes over what it
//! may not read, and reads only a few records of a topic whose keys are not Kafka Connect's.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;

use serde_json::Value;
use tokio::time::timeout;

use super::READ_TIMEOUT;
use crate::config::Settings;
use crate::sink::{BrokerError, BrokerErrorKind, RecordRange, RecordStore, TimeWindow};

/// The interval at which a search checks that its topics still exist.
const LISTING_INTERVAL: Duration = Duration::from_secs(2);
/// The number of each partition's last records that show what a topic is for.
const SAMPLE_RECORDS: i64 = 10;

/// The topics that have a wanted key, with the last such value of each. The latest comes first.
type Found = Vec<(String, String)>;

/// Searches the other topics that have "offset" in their name for keys that no transaction writes.
pub(in crate::relay) async fn search_other_topics(
    config: &Settings,
    is_wanted: impl Fn(&[u8]) -> bool + Send + Sync,
) -> Result<Found, BrokerError> {
    let client = config.offsets_client(config.offsets.position_topic());
    let Ok(store) = client.records() else {
        return Ok(Found::new());
    };

    let is_candidate = |topic: &String| may_have_offsets(topic, config);
    let search = |topics| search_topics(store, topics, &is_wanted);
    search_existing_topics(store, is_candidate, search).await
}

/// Returns whether [`search_other_topics`] passes over a topic that may not be read.
pub(in crate::relay) async fn has_denied_topic(config: &Settings) -> Result<bool, BrokerError> {
    let client = config.offsets_client(config.offsets.position_topic());
    let Ok(store) = client.records() else {
        return Ok(false);
    };

    let listing = store.partition_counts(READ_TIMEOUT).await?.into_keys();
    let topics = Vec::from_iter(listing.filter(|topic| may_have_offsets(topic, config)));
    Ok(!store.denied_topics(&topics, READ_TIMEOUT).await.is_empty())
}

fn may_have_offsets(topic: &str, config: &Settings) -> bool {
    topic.to_lowercase().contains("offset")
        && !topic.starts_with("__")
        && topic != config.offsets.position_topic()
}

/// Repeats the search whenever one of its topics is deleted, which stalls a read and then fails it.
async fn search_existing_topics<T, F: Future<Output = Result<T, BrokerError>>>(
    store: &dyn RecordStore,
    is_candidate: impl Fn(&String) -> bool,
    search: impl Fn(Vec<String>) -> F,
) -> Result<T, BrokerError> {
    loop {
        let listing = store.partition_counts(READ_TIMEOUT).await?;
        let topics = Vec::from_iter(listing.into_keys().filter(&is_candidate));
        let mut search = pin!(search(topics.clone()));

        loop {
            let outcome = timeout(LISTING_INTERVAL, &mut search).await;
            if let Ok(Ok(found)) = outcome {
                return Ok(found);
            }

            let listing = store.partition_counts(READ_TIMEOUT).await?;
            if !topics.iter().all(|topic| listing.contains_key(topic)) {
                break;
            }
            if let Ok(failure) = outcome {
                return failure;
            }
        }
    }
}

async fn search_topics(
    store: &dyn RecordStore,
    candidates: Vec<String>,
    is_wanted: impl Fn(&[u8]) -> bool + Send + Sync,
) -> Result<Found, BrokerError> {
    let topics = select_offsets_topics(store, candidates).await?;
    if topics.is_empty() {
        return Ok(Found::new());
    }

    // A key stays in its former partition when partitions are added.
    let reader = store.open_uncommitted_reader(READ_TIMEOUT, None).await?;
    let latest = reader.latest_records(&topics).await?;

    let mut found = Vec::from_iter(latest.into_iter().filter_map(|(topic, records)| {
        let wanted = records.iter().filter(|(key, _)| is_wanted(key));
        let values = wanted.filter_map(|(_, it)| Some((it.timestamp, it.value.as_ref()?)));
        let (timestamp, value) = values.max()?;
        Some((
            (timestamp, String::from_utf8_lossy(value).into_owned()),
            topic,
        ))
    }));
    found.sort_unstable();
    let found = found.into_iter().rev();
    Ok(found.map(|((_, value), topic)| (topic, value)).collect())
}

/// Returns the candidates that can be read, and may contain offsets.
async fn select_offsets_topics(
    store: &dyn RecordStore,
    mut candidates: Vec<String>,
) -> Result<Vec<String>, BrokerError> {
    let denied = store.denied_topics(&candidates, READ_TIMEOUT).await;
    candidates.retain(|topic| !denied.contains(topic));
    log_denied(&denied);

    if candidates.is_empty() {
        return Ok(candidates);
    }

    sample(store, candidates).await
}

fn log_denied(topics: &[String]) {
    if !topics.is_empty() {
        tracing::info!(
            "Not searched for a former position of this connector (no permission to read): {}.",
            topics.join(", ")
        );
    }
}

/// Leaves out the topics that turn out to be denied, and those whose last records are not offsets.
async fn sample(
    store: &dyn RecordStore,
    candidates: Vec<String>,
) -> Result<Vec<String>, BrokerError> {
    let reader = store.open_uncommitted_reader(READ_TIMEOUT, None).await?;
    let mut groups = vec![candidates];
    let mut selected = Vec::new();
    while let Some(mut topics) = groups.pop() {
        let has_offsets = BTreeMap::<String, bool>::new();
        let read = reader.read(last_records(&topics), has_offsets, |has_offsets, record| {
            *has_offsets.entry(record.topic().to_owned()).or_default() |=
                record.key().is_some_and(is_offset_key);
            ControlFlow::Continue(())
        });

        match read.await {
            Ok((has_offsets, _)) => {
                topics.retain(|topic| has_offsets.get(topic) != Some(&false));
                selected.extend(topics);
            }
            Err(error) if error.kind != BrokerErrorKind::Refused => return Err(error),
            Err(_) if topics.len() > 1 => {
                groups.extend(topics.into_iter().map(|topic| vec![topic]))
            }
            Err(_) => log_denied(&topics),
        }
    }
    Ok(selected)
}

/// Returns whether this is a connector's name with a source partition.
fn is_offset_key(key: &[u8]) -> bool {
    serde_json::from_slice::<(String, Value)>(key).is_ok()
}

fn last_records(topics: &[String]) -> Vec<(String, RecordRange)> {
    let range = RecordRange::Time(TimeWindow {
        last: Some(SAMPLE_RECORDS),
        ..TimeWindow::default()
    });
    topics
        .iter()
        .map(|topic| (topic.clone(), range.clone()))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use async_trait::async_trait;

    use super::*;
    use crate::sink::{ReadLimits, RecordSource, TopicReader, TopicState, Visitor};

    /// A mock whose only topic cannot be read.
    #[derive(Clone)]
    struct MockBroker {
        has_topic: Arc<AtomicBool>,
        deletes_on_read: bool,
        time_to_fail: Duration,
    }

    #[async_trait]
    impl RecordStore for MockBroker {
        async fn open_reader(
            &self,
            _: Duration,
            limits: Option<ReadLimits>,
        ) -> Result<TopicReader, BrokerError> {
            Ok(TopicReader::new(self.clone(), limits))
        }

        async fn partition_counts(
            &self,
            _: Duration,
        ) -> Result<BTreeMap<String, usize>, BrokerError> {
            let has_topic = self.has_topic.load(Ordering::Relaxed);
            Ok(BTreeMap::from_iter(
                has_topic.then(|| ("offsets".to_owned(), 1)),
            ))
        }
    }

    #[async_trait]
    impl RecordSource for MockBroker {
        async fn read(
            &self,
            spans: Vec<(String, RecordRange)>,
            _: Visitor,
        ) -> Result<BTreeMap<String, TopicState>, BrokerError> {
            if spans.is_empty() {
                return Ok(BTreeMap::new());
            }
            self.has_topic
                .store(!self.deletes_on_read, Ordering::Relaxed);
            tokio::time::sleep(self.time_to_fail).await;
            Err(BrokerError::unavailable("unknown topic"))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn unreadable_topic_fails_a_search_unless_it_was_deleted() {
        for time_to_fail in [Duration::ZERO, READ_TIMEOUT] {
            for deletes_on_read in [true, false] {
                let broker = MockBroker {
                    has_topic: Arc::new(true.into()),
                    deletes_on_read,
                    time_to_fail,
                };
                let search = |topics| select_offsets_topics(&broker, topics);
                let found = search_existing_topics(&broker, |_| true, search).await;
                assert_eq!(found.is_ok(), deletes_on_read, "{found:?}");
            }
        }
    }
}
