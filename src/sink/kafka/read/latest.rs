//! The lookup of the latest records in offsets topics, through the indexes that a process shares.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio::task::JoinSet;

use super::cursor::{Partition, PartitionCursor};
use super::error::ReadError;
use super::fetch::fetch;
use super::index::{Indexes, PartitionIndex};
use super::lookup::{Operation, Ranges};
use super::shared;
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::admin::FetchMode;
use crate::sink::{LatestRecords, StoredValue, is_relevant_key, partition_of};

type SharedIndex = Arc<tokio::sync::Mutex<PartitionIndex>>;
type IndexCopies = Indexes<Box<PartitionIndex>>;

/// The indexes by bootstrap servers and partition. They have only committed records.
static INDEXES: Mutex<BTreeMap<(String, Partition), SharedIndex>> = Mutex::new(BTreeMap::new());

/// What a read does about an open transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::sink::kafka) enum Isolation {
    /// It waits for the transaction to end.
    Committed,
    /// It reads past it. That is right only for records that no transaction writes.
    Uncommitted,
}

/// Returns the key's latest value in its partition, or `None` if the topic does not exist.
///
/// It searches until two results agree. A partition's new leader can briefly report an end that
/// precedes the latest value, and the client does not say at which offset a read has ended.
pub(in crate::sink::kafka) async fn latest_value(
    settings: KafkaClientSettings,
    topic: &str,
    key: &[u8],
    isolation: Isolation,
    timeout: Duration,
) -> Result<Option<StoredValue>, ReadError> {
    const MAX_SEARCHES: usize = 4;
    let search = Search {
        settings,
        topics: vec![topic.to_owned()],
        key: Some(key.to_vec()),
        isolation,
        timeout,
    };

    let mut latest = None;
    // A running instance changes the value all the time, but then any value will do.
    for _ in 0..MAX_SEARCHES {
        let found = search.run().await?.0.pop_first();
        let found = found.map(|((_, partition), index)| StoredValue {
            partition,
            value: index.records.get(key).and_then(|it| it.value.clone()),
        });
        // This also ends at once for a missing topic, where a further request would wait behind the
        // client's own.
        if found == latest {
            break;
        }
        latest = found;
    }
    Ok(latest)
}

/// Returns the latest records in all partitions of each topic that exists.
pub(super) async fn latest_records(
    settings: KafkaClientSettings,
    topics: &[String],
    isolation: Isolation,
    timeout: Duration,
) -> Result<BTreeMap<String, LatestRecords>, ReadError> {
    let search = Search {
        settings,
        topics: topics.to_vec(),
        key: None,
        isolation,
        timeout,
    };

    let mut latest = BTreeMap::<_, LatestRecords>::new();
    for ((topic, _), index) in search.run().await?.0 {
        latest.entry(topic).or_default().merge(index.records);
    }
    Ok(latest)
}

#[derive(Clone)]
struct Search {
    settings: KafkaClientSettings,
    topics: Vec<String>,
    /// The only key that is wanted, if not all are.
    key: Option<Vec<u8>>,
    isolation: Isolation,
    timeout: Duration,
}

impl Search {
    /// Returns the indexes of the wanted partitions, read to their present ends.
    async fn run(&self) -> Result<IndexCopies, ReadError> {
        // An unavailable broker or an open transaction is awaited before any index is locked.
        let (ranges, has_open_transaction) = self.call(false, Self::find_ranges).await?;
        if ranges.is_empty() {
            return Ok(Indexes(BTreeMap::new()));
        }

        // In a task, because a caller that stops polling for a while must not keep the locks.
        let mut task = JoinSet::new();
        task.spawn(self.clone().update_indexes(ranges));
        let outcome = task.join_next().await.and_then(Result::ok);
        let mut copy = outcome.unwrap_or(Err(ReadError::Cancelled))?;
        if !has_open_transaction {
            return Ok(copy);
        }

        // Reading past a transaction takes another client, which also returns aborted records.
        let partitions = Vec::from_iter(copy.0.keys().cloned());
        let update = self.call(true, move |search, operation| {
            let ranges = operation.committed_ranges(&partitions)?;
            copy.update(operation, &ranges, search.key.as_deref())?;
            Ok(copy.copy())
        });
        update.await
    }

