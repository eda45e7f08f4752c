//! Parsing and formatting of dates, times and intervals.
//!
//! Input is in PostgreSQL's text format (`DateStyle` ISO, `IntervalStyle` postgres). Output is
//! Java-style ISO 8601.

use time::{Date, Month};

use super::digits::push_padded;

pub(super) const MICROS_PER_DAY: i64 = 86_400_000_000;
pub(super) const NANOS_PER_DAY: i64 = 86_400 * NANOS_PER_SECOND;
const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// The Julian day number of 1970-01-01.
const EPOCH_JULIAN_DAY: i64 = 2_440_588;

/// A point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct UtcDateTime {
    date: Date,
    nanos_of_day: i64,
}

impl UtcDateTime {
    /// Returns midnight on the day `days` days after the Unix epoch.
    pub(super) fn from_days(days: i64) -> Option<Self> {
        let julian = i32::try_from(days.checked_add(EPOCH_JULIAN_DAY)?).ok()?;
        Some(Self {
            date: Date::from_julian_day(julian).ok()?,
            nanos_of_day: 0,
        })
    }

    /// Parses a timestamp such as `2020-02-03 04:05:06.789`, with an optional ` BC` suffix.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (text, is_bc) = split_era(text);
        Self::parse_in_era(text, is_bc)
    }

    fn parse_in_era(text: &str, is_bc: bool) -> Option<Self> {
        let (date, time) = split_at_byte(text, b' ')?;
        Some(Self {
            date: parse_date(date, is_bc)?,
            nanos_of_day: parse_time(time)?,
        })
    }

    /// Parses a date as the start of that day.
    pub(super) fn parse_midnight(text: &str) -> Option<Self> {
        Self::from_days(parse_epoch_days(text)?)
    }

    /// Parses a timestamp with a UTC offset.
    pub(super) fn parse_zoned(text: &str) -> Option<Self> {
        let (text, is_bc) = split_era(text);
        if let Some(utc) = text.strip_suffix("+00")
            && let Some(time) = Self::parse_in_era(utc, is_bc)
            && time.nanos_of_day < NANOS_PER_DAY
        {
            return Some(time);
        }

        let (local, offset) = split_utc_offset(text)?;
        let local = Self::parse_in_era(local, is_bc)?;
        let nanos = local.nanos_of_day - offset;
        let midnight = Self::from_days(days(local.date) + nanos.div_euclid(NANOS_PER_DAY))?;
        Some(Self {
            nanos_of_day: nanos.rem_euclid(NANOS_PER_DAY),
            ..midnight
        })
    }

    /// Returns the time that is `micros` microseconds after the Unix epoch.
    pub(super) fn from_micros(micros: i64) -> Option<Self> {
        let midnight = Self::from_days(micros.div_euclid(MICROS_PER_DAY))?;
        Some(Self {
            nanos_of_day: micros.rem_euclid(MICROS_PER_DAY) * 1000,
            ..midnight
        })
    }

    pub(super) fn micros(self) -> i64 {
        let midnight = days(self.date).saturating_mul(MICROS_PER_DAY);
        midnight.saturating_add(self.nanos_of_day / 1000)
    }

    /// Returns nanoseconds since the Unix epoch, or `None` for dates before 1678 or from 2262 on.
    pub(super) fn nanos(self) -> Option<i64> {
        let midnight = days(self.date).checked_mul(NANOS_PER_DAY)?;
        midnight.checked_add(self.nanos_of_day)
    }

    /// Formats the time of day with [`format_time_of_day`].
    pub(super) fn format_time(self, digits: Option<u8>) -> String {
        format_time_of_day(self.nanos_of_day, digits)
    }

    /// Formats the date like `DateTimeFormatter.ISO_LOCAL_DATE`.
    pub(super) fn format_date(self) -> String {
        to_text(|out| self.push_date(out))
    }

    fn push_date(self, out: &mut Vec<u8>) {
        let (year, month, day) = self.date.to_calendar_date();
        match year {
            ..0 => out.push(b'-'),
            10_000.. => out.push(b'+'),
            _ => {}
        }

        push_padded(out, year.unsigned_abs().into(), 4);
        out.push(b'-');
        push_padded(out, u8::from(month).into(), 2);
        out.push(b'-');
        push_padded(out, day.into(), 2);
    }

    /// Formats the date like PostgreSQL. Also returns the suffix for its era.
    pub(super) fn format_date_and_era(self) -> (String, &'static str) {
        let (year, month, day) = self.date.to_calendar_date();
        let (year, era) = match year {
            1.. => (year, ""),
            _ => (1 - year, " BC"),
        };
        (format!("{year:04}-{:02}-{day:02}", u8::from(month)), era)
    }

    /// Formats the date and time in UTC with `digits` fractional digits, or as many as needed.
    pub(super) fn to_iso_string(self, digits: Option<u8>) -> String {
        to_text(|out| {
            self.push_date(out);
            out.push(b'T');
            push_time_of_day(out, self.nanos_of_day, digits);
            out.push(b'Z');
        })
    }
}

