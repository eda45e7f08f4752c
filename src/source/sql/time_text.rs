//! Parses times, which a server would interpret according to its own settings.
//!
//! jiff refuses what people type and databases print: `2026/3/4 5:06`, a trailing `UTC`, and a space
//! before the offset.

use time::{Date, Duration, Month, OffsetDateTime, PrimitiveDateTime, Time, UtcOffset};

/// Parses a date that starts with the year, an optional time and an optional offset, such as
/// `2026-03-04 05:06:07.5+02:00`. The default offset is UTC.
pub(crate) fn parse_time(text: &str) -> Option<OffsetDateTime> {
    let text = text.trim().to_ascii_uppercase();
    let (date, rest) = text.split_once([' ', 'T']).unwrap_or((&text, ""));
    let zone_start = rest.find(['+', '-', 'Z', 'U']).unwrap_or(rest.len());
    let (time, zone) = rest.split_at(zone_start);
    let time = match time.trim() {
        "" => Time::MIDNIGHT,
        time => parse_time_of_day(time)?,
    };
    Some(PrimitiveDateTime::new(parse_date(date)?, time).assume_offset(parse_offset(zone)?))
}

/// Parses a number that has no sign.
fn digits<N: std::str::FromStr>(text: &str) -> Option<N> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_plain)
}

fn parse_date(text: &str) -> Option<Date> {
    let parts: Vec<&str> = text.split(['-', '/']).collect();
    let (year, month, day) = match parts[..] {
        [year, month, day] if year.len() == 4 => (year, month, day),
        [date] if date.len() == 8 => (date.get(..4)?, date.get(4..6)?, date.get(6..)?),
        _ => return None,
    };
    let month = Month::try_from(digits::<u8>(month)?).ok()?;
    Date::from_calendar_date(digits(year)?, month, digits(day)?).ok()
}

/// Parses a time such as `05:06` or `05:06:07.5`.
pub(in crate::source) fn parse_time_of_day(text: &str) -> Option<Time> {
    let parts: Vec<&str> = text.split(':').collect();
    let (hour, minute, second) = match parts[..] {
        [hour, minute] => (hour, minute, "0"),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let (second, fraction) = second.split_once('.').unwrap_or((second, ""));
    let nanos = digits(&format!("{fraction:0<9}")).filter(|_| fraction.len() <= 9)?;
    Time::from_hms_nano(digits(hour)?, digits(minute)?, digits(second)?, nanos).ok()
}

fn parse_offset(text: &str) -> Option<UtcOffset> {
    if matches!(text, "" | "Z" | "UTC") {
        return Some(UtcOffset::UTC);
    }
    let (sign, offset) = match text.strip_prefix('-') {
        Some(offset) => (-1, offset),
        None => (1, text.strip_prefix('+')?),
    };
    let (hours, minutes) = match offset.split_once(':') {
        Some(parts) => parts,
        None if offset.len() == 4 => offset.split_at_checked(2)?,
        None => (offset, "0"),
    };
    UtcOffset::from_hms(
        sign * digits::<i8>(hours)?,
        sign * digits::<i8>(minutes)?,
        0,
    )
    .ok()
}

/// Formats a time of day with the seven fractional digits of `time` and `datetime2`.
pub(in crate::source) fn format_time_of_day(time: Time) -> String {
    let (hour, minute, second, nanos) = time.as_hms_nano();
    format!("{hour:02}:{minute:02}:{second:02}.{:07}", nanos / 100)
}

/// Formats a time in UTC as ISO 8601, limited to the range of `datetime2`.
pub(in crate::source) fn format_utc(time: OffsetDateTime) -> String {
    let offset = Duration::seconds(time.offset().whole_seconds().into());
    let utc = PrimitiveDateTime::new(time.date(), time.time()).saturating_sub(offset);
    match utc.year() {
        ..=0 => "0001-01-01T00:00:00.0000000".to_owned(),
        1..=9999 => format!("{}T{}", utc.date(), format_time_of_day(utc.time())),
        _ => "9999-12-31T23:59:59.9999999".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_converted_to_utc() {
        for (text, expected) in [
            ("2026-03-04", "2026-03-04T00:00:00.0000000"),
            ("20260304", "2026-03-04T00:00:00.0000000"),
            ("2026/3/4 5:06", "2026-03-04T05:06:00.0000000"),
            ("2026-03-04 12:00:00+02:00", "2026-03-04T10:00:00.0000000"),
            ("2026-03-04 12:00:00 -0330", "2026-03-04T15:30:00.0000000"),
            ("2026-03-04 00:00:00.25+01", "2026-03-03T23:00:00.2500000"),
            (
                "2026-03-04t12:00:00.123456789z",
                "2026-03-04T12:00:00.1234567",
            ),
            ("2026-03-04 12:00 UTC", "2026-03-04T12:00:00.0000000"),
            ("0001-01-01 00:00+01", "0001-01-01T00:00:00.0000000"),
        ] {
            assert_eq!(parse_time(text).map(format_utc).as_deref(), Some(expected));
        }
    }

    #[test]
    fn ambiguous_and_invalid_times_are_rejected() {
        let texts = "|yesterday|03/04/2026|26-03-04|2026-02-30|2026-03-04 25:00|2026-03-04 12:00 CET|\
                     2026-03-04 12:00+2:-3|2026-03-04 1:00 PM|2026-03-04 12|ä026ä04";
        for text in texts.split('|') {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }
}
