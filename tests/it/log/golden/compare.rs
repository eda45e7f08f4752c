//! What was recorded beside what was found.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::support::topic::Record;

/// How a case ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    Failed,
}

/// What outboxd made of a case.
pub struct Found {
    pub outcome: Outcome,
    /// By topic, partition and offset.
    pub records: Vec<Record>,
    /// From start to end, in milliseconds since 1970.
    pub took: RangeInclusive<i64>,
    pub log: String,
}

/// What is to be found.
pub struct Expected {
    outcome: Outcome,
    records: Vec<Value>,
    /// Whether partitions were chosen, and so count.
    partitions: bool,
}

/// An entry of `differences.json`: what outboxd does instead, with records as in a recording but
/// with `key_text`, `value_text` and the headers' `text` as the only form of their bytes.
#[derive(Clone)]
pub struct Difference {
    pub reason: String,
    entry: Value,
}

pub fn differences() -> BTreeMap<String, Difference> {
    let text = std::fs::read(super::folder().join("differences.json")).expect("differences.json");
    let all: BTreeMap<String, Value> = serde_json::from_slice(&text).expect("JSON");
    all.into_iter()
        .map(|(name, entry)| {
            let reason = entry["reason"].as_str().expect("a reason").to_owned();
            (name, Difference { reason, entry })
        })
        .collect()
}

impl Difference {
    pub fn expected(&self) -> Expected {
        Expected::of_recording(&self.entry)
    }
}

impl Expected {
    pub fn of_recording(recording: &Value) -> Self {
        Self {
            outcome: match recording["outcome"].as_str().expect("an outcome") {
                "ok" => Outcome::Ok,
                _ => Outcome::Failed,
            },
            records: recording["records"].as_array().expect("records").clone(),
            partitions: recording["topics"]
                .as_object()
                .is_some_and(|topics| !topics.is_empty()),
        }
    }

    pub fn topics(&self) -> Vec<String> {
        let mut topics: Vec<String> = self.records.iter().map(topic_of).collect();
        topics.dedup();
        topics
    }
}

/// In which way the found is not the expected; `None` if it is.
pub fn difference(expected: &Expected, found: &Found) -> Option<String> {
    let mut lines = Vec::new();
    if expected.outcome != found.outcome {
        lines.push(format!(
            "- outcome {:?}\n+ outcome {:?}",
            expected.outcome, found.outcome
        ));
    }
    let count = expected.records.len().max(found.records.len());
    for index in 0..count {
        let wanted = expected.records.get(index);
        let record = found.records.get(index);
        let wanted_lines = wanted.map_or_else(Vec::new, |wanted| {
            show_expected(expected, wanted, record, found)
        });
        let record_lines = record.map_or_else(Vec::new, |record| show(expected, wanted, record));
        for at in 0..wanted_lines.len().max(record_lines.len()) {
            let (wanted, record) = (wanted_lines.get(at), record_lines.get(at));
            if wanted != record {
                lines.extend(wanted.map(|line| format!("- {index}: {line}")));
                lines.extend(record.map(|line| format!("+ {index}: {line}")));
            }
        }
    }
    if lines.is_empty() {
        return None;
    }
    if expected.outcome != found.outcome {
        let log: Vec<&str> = found.log.lines().collect();
        let end = log[log.len().saturating_sub(4)..].join("\n");
        lines.push(format!("log: {end}"));
    }
    Some(lines.join("\n"))
}

fn topic_of(record: &Value) -> String {
    record["topic"].as_str().expect("a topic").to_owned()
}

/// A line for each part that is compared.
fn show(expected: &Expected, wanted: Option<&Value>, record: &Record) -> Vec<String> {
    let mut lines = vec![format!("topic {}", record.topic)];
    if expected.partitions {
        lines.push(format!("partition {}", record.partition));
    }
    let is_wall_clock = wanted.is_none_or(|wanted| wanted["timestamp"]["wall_clock"] == true);
    lines.push(match record.timestamp {
        Some(time) if !is_wall_clock => format!("timestamp {time}"),
        _ => "timestamp of the run".to_owned(),
    });
    lines.push(format!("key {}", bytes(record.key.as_deref())));
    lines.push(format!("value {}", bytes(record.value.as_deref())));
    for (index, (name, value)) in record.headers.iter().enumerate() {
        let varies = wanted.is_some_and(|wanted| wanted["headers"][index]["varies"] == true);
        lines.push(match varies && value.is_some() {
            true => format!("header {name} of the run"),
            false => format!("header {name} {}", bytes(value.as_deref())),
        });
    }
    lines
}

fn show_expected(
    expected: &Expected,
    wanted: &Value,
    record: Option<&Record>,
    found: &Found,
) -> Vec<String> {
    let mut lines = vec![format!("topic {}", topic_of(wanted))];
    if expected.partitions {
        lines.push(format!("partition {}", wanted["partition"]));
    }
    lines.push(if wanted["timestamp"]["wall_clock"] == true {
        let time = record.and_then(|record| record.timestamp);
        match time.filter(|time| !found.took.contains(time)) {
            Some(time) => format!("timestamp of the run, not {time}"),
            None => "timestamp of the run".to_owned(),
        }
    } else {
        format!("timestamp {}", wanted["timestamp"]["value"])
    });
    let found_bytes = |of: fn(&Record) -> Option<&Vec<u8>>| record.and_then(of).map(Vec::as_slice);
    lines.push(format!(
        "key {}",
        expected_bytes(wanted, "key", "key_text", found_bytes(|r| r.key.as_ref()))
    ));
    lines.push(format!(
        "value {}",
        expected_bytes(
            wanted,
            "value",
            "value_text",
            found_bytes(|r| r.value.as_ref())
        )
    ));
    for header in wanted["headers"].as_array().expect("headers") {
        let name = header["key"].as_str().expect("a name");
        let value = expected_bytes(header, "value", "text", None);
        lines.push(match header["varies"] == true {
            true => format!("header {name} of the run"),
            false => format!("header {name} {value}"),
        });
    }
    lines
}

/// The bytes as [`bytes`] shows them, from base64 or, in `differences.json`, from text. Long ones
/// are recorded by their length and digest: if those are the found ones', it is shown as they are.
fn expected_bytes(part: &Value, name: &str, text: &str, found: Option<&[u8]>) -> String {
    match part.get(name) {
        Some(Value::String(base64)) => bytes(Some(&STANDARD.decode(base64).expect("base64"))),
        Some(digest @ Value::Object(_)) => match found {
            Some(found)
                if digest["length"] == found.len()
                    && digest["sha256"] == hex(&Sha256::digest(found)) =>
            {
                bytes(Some(found))
            }
            _ => format!("{digest}"),
        },
        Some(_) => bytes(None),
        None => bytes(part[text].as_str().map(str::as_bytes)),
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn bytes(value: Option<&[u8]>) -> String {
    value.map_or_else(
        || "null".to_owned(),
        |bytes| format!("<{}>", bytes.escape_ascii()),
    )
}
