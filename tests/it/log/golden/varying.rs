//! Masks the parts of a change's record that differ in every run; see
//! `tests/data/golden/README.md`.

mod avro;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fancy_regex::Regex;
use serde_json::Value;

use crate::support::topic::Record;

// A field is `"name":value` in JSON, and otherwise `name=value`.
static TIME: LazyLock<Regex> = LazyLock::new(|| compile(r#"ts_[mun]s"?[:=](\d+)"#));
static TRANSACTION: LazyLock<Regex> = LazyLock::new(|| compile(r#"txId"?[:=](\d+)"#));
static LSN: LazyLock<Regex> = LazyLock::new(|| compile(r#"(?:lsn"?[:=]|\[ANY,\\?")(\d+)"#));
static LAST_COMMIT: LazyLock<Regex> =
    LazyLock::new(|| compile(r#"sequence"?[:=]"?\[(null|\\?"\d+\\?")"#));
static VERSION: LazyLock<Regex> =
    LazyLock::new(|| compile(r#"version"?[:=]"?([^",]+)"?,"?connector"#));
static SNAPSHOT: LazyLock<Regex> = LazyLock::new(|| compile(r#"op"?[:=]"?(r)(?:[",}]|$)"#));
/// A logical decoding message has no table.
static MESSAGE: LazyLock<Regex> = LazyLock::new(|| compile(r#"(table=,|"table":"")"#));

fn compile(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid pattern")
}

/// A key, value or header as `name=bytes`, with one character for each byte.
struct Part {
    record: usize,
    text: String,
}

impl Part {
    fn new(record: usize, name: &str, bytes: &[u8]) -> Self {
        let spelled = avro::spell_out_source(bytes);
        let bytes = spelled.as_deref().unwrap_or(bytes);

        let mut text = format!("{name}=");
        text.extend(bytes.iter().copied().map(char::from));
        Self { record, text }
    }

    fn into_bytes(self) -> Vec<u8> {
        let (_, text) = self.text.split_once('=').unwrap();
        let to_byte = |character: char| u8::try_from(character).unwrap();
        text.chars().map(to_byte).collect()
    }

    /// Returns where the pattern's group matches.
    fn find(&self, pattern: &Regex) -> Vec<std::ops::Range<usize>> {
        let matches = pattern.captures_iter(self.text.as_str());
        (matches.map(|groups| groups.unwrap().get(1).unwrap().range())).collect()
    }

    fn replace(&mut self, pattern: &Regex, mask: impl Fn(&str) -> String) {
        for range in self.find(pattern).into_iter().rev() {
            let masked = mask(&self.text[range.clone()]);
            self.text.replace_range(range, &masked);
        }
    }
}

/// Masks outboxd's records, and removes the database's name where it only isolates topics.
pub fn mask_records(records: &mut [Record], database: &str) {
    let mut parts = Vec::new();
    let mut places = Vec::new();
    for (index, record) in records.iter_mut().enumerate() {
        let headers = (record.headers.iter_mut()).map(|(name, value)| (name.as_str(), value));
        for (name, place) in headers.chain([("key", &mut record.key), ("value", &mut record.value)])
        {
            if let Some(bytes) = place {
                parts.push(Part::new(index, name, bytes));
                places.push(bytes);
            }
        }
    }

    mask(&mut parts, database);
    for (place, part) in places.into_iter().zip(parts) {
        *place = part.into_bytes();
    }
}

/// Masks Debezium's records.
pub fn mask_recording(recording: &mut Value) {
    let mut parts = Vec::new();
    let mut places = Vec::new();
    for (index, record) in recording["records"].as_array().unwrap().iter().enumerate() {
        let mut paths = vec![("key", "/key".to_owned()), ("value", "/value".to_owned())];
        for (number, header) in record["headers"].as_array().unwrap().iter().enumerate() {
            let name = header["key"].as_str().unwrap();
            paths.push((name, format!("/headers/{number}/value")));
        }
        for (name, path) in paths {
            if let Some(encoded) = record.pointer(&path).and_then(Value::as_str) {
                parts.push(Part::new(index, name, &STANDARD.decode(encoded).unwrap()));
                places.push(format!("/records/{index}{path}"));
            }
        }
    }

    let name = recording["name"].as_str().unwrap().replace(['-', '.'], "_");
    mask(&mut parts, &format!("g_{name}"));
    for (place, part) in places.into_iter().zip(parts) {
        *recording.pointer_mut(&place).unwrap() = STANDARD.encode(part.into_bytes()).into();
    }
}

fn mask(parts: &mut [Part], database: &str) {
    for part in parts.iter_mut() {
        part.text = part.text.replace(&format!("{database}."), "");
        part.text = part.text.replace(database, "DATABASE");
        part.replace(&TIME, |digits| format!("DIGITS_{}", digits.len()));
        part.replace(&VERSION, |_| "ANY".to_owned());
        part.replace(&LAST_COMMIT, |_| "ANY".to_owned());

        // A message has the end of its WAL record, where the next change starts only on an idle server.
        if !part.find(&MESSAGE).is_empty() {
            part.replace(&LSN, |end| (end.parse::<u64>().unwrap() - 1).to_string());
        }
    }

    let snapshots: BTreeSet<usize> = (parts.iter())
        .filter(|part| !part.find(&SNAPSHOT).is_empty())
        .map(|part| part.record)
        .collect();
    for pattern in [&*LSN, &*TRANSACTION] {
        for part in parts.iter_mut() {
            if snapshots.contains(&part.record) {
                part.replace(pattern, |_| "NUMBER".to_owned());
            }
        }
        replace_with_ranks(parts, pattern);
    }
}

fn replace_with_ranks(parts: &mut [Part], pattern: &Regex) {
    let parse = |digits: &str| digits.parse::<u64>().unwrap();
    let mut numbers = BTreeSet::new();
    for part in parts.iter() {
        let ranges = part.find(pattern).into_iter();
        numbers.extend(ranges.map(|range| parse(&part.text[range])));
    }

    let ranks: BTreeMap<u64, usize> = numbers.into_iter().zip(1..).collect();
    for part in parts {
        part.replace(pattern, |digits| format!("RANK_{}", ranks[&parse(digits)]));
    }
}