/// Parses a PostgreSQL timestamp in text format into microseconds since the Unix epoch.
///
/// A timestamp without an offset is interpreted as UTC.
pub fn unix_micros(timestamp: &str) -> Option<i64> {
    let date_time = UtcDateTime::parse_zoned(timestamp).or_else(|| UtcDateTime::parse(timestamp));
    date_time.map(UtcDateTime::micros)
}

/// Parses a date into days since the Unix epoch.
pub(super) fn parse_epoch_days(text: &str) -> Option<i64> {
    let (text, is_bc) = split_era(text);
    parse_date(text, is_bc).map(days)
}

fn days(date: Date) -> i64 {
    i64::from(date.to_julian_day()) - EPOCH_JULIAN_DAY
}

/// Removes the suffix ` BC`, and returns whether it was present.
fn split_era(text: &str) -> (&str, bool) {
    match text.strip_suffix(" BC") {
        Some(text) => (text, true),
        None => (text, false),
    }
}

/// Like `split_once`, whose set-up takes longer than a search of so few bytes.
fn split_at_byte(text: &str, separator: u8) -> Option<(&str, &str)> {
    let index = text.as_bytes().iter().position(|byte| *byte == separator)?;
    Some((text.get(..index)?, text.get(index + 1..)?))
}

/// Parses a date such as `2020-02-03`. The year before 1 AD is 1 BC.
fn parse_date(text: &str, is_bc: bool) -> Option<Date> {
    let (year, rest) = split_at_byte(text, b'-')?;
    let (month, day) = split_at_byte(rest, b'-')?;
    let year: i32 = year.parse().ok()?;
    let year = if is_bc { 1 - year } else { year };
    let month = Month::try_from(month.parse::<u8>().ok()?).ok()?;
    Date::from_calendar_date(year, month, day.parse().ok()?).ok()
}

/// Parses a time such as `04:05:06.789` into nanoseconds since midnight. Accepts `24:00:00`.
pub(super) fn parse_time(text: &str) -> Option<i64> {
    parse_hours(text, 24)
}

/// Parses a duration such as `-838:59:59.5` into nanoseconds.
pub(super) fn parse_duration(text: &str) -> Option<i64> {
    const MAX_HOURS: i64 = 1024;
    match text.strip_prefix('-') {
        Some(text) => parse_hours(text, MAX_HOURS).map(|nanos| -nanos),
        None => parse_hours(text, MAX_HOURS),
    }
}

fn parse_hours(text: &str, max_hours: i64) -> Option<i64> {
    let (hours, rest) = split_at_byte(text, b':')?;
    let (minutes, seconds) = split_at_byte(rest, b':')?;
    let hours: i64 = hours.parse().ok()?;
    let minutes: i64 = minutes.parse().ok()?;
    let nanos = parse_seconds(seconds)?;
    let is_valid = (0..=max_hours).contains(&hours) && (0..60).contains(&minutes) && nanos >= 0;
    is_valid.then(|| (hours * 60 + minutes) * 60 * NANOS_PER_SECOND + nanos)
}

/// Parses seconds such as `06.789` into nanoseconds.
fn parse_seconds(text: &str) -> Option<i64> {
    let (whole, fraction) = split_at_byte(text, b'.').unwrap_or((text, ""));
    if fraction.len() > 9 || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = fraction.bytes().chain([b'0'; 9]).take(9);
    let nanos = digits.fold(0, |nanos, digit| nanos * 10 + i64::from(digit - b'0'));
    let whole: i64 = whole.parse().ok()?;
    whole.checked_mul(NANOS_PER_SECOND)?.checked_add(nanos)
}

