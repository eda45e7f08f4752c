//! Searches the offsets topics that a connector may have used before its own.

use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;

use tokio::time::timeout;

use super::READ_TIMEOUT;
use crate::config::Settings;
use crate::sink::{BrokerError, ReadLimits, RecordRange, RecordStore, TimeWindow};

/// The interval at which a search checks that its topics still exist.
const LISTING_INTERVAL: Duration = Duration::from_secs(2);
/// The limits for a search of topics that belong to others.
const SEARCH_LIMITS: ReadLimits = ReadLimits {
    buffer_bytes: 4 << 20,
    max_bytes: 256 << 20,
};

/// Searches the other topics that have "offset" in their name for a key. Returns the topic in which it
/// was written last, and its value.
pub(in crate::relay) async fn search_other_topics(
    config: &Settings,
    key: String,
) -> Result<Option<(String, String)>, BrokerError> {
    let client = config.offsets_client(config.offsets.position_topic());
    let Ok(store) = client.records() else {
        return Ok(None);
    };

    let is_candidate = |topic: &String| {
        topic.to_lowercase().contains("offset")
            && !topic.starts_with("__")
            && topic != config.offsets.position_topic()
    };
    search_existing_topics(store, is_candidate, key).await
}

/// Repeats the search whenever one of its topics is deleted, which stalls a read and then fails it.
async fn search_existing_topics(
    store: &dyn RecordStore,
    is_candidate: impl Fn(&String) -> bool,
    key: String,
) -> Result<Option<(String, String)>, BrokerError> {
    loop {
        let listing = store.partition_counts(READ_TIMEOUT).await?;
        let topics = Vec::from_iter(listing.into_keys().filter(&is_candidate));
        let mut search = pin!(find_latest_value(store, &topics, key.clone()));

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

async fn find_latest_value(
    store: &dyn RecordStore,
    topics: &[String],
    key: String,
) -> Result<Option<(String, String)>, BrokerError> {
    let spans = topics
        .iter()
        .map(|topic| (topic.clone(), RecordRange::Time(TimeWindow::default())));
    let reader = store.open_reader(READ_TIMEOUT, Some(SEARCH_LIMITS)).await?;

    let read = reader.read(spans.collect(), (key, None), |(key, latest), record| {
        if let Some(value) = record
            .value()
            .filter(|_| record.key() == Some(key.as_bytes()))
        {
            let value = String::from_utf8_lossy(value).into_owned();
            let found = (record.timestamp(), record.topic().to_owned(), value);
            *latest = latest.take().max(Some(found));
        }
        ControlFlow::Continue(())
    });
    let ((_, latest), _) = read.await?;

    if latest.is_none() && reader.is_exhausted() {
        return Err(BrokerError::refusal("the topics are too large to search"));
    }
    Ok(latest.map(|(_, topic, value)| (topic, value)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use async_trait::async_trait;

    use super::*;
    use crate::sink::{RecordSource, TopicReader, TopicState, Visitor};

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
                let found = search_existing_topics(&broker, |_| true, "key".to_owned()).await;
                assert_eq!(found.is_ok(), deletes_on_read, "{found:?}");
            }
        }
    }
}
