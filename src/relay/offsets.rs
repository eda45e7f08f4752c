//! Reads the offsets that Debezium, or outboxd in its place, has stored.

mod other_topics;
mod own;

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use jaded::{Parser, PrimitiveType, Value as JavaValue};
use serde_json::Value;

pub(super) use other_topics::{has_denied_topic, search_other_topics};
pub(super) use own::find_own_position;
pub(crate) use own::{return_offset, worker_offset};

use crate::config::{OffsetStore, Settings};
use crate::model::Lsn;
use crate::sink::{BrokerError, LatestRecords};

/// The timeout for reading offsets from the brokers.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Debezium's stored position (`PostgresOffsetContext`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DebeziumOffset {
    /// The position of the last processed row (`lsn_proc`, or otherwise `lsn`).
    pub processed: Lsn,
    /// The end of the transaction that precedes that row's transaction (`lsn_commit`), if known.
    pub commit: Option<Lsn>,
    /// Whether a snapshot is in progress.
    pub in_snapshot: bool,
}

impl DebeziumOffset {
    /// Returns whether another client has advanced the slot past this offset. Debezium confirms the
    /// end of a transaction, and rows of the next transaction can precede that position in the WAL.
    pub fn is_behind(&self, confirmed: Lsn) -> bool {
        self.processed < confirmed && self.commit.is_none_or(|commit| commit < confirmed)
    }

    pub(super) fn parse(offset: &Value) -> Option<Self> {
        let lsn = |key: &str| offset.get(key).and_then(Value::as_u64).map(Lsn::new);
        let flag = |key: &str| offset.get(key).and_then(Value::as_bool);
        // Before version 3, Debezium stored only the second flag.
        let is_complete = flag("snapshot_completed").or_else(|| flag("last_snapshot_record"));

        Some(Self {
            processed: lsn("lsn_proc").or_else(|| lsn("lsn"))?,
            commit: lsn("lsn_commit"),
            in_snapshot: offset.get("snapshot").is_some_and(|value| !value.is_null())
                && is_complete == Some(false),
        })
    }
}

/// The result of an offset lookup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OffsetLookup<O = DebeziumOffset> {
    There(O),
    /// The store has no offset for this connector.
    None,
    /// The lookup failed for the given reason.
    Unknown(String),
}

/// Looks up the connector's offset in its configured store. The source partition must match
/// both `topic.prefix` and `matches_source`. `parse` parses the offset.
pub(crate) async fn find<O>(
    config: &Settings,
    matches_source: impl Fn(&Value) -> bool,
    parse: impl FnOnce(&Value) -> Option<O>,
) -> OffsetLookup<O> {
    find_among(config, LatestRecords::into_values, matches_source, parse).await
}

/// Returns the latest offset in the WAL that is not outboxd's own. Compaction may have removed it.
pub(super) async fn find_debezium_offset(config: &Settings) -> OffsetLookup {
    let select = LatestRecords::into_foreign_values;
    find_among(config, select, |_| true, DebeziumOffset::parse).await
}

/// `select` chooses the values of a topic.
async fn find_among<O>(
    config: &Settings,
    select: fn(LatestRecords) -> StoredOffsets,
    matches_source: impl Fn(&Value) -> bool,
    parse: impl FnOnce(&Value) -> Option<O>,
) -> OffsetLookup<O> {
    let offsets = match &config.offsets {
        OffsetStore::Elsewhere(store) => {
            Err(format!("reading offsets from {store} is not supported"))
        }
        OffsetStore::File(path) => read_file(path),
        OffsetStore::Topic(topic) => read_existing(config, topic).await.map(select),
    };
    let offsets = match offsets {
        Ok(offsets) => offsets,
        Err(reason) => return OffsetLookup::Unknown(reason),
    };
    let is_file = matches!(config.offsets, OffsetStore::File(_));
    let Some(text) = select_offset(&offsets, config, is_file, matches_source) else {
        return OffsetLookup::None;
    };
    let offset = serde_json::from_slice(text).ok();
    match offset.as_ref().and_then(parse) {
        Some(offset) => OffsetLookup::There(offset),
        None => OffsetLookup::Unknown(
            "the offset was not written by a connector for this type of database".to_owned(),
        ),
    }
}

