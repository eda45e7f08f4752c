//! Reading records back from Kafka topics, without a consumer group.
//!
//! - `reader` is the asynchronous interface.
//! - `shared` runs the blocking calls on a shared client.
//! - `lookup` queries partitions and offsets.
//! - `cursor` tracks the range to read in one partition.
//! - `fetch` consumes the ranges of all partitions together.
//! - `index` remembers what has been read in the partitions of offsets topics.
//! - `latest` finds the latest records of keys with it.
//! - `group` looks for Kafka Connect's workers.
//! - `error` describes failures and their remedies.

mod cursor;
mod error;
mod fetch;
mod group;
mod index;
mod latest;
mod lookup;
mod reader;
mod shared;
#[cfg(test)]
mod tests;

use rdkafka::message::{BorrowedMessage, Headers, Message};

pub(super) use error::ReadError;
pub(super) use latest::{Isolation, latest_value};
pub(super) use reader::{Compaction, KafkaReader};

impl crate::sink::StoredRecord for BorrowedMessage<'_> {
    fn topic(&self) -> &str {
        Message::topic(self)
    }

    fn partition(&self) -> i32 {
        Message::partition(self)
    }

    fn offset(&self) -> i64 {
        Message::offset(self)
    }

    fn timestamp(&self) -> Option<i64> {
        Message::timestamp(self).to_millis()
    }

    fn key(&self) -> Option<&[u8]> {
        Message::key(self)
    }

    fn value(&self) -> Option<&[u8]> {
        self.payload()
    }

    fn header_at(&self, index: usize) -> Option<(&str, Option<&[u8]>)> {
        let header = self.headers()?.try_get(index)?;
        Some((header.key, header.value))
    }
}
