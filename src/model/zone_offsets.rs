//! A time zone's offsets from UTC, as a database applies them.
//!
//! Databases have their own names and rules for zones, and a log cannot wait for a query per event.
//! The offsets are therefore searched for once, by asking the server about many local times.

use time::{Date, Duration, Month, PrimitiveDateTime, Time};

const MINUTES_PER_DAY: i64 = 24 * 60;
/// The first sample is at noon on 2 January 1970. MySQL converts no earlier day in every zone, and
/// clocks are not changed at noon.
const FIRST_SAMPLE: i64 = MINUTES_PER_DAY + MINUTES_PER_DAY / 2;
/// The distance between samples. An offset has never lasted for less.
const SAMPLE_DISTANCE: i64 = 14 * MINUTES_PER_DAY;
/// The number of samples, which reach into the year 2100.
const SAMPLES: i64 = 3400;
const TIMES_PER_QUERY: usize = 500;

/// The offsets of one zone. Local times are counted in minutes since 1970, and offsets in seconds
/// east of UTC.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ZoneOffsets {
    /// The offset before the first change.
    initial: i64,
    /// The local time from which each later offset applies, in ascending order.
    changes: Vec<(i64, i64)>,
}

/// A period in which the offset changes once.
struct Change {
    /// A local time that still has the old offset.
    before: i64,
    /// A local time that no longer has it.
    after: i64,
    old_offset: i64,
    new_offset: i64,
}

impl ZoneOffsets {
    /// Finds the offsets. `query` returns the offset for each of some ascending local times.
    pub(crate) async fn search<E, F>(query: impl Fn(Vec<i64>) -> F) -> Result<Self, E>
    where
        F: Future<Output = Result<Vec<i64>, E>>,
    {
        let times =
            Vec::from_iter((0..SAMPLES).map(|index| FIRST_SAMPLE + index * SAMPLE_DISTANCE));
        let mut offsets = Vec::new();
        for chunk in times.chunks(TIMES_PER_QUERY) {
            offsets.extend(query(chunk.to_vec()).await?);
        }

        let mut changes = Vec::new();
        for (&before, &[old_offset, new_offset]) in times.iter().zip(offsets.array_windows()) {
            if old_offset != new_offset {
                changes.push(Change {
                    before,
                    after: before + SAMPLE_DISTANCE,
                    old_offset,
                    new_offset,
                });
            }
        }

        // Each query halves all periods, until they are one minute long.
        while (changes.iter()).any(|change| change.after - change.before > 1) {
            let middles = Vec::from_iter(changes.iter().map(Change::middle));
            let found = query(middles).await?;
            for (index, change) in changes.iter_mut().enumerate() {
                if found.get(index) == Some(&change.old_offset) {
                    change.before = change.middle();
                } else {
                    change.after = change.middle();
                }
            }
        }

        let changes = changes.iter();
        Ok(Self {
            initial: offsets.first().copied().unwrap_or_default(),
            changes: Vec::from_iter(changes.map(|change| (change.after, change.new_offset))),
        })
    }

    pub(crate) fn is_utc(&self) -> bool {
        self.initial == 0 && self.changes.is_empty()
    }

    /// Converts a timestamp in PostgreSQL's text format to UTC, and keeps the digits of its fraction.
    /// Returns `None` for a value such as `infinity`, or outside the years 1 to 9999.
    pub(crate) fn to_utc(&self, text: &str) -> Option<String> {
        let (whole, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
        if fraction.ends_with("BC") {
            return None;
        }
        let local = parse_local_time(whole)?;

        let minute = local.assume_utc().unix_timestamp().div_euclid(60);
        let passed = self.changes.partition_point(|(start, _)| *start <= minute);
        let last_change = self.changes.get(..passed)?.last();
        let offset = last_change.map_or(self.initial, |(_, offset)| *offset);

        let utc = local.checked_sub(Duration::seconds(offset))?;
        let (hour, minute, second) = utc.as_hms();
        let text = format!("{} {hour:02}:{minute:02}:{second:02}{fraction}", utc.date());
        (1..=9999).contains(&utc.year()).then_some(text)
    }
}

impl Change {
    fn middle(&self) -> i64 {
        self.before.midpoint(self.after)
    }
}

/// Parses `YYYY-MM-DD HH:MM:SS`.
fn parse_local_time(text: &str) -> Option<PrimitiveDateTime> {
    let mut fields = text.split(['-', ' ', ':']);
    let year = fields.next()?.parse().ok()?;
    let mut next = || fields.next()?.parse::<u8>().ok();

    let date = Date::from_calendar_date(year, Month::try_from(next()?).ok()?, next()?).ok()?;
    let time = Time::from_hms(next()?, next()?, next()?).ok()?;
    let is_complete = fields.next().is_none();
    is_complete.then_some(PrimitiveDateTime::new(date, time))
}

#[cfg(test)]
impl ZoneOffsets {
    /// Returns the offsets of Europe/Berlin, with the summer time of 2026 only.
    pub(crate) fn example() -> Self {
        let minute = |text| {
            parse_local_time(text)
                .unwrap()
                .assume_utc()
                .unix_timestamp()
                / 60
        };
        let summer = minute("2026-03-29 03:00:00")..minute("2026-10-25 02:00:00");
        let offset = |time: &i64| if summer.contains(time) { 7200 } else { 3600 };

        let query = |times: Vec<i64>| std::future::ready(Ok(times.iter().map(offset).collect()));
        let offsets: Result<Self, ()> = futures_executor::block_on(Self::search(query));
        offsets.unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_changes_at_the_minute_that_the_server_says() {
        let offsets = ZoneOffsets::example();
        for (local, utc) in [
            ("1960-01-01 00:30:00", "1959-12-31 23:30:00"),
            ("2026-03-29 01:59:59.999999", "2026-03-29 00:59:59.999999"),
            ("2026-03-29 03:00:00", "2026-03-29 01:00:00"),
            ("2026-10-25 01:59:59.1234560", "2026-10-24 23:59:59.1234560"),
            ("2026-10-25 02:00:00", "2026-10-25 01:00:00"),
            ("9999-12-31 23:59:59", "9999-12-31 22:59:59"),
        ] {
            assert_eq!(offsets.to_utc(local).as_deref(), Some(utc));
        }
    }

    #[test]
    fn values_at_the_ends_of_time_are_not_converted() {
        let offsets = ZoneOffsets::example();
        for text in [
            "infinity",
            "-infinity",
            "0001-01-01 00:00:00",
            "0044-03-15 12:00:00 BC",
            "0044-03-15 12:00:00.5 BC",
        ] {
            assert_eq!(offsets.to_utc(text), None, "{text}");
        }
    }
}
