//! Identifiers and timestamps of PostgreSQL transactions.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::Lsn;

/// Microseconds from the Unix epoch to the PostgreSQL epoch, 2000-01-01.
const POSTGRES_EPOCH_MICROS: i64 = 946_684_800_000_000;

/// A 32-bit transaction ID. It wraps around, so it identifies a transaction only in combination
/// with a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Xid(pub u32);

impl Xid {
    /// The invalid transaction ID (`InvalidTransactionId`).
    pub const NONE: Self = Self(0);

    /// How far beyond the next ID an ID may lie, and still count as new instead of very old.
    pub(crate) const FUTURE_MARGIN: u32 = 1 << 20;

    /// Returns the number of transactions from this one to `next`, the first unassigned ID. It
    /// equals the server's result of `age_sql`, whose comment explains the limits.
    pub(crate) fn age(self, next: Self) -> i64 {
        let distance = next.0.wrapping_sub(self.0);
        i64::from(distance.wrapping_add(Self::FUTURE_MARGIN)) - i64::from(Self::FUTURE_MARGIN)
    }

    /// Like [`Self::follows`], but right for IDs of any [age](Self::age), such as a row's `xmin`.
    pub(crate) fn is_since(self, first: Self, next: Self) -> bool {
        self.age(next) <= first.age(next)
    }

    /// Returns whether this transaction is `other` or began after it, allowing for wraparound. They
    /// must be less than 2^31 apart, which a row's `xmin` need not be.
    pub(crate) const fn follows(self, other: Self) -> bool {
        self.0.wrapping_sub(other.0).cast_signed() >= 0
    }
}

/// A timestamp in the server's format: microseconds since 2000-01-01 00:00 UTC on the server's
/// clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// Returns the timestamp in microseconds since the Unix epoch.
    pub const fn unix_micros(self) -> i64 {
        self.0.saturating_add(POSTGRES_EPOCH_MICROS)
    }

    /// Creates a timestamp from microseconds since the Unix epoch.
    pub const fn from_unix_micros(micros: i64) -> Self {
        Self(micros.saturating_sub(POSTGRES_EPOCH_MICROS))
    }
}

/// Converts a system time with microsecond precision. Out-of-range values are clamped.
impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        let micros = |duration: Duration| i64::try_from(duration.as_micros()).unwrap_or(i64::MAX);
        let unix_micros = match time.duration_since(UNIX_EPOCH) {
            Ok(after) => micros(after),
            Err(before) => -micros(before.duration()),
        };
        Self(unix_micros.saturating_sub(POSTGRES_EPOCH_MICROS))
    }
}

/// The start of a transaction. Together, the three fields identify the transaction: they do not
/// change when the server resends it (rule R4).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Begin {
    /// The position at which the commit record starts.
    pub final_lsn: Lsn,
    /// The commit time.
    pub commit_time: Timestamp,
    /// The transaction ID.
    pub xid: Xid,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_is_right_beyond_half_of_the_ids() {
        for next in [Xid(5), Xid(2_200_000_000), Xid(u32::MAX)] {
            let ago = |count| Xid(next.0.wrapping_sub(count));
            for age in [0, 1, 1_470_000_000, 2_200_000_000, 4_200_000_000] {
                assert_eq!(ago(age).age(next), i64::from(age));
                assert_eq!(ago(age).is_since(ago(10), next), age <= 10);
                assert!(ago(age).is_since(ago(4_200_000_000), next));
            }

            let future = Xid(next.0.wrapping_add(7));
            assert_eq!(future.age(next), -7);
            assert!(future.is_since(next, next) && !ago(1).is_since(future, next));
        }
    }

    #[test]
    fn epoch_is_the_year_2000() {
        // 2024-07-11 01:02:03.123456 UTC.
        let unix = Duration::from_micros(1_720_659_723_123_456);
        let timestamp = Timestamp::from(UNIX_EPOCH + unix);
        assert_eq!(timestamp, Timestamp(773_974_923_123_456));
        assert_eq!(timestamp.unix_micros(), 1_720_659_723_123_456);
        assert_eq!(
            Timestamp::from(UNIX_EPOCH - Duration::from_secs(1)).unix_micros(),
            -1_000_000
        );
    }
}
