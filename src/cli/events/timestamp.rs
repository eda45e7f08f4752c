//! Parsing of the `--since` and `--until` timestamps.

use std::time::Duration;

use clap::builder::{StringValueParser, TypedValueParser};

use crate::clock;
use crate::config::parse_duration;
use crate::model::format_millis;

/// Returns a parser that accepts SQL timestamps, ages, and the timestamps printed by Kafka's tools.
pub(in crate::cli) fn timestamp_parser() -> impl TypedValueParser<Value = String> {
    StringValueParser::new().try_map(|text| normalize_timestamp(&text, clock::unix_time()))
}

/// Converts an age, or epoch milliseconds such as those of `print.timestamp=true`, to an SQL timestamp.
/// Any other input is passed through for the database to parse.
///
/// # Errors
/// Fails if the text is an invalid age.
fn normalize_timestamp(text: &str, now: Duration) -> Result<String, String> {
    let text = text.trim();
    let age = match parse_duration(text.strip_suffix("ago").unwrap_or(text)) {
        Ok(age) => Some(age),
        Err(cause) if resembles_age(text) => {
            return Err(format!(
                "{cause}; give an age such as 90m or '30 days ago', or a time such as '2026-03-04 05:06:07'"
            ));
        }
        Err(_) => None,
    };
    let relative = age.and_then(|age| i64::try_from(now.saturating_sub(age).as_millis()).ok());

    let number = text.split_once("Time:").map_or(text, |(_, number)| number);
    let millis = number.parse::<i64>().ok();
    // A shorter number is a date, such as 20260304.
    let millis = millis.filter(|_| number.len() > 10);

    let timestamp = relative.or(millis).and_then(format_millis);
    Ok(timestamp.unwrap_or_else(|| text.to_owned()))
}

/// Returns whether the text ends with "ago", or is one number and one word.
fn resembles_age(text: &str) -> bool {
    let number = text.trim_end_matches(char::is_alphabetic);
    let has_unit = number.len() < text.len();
    let number = number.trim_end();
    // A longer number is a date with a zone, such as `20260304 UTC`.
    let is_amount = number.len() < 8 && number.parse::<f64>().is_ok();
    text.ends_with(" ago") || has_unit && is_amount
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
            ("20260304 UTC", "20260304 UTC"),
            (
                "2026-03-04 05:06 America/Chicago",
                "2026-03-04 05:06 America/Chicago",
            ),
        ] {
            assert_eq!(normalize_timestamp(text, now).unwrap(), expected);
        }
    }

    #[test]
    fn invalid_age_is_refused_with_its_cause_and_examples_that_work() {
        let now = Duration::from_secs(1_772_600_767);
        for (text, cause) in [
            ("1M", "minutes or months"),
            ("3 M ago", "minutes or months"),
            ("1 month", "no fixed length"),
            ("2 years ago", "no fixed length"),
            ("1.5h", "a whole number and a unit"),
            ("2 dys", "a whole number and a unit"),
            ("an hour ago", "a whole number and a unit"),
            ("-1h", "a positive number"),
        ] {
            let error = normalize_timestamp(text, now).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");

            for example in ["90m", "30 days ago", "2026-03-04 05:06:07"] {
                assert!(error.contains(example), "{error}");
                assert!(
                    normalize_timestamp(example, now)
                        .unwrap()
                        .starts_with("2026-")
                );
            }
        }
    }
}
