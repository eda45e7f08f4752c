//! Parsing of the `--since` and `--until` timestamps.

use std::time::Duration;

use clap::builder::{StringValueParser, TypedValueParser};

use crate::clock;
use crate::config::parse_duration;
use crate::model::format_millis;

/// Returns a parser that accepts SQL timestamps, ages, and the timestamps printed by Kafka's tools.
pub(in crate::cli) fn timestamp_parser() -> impl TypedValueParser<Value = String> {
    StringValueParser::new().map(|text| normalize_timestamp(&text, clock::unix_time()))
}

/// Converts an age, or epoch milliseconds such as those of `print.timestamp=true`, to an SQL timestamp.
/// Any other input is passed through for the database to parse.
fn normalize_timestamp(text: &str, now: Duration) -> String {
    let text = text.trim();
    let age = parse_duration(text.strip_suffix("ago").unwrap_or(text)).ok();
    let relative = age.and_then(|age| i64::try_from(now.saturating_sub(age).as_millis()).ok());

    let number = text.split_once("Time:").map_or(text, |(_, number)| number);
    let millis = number.parse::<i64>().ok();
    // A shorter number is a date, such as 20260304.
    let millis = millis.filter(|_| number.len() > 10);

    let timestamp = relative.or(millis).and_then(format_millis);
    timestamp.unwrap_or_else(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_ages_and_timestamps_printed_by_kafka_tools() {
        let now = Duration::from_secs(1_772_600_767);
        for (text, expected) in [
            ("CreateTime:1772600767123", "2026-03-04 05:06:07.123+00"),
            ("LogAppendTime:1772600767000", "2026-03-04 05:06:07.000+00"),
            ("1772600767000", "2026-03-04 05:06:07.000+00"),
            ("2026-03-04 05:06:07", "2026-03-04 05:06:07"),
            ("1h", "2026-03-04 04:06:07.000+00"),
            ("2 days ago", "2026-03-02 05:06:07.000+00"),
            ("20260304", "20260304"),
            ("yesterday", "yesterday"),
        ] {
            assert_eq!(normalize_timestamp(text, now), expected);
        }
    }
}
