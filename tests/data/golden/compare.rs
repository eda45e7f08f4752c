//! Compares actual records with recorded ones.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::Record;

/// The recorder's Connect worker settings, which apply if a case specifies no converters.
pub const WORKER: &str = "key.converter=org.apache.kafka.connect.json.JsonConverter\n\
                      value.converter=org.apache.kafka.connect.json.JsonConverter\n";

/// The address of the registry in the recordings.
pub const RECORDED_REGISTRY: &str = "http://registry";

pub fn golden_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/golden")
}

/// The option that selects the version of Debezium.
pub const VERSION_OPTION: &str = "outboxd.debezium.version";

/// Returns the version of Debezium that made a recording.
pub fn recorded_version(recording: &Value) -> &str {
    let version = recording["recorded_with"]["debezium"].as_str();
    version.expect("missing version of Debezium")
}

/// Returns the current Unix time in milliseconds.
pub fn now_millis() -> i64 {
    let elapsed = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("the clock should be after 1970");
    elapsed
        .as_millis()
        .try_into()
        .expect("the timestamp should fit in an i64")
}

/// The final status of a case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    Failed,
}

/// The output of outboxd for a case.
pub struct Actual {
    pub outcome: Outcome,
    /// The records, sorted by topic, partition and offset.
    pub records: Vec<Record>,
    /// The start and end of the run, as Unix time in milliseconds.
    pub time_range: RangeInclusive<i64>,
    pub log: String,
}

/// The expected output of a case.
pub struct Expected {
    outcome: Outcome,
    records: Vec<Value>,
    /// Whether the case sets partition counts, in which case partitions are compared too.
    has_partitions: bool,
}

/// An entry of `differences.json`, which describes outboxd's output where it differs. Records use
/// the recording format, but with bytes only in `key_text`, `value_text` and each header's `text`.
#[derive(Clone)]
pub struct Difference {
    pub reason: String,
    entry: Value,
}

pub fn differences() -> BTreeMap<String, Difference> {
    let text = std::fs::read(golden_dir().join("differences.json")).expect("differences.json");
    let all: BTreeMap<String, Value> =
        serde_json::from_slice(&text).expect("differences.json should be valid JSON");
    all.into_iter()
        .map(|(name, entry)| {
            let reason = entry["reason"].as_str().expect("missing reason").to_owned();
            (name, Difference { reason, entry })
        })
        .collect()
}

/// Changes a recording from `avro/` into what outboxd sends, if `avro-differences.json` lists it.
pub fn apply_avro_differences(recording: &mut Value) {
    /// The length of the magic byte and the schema ID.
    const FRAME_BYTES: usize = 5;

    let differences: Value = serde_json::from_str(include_str!("avro-differences.json")).unwrap();
    let Some(difference) = differences.get(recording["name"].as_str().unwrap()) else {
        return;
    };

    let mut records = recording["records"].as_array().unwrap().clone();
    if difference["is_refused"] == true {
        recording["outcome"] = "task_failed".into();
        records.clear();
    }
    for value in difference["values"].as_array().into_iter().flatten() {
        let index = |name: &str| usize::try_from(value[name].as_u64().unwrap()).unwrap();
        let model = records[index("schema_of_record")].clone();

        let mut bytes = STANDARD.decode(model["value"].as_str().unwrap()).unwrap();
        bytes.truncate(FRAME_BYTES);
        bytes.extend(value["body"].as_str().unwrap().as_bytes());

        let record = &mut records[index("record")];
        record["value"] = STANDARD.encode(bytes).into();
        record["value_schema"] = model["value_schema"].clone();
    }

    // A schema that no record has is never registered.
    let is_used = |schema: &Value| {
        let mut parts =
            (records.iter()).flat_map(|record| [&record["key_schema"], &record["value_schema"]]);
        parts.any(|part| part["text"] == *schema)
    };
    let subjects = recording["subjects"].as_object_mut().unwrap();
    subjects.retain(|_, versions| {
        versions.as_array_mut().unwrap().retain(is_used);
        versions.get(0).is_some()
    });
    recording["records"] = records.into();
}

impl Difference {
    pub fn expected(&self) -> Expected {
        Expected::from_recording(&self.entry)
    }
}

impl Expected {
    pub fn from_recording(recording: &Value) -> Self {
        Self {
            outcome: match recording["outcome"].as_str().expect("missing outcome") {
                "ok" => Outcome::Ok,
                _ => Outcome::Failed,
            },
            records: recording["records"]
                .as_array()
                .expect("missing records")
                .clone(),
            has_partitions: recording["topics"]
                .as_object()
                .is_some_and(|topics| !topics.is_empty()),
        }
    }

    pub fn topics(&self) -> Vec<String> {
        let mut topics: Vec<String> = self.records.iter().map(record_topic).collect();
        topics.dedup();
        topics
    }
}

