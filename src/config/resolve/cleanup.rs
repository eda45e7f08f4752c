//! Resolves `outboxd.cleanup.after`.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

use super::ConfigReader;
use crate::config::options::names::MODE;
use crate::model::TableSelection;
use crate::router::MessageOptions;

const KEY: &str = "outboxd.cleanup.after";

/// Returns the age at which rows are deleted, or `Some(None)` if cleanup is disabled.
pub(super) fn retention(reader: &mut ConfigReader<'_>) -> Option<Option<Duration>> {
    if reader.text(KEY).is_none() {
        return reader.has_no_error(KEY).then_some(None);
    }
    let is_one_of = |reader: &ConfigReader<'_>, key, values: &[&str]| {
        let text = reader.text(key).unwrap_or_default();
        values.iter().any(|value| value.eq_ignore_ascii_case(text))
    };
    if is_one_of(reader, MODE, &["poll"]) {
        let message = "this option applies only to log-based capture, because polled tables are cleaned up \
                       based on their processed markers";
        reader.problem(KEY, message, "set outboxd.poll.keep.days instead");
        return None;
    }
    if !super::sinks::capabilities(reader).stores_records {
        let message = "rows are deleted only after their records are found in the topic, but this sink does \
                       not support reading records back";
        reader.problem(
            KEY,
            message,
            "remove this option and delete old rows with sql/cleanup.sql",
        );
        return None;
    }
    let fix = "specify a number and a unit, such as 2 days or 36 hours";
    reader.parse_with(KEY, fix, parse_duration).map(Some)
}

/// Reports message options with which the records of stored rows cannot be found.
pub(super) fn check_message(reader: &mut ConfigReader<'_>, message: &MessageOptions) {
    if message.expression(MessageOptions::TOPIC).is_some() || !message.sends_id_column() {
        let message = "rows are deleted only after their records are found, which needs a column as the \
                       id header, and a topic with at most one column and no field or filter";
        let fix = "remove this option and delete old rows with sql/cleanup.sql";
        reader.problem(KEY, message, fix);
    }
}

/// Refuses cleanup for a connector without the router if consumers would receive its deletes, or if it
/// could delete from a table that is no outbox.
pub(super) fn check_unrouted(reader: &mut ConfigReader<'_>, tables: &TableSelection) {
    if !reader.is_set(KEY) {
        return;
    }

    let wanted = tables.expected_operations();
    if wanted.deletes {
        let message =
            "without the event router, each deleted row would be sent as a delete or a tombstone";
        let skipped = if wanted.updates { "d,t" } else { "u,d,t" };
        let fix = format!(
            "remove this option or, if no consumer needs deletes, set skipped.operations={skipped}"
        );
        reader.problem(KEY, message, fix);
    } else if tables.possible_names().is_none_or(|names| names.len() > 1) {
        let message = "without the event router, nothing shows which of several tables is an outbox, so \
                       cleanup could delete the application's own data";
        let fix = "remove this option, or give each outbox a connector that has only its name in table.include.list";
        reader.problem(KEY, message, fix);
    }
}

/// Parses a number and a unit, such as `36h` or `2 days`.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    // Other tools read `1M` as a month. As a minute, it would select or keep far too little.
    let mut units = text.split(|c: char| !c.is_alphabetic());
    if units.find(|unit| !unit.is_empty()) == Some("M") {
        return Err(
            "the unit M can mean minutes or months, so write min for minutes, or count in days",
        );
    }

    // jiff would take `1,000 s` for a second, and `05:06:07` for five hours.
    let is_plain = !text.contains([',', '.', ':']);
    let span = text.trim().to_ascii_lowercase().parse::<Span>().ok();
    let span = (span.filter(|_| is_plain)).ok_or("expected a whole number and a unit")?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours());
    let duration = duration.map_err(|_| "months and years have no fixed length")?;
    if !duration.is_positive() || duration.subsec_nanos() != 0 {
        return Err("the duration must be a positive number of whole seconds");
    }
    // Cap at 1,000 years.
    Ok(duration
        .unsigned_abs()
        .min(Duration::from_secs(31_556_952_000)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_requires_number_and_unit() {
        for (text, hours) in [
            ("2 days", 48),
            ("36h", 36),
            ("90000 Seconds", 25),
            ("60 min", 1),
            ("60m", 1),
            ("1H60M", 2),
            ("PT60M", 1),
        ] {
            let expected = Duration::from_secs(hours * 3600);
            assert_eq!(parse_duration(text), Ok(expected), "{text}");
        }
        for text in [
            "2",
            "days",
            "",
            "0 days",
            "-1 days",
            "1 fortnight",
            "1 month",
            "1M",
            "3 M",
            "1500ms",
            "1,000 s",
            "05:06:07",
        ] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
