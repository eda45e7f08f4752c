//! Weighs the evidence that a worker makes a time or an id anew each time that it sends.
//!
//! The form of a value is no evidence: a customer's id looks like a random one. A record's timestamp
//! can prove a time of sending. Nothing in a record proves that an id is random, so only the user can
//! confirm that.

use std::collections::BTreeSet;

use serde_json::Value;
use uuid::{Uuid, Version};

use super::json::{self, Node};
use crate::convert::written_time::parse_written_time;
use crate::model::binary_uuid::UuidOrder;
use crate::model::bytea;

/// The most by which a time of sending differs from its record's timestamp.
const SENDING_MILLIS: i64 = 2000;
/// The offset of every time zone is a multiple of this.
const ZONE_STEP_MILLIS: i64 = 15 * 60 * 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    Proven,
    Unknown,
    /// The id is in the row, is in the records of several rows, or is computed from a name.
    Refuted,
}

/// What the records show about one key, header or member.
#[derive(Default)]
pub(crate) struct FreshnessEvidence {
    ids: BTreeSet<Uuid>,
    is_refuted: bool,
    /// Whether any value is not a time close to its record's timestamp.
    has_other_value: bool,
    /// The number of times that are closest to their record's timestamp, less those that are closest to
    /// a time in their row. A quick worker sends so soon after a row's creation that both are close.
    balance: i64,
}

impl FreshnessEvidence {
    /// Adds the value in one record, whose `timestamp` is in Unix milliseconds.
    pub(crate) fn add(&mut self, value: &Value, row: &[Option<String>], timestamp: Option<i64>) {
        if let Some(id) = parse_id(value) {
            let is_computed = matches!(id.get_version(), Some(Version::Md5 | Version::Sha1));
            let is_stored = row.iter().flatten().any(|text| contains_id(text, id));
            self.is_refuted |= is_computed || is_stored || !self.ids.insert(id);
        }

        match parse_time(value).map(|micros| micros / 1000).zip(timestamp) {
            Some((time, sent)) if time.abs_diff(sent) <= SENDING_MILLIS.unsigned_abs() => {
                let distances = stored_times(row)
                    .into_iter()
                    .map(|stored| distance(time, stored));
                let to_row = distances.min().unwrap_or(ZONE_STEP_MILLIS);
                self.balance += (to_row - distance(time, sent)).signum();
            }
            _ => self.has_other_value = true,
        }
    }

    pub(crate) const fn freshness(&self) -> Freshness {
        if self.is_refuted {
            Freshness::Refuted
        } else if !self.has_other_value && self.balance > 0 {
            Freshness::Proven
        } else {
            Freshness::Unknown
        }
    }
}

fn parse_id(value: &Value) -> Option<Uuid> {
    Uuid::try_parse(value.as_str()?).ok()
}

/// Returns whether a column has the id, as text or as bytes.
fn contains_id(column: &str, id: Uuid) -> bool {
    let decoded = bytea::decode(column.as_bytes());
    let bytes = decoded.as_deref().unwrap_or(column.as_bytes());
    let text = String::from_utf8_lossy(bytes)
        .to_ascii_lowercase()
        .replace('-', "");
    text.contains(&id.simple().to_string()) || UuidOrder::readings(bytes).any(|stored| stored == id)
}

/// Returns a time in Unix microseconds.
pub(crate) fn parse_time(value: &Value) -> Option<i64> {
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        // Jackson omits the last two fields if they are zero.
        Value::Array(fields) if (5..=7).contains(&fields.len()) => {
            let fields: Vec<u64> = fields.iter().map(Value::as_u64).collect::<Option<_>>()?;
            let [year, month, day, hour, minute, second, nanos] =
                std::array::from_fn(|index| fields.get(index).copied().unwrap_or_default());
            format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{nanos:09}")
        }
        _ => return None,
    };
    parse_written_time(&text)
}

/// Returns the times in a row's columns and in their JSON, in Unix milliseconds.
fn stored_times(row: &[Option<String>]) -> Vec<i64> {
    let mut times = Vec::new();
    for text in row.iter().flatten() {
        times.extend(parse_written_time(text));

        let decoded = bytea::decode(text.as_bytes());
        json::walk(decoded.as_deref().unwrap_or(text.as_bytes()), &mut |node| {
            if let Node::Scalar(field) = node {
                times.extend(parse_written_time(field));
            }
        });
    }
    times.into_iter().map(|micros| micros / 1000).collect()
}

/// Returns the distance from a written time to another, apart from its precision and the time zone.
fn distance(written: i64, other: i64) -> i64 {
    let precision = if written % 1000 == 0 { 1000 } else { 1 };
    let offset = (other - other % precision - written).rem_euclid(ZONE_STEP_MILLIS);
    offset.min(ZONE_STEP_MILLIS - offset)
}

/// Reads a part of a record as JSON, or else as a string.
pub(crate) fn parse(bytes: &[u8]) -> Option<Value> {
    let text = str::from_utf8(bytes).ok()?;
    Some(serde_json::from_str(text).unwrap_or_else(|_| Value::from(text)))
}

