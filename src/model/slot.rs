//! The status of a replication slot.

use std::time::Duration;

use super::Lsn;

/// The status of a replication slot: a row of `pg_replication_slots`, with positions converted to
/// distances. A field is `None` if the server is too old to support it or reports no value
/// (PostgreSQL documentation, "pg_replication_slots").
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SlotView {
    /// Bytes of WAL that the slot retains, from `restart_lsn` to the end of the WAL. While any
    /// session has a long transaction open, this can be large even if the confirmed lag is small.
    pub retained_wal: Option<u64>,
    /// Bytes from the confirmed position to the end of the WAL.
    pub confirmed_lag: Option<u64>,
    /// Bytes of WAL that can be written before the slot is at risk of invalidation. Negative if it
    /// is already at risk; `None` if `max_slot_wal_keep_size` is not set.
    pub safe_wal_size: Option<i64>,
    /// Maximum bytes of WAL that a slot may retain (`max_slot_wal_keep_size`); `None` if unlimited.
    pub wal_limit: Option<u64>,
    /// The availability of the WAL that the slot requires.
    pub wal_status: Option<WalStatus>,
    /// Whether a process is currently reading the slot.
    pub active: bool,
    /// The ID of that process.
    pub active_pid: Option<i64>,
    /// A description of the client that is reading the slot.
    pub reader: Option<String>,
    /// Descriptions of the standby instances that are waiting for the slot.
    pub standbys: Vec<String>,
    /// The position up to which everything is confirmed.
    pub confirmed_flush: Option<Lsn>,
    /// The oldest WAL position that the slot may still require.
    pub restart: Option<Lsn>,
    /// The age, in transactions, of the oldest transaction whose catalog rows the slot prevents
    /// vacuum from removing (`catalog_xmin`).
    pub catalog_xmin_age: Option<u64>,
    /// The time at which the slot became inactive, in the server's format (17 and later).
    pub inactive_since: Option<String>,
    /// The time since the slot became inactive.
    pub inactive: Option<Duration>,
    /// The reason the slot was invalidated (17 and later): `wal_removed`, `rows_removed`,
    /// `wal_level_insufficient`, `idle_timeout`.
    pub invalidation_reason: Option<String>,
}

impl SlotView {
    /// Returns whether the server has invalidated the slot.
    pub fn is_lost(&self) -> bool {
        self.wal_status == Some(WalStatus::Lost) || self.invalidation_reason.is_some()
    }
}

/// `wal_status` of `pg_replication_slots`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WalStatus {
    /// Within `max_wal_size`.
    Reserved,
    /// Beyond `max_wal_size`, but retained for the slot.
    Extended,
    /// May be removed at the next checkpoint.
    Unreserved,
    /// Removed: the slot is no longer usable.
    Lost,
}

impl WalStatus {
    /// All statuses, from best to worst.
    pub const ALL: [Self; 4] = [Self::Reserved, Self::Extended, Self::Unreserved, Self::Lost];

    /// Returns the value as the server reports it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Reserved => "reserved",
            Self::Extended => "extended",
            Self::Unreserved => "unreserved",
            Self::Lost => "lost",
        }
    }

    /// Parses a value reported by the server. Returns `None` if it is not recognised.
    pub fn parse(value: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|status| status.as_str() == value)
    }
}
