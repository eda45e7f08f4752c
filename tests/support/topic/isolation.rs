//! Reads topics that contain transactions.
//!
//! Aborted records and transaction markers take up offsets, so the end offsets of such a topic do
//! not tell how many records a consumer receives.

use std::time::{Duration, Instant};

use rdkafka::ClientConfig;

use super::{Record, TopicReader};
use crate::support::{POLL_INTERVAL, WAIT_TIMEOUT};

/// A consumer's `isolation.level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Skips aborted records, and ends at the first record of an open transaction.
    ReadCommitted,
    ReadUncommitted,
}

/// Waits until the transactions that are open now have ended, then reads all committed records.
pub fn read_committed(kafka: &str, topic: &str) -> Vec<Record> {
    let written = connect(kafka, topic, Isolation::ReadUncommitted).end_offsets();
    let reader = connect(kafka, topic, Isolation::ReadCommitted);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while (reader.end_offsets().iter().zip(&written)).any(|(stable, written)| stable < written) {
        assert!(
            Instant::now() < deadline,
            "a transaction in {topic} is still open after {WAIT_TIMEOUT:?}"
        );
        std::thread::park_timeout(POLL_INTERVAL);
    }
    read_to_end(reader)
}

/// Reads the records that a consumer can see now, without waiting for open transactions.
pub fn read_visible(kafka: &str, topic: &str, isolation: Isolation) -> Vec<Record> {
    read_to_end(connect(kafka, topic, isolation))
}

/// Returns a reader that fetches no records and is used only for its end offsets.
pub fn connect(kafka: &str, topic: &str, isolation: Isolation) -> TopicReader {
    let level = match isolation {
        Isolation::ReadCommitted => "read_committed",
        Isolation::ReadUncommitted => "read_uncommitted",
    };
    let mut config = ClientConfig::new();
    config.set("isolation.level", level);
    config.set("enable.partition.eof", "true");
    TopicReader::connect(kafka, topic, &mut config)
}

/// Reads until every partition has reported its end. Only a lack of progress times out.
fn read_to_end(mut reader: TopicReader) -> Vec<Record> {
    reader.assign_all();
    let (mut records, mut last_progress) = (Vec::new(), Instant::now());
    while reader.ended.len() < reader.partitions.len() {
        if let Some(record) = reader.next(Duration::from_millis(200)) {
            records.push(record);
            last_progress = Instant::now();
        }
        assert!(
            last_progress.elapsed() < WAIT_TIMEOUT,
            "read {} records of {}, but did not reach its end",
            records.len(),
            reader.topic
        );
    }
    records
}