/// Returns a diff of the expected and actual output, or `None` if they match.
pub fn difference(expected: &Expected, actual: &Actual) -> Option<String> {
    let mut lines = Vec::new();
    if expected.outcome != actual.outcome {
        lines.push(format!(
            "- outcome {:?}\n+ outcome {:?}",
            expected.outcome, actual.outcome
        ));
    }
    let count = expected.records.len().max(actual.records.len());
    for index in 0..count {
        let recorded = expected.records.get(index);
        let record = actual.records.get(index);
        let recorded_lines = recorded.map_or_else(Vec::new, |recorded| {
            format_expected(expected, recorded, record, actual)
        });
        let record_lines =
            record.map_or_else(Vec::new, |record| format_record(expected, recorded, record));
        for line_index in 0..recorded_lines.len().max(record_lines.len()) {
            let (recorded, record) = (recorded_lines.get(line_index), record_lines.get(line_index));
            if let Some((recorded, record)) = recorded.zip(record) {
                if recorded != record {
                    lines.push(format!("- {index}: {}", shorten(recorded, record)));
                    lines.push(format!("+ {index}: {}", shorten(record, recorded)));
                }
            } else {
                lines.extend(recorded.map(|line| format!("- {index}: {line:.400}")));
                lines.extend(record.map(|line| format!("+ {index}: {line:.400}")));
            }
        }
    }
    if lines.is_empty() {
        return None;
    }
    if expected.outcome != actual.outcome || expected.records.len() != actual.records.len() {
        let log: Vec<&str> = actual.log.lines().collect();
        let tail = log[log.len().saturating_sub(4)..].join("\n");
        lines.push(format!("log: {tail}"));
    }
    Some(lines.join("\n"))
}

/// Returns the part of a long line around its first difference from `other`.
fn shorten(line: &str, other: &str) -> String {
    const CONTEXT: usize = 100;
    let pairs = line.chars().zip(other.chars());
    let equal = pairs.take_while(|(left, right)| left == right).count();
    if equal < 2 * CONTEXT {
        return format!("{line:.600}");
    }

    let rest: String = line.chars().skip(equal - CONTEXT).collect();
    format!("{line:.20} ... {rest:.400}")
}

fn record_topic(record: &Value) -> String {
    record["topic"].as_str().expect("missing topic").to_owned()
}

/// Formats a record with one line for each compared field.
fn format_record(expected: &Expected, recorded: Option<&Value>, record: &Record) -> Vec<String> {
    let mut lines = vec![format!("topic {}", record.topic)];
    if expected.has_partitions {
        lines.push(format!("partition {}", record.partition));
    }
    let is_wall_clock = recorded.is_none_or(|recorded| recorded["timestamp"]["wall_clock"] == true);
    lines.push(match record.timestamp {
        Some(time) if !is_wall_clock => format!("timestamp {time}"),
        _ => "timestamp within the run".to_owned(),
    });
    lines.push(format!("key {}", bytes(record.key.as_deref())));
    lines.push(format!("value {}", bytes(record.value.as_deref())));
    for (index, (name, value)) in record.headers.iter().enumerate() {
        let varies = recorded.is_some_and(|recorded| recorded["headers"][index]["varies"] == true);
        lines.push(match varies && value.is_some() {
            true => format!("header {name} (varies by run)"),
            false => format!("header {name} {}", bytes(value.as_deref())),
        });
    }
    lines
}

fn format_expected(
    expected: &Expected,
    recorded: &Value,
    record: Option<&Record>,
    actual: &Actual,
) -> Vec<String> {
    let mut lines = vec![format!("topic {}", record_topic(recorded))];
    if expected.has_partitions {
        lines.push(format!("partition {}", recorded["partition"]));
    }
    lines.push(if recorded["timestamp"]["wall_clock"] == true {
        let time = record.and_then(|record| record.timestamp);
        match time.filter(|time| !actual.time_range.contains(time)) {
            Some(time) => format!("timestamp within the run, not {time}"),
            None => "timestamp within the run".to_owned(),
        }
    } else {
        format!("timestamp {}", recorded["timestamp"]["value"])
    });
    let actual_bytes =
        |field: fn(&Record) -> Option<&Vec<u8>>| record.and_then(field).map(Vec::as_slice);
    lines.push(format!(
        "key {}",
        expected_bytes(
            recorded,
            "key",
            "key_text",
            actual_bytes(|r| r.key.as_ref())
        )
    ));
    lines.push(format!(
        "value {}",
        expected_bytes(
            recorded,
            "value",
            "value_text",
            actual_bytes(|r| r.value.as_ref())
        )
    ));
    for header in recorded["headers"].as_array().expect("missing headers") {
        let name = header["key"].as_str().expect("missing header name");
        let value = expected_bytes(header, "value", "text", None);
        lines.push(match header["varies"] == true {
            true => format!("header {name} (varies by run)"),
            false => format!("header {name} {value}"),
        });
    }
    lines
}

/// Formats expected bytes like [`bytes`], from base64 or, in `differences.json`, from text. Long
/// values are recorded as a length and digest; if those match, the actual bytes are formatted.
fn expected_bytes(part: &Value, name: &str, text: &str, actual: Option<&[u8]>) -> String {
    match part.get(name) {
        Some(Value::String(base64)) => bytes(Some(&STANDARD.decode(base64).expect("base64"))),
        Some(digest @ Value::Object(_)) => match actual {
            Some(actual)
                if digest["length"] == actual.len()
                    && digest["sha256"] == hex(&Sha256::digest(actual)) =>
            {
                bytes(Some(actual))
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
