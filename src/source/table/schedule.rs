//! Decides from a column's values whether the application uses it to postpone rows.
//!
//! `init` and `adopt` both ask this of the columns that a mapping does not test, whatever their
//! names are. A business date, such as the day of an appointment, also lies in the future, but
//! a worker does not wait for it.

use time::format_description::well_known::Iso8601;
use time::{Date, OffsetDateTime, PrimitiveDateTime};

use crate::model::format_millis;

/// The tolerated difference between the application's clock and the server's, in seconds.
pub(crate) const CLOCK_SKEW: i64 = 5 * 60;
/// The seconds by which a time must be ahead of a clock that the application has used as well.
const SHORTEST_DELAY: i64 = 60;
/// The seconds by which a time without a zone can differ from the same time in UTC.
const MAX_ZONE_OFFSET: i64 = 14 * 60 * 60;
/// A number that is more seconds ahead than this is taken for an id or an amount.
const MAX_NUMBER_AHEAD: i64 = 5 * 365 * 24 * 60 * 60;
const DATE_LENGTH: usize = "2026-01-31".len();

/// Returns the unit in which a number is a time between 2001 and 2286, if there is one.
pub(crate) fn units_per_second(number: i64) -> Option<i64> {
    let mut units = [1, 1_000, 1_000_000, 1_000_000_000].into_iter();
    units.find(|unit| (1_000_000_000..10_000_000_000).contains(&(number / unit)))
}

/// The way in which a value states a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimeNotation {
    /// A number since the Unix epoch, with its units per second.
    Epoch(i64),
    /// A timestamp with an offset.
    Zoned,
    /// A date, or a timestamp without an offset.
    Local,
}

/// A time that was read from a column of any type.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StoredTime {
    /// The seconds since the Unix epoch. A time without an offset is read as UTC.
    pub(crate) seconds: i64,
    pub(crate) notation: TimeNotation,
}

impl StoredTime {
    /// Parses a timestamp or a date in the notation of SQL or ISO 8601, or a number since the epoch.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.trim_end();
        if text == "infinity" {
            return Some(Self::instant(i64::from(u32::MAX)));
        }

        let whole = text.split_once('.').map_or(text, |(whole, _)| whole);
        if let Ok(number) = whole.parse::<i64>() {
            let unit = units_per_second(number)?;
            return Some(Self {
                seconds: number / unit,
                notation: TimeNotation::Epoch(unit),
            });
        }

        // The parsers accept further forms, which many codes resemble.
        if text.as_bytes().get(4) != Some(&b'-') || text.len() < DATE_LENGTH {
            return None;
        }
        let iso = text.replacen(' ', "T", 1);
        if let Ok(time) = OffsetDateTime::parse(&iso, &Iso8601::DEFAULT) {
            return Some(Self::instant(time.unix_timestamp()));
        }
        let local = PrimitiveDateTime::parse(&iso, &Iso8601::DEFAULT)
            .or_else(|_| Date::parse(&iso, &Iso8601::DEFAULT).map(Date::midnight));
        Some(Self {
            seconds: local.ok()?.assume_utc().unix_timestamp(),
            notation: TimeNotation::Local,
        })
    }

    const fn instant(seconds: i64) -> Self {
        let notation = TimeNotation::Zoned;
        Self { seconds, notation }
    }

    fn is_local(self) -> bool {
        self.notation == TimeNotation::Local
    }

    /// Returns whether this is the later time, whatever the zones and the clocks are.
    fn is_surely_after(self, other: Self) -> bool {
        let mut margin = CLOCK_SKEW;
        if self.is_local() != other.is_local() {
            margin += MAX_ZONE_OFFSET;
        }
        self.seconds > other.seconds + margin
    }

    /// Returns whether this time has not come at `now`, in whichever zone it is.
    pub(crate) fn is_surely_future(self, now: i64) -> bool {
        self.is_surely_after(Self::instant(now))
    }
}

/// Writes `now` like the `example`, so that a comparison of numbers or texts finds later values.
/// Returns `None` if the example is not a time.
pub(crate) fn format_like(example: &str, now: i64) -> Option<String> {
    if let TimeNotation::Epoch(unit) = StoredTime::parse(example)?.notation {
        return Some(now.checked_mul(unit)?.to_string());
    }

    let timestamp = format_millis(now.checked_mul(1000)?)?;
    let (timestamp, _) = timestamp.split_once('.')?;
    if example.contains('T') {
        return Some(timestamp.replace(' ', "T"));
    }
    Some(timestamp.to_owned())
}

/// What a sampled row shows about the worker's treatment of it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RowHistory {
    pub(crate) created: Option<StoredTime>,
    pub(crate) is_delivered: bool,
    /// The time of delivery, if the mark records it.
    pub(crate) sent: Option<StoredTime>,
    /// Whether an attempt has failed, which also delays a row.
    pub(crate) has_failed: bool,
}

