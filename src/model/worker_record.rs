//! A delivered row together with the record that an earlier worker made of it.

use std::fmt;

/// A delivered row, and the record in Kafka that the application's own worker sent for it.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct WorkerRecord {
    /// The values of all columns of the table's relation, in PostgreSQL's text format.
    pub(crate) row: Vec<Option<String>>,
    pub(crate) topic: String,
    pub(crate) partition: i32,
    /// The number of partitions that the topic has now.
    pub(crate) partitions: i32,
    /// The record's timestamp, in Unix milliseconds.
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    /// Headers, in the order in which they were sent.
    pub(crate) headers: Vec<(String, Option<Vec<u8>>)>,
}

/// Shows only the record's place, because payloads must never be logged.
impl fmt::Debug for WorkerRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkerRecord")
            .field("topic", &self.topic)
            .field("partition", &self.partition)
            .finish_non_exhaustive()
    }
}
