//! The stored form of a position: Debezium's offset, and further fields named `outboxd_*`.
//!
//! Kafka Connect accepts only scalar fields, so the column lists are JSON in a string. Debezium
//! ignores the further fields, and drops them with its next offset.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{BinlogFile, BinlogPosition, FIRST_EVENT, TransactionMark};

/// Changes only if the meaning of an existing field does.
const VERSION: u32 = 1;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Offset {
    file: String,
    pos: u64,
    gtids: Option<String>,
    ts_sec: Option<u32>,
    server_id: Option<u32>,
    /// `true` before Debezium 3, and since then the kind of snapshot.
    snapshot: Option<Value>,
    snapshot_completed: Option<bool>,
    /// The number of rows that Debezium has sent of an event in the transaction at `pos`.
    row: Option<u64>,
    outboxd_version: Option<u32>,
    outboxd_epoch: Option<u32>,
    outboxd_server_uuid: Option<String>,
    outboxd_file_created: Option<u32>,
    outboxd_last_start: Option<u64>,
    outboxd_last_checksum: Option<u32>,
    outboxd_gtids_complete: Option<bool>,
    outboxd_tables: Option<String>,
}

impl Offset {
    fn has_unfinished_snapshot(&self) -> bool {
        let is_initial = match &self.snapshot {
            Some(Value::Bool(is_running)) => *is_running,
            // The other kinds interrupt the stream, whose position stays valid.
            Some(Value::String(kind)) => !["false", "BLOCKING", "INCREMENTAL"].contains(&&**kind),
            _ => false,
        };
        is_initial && self.snapshot_completed != Some(true)
    }
}

impl BinlogPosition {
    pub(crate) fn to_offset(&self) -> Value {
        let tables = Some(&*self.tables).filter(|tables| !tables.is_empty());
        let offset = Offset {
            file: self.file.name().to_owned(),
            pos: self.offset,
            gtids: (!self.gtids.is_empty()).then(|| self.gtids.to_string()),
            ts_sec: self.time,
            server_id: self.last.map(|last| last.server_id),
            snapshot: self.is_snapshot_due.then_some(Value::Bool(true)),
            snapshot_completed: self.is_snapshot_due.then_some(false),
            row: None,
            outboxd_version: Some(VERSION),
            outboxd_epoch: Some(self.epoch),
            outboxd_server_uuid: self.server.as_deref().map(str::to_owned),
            outboxd_file_created: self.file_created,
            outboxd_last_start: self.last.map(|last| last.start),
            outboxd_last_checksum: self.last.map(|last| last.checksum),
            outboxd_gtids_complete: Some(self.has_complete_gtids),
            outboxd_tables: tables.and_then(|tables| serde_json::to_string(tables).ok()),
        };
        let mut value = serde_json::to_value(offset).unwrap_or_default();
        if let Some(fields) = value.as_object_mut() {
            fields.retain(|_, field| !field.is_null());
        }
        value
    }

    /// Reads an offset of outboxd or Debezium. Returns `None` if it is invalid, or from a later
    /// release with another format.
    ///
    /// Debezium's `pos` is the start of the transaction that it was sending, and its `gtids` exclude
    /// that transaction. All of it is sent again, whatever `event` and `row` say.
    pub(crate) fn from_offset(value: &Value) -> Option<Self> {
        let offset = Offset::deserialize(value).ok()?;
        if offset.outboxd_version.is_some_and(|it| it != VERSION) || value.get("pos").is_none() {
            return None;
        }
        let gtids = offset.gtids.as_deref().unwrap_or_default();
        let mut position = Self::new(
            BinlogFile::parse(&offset.file)?,
            offset.pos.max(FIRST_EVENT),
        );
        position.gtids = gtids.parse().ok()?;
        position.has_complete_gtids =
            (offset.outboxd_gtids_complete).unwrap_or(!position.gtids.is_empty());
        position.is_snapshot_due = offset.has_unfinished_snapshot();
        position.epoch = offset.outboxd_epoch.unwrap_or_default();
        position.server = offset.outboxd_server_uuid.map(Arc::from);
        position.file_created = offset.outboxd_file_created;
        position.time = offset.ts_sec;
        position.interrupted = offset.server_id.filter(|_| offset.row.is_some());
        let last = offset.outboxd_last_start.zip(offset.outboxd_last_checksum);
        position.last = last.map(|(start, checksum)| TransactionMark {
            start,
            checksum,
            server_id: offset.server_id.unwrap_or_default(),
        });
        if let Some(tables) = &offset.outboxd_tables {
            position.tables = Arc::new(serde_json::from_str(tables).ok()?);
        }
        Some(position)
    }
}
