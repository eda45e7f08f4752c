//! The settings of a connector that reads the binlog.

use super::columns::ColumnNames;
use crate::model::{ConnectorIdentity, Predicate, TableName};
use crate::source::changes::EarlierRows;
use crate::source::mysql::options::MySqlOptions;

/// The settings of a connector that reads the binlog.
#[derive(Debug, Clone)]
pub(crate) struct BinlogSource {
    pub(crate) options: MySqlOptions,
    /// The connector's name. With `topic_prefix`, it identifies the position and the claim.
    pub(crate) connector: String,
    pub(crate) topic_prefix: String,
    pub(crate) identity: ConnectorIdentity,
    /// The replica id of the instance that delivers (`database.server.id`); random if `None`.
    pub(crate) server_id: Option<u32>,
    pub(crate) start: BinlogStart,
    /// The table for the position, instead of Kafka Connect's offsets topic.
    pub(crate) position_table: Option<TableName>,
    pub(crate) column_names: ColumnNames,
    /// The rows that a snapshot sends (`outboxd.snapshot.filter`).
    pub(crate) snapshot_filter: Option<Predicate>,
    /// The sort columns for stored rows (`outboxd.snapshot.order.by`).
    pub(crate) snapshot_order: Vec<String>,
}

impl BinlogSource {
    /// The number of pending events at which counting stops.
    pub(crate) const MAX_COUNT: u64 = 100_000;
}

/// Where a connector without a position starts (`snapshot.mode`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BinlogStart {
    /// With the tables' rows, and then at the end of the binlog (`initial`).
    Snapshot,
    /// Likewise, and with another snapshot after a gap in the binlog (`when_needed`).
    SnapshotWhenNeeded,
    /// At the end of the binlog (`no_data`).
    End,
    /// At the start of the oldest binlog file (`never`).
    Oldest,
    /// Nowhere, because the mode is meant for a connector that has a position (`recovery`).
    Refused,
}

impl BinlogStart {
    pub(super) const fn takes_snapshot(self) -> bool {
        matches!(self, Self::Snapshot | Self::SnapshotWhenNeeded)
    }

    pub(super) const fn earlier_rows(self) -> EarlierRows {
        match self {
            Self::Snapshot | Self::SnapshotWhenNeeded => EarlierRows::Sent,
            Self::Oldest => EarlierRows::Audited,
            Self::End | Self::Refused => EarlierRows::LeftOut,
        }
    }
}
