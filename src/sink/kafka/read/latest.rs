//! The lookup of one key's latest value, from the end of its partition backwards.

use std::ops::ControlFlow;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::cursor::PartitionCursor;
use super::error::ReadError;
use super::fetch::fetch;
use super::lookup::{Consumers, Operation};
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::blocking::run_blocking;
use crate::sink::kafka::inspect::wait_for_token;
use crate::sink::{BrokerError, StoredValue, partition_of};

/// The number of offsets in the first range that is searched. Each further range is this many times
/// as long as the one before.
const RANGE_FACTOR: i64 = 16;

/// How long a consumer stays connected after a lookup.
const LINGER_TIME: Duration = Duration::from_secs(5);

/// Lets lookups in quick succession share a consumer, because its logins take most of their time. A
/// stream waits for several lookups whenever it starts.
#[derive(Clone, Default)]
pub(in crate::sink::kafka) struct UncommittedReader(Arc<Mutex<Weak<Consumers>>>);

impl UncommittedReader {
    fn take(&self) -> Option<Arc<Consumers>> {
        std::mem::take(&mut *self.0.lock()).upgrade()
    }

    fn keep(&self, consumers: Arc<Consumers>) {
        *self.0.lock() = Arc::downgrade(&consumers);
        tokio::spawn(async move {
            tokio::time::sleep(LINGER_TIME).await;
            close(consumers);
        });
    }
}

/// Closing a consumer takes a while, so nothing waits for it.
fn close(consumers: Arc<Consumers>) {
    tokio::task::spawn_blocking(move || drop(consumers));
}

/// Returns the key's latest value, or `None` if the topic does not exist. Without `uncommitted`, it
/// waits for open transactions.
pub(in crate::sink::kafka) async fn latest_value(
    settings: KafkaClientSettings,
    topic: &str,
    key: &[u8],
    uncommitted: Option<UncommittedReader>,
    timeout: Duration,
) -> Result<Result<Option<StoredValue>, ReadError>, BrokerError> {
    wait_for_token(&settings).await?;
    let (topic, key) = (topic.to_owned(), key.to_vec());
    run_blocking(move |is_cancelled| {
        let consumers = match uncommitted.as_ref().and_then(UncommittedReader::take) {
            Some(recent) => recent,
            None if uncommitted.is_some() => Arc::new(Consumers::open_uncommitted(&settings)?),
            None => Arc::new(Consumers::open(&settings)?),
        };
        let operation = Operation {
            consumers: &consumers,
            timeout,
            is_cancelled,
        };
        let outcome = search_until_stable(&operation, &topic, &key);

        // After a failure, a new consumer has the current credentials and metadata.
        match (&uncommitted, &outcome) {
            (Some(reader), Ok(Some(_))) => reader.keep(consumers),
            _ => close(consumers),
        }
        outcome
    })
    .await
}

/// Searches until two results agree. A partition's new leader can briefly report an end that
/// precedes the latest value, and the client does not say at which offset a read has ended.
fn search_until_stable(
    operation: &Operation<'_>,
    topic: &str,
    key: &[u8],
) -> Result<Option<StoredValue>, ReadError> {
    const MAX_SEARCHES: usize = 4;
    let mut latest = search(operation, topic.to_owned(), key)?;
    if latest.is_none() {
        // A further request would wait behind the client's own for the missing topic.
        return Ok(None);
    }

    // A running instance changes the value all the time, but then any value will do.
    for _ in 1..MAX_SEARCHES {
        let previous = std::mem::replace(&mut latest, search(operation, topic.to_owned(), key)?);
        if previous == latest {
            break;
        }
    }
    Ok(latest)
}

fn search(
    operation: &Operation<'_>,
    topic: String,
    key: &[u8],
) -> Result<Option<StoredValue>, ReadError> {
    let count = operation.partitions([&topic].into_iter())?.len();
    let number = partition_of(key, u32::try_from(count).unwrap_or_default());
    let Some(number) = number.and_then(|number| i32::try_from(number).ok()) else {
        return Ok(None);
    };
    let partition = (topic, number);
    let stored = operation.committed_range(&partition)?;
    if stored.is_empty() {
        // A missing permission must show before there is anything to read.
        let mut probe = [PartitionCursor::probe(partition.clone(), stored.end)];
        fetch(operation, &mut probe, &mut |_| ControlFlow::Break(()))?;
    }
    let (mut end, mut length, mut latest) = (stored.end, RANGE_FACTOR, None);
    while latest.is_none() && end > stored.start {
        let wanted = end.saturating_sub(length)..end;
        (end, length) = (wanted.start, length.saturating_mul(RANGE_FACTOR));
        let mut cursors = [PartitionCursor::new(
            partition.clone(),
            stored.clone(),
            wanted,
            None,
        )];
        fetch(operation, &mut cursors, &mut |record| {
            if record.key() == Some(key) {
                latest = Some(record.value().map(<[u8]>::to_vec));
            }
            ControlFlow::Continue(())
        })?;
    }
    Ok(Some(StoredValue {
        partition: number,
        value: latest.flatten(),
    }))
}