/// The sampled rows that have a time in one column.
pub(crate) struct SampledTimes {
    rows: Vec<(StoredTime, RowHistory)>,
    /// Every sampled row.
    histories: Vec<RowHistory>,
    now: i64,
}

impl SampledTimes {
    /// Collects each row's value in the column. Returns `None` if a value is not a time.
    pub(crate) fn new<'v>(
        values: impl Iterator<Item = (Option<&'v str>, RowHistory)>,
        now: i64,
    ) -> Option<Self> {
        let mut rows = Vec::new();
        let mut histories = Vec::new();
        for (value, history) in values {
            histories.push(history);
            let Some(text) = value.filter(|text| !means_never(text)) else {
                continue;
            };

            let time = StoredTime::parse(text)?;
            let is_number = matches!(time.notation, TimeNotation::Epoch(_));
            if is_number && time.seconds > now + MAX_NUMBER_AHEAD {
                return None;
            }
            rows.push((time, history));
        }
        Some(Self {
            rows,
            histories,
            now,
        })
    }

    /// Returns whether the column appears to hold rows back.
    ///
    /// `has_role` says that the column is known as something else, such as the time of the last
    /// update. Its times are then often later than a row's creation, so only a future one counts.
    pub(crate) fn is_schedule(&self, has_role: bool) -> bool {
        if self.has_early_delivery() {
            return false;
        }

        self.rows.iter().any(|(time, row)| {
            if row.is_delivered {
                return !has_role && self.has_waited_for(*time, row);
            }
            time.is_surely_future(self.now) || !has_role && self.is_postponed(*time, row)
        })
    }

    /// Returns whether the worker has delivered a row before its time.
    pub(crate) fn has_early_delivery(&self) -> bool {
        let mut delivered = self.rows.iter().filter(|(_, row)| row.is_delivered);
        delivered.any(|(time, row)| {
            time.is_surely_future(self.now)
                || row.sent.is_some_and(|sent| time.is_surely_after(sent))
        })
    }

    /// Returns whether a pending row's time is ahead of the present, or of the row's own creation.
    /// The creation time also shows that in an unknown zone, and after the time has come.
    fn is_postponed(&self, time: StoredTime, row: &RowHistory) -> bool {
        let created = row.created.filter(|_| !row.has_failed);
        if let Some(created) = created.filter(|created| created.is_local() == time.is_local()) {
            return time.seconds > created.seconds + SHORTEST_DELAY;
        }
        time.seconds > self.now + SHORTEST_DELAY
    }

    /// Returns whether the worker left a row alone until its time, and meanwhile delivered a newer
    /// one. That tells a schedule from an outage.
    fn has_waited_for(&self, time: StoredTime, row: &RowHistory) -> bool {
        let Some(created) = row.created else {
            return false;
        };
        let is_overtaking = |other: &RowHistory| {
            let is_newer = other
                .created
                .is_some_and(|later| later.seconds > created.seconds);
            is_newer && other.sent.is_some_and(|sent| time.is_surely_after(sent))
        };
        !row.has_failed
            && row.sent.is_some()
            && time.is_surely_after(created)
            && self.histories.iter().any(is_overtaking)
    }
}

/// Returns whether a value stands for no time at all.
fn means_never(text: &str) -> bool {
    matches!(text.trim_end(), "" | "0" | "-1" | "-infinity") || text.starts_with("0000-")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-01-01 12:00:00 UTC.
    const NOON: i64 = 1_767_268_800;

    #[test]
    fn times_are_read_in_every_notation() {
        for (text, notation) in [
            ("2026-01-01 13:00:00.5+01", TimeNotation::Zoned),
            ("2026-01-01T12:00:00.1234567Z", TimeNotation::Zoned),
            ("2026-01-01T06:30:00-05:30", TimeNotation::Zoned),
            ("2026-01-01 12:00:00", TimeNotation::Local),
            ("1767268800.25", TimeNotation::Epoch(1)),
            ("1767268800000", TimeNotation::Epoch(1000)),
        ] {
            let time = StoredTime::parse(text).expect(text);
            assert_eq!((time.seconds, time.notation), (NOON, notation), "{text}");
        }
        assert!(StoredTime::parse("2026-01-02").is_some());
        for text in ["17", "2026-001", "2026-01-01 paid", "2026-0001-7", "größe"] {
            assert!(StoredTime::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn present_is_written_like_the_example() {
        for (example, expected) in [
            ("1700000000000", Some("1767268800000")),
            ("2020-02-02T02:02:02Z", Some("2026-01-01T12:00:00")),
            ("2020-02-02 02:02:02+00", Some("2026-01-01 12:00:00")),
            ("soon", None),
        ] {
            assert_eq!(format_like(example, NOON).as_deref(), expected);
        }
    }
}
