//! The limits of an audit that `run` starts by itself (rule R5).
//!
//! It is limited in rows, bytes, time and attempts, and what it omits is never proven.

use std::fmt;

use crate::config::Settings;
use crate::model::{GapAuditOptions, scale_limit};
use crate::sink::ReadLimits;

/// The part of the connector's share that each row requires. A row without a record takes up to
/// half of this, which leaves the rest for the read buffers.
const BYTES_PER_ROW: usize = 320;
/// The number of rows that fits into a connector's fixed overhead.
const MIN_ROWS: usize = 4096;

#[derive(Debug, Clone, Copy)]
pub(in crate::relay) struct AuditLimits {
    pub(in crate::relay) rows: usize,
    /// The size of the largest skipped row that is read. The relay may never have held a larger one.
    pub(in crate::relay) row_bytes: usize,
    /// The size of the pages that are scanned, and of the rows that are fetched.
    pub(in crate::relay) table_bytes: u64,
    pub(in crate::relay) topics: ReadLimits,
}

impl AuditLimits {
    pub(in crate::relay) fn new(config: &Settings) -> Self {
        let max_bytes = config.gap_audit.max_bytes;
        Self {
            rows: scale_limit((config.delivery.max_queue_bytes / BYTES_PER_ROW).max(MIN_ROWS)),
            row_bytes: config.delivery.max_queue_bytes,
            table_bytes: max_bytes,
            topics: ReadLimits { max_bytes },
        }
    }

    /// Returns the number of rows that can be compared with the latest record of their key, which
    /// takes several times as much memory.
    pub(super) fn compacted_rows(self) -> usize {
        self.rows / 8
    }
}

/// The reason that an audit has left out rows or records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay) enum Omission {
    Memory,
    TableBytes,
    TopicBytes,
    OlderRows,
}

impl fmt::Display for Omission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let option = GapAuditOptions::MAX_BYTES;
        f.write_str("the automatic audit was partial, because ")?;
        match self {
            Self::Memory => {
                f.write_str("the rows exceed the connector's share of the memory budget")
            }
            Self::TableBytes => write!(f, "the tables exceed {option}"),
            Self::TopicBytes => write!(f, "the records exceed {option}"),
            Self::OlderRows => f.write_str("rows that may be older were updated or rewritten"),
        }
    }
}