/// Returns the worker's times and ids for which `own` has others of the same form, each with its path
/// below `name`. Returns `None` if anything else differs.
pub(crate) fn find_replaced(name: &str, worker: &[u8], own: &[u8]) -> Option<Vec<(String, Value)>> {
    // `parse` hides whether a string has quotes.
    if worker.starts_with(b"\"") != own.starts_with(b"\"") {
        return None;
    }

    let mut replaced = Vec::new();
    collect_replaced(name, &parse(worker)?, &parse(own)?, &mut replaced)?;
    Some(replaced)
}

fn collect_replaced(
    path: &str,
    worker: &Value,
    own: &Value,
    replaced: &mut Vec<(String, Value)>,
) -> Option<()> {
    match (worker, own) {
        _ if json::is_equal(worker.to_string().as_bytes(), own.to_string().as_bytes()) => {}
        _ if form(worker).is_some() && form(worker) == form(own) => {
            replaced.push((path.to_owned(), worker.clone()));
        }
        (Value::Object(worker), Value::Object(own)) if worker.len() == own.len() => {
            for (name, member) in worker {
                collect_replaced(&format!("{path}.{name}"), member, own.get(name)?, replaced)?;
            }
        }
        (Value::Array(worker), Value::Array(own)) if worker.len() == own.len() => {
            for (index, element) in worker.iter().enumerate() {
                collect_replaced(
                    &format!("{path}.{index}"),
                    element,
                    own.get(index)?,
                    replaced,
                )?;
            }
        }
        _ => return None,
    }
    Some(())
}

/// Returns what a consumer's parser depends on, if the value is a time or a UUID.
fn form(value: &Value) -> Option<String> {
    if parse_id(value).is_some() {
        return Some(format!("id of {}", value.as_str()?.len()));
    }
    parse_time(value)?;
    if value.is_array() {
        return Some("fields".to_owned());
    }

    // The length of the fraction varies with the time.
    let text = value.to_string();
    let (whole, rest) = text.split_once('.').unwrap_or((&text, ""));
    let text = [whole, rest.trim_start_matches(|c: char| c.is_ascii_digit())].concat();
    Some(text.replace(|c: char| c.is_ascii_digit(), "0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_times_and_ids_of_the_same_form_may_differ() {
        let ids = [1, 2].map(|number| Uuid::from_u128(number).to_string());
        let quoted = format!("\"{}\"", ids[1]);
        for (worker, own, expected) in [
            (ids[0].as_str(), ids[1].as_str(), Some("v")),
            (ids[0].as_str(), quoted.as_str(), None),
            ("2026-01-01T00:00:00Z", "2026-02-01T00:00:00.5Z", Some("v")),
            ("2026-01-01T00:00:00Z", "2026-02-01T00:00:00", None),
            ("1767308645", "1767308645120", None),
            (
                r#"{"a":[1767308645],"b":1.0}"#,
                r#"{"b":1,"a":[1767308646]}"#,
                Some("v.a.0"),
            ),
            (
                r#"{"a":1767308645,"b":1}"#,
                r#"{"a":1767308646,"b":2}"#,
                None,
            ),
            ("[2026,1,1,0,0]", "[2026,1,2,0,0,7]", Some("v")),
        ] {
            let replaced = find_replaced("v", worker.as_bytes(), own.as_bytes());
            let paths =
                replaced.map(|all| String::from_iter(all.into_iter().map(|(path, _)| path)));
            assert_eq!(paths.as_deref(), expected, "{worker} {own}");
        }
    }

    #[test]
    fn only_the_records_timestamp_proves_a_value_fresh() {
        use Freshness::{Proven, Refuted, Unknown};
        const ID: &str = "6ccd780c-baba-4026-9564-5b8c656024db";
        /// 2026-01-02 04:00:00.500 UTC
        const SENT: i64 = 1_767_326_400_500;
        const CREATED: &str = "2026-01-02 04:00:00.3+00";

        for (values, column, expected) in [
            (&["2026-01-02T04:00:00.498Z"][..], CREATED, Proven),
            (&["[2026,1,2,4,0,0,498000000]"], CREATED, Proven),
            (&["1767326400"], "2026-01-02 03:59:58+00", Proven),
            (&["1767326400"], CREATED, Unknown),
            (&["1767326400300"], CREATED, Unknown),
            (&["1767326400297"], CREATED, Unknown),
            (&["1767326400300"], "2026-01-01 23:00:00.3", Unknown),
            (&["1767326400300"], r#"{"at":1767326400300}"#, Unknown),
            (&["1767326400498", "1767326300000"], CREATED, Unknown),
            (&["2026-01-01T23:00:00.498"], CREATED, Unknown),
            (&[ID], CREATED, Unknown),
            (&[ID, ID], CREATED, Refuted),
            (
                &[ID],
                r#"["6CCD780C-BABA-4026-9564-5B8C656024DB"]"#,
                Refuted,
            ),
            (&[ID], r"\x4026baba6ccd780c95645b8c656024db", Refuted),
            (&["6ccd780c-baba-5026-9564-5b8c656024db"], CREATED, Refuted),
        ] {
            let mut evidence = FreshnessEvidence::default();
            for value in values {
                let value = parse(value.as_bytes()).unwrap();
                evidence.add(&value, &[Some(column.to_owned())], Some(SENT));
            }
            assert_eq!(evidence.freshness(), expected, "{values:?} {column}");
        }
    }
}