/// Searches all partitions of an existing topic for the connector's offset, if the sink can read them.
pub(super) async fn search_topic(
    config: &Settings,
    topic: &str,
    matches_source: impl Fn(&Value) -> bool,
) -> Result<Option<Vec<u8>>, String> {
    if config.sink.records().is_err() {
        return Ok(None);
    }
    let offsets = read_existing(config, topic).await?.into_values();
    Ok(select_offset(&offsets, config, false, matches_source).map(<[u8]>::to_vec))
}

/// Returns the latest records in all partitions, if the topic exists and the sink can read it.
pub(super) async fn latest_records(
    config: &Settings,
    topic: &str,
) -> Result<LatestRecords, String> {
    if config.sink.records().is_err() {
        return Ok(LatestRecords::default());
    }
    Ok(read_topic(config, topic).await?.unwrap_or_default())
}

/// Like [`latest_records`], for a caller that must not wait for a transaction.
pub(super) async fn uncommitted_values(
    config: &Settings,
    topic: &str,
) -> Result<StoredOffsets, BrokerError> {
    let Ok(store) = config.offsets_client(topic).records() else {
        return Ok(StoredOffsets::new());
    };
    let reader = store.open_uncommitted_reader(READ_TIMEOUT, None).await?;
    let mut topics = reader.latest_records(&[topic.to_owned()]).await?;
    Ok(topics.remove(topic).unwrap_or_default().into_values())
}

/// Returns the connector's offset in a file.
pub(super) fn search_file(
    config: &Settings,
    path: &Path,
    matches_source: impl Fn(&Value) -> bool,
) -> Result<Option<Value>, String> {
    let offsets = read_file(path)?;
    let offset = select_offset(&offsets, config, true, matches_source).map(serde_json::from_slice);
    (offset.transpose()).map_err(|_| format!("the offset in {} is not JSON", path.display()))
}

pub(super) type StoredOffsets = HashMap<Vec<u8>, Vec<u8>>;

async fn read_existing(config: &Settings, topic: &str) -> Result<LatestRecords, String> {
    read_topic(config, topic).await?.ok_or_else(|| {
        format!(
            "topic {topic} does not exist; use --worker to specify the worker file that sets offset.storage.topic"
        )
    })
}

/// Returns `None` if the topic does not exist.
async fn read_topic(config: &Settings, topic: &str) -> Result<Option<LatestRecords>, String> {
    let Ok(store) = config.offsets_client(topic).records() else {
        return Err("reading offsets from a topic requires a Kafka sink".to_owned());
    };
    let timeout = READ_TIMEOUT + config.open_transaction_time();
    let reader = store.open_reader(timeout, None).await;
    let reader = reader.map_err(|error| error.to_string())?;
    let topics = reader.latest_records(&[topic.to_owned()]).await;
    Ok(topics.map_err(|error| error.to_string())?.remove(topic))
}

/// Reads a Kafka `FileOffsetBackingStore` file, which is a serialised `HashMap<byte[], byte[]>`.
fn read_file(path: &Path) -> Result<StoredOffsets, String> {
    let display_path = path.display();
    let bytes =
        std::fs::read(path).map_err(|error| format!("could not read {display_path}: {error}"))?;
    deserialize(&bytes).ok_or_else(|| format!("{display_path} is not a valid offsets file"))
}

fn deserialize(bytes: &[u8]) -> Option<StoredOffsets> {
    let content = Parser::new(bytes).ok()?.read().ok()?;
    let map = content.value()?.object_data()?;
    // HashMap.writeObject appends the bucket count, the entry count, and then the entries.
    let mut entries = map.get_annotation(0)?;
    let _buckets = entries.read_i32().ok()?;
    let count = entries.read_i32().ok()?;
    let mut offsets = StoredOffsets::new();
    for _ in 0..count {
        let key = to_bytes(entries.read_object().ok()?)?;
        let value = entries.read_object().ok()?;
        if !value.is_null() {
            offsets.insert(key, to_bytes(value)?);
        }
    }
    Some(offsets)
}

fn to_bytes(value: &JavaValue) -> Option<Vec<u8>> {
    let byte = |item: &PrimitiveType| match item {
        PrimitiveType::Byte(byte) => Some(*byte),
        _ => None,
    };
    value.primitive_array()?.iter().map(byte).collect()
}

