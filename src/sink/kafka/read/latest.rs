//! The lookup of one key's latest value, from the end of its partition backwards.

use std::ops::ControlFlow;
use std::time::Duration;

use super::cursor::PartitionCursor;
use super::error::ReadError;
use super::fetch::fetch;
use super::lookup::Operation;
use super::shared;
use crate::sink::kafka::access::KafkaClientSettings;
use crate::sink::kafka::admin::FetchMode;
use crate::sink::{StoredValue, partition_of};

/// The number of offsets in the first range that is searched. Each further range is this many times
/// as long as the one before.
const RANGE_FACTOR: i64 = 16;

/// What a read does about an open transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::sink::kafka) enum Isolation {
    /// It waits for the transaction to end.
    Committed,
    /// It reads past it. That is right only for records that no transaction writes.
    Uncommitted,
}

/// Returns the key's latest value, or `None` if the topic does not exist.
pub(in crate::sink::kafka) async fn latest_value(
    settings: KafkaClientSettings,
    topic: &str,
    key: &[u8],
    isolation: Isolation,
    timeout: Duration,
) -> Result<Option<StoredValue>, ReadError> {
    let look_up = |is_uncommitted, transaction_timeout| {
        let mode = FetchMode {
            is_uncommitted,
            buffer_bytes: None,
        };
        let topic = topic.to_owned();
        let key = key.to_vec();
        shared::run(settings.clone(), mode, timeout, move |operation| {
            let operation = Operation {
                transaction_timeout,
                ..*operation
            };
            search_until_stable(&operation, &topic, &key)
        })
    };
    if isolation == Isolation::Committed {
        return look_up(false, timeout).await;
    }

    // Reading past a transaction takes another client, which is rarely needed.
    match look_up(false, Duration::ZERO).await {
        Err(ReadError::OpenTransaction { .. }) => look_up(true, timeout).await,
        outcome => outcome,
    }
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
