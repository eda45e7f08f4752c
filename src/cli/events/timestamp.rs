//! Parsing of the `--since` and `--until` timestamps.

use clap::builder::{StringValueParser, TypedValueParser};
use time::OffsetDateTime;

/// Returns a parser that accepts SQL timestamps and the timestamps printed by Kafka's tools.
pub(in crate::cli) fn timestamp_parser() -> impl TypedValueParser<Value = String> {
    StringValueParser::new().map(normalize_timestamp)
}

/// Converts epoch milliseconds, including the `print.timestamp=true` format, to an SQL timestamp.
/// Any other input is passed through for the database to parse.
#[expect(clippy::needless_pass_by_value, reason = "clap passes an owned String")]
fn normalize_timestamp(text: String) -> String {
    let text = text.trim();
    let number = text.split_once("Time:").map_or(text, |(_, number)| number);
    let millis = number.parse::<i64>().ok();
    // A shorter number is a date, such as 20260304.
    let millis = millis.filter(|_| number.len() > 10);
    let timestamp = millis.and_then(format_millis);
    timestamp.unwrap_or_else(|| text.to_owned())
}

/// Formats epoch milliseconds as an SQL timestamp in UTC.
pub(in crate::cli) fn format_millis(millis: i64) -> Option<String> {
    let nanos = i128::from(millis) * 1_000_000;
    let timestamp = OffsetDateTime::from_unix_timestamp_nanos(nanos).ok()?;
    let (hour, minute, second, milli) = timestamp.to_hms_milli();
    Some(format!(
        "{} {hour:02}:{minute:02}:{second:02}.{milli:03}+00",
        timestamp.date()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_timestamps_printed_by_kafka_tools() {
        for (text, expected) in [
            ("CreateTime:1772600767123", "2026-03-04 05:06:07.123+00"),
            ("LogAppendTime:1772600767000", "2026-03-04 05:06:07.000+00"),
            ("1772600767000", "2026-03-04 05:06:07.000+00"),
            ("2026-03-04 05:06:07", "2026-03-04 05:06:07"),
            ("20260304", "20260304"),
            ("yesterday", "yesterday"),
        ] {
            assert_eq!(normalize_timestamp(text.to_owned()), expected);
        }
    }
}