/// Splits a value such as `04:05:06+02:30` into the time and its UTC offset in nanoseconds.
pub(super) fn split_utc_offset(text: &str) -> Option<(&str, i64)> {
    let sign_index = text.rfind(['+', '-'])?;
    let (time, offset) = text.split_at(sign_index);
    let mut parts = offset
        .get(1..)?
        .split(':')
        .map(|part| part.parse::<u8>().map(i64::from));
    let mut part = || parts.next().unwrap_or(Ok(0)).ok();
    let seconds = (part()? * 60 + part()?) * 60 + part()?;
    let sign = if offset.starts_with('-') { -1 } else { 1 };
    Some((time, sign * seconds * NANOS_PER_SECOND))
}

/// Formats a time of day like `DateTimeFormatter.ISO_LOCAL_TIME`, or with exactly `digits`
/// fractional digits if specified.
pub(super) fn format_time_of_day(nanos: i64, digits: Option<u8>) -> String {
    to_text(|out| push_time_of_day(out, nanos, digits))
}

fn push_time_of_day(out: &mut Vec<u8>, nanos: i64, digits: Option<u8>) {
    let seconds = (nanos / NANOS_PER_SECOND % 86_400).unsigned_abs();
    push_padded(out, seconds / 3600, 2);
    out.push(b':');
    push_padded(out, seconds / 60 % 60, 2);
    out.push(b':');
    push_padded(out, seconds % 60, 2);

    out.push(b'.');
    push_padded(out, (nanos % NANOS_PER_SECOND).unsigned_abs(), 9);
    match digits {
        Some(digits) => out.truncate(out.len() - usize::from(9 - digits.min(9))),
        None => while out.pop_if(|byte| *byte == b'0').is_some() {},
    }
    out.pop_if(|byte| *byte == b'.');
}

/// Returns the ASCII that `write` produces.
fn to_text(write: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::with_capacity(32);
    write(&mut out);
    String::from_utf8(out).unwrap_or_default()
}

/// The components of a PostgreSQL interval.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Interval {
    years: i64,
    months: i64,
    days: i64,
    hours: i64,
    minutes: i64,
    /// The seconds component, in microseconds.
    micros: i64,
}

