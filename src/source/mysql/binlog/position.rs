//! Positions in the binlog.
//!
//! File names and offsets mean something on one server only, and only until its binlog is reset. A
//! position therefore has an epoch, which grows whenever the connector moves to another log or
//! base name, and which comes first in the order. GTIDs never decide the order, so they can be
//! switched on or off. They find the position on another server.
//!
//! - `file` defines the names of binlog files.
//! - `offset` is the stored form.

mod file;
mod offset;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

pub(crate) use file::BinlogFile;

use super::columns::KnownDefinitions;
use crate::model::Timestamp;
use crate::source::changes::LogOrder;
use crate::source::mysql::gtid::{Gtid, GtidSet};

/// The offset of a file's first event.
pub(crate) const FIRST_EVENT: u64 = 4;

/// The first event of a transaction, by which it is recognised when it is read again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TransactionMark {
    pub(crate) start: u64,
    /// The event's CRC-32. That of a GTID event covers the commit time in microseconds.
    pub(crate) checksum: u32,
    /// The `server_id` of the server that ran the transaction.
    pub(crate) server_id: u32,
}

/// A place between two transactions of the binlog, with what is needed to verify it and to read on.
#[derive(Debug, Clone)]
pub(crate) struct BinlogPosition {
    /// The number of times that the connector has moved to another log or base name.
    pub(super) epoch: u32,
    /// The `server_uuid` of the log's server. Debezium does not record it.
    pub(super) server: Option<Arc<str>>,
    pub(super) file: BinlogFile,
    /// The time at which the file was created, once its header has been read.
    pub(super) file_created: Option<u32>,
    pub(super) offset: u64,
    /// Whether this names the transaction that starts at `offset`, instead of the place before it.
    pub(super) is_inside: bool,
    /// The transaction that was read last, if it is in this file.
    pub(super) last: Option<TransactionMark>,
    /// The time since which the unread transactions were committed, in Unix seconds. A file's header
    /// does not advance it, because a replica can log a transaction long after its commit.
    pub(super) time: Option<u32>,
    /// The transactions that have been read, on any server.
    pub(super) gtids: GtidSet,
    /// Whether `gtids` alone identifies the position, because GTIDs were on when it was reached.
    pub(super) has_complete_gtids: bool,
    /// The `server_id` of the transaction inside which Debezium stopped, if it did.
    pub(super) interrupted: Option<u32>,
    pub(super) is_snapshot_due: bool,
    /// The columns that the outbox tables have at this position.
    pub(crate) tables: Arc<KnownDefinitions>,
}

impl BinlogPosition {
    /// Creates a position about which nothing else is known.
    pub(crate) fn new(file: BinlogFile, offset: u64) -> Self {
        Self {
            epoch: 0,
            server: None,
            file,
            file_created: None,
            offset,
            is_inside: false,
            last: None,
            time: None,
            gtids: GtidSet::default(),
            has_complete_gtids: false,
            interrupted: None,
            is_snapshot_due: false,
            tables: Arc::default(),
        }
    }

    pub(crate) fn file(&self) -> &BinlogFile {
        &self.file
    }

    pub(crate) const fn offset(&self) -> u64 {
        self.offset
    }

    /// Moves to the start of the file that a rotate event names, unless it is the current one.
    /// Returns `false` if the name is not that of a binlog file, or of an earlier one.
    #[must_use]
    pub(crate) fn rotate(&mut self, name: &str) -> bool {
        let Some(file) = BinlogFile::parse(name) else {
            return false;
        };
        if !file.has_same_base(&self.file) {
            self.epoch = self.epoch.saturating_add(1);
        } else if file.number() <= self.file.number() {
            return file == self.file;
        }
        (self.file, self.offset) = (file, FIRST_EVENT);
        (self.file_created, self.last) = (None, None);
        true
    }

    /// Records the timestamp of the current file's format description.
    pub(crate) fn on_format_description(&mut self, timestamp: u32) {
        self.file_created = Some(timestamp);
    }

    /// Passes the event that lists the GTIDs of all earlier files. This also fills the holes that a
    /// first position has for the transactions that were being committed.
    pub(crate) fn on_previous_gtids(&mut self, gtids: &GtidSet, end: u64) {
        self.gtids = self.gtids.union(gtids);
        self.offset = self.offset.max(end);
    }

    /// Returns whether a transaction was read on another server, which logged it in another order.
    /// Neither its rows nor its statements may be applied again.
    pub(crate) fn has_read(&self, gtid: &Gtid) -> bool {
        self.gtids.contains(gtid)
    }

    /// Returns the position that identifies the transaction at this offset of the current file.
    pub(crate) fn transaction_at(&self, start: u64) -> Self {
        Self {
            offset: start,
            is_inside: true,
            ..self.clone()
        }
    }

    /// Passes a transaction. `committed` is in Unix seconds.
    pub(crate) fn commit(
        &mut self,
        mark: TransactionMark,
        gtid: Option<&Gtid>,
        committed: u32,
        end: u64,
    ) {
        if let Some(gtid) = gtid {
            self.gtids.add(*gtid);
        }
        self.has_complete_gtids = gtid.is_some();
        (self.last, self.time, self.offset) = (Some(mark), Some(committed), end);
    }

    fn rank(&self) -> (u64, u64, bool, bool) {
        let is_complete = !self.is_snapshot_due;
        (self.file.number(), self.offset, self.is_inside, is_complete)
    }
}

impl LogOrder for BinlogPosition {
    fn covers(&self, other: &Self) -> bool {
        if self.epoch != other.epoch {
            return self.epoch > other.epoch;
        }
        self.server == other.server && self.rank() >= other.rank()
    }

    fn after_snapshot(&self) -> Option<Self> {
        self.is_snapshot_due.then(|| Self {
            is_snapshot_due: false,
            ..self.clone()
        })
    }

    /// Debezium's time can be that of a snapshot on a replica, which had older events still to apply.
    fn time(&self) -> Option<Timestamp> {
        let time = self.time.filter(|_| self.server.is_some());
        time.map(to_timestamp)
    }

    fn supersedes(&self, stored: &Self) -> bool {
        let identity = |it: &Self| (it.epoch, it.file.number(), it.file_created);
        identity(self) != identity(stored)
            || self.has_complete_gtids != stored.has_complete_gtids
            || self.tables != stored.tables
    }
}

pub(super) fn to_timestamp(unix_seconds: u32) -> Timestamp {
    Timestamp::from_unix_micros(i64::from(unix_seconds) * 1_000_000)
}

/// The form `binlog.000003:1547`.
impl fmt::Display for BinlogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.offset)
    }
}
