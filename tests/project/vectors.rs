//! Compares outboxd with the test vectors in `tests/data/vectors`.
//!
//! The vectors record how java.util.regex evaluates patterns, and how Debezium's SQL Server
//! connector converts values. `make vectors` repeats the first comparison with random patterns.

use std::collections::BTreeMap;

use outboxd::internals::convert::{Column, Converter, DecimalFormat, Modes, TimeMode};
use outboxd::internals::model::{Case, ColumnType, JavaPattern, JavaReplacement};
use outboxd::internals::sqlserver::to_postgres_type;
use serde_json::Value;

use crate::{project_dir, vector_files};

/// An accepted pattern must give the same result as in Java. The few patterns that only outboxd
/// rejects are printed.
#[test]
fn regex_patterns_match_java_or_are_rejected() {
    let lines = vector_files::read("regex.jsonl");
    let (mut equal, mut rejected_by_both, mut mismatches) = (0, 0, Vec::new());
    let mut rejected_by_outboxd: BTreeMap<String, usize> = BTreeMap::new();
    for line in lines.lines() {
        let vector: Value = serde_json::from_str(line).expect("parse JSON");
        let text = |name: &str| vector[name].as_str().expect("field should be a string");
        let (pattern, replacement, input) = (text("pattern"), text("replacement"), text("input"));
        let is_rejected_by_java = vector["refused"] == true;
        let actual = JavaPattern::new(pattern, Case::Sensitive)
            .map_err(|error| error.to_string())
            .and_then(|pattern| {
                let replacement = JavaReplacement::parse(replacement, &pattern)
                    .map_err(|error| error.to_string())?;
                pattern
                    .replace_whole(input, &replacement)
                    .map_err(|error| error.to_string())
            });
        match actual {
            Err(_) if is_rejected_by_java => rejected_by_both += 1,
            Err(reason) => {
                let description = format!("{pattern} with {replacement}: {reason}");
                *rejected_by_outboxd.entry(description).or_default() += 1;
            }
            // Java rejects an invalid replacement only on a match; outboxd rejects it up front.
            Ok(actual) => match (actual.as_deref(), vector["replaced"].as_str()) {
                (actual, expected) if actual == expected && !is_rejected_by_java => equal += 1,
                (actual, expected) => mismatches.push(format!(
                    "{pattern:?} with {replacement:?} on {input:?}: {actual:?} instead of {expected:?} (rejected by Java: {is_rejected_by_java})"
                )),
            },
        }
    }
    println!(
        "patterns: {equal} equal, {rejected_by_both} rejected by both, {} rejected only by outboxd",
        rejected_by_outboxd.values().sum::<usize>()
    );
    for (description, count) in &rejected_by_outboxd {
        println!("rejected only by outboxd ({count}): {description}");
    }
    assert!(
        mismatches.is_empty(),
        "{} mismatches:\n{}",
        mismatches.len(),
        mismatches.join("\n")
    );
    assert!(equal > 200, "{equal}");
}

/// The source renders each value as text, which is then converted like a PostgreSQL column value.
#[test]
fn sql_server_values_match_debezium() {
    let path = project_dir().join("tests/data/vectors/sqlserver.jsonl");
    let lines = std::fs::read_to_string(path).expect("read the test vectors");
    assert!(lines.lines().count() > 100);
    for line in lines.lines() {
        let vector: Value = serde_json::from_str(line).expect("parse JSON");
        let text = |name: &str| vector[name].as_str().expect("field should be a string");
        let digits = |name: &str| {
            u8::try_from(vector[name].as_u64().expect("value should be an integer")).unwrap()
        };
        let modes = Modes {
            time: match text("mode") {
                "adaptive" => TimeMode::Adaptive,
                "adaptive_time_microseconds" => TimeMode::AdaptiveTimeMicroseconds,
                "isostring" => TimeMode::IsoString,
                "connect" => TimeMode::Connect,
                "microseconds" => TimeMode::Microseconds,
                "nanoseconds" => TimeMode::Nanoseconds,
                other => panic!("unknown time mode: {other}"),
            },
            ..Modes::default()
        };
        let (oid, modifier) =
            to_postgres_type(text("type"), digits("precision"), digits("scale"), None);
        let column =
            Column::new(&ColumnType::from_oid(oid, modifier), false, None, &modes).unwrap();
        let data = column.read(text("text").as_bytes());
        let data = data.unwrap_or_else(|error| panic!("{error}: {line}"));
        let converter = Converter::Json {
            schemas: true,
            decimal: DecimalFormat::Base64,
            replace_nulls: true,
        };
        let mut record = Vec::new();
        let is_written = converter.write(Some(column.schema()), &data, &mut record);
        assert!(is_written.unwrap());
        let record: Value = serde_json::from_slice(&record).expect("parse JSON");
        assert_eq!(record, vector["record"], "{line}");
    }
}
