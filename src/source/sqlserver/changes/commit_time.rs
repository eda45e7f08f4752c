//! The commit times in `cdc.lsn_time_mapping`.
//!
//! They are in the server's time zone, with the offset that it had at the commit. Only the current
//! offset is known, so a time in UTC can be wrong by the hour of daylight saving time.

use serde::{Deserialize, Serialize};

use super::{ChangeLog, LogPosition, ResumePoint, TextRow};
use crate::model::Timestamp;
use crate::source::sqlserver::SqlServerError;

/// The capture job also adds entries without a transaction, whose `tran_id` is zero. A failover can
/// lose those although every transaction survives. Entries before the start of all change tables
/// are left out, because the cleanup job deletes them in no defined order.
const LAST_COMMIT_SQL: &str = "SELECT TOP (1) DATEDIFF_BIG(microsecond, '19700101', tran_end_time), DATEPART(TZOFFSET, SYSDATETIMEOFFSET()) FROM cdc.lsn_time_mapping WHERE start_lsn <= CONVERT(binary(10), @P1, 1) AND start_lsn >= (SELECT MIN(start_lsn) FROM cdc.change_tables) AND tran_id <> 0x00 ORDER BY start_lsn DESC";
const NEXT_ENTRY_SQL: &str = "SELECT TOP (1) DATEDIFF_BIG(microsecond, '19700101', tran_end_time), DATEPART(TZOFFSET, SYSDATETIMEOFFSET()) FROM cdc.lsn_time_mapping WHERE start_lsn >= CONVERT(binary(10), @P1, 1) ORDER BY start_lsn";

const MINUTE_MICROS: i64 = 60_000_000;
const DAYLIGHT_SAVING_MICROS: i64 = 60 * MINUTE_MICROS;

/// The time by which a transaction is recognised: milliseconds since 1970 on the server's local
/// clock, which do not change with its offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CommitTime(pub(super) i64);

impl CommitTime {
    /// Stands for the absence of a transaction.
    pub(super) const NONE: Self = Self(0);
}

/// The time of an entry, with the server's current offset from UTC.
#[derive(Clone, Copy)]
pub(super) struct EntryTime {
    local_micros: i64,
    offset_minutes: i64,
}

impl EntryTime {
    /// Reads the time at `index`, and the offset that follows it.
    pub(super) fn from_row(row: &TextRow, index: usize) -> Option<Self> {
        Some(Self {
            local_micros: row.optional_number(index)?,
            offset_minutes: row.number(index + 1),
        })
    }

    /// Rounds to milliseconds, because the further digits of a `datetime` can depend on the
    /// database's compatibility level.
    pub(super) fn to_commit_time(self) -> CommitTime {
        CommitTime((self.local_micros + 500) / 1000)
    }

    /// Returns the time in UTC, assuming that the offset has not changed.
    pub(super) fn unix_micros(self) -> i64 {
        self.local_micros - self.offset_minutes * MINUTE_MICROS
    }

    /// Returns a time that is certain not to be after the entry.
    pub(super) fn earliest(self) -> Timestamp {
        Timestamp::from_unix_micros(self.unix_micros() - DAYLIGHT_SAVING_MICROS)
    }

    /// Returns a time that is certain not to be before the entry.
    pub(super) fn latest(self) -> Timestamp {
        Timestamp::from_unix_micros(self.unix_micros() + DAYLIGHT_SAVING_MICROS)
    }
}

impl ChangeLog {
    /// Returns the position of an entry of the capture job, with its times.
    pub(super) async fn point_at(&self, entry: LogPosition) -> Result<ResumePoint, SqlServerError> {
        Ok(ResumePoint {
            last_commit: Some(self.last_commit(entry).await?),
            since: self.next_entry(entry).await?.map(EntryTime::earliest),
            ..ResumePoint::at(entry)
        })
    }

    /// Returns the time of the newest transaction at or before `lsn`, or [`CommitTime::NONE`]. For a
    /// position that has been captured, the cleanup job can change the result only to the latter.
    pub(super) async fn last_commit(&self, lsn: LogPosition) -> Result<CommitTime, SqlServerError> {
        let row = self.query_row(LAST_COMMIT_SQL, &[&lsn.literal()]).await?;
        let time = EntryTime::from_row(&row, 0);
        Ok(time.map_or(CommitTime::NONE, EntryTime::to_commit_time))
    }

    /// Returns the time of the oldest entry at or after `lsn`, with or without a transaction.
    pub(super) async fn next_entry(
        &self,
        lsn: LogPosition,
    ) -> Result<Option<EntryTime>, SqlServerError> {
        let row = self.query_row(NEXT_ENTRY_SQL, &[&lsn.literal()]).await?;
        Ok(EntryTime::from_row(&row, 0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(local_micros: i64) -> EntryTime {
        EntryTime {
            local_micros,
            offset_minutes: 120,
        }
    }

    #[test]
    fn commit_time_is_the_same_at_every_compatibility_level() {
        for (exact, rounded) in [(3_333, 3_000), (6_666, 7_000), (996_667, 997_000)] {
            assert_eq!(
                entry(exact).to_commit_time(),
                entry(rounded).to_commit_time()
            );
        }
    }

    #[test]
    fn bounds_hold_when_the_offset_has_changed() {
        let committed = 10_000 * MINUTE_MICROS;
        for earlier_offset in [60, 120, 180] {
            let time = entry(committed + earlier_offset * MINUTE_MICROS);
            let bounds = time.earliest()..=time.latest();
            assert!(bounds.contains(&Timestamp::from_unix_micros(committed)));
        }
    }
}