    /// Brings the shared indexes up to these ranges, and returns a copy.
    async fn update_indexes(self, ranges: Ranges) -> Result<IndexCopies, ReadError> {
        let mut locked = self.lock(&ranges).await;
        let update = self.call(false, move |search, operation| {
            locked.update(operation, &ranges, search.key.as_deref())?;
            Ok(locked.copy())
        });
        update.await
    }

    /// Returns the committed ranges, and whether an open transaction hides records after them.
    fn find_ranges(&self, operation: &Operation<'_>) -> Result<(Ranges, bool), ReadError> {
        let mut partitions = operation.partitions(self.topics.iter())?;
        if let Some(key) = &self.key {
            let own = partition_of(key, u32::try_from(partitions.len()).unwrap_or_default());
            partitions.retain(|(_, number)| u32::try_from(*number).ok() == own);
        }

        let may_pass = self.isolation == Isolation::Uncommitted;
        let operation = Operation {
            transaction_timeout: if may_pass {
                Duration::ZERO
            } else {
                self.timeout
            },
            ..*operation
        };
        let ranges = match operation.committed_ranges(&partitions) {
            Err(ReadError::OpenTransaction { .. }) if may_pass => {
                return Ok((operation.stable_ranges(&partitions)?, true));
            }
            ranges => ranges?,
        };

        if self.key.is_some()
            && let Some((partition, stored)) = ranges.iter().find(|(_, it)| it.is_empty())
        {
            // A missing permission must show before there is anything to read.
            let mut probe = [PartitionCursor::probe(partition.clone(), stored.end)];
            fetch(&operation, &mut probe, &mut |_| ControlFlow::Break(()))?;
        }
        Ok((ranges, false))
    }

    /// Waits for the partitions' indexes. Every caller takes them in the same order.
    async fn lock(&self, ranges: &Ranges) -> Indexes<OwnedMutexGuard<PartitionIndex>> {
        let servers = self.settings.config.get("bootstrap.servers");
        let is_indexed = self.key.as_deref().is_none_or(is_relevant_key);

        let mut locked = BTreeMap::new();
        for partition in ranges.keys() {
            let index = if is_indexed {
                let name = (servers.unwrap_or_default().to_owned(), partition.clone());
                Arc::clone(INDEXES.lock().entry(name).or_default())
            } else {
                SharedIndex::default()
            };
            locked.insert(partition.clone(), index.lock_owned().await);
        }
        Indexes(locked)
    }

    /// See [`shared::run`].
    async fn call<T: Send + 'static>(
        &self,
        is_uncommitted: bool,
        mut read: impl FnMut(&Self, &Operation<'_>) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadError> {
        let search = self.clone();
        let mode = FetchMode {
            is_uncommitted,
            ..FetchMode::default()
        };
        let read = move |operation: &Operation<'_>| read(&search, operation);
        shared::run(self.settings.clone(), mode, self.timeout, read).await
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::sink::kafka::read::tests::{TEST_TIMEOUT, cluster_with};

    #[tokio::test]
    async fn read_that_is_no_longer_polled_blocks_no_other() {
        let (cluster, settings) = cluster_with(&[("offsets", 3)]);
        let topics = ["offsets".to_owned()];
        let read = || {
            latest_records(
                settings.clone(),
                &topics,
                Isolation::Committed,
                TEST_TIMEOUT,
            )
        };
        let name = (cluster.bootstrap_servers(), (topics[0].clone(), 0));
        let index = Arc::clone(INDEXES.lock().entry(name).or_default());

        let guard = index.lock().await;
        let mut neglected = Box::pin(read());
        let unused_count = Arc::strong_count(&index);
        while Arc::strong_count(&index) == unused_count {
            assert!(neglected.as_mut().now_or_never().is_none());
            tokio::task::yield_now().await;
        }
        drop(guard);

        let other = tokio::time::timeout(TEST_TIMEOUT, read()).await;
        assert_eq!(other.unwrap().unwrap().len(), 1);
    }
}