impl Interval {
    /// Parses an interval such as `1 year 2 mons -3 days 04:05:06.7`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut interval = Self::default();
        let mut tokens = text.split(' ').filter(|token| !token.is_empty());
        while let Some(token) = tokens.next() {
            if token.contains(':') {
                let (sign, time) = match token.strip_prefix('-') {
                    Some(time) => (-1, time),
                    None => (1, token.strip_prefix('+').unwrap_or(token)),
                };
                let mut parts = time.split(':');
                interval.hours = sign * i64::from(parts.next()?.parse::<i32>().ok()?);
                interval.minutes = sign * i64::from(parts.next()?.parse::<i32>().ok()?);
                interval.micros = sign * parse_seconds(parts.next()?)? / 1000;
                continue;
            }
            let number = i64::from(token.parse::<i32>().ok()?);
            match tokens.next()? {
                "year" | "years" => interval.years = number,
                "mon" | "mons" => interval.months = number,
                "day" | "days" => interval.days = number,
                _ => return None,
            }
        }
        Some(interval)
    }

    /// Returns the length in microseconds as Debezium computes it (`MicroDuration.durationMicros`).
    #[expect(
        clippy::cast_possible_truncation,
        reason = "matches Java's saturating cast from double to long"
    )]
    pub(super) fn micros(self) -> i64 {
        const DAYS_PER_MONTH: f64 = 365.25 / 12.0;
        let to_f64 = |number: i64| number as f64;
        let seconds = to_f64(self.micros) / 1e6;
        let days = to_f64(self.years * 12 + self.months) * DAYS_PER_MONTH + to_f64(self.days);
        let total_seconds =
            ((days * 24.0 + to_f64(self.hours)) * 60.0 + to_f64(self.minutes)) * 60.0 + seconds;
        (total_seconds * 1e6) as i64
    }

    /// Formats the interval in ISO 8601, including zero components (`Interval.toIsoString`).
    pub(super) fn to_iso_string(self) -> String {
        let Self {
            years,
            months,
            days,
            hours,
            minutes,
            micros,
        } = self;
        let sign = if micros < 0 { "-" } else { "" };
        let micros = micros.unsigned_abs();
        let fraction = format!("{:06}", micros % 1_000_000);
        let fraction = fraction.trim_end_matches('0');
        let point = if fraction.is_empty() { "" } else { "." };
        let seconds = micros / 1_000_000;
        format!("P{years}Y{months}M{days}DT{hours}H{minutes}M{sign}{seconds}{point}{fraction}S")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn timestamps_are_parsed_and_formatted() {
        for (text, micros, iso) in [
            (
                "2020-02-03 04:05:06.789654",
                1_580_702_706_789_654,
                "2020-02-03T04:05:06.789654Z",
            ),
            (
                "1969-12-31 23:59:59.999999",
                -1,
                "1969-12-31T23:59:59.999999Z",
            ),
            (
                "0001-01-01 00:00:00",
                -62_135_596_800_000_000,
                "0001-01-01T00:00:00Z",
            ),
        ] {
            let date_time = UtcDateTime::parse(text).unwrap();
            assert_eq!(date_time.to_iso_string(None), iso);
            assert_eq!(date_time.micros(), micros, "{text}");
        }
        for (text, iso) in [
            ("0044-03-15 12:00:00 BC", "-0043-03-15T12:00:00Z"),
            ("12020-02-03 00:00:00", "+12020-02-03T00:00:00Z"),
        ] {
            assert_eq!(UtcDateTime::parse(text).unwrap().to_iso_string(None), iso);
        }
        let zoned = UtcDateTime::parse_zoned("2020-02-03 04:05:06.5+05:30").unwrap();
        assert_eq!(zoned.to_iso_string(Some(6)), "2020-02-02T22:35:06.500000Z");
        assert_eq!(zoned.to_iso_string(Some(0)), "2020-02-02T22:35:06Z");
    }

    #[test]
    fn interval_conversion_matches_debezium() {
        for (text, micros, iso) in [
            (
                "1 year 2 mons 3 days 04:05:06.7",
                37_091_106_700_000,
                "P1Y2M3DT4H5M6.7S",
            ),
            ("00:00:00", 0, "P0Y0M0DT0H0M0S"),
            ("-1 days +02:03:00", -79_020_000_000, "P0Y0M-1DT2H3M0S"),
            ("-00:00:01.5", -1_500_000, "P0Y0M0DT0H0M-1.5S"),
        ] {
            let interval = Interval::parse(text).unwrap();
            assert_eq!(
                (interval.micros(), interval.to_iso_string().as_str()),
                (micros, iso)
            );
        }
    }

    #[test]
    fn invalid_dates_and_times_are_rejected() {
        for text in [
            "",
            "2020",
            "2020-13-01 00:00:00",
            "2020-02-30 00:00:00",
            "x y",
            "2020-01-01 é",
        ] {
            assert_eq!(UtcDateTime::parse(text), None, "{text}");
        }
        for text in [
            "",
            "25:00:00",
            "1:2",
            "1:2:3:4",
            "01:02:03.1234567891",
            "01:60:00",
        ] {
            assert_eq!(parse_time(text), None, "{text}");
        }
        assert_eq!(Interval::parse("1 fortnight"), None);
    }

    proptest! {
        #[test]
        fn timestamps_round_trip(micros in -60_000_000_000_000_000i64..250_000_000_000_000_000) {
            let date_time = UtcDateTime::from_micros(micros).unwrap();
            prop_assert_eq!(date_time.micros(), micros);
            let text = date_time.to_iso_string(None).replace('T', " ").replace('Z', "");
            if !text.starts_with(['+', '-']) {
                prop_assert_eq!(UtcDateTime::parse(&text), Some(date_time));
            }
        }

        #[test]
        fn arbitrary_input_does_not_panic(text in ".{0,40}") {
            let _ = (UtcDateTime::parse(&text), UtcDateTime::parse_zoned(&text), Interval::parse(&text), parse_epoch_days(&text));
        }
    }
}