/// Selects this connector's offset by name and `topic.prefix`. Falls back to the prefix alone,
/// because Debezium Server stores offsets under the name of its sink.
fn select_offset<'s>(
    offsets: &'s StoredOffsets,
    config: &Settings,
    is_file: bool,
    matches_source: impl Fn(&Value) -> bool,
) -> Option<&'s [u8]> {
    let match_server = |(key, value): (&Vec<u8>, &'s Vec<u8>)| {
        let key: Value = serde_json::from_slice(key).ok()?;
        let partition = key.get(1)?;
        let server = partition.get("server")?.as_str()?;
        let name = key.get(0)?.as_str()?.to_owned();
        (server == config.topic_prefix && matches_source(partition))
            .then_some((name, value.as_slice()))
    };
    let candidates: Vec<(String, &[u8])> = offsets.iter().filter_map(match_server).collect();
    let by_name = candidates.iter().find(|(name, _)| *name == config.name);
    match (by_name, candidates.as_slice(), is_file) {
        (Some((_, value)), _, _) => Some(value),
        (None, [(_, value)], true) => Some(value),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    /// A file written by Java's ObjectOutputStream, with one offset and one deleted offset.
    const FILE: &str = "rO0ABXNyABFqYXZhLnV0aWwuSGFzaE1hcAUH2sHDFmDRAwACRgAKbG9hZEZhY3RvckkACXRocmVzaG9sZHhwP0AAAAAAAAx3CAAAABAAAAACdXIAAltCrPMX+AYIVOACAAB4cAAAABtbImthZmthIix7InNlcnZlciI6ImdvbmUifV1wdXEAfgACAAAAIFsia2Fma2EiLHsic2VydmVyIjoiY2xhaW1zLWRiIn1ddXEAfgACAAAAd3sibHNuX3Byb2MiOjI2ODk1NDgwLCJtZXNzYWdlVHlwZSI6IklOU0VSVCIsImxzbl9jb21taXQiOjI2ODk1MzkyLCJsc24iOjI2ODk1NDgwLCJ0eElkIjo5OTgsInRzX3VzZWMiOjE3OTY4MjIzMzc5NjQ2NzZ9eA==";

    fn read(text: &[u8]) -> Option<DebeziumOffset> {
        DebeziumOffset::parse(&serde_json::from_slice(text).unwrap())
    }

    #[test]
    fn offsets_file_is_parsed() {
        let offsets = deserialize(&STANDARD.decode(FILE).unwrap()).unwrap();
        let key = br#"["kafka",{"server":"claims-db"}]"#;
        assert_eq!(offsets.len(), 1);
        let expected = DebeziumOffset {
            processed: Lsn::new(26_895_480),
            commit: Some(Lsn::new(26_895_392)),
            in_snapshot: false,
        };
        assert_eq!(read(&offsets[key.as_slice()]), Some(expected));
    }

    #[test]
    fn row_can_precede_end_of_previous_transaction() {
        let offset = DebeziumOffset {
            processed: Lsn::new(100),
            commit: Some(Lsn::new(200)),
            in_snapshot: false,
        };
        assert!(!offset.is_behind(Lsn::new(200)));
        assert!(offset.is_behind(Lsn::new(201)));
    }

    #[test]
    fn invalid_offsets_file_is_rejected() {
        let mut bytes = STANDARD.decode(FILE).unwrap();
        bytes.truncate(200);
        assert_eq!(deserialize(&bytes), None);
        assert_eq!(deserialize(b"{}"), None);
        assert_eq!(deserialize(b""), None);
    }

    #[test]
    fn offset_reports_whether_snapshot_is_in_progress() {
        let running_snapshot = br#"{"lsn":5,"snapshot":"INITIAL","snapshot_completed":false}"#;
        assert!(read(running_snapshot).unwrap().in_snapshot);
        let completed_snapshot = br#"{"last_snapshot_record":true,"lsn":5,"txId":1,"ts_usec":1,"snapshot":"INITIAL","snapshot_completed":true}"#;
        assert!(!read(completed_snapshot).unwrap().in_snapshot);
        assert_eq!(read(br#"{"pos":4,"file":"mysql-bin.000003"}"#), None);
    }

    #[test]
    fn workers_offset_of_format_6_opens() {
        let text = crate::model::stored_formats::read_sample("format-6-worker-offset.json");
        let confirmed = Lsn::new(1_937_189_072);
        let expected = DebeziumOffset {
            processed: confirmed,
            commit: Some(confirmed),
            in_snapshot: false,
        };
        assert_eq!(read(text.as_bytes()), Some(expected));
    }
}
