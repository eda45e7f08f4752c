//! Parses the predicates that restrict transforms to certain records.

use std::collections::HashMap;

use super::aliases::read_aliases;
use super::reshape::canonical_class;
use crate::config::reader::ConfigReader;
use crate::model::{Case, JavaPattern};
use crate::router::{Condition, Predicate};

const TOPIC_NAME_MATCHES: &str = "org.apache.kafka.connect.transforms.predicates.TopicNameMatches";
const HAS_HEADER_KEY: &str = "org.apache.kafka.connect.transforms.predicates.HasHeaderKey";
const RECORD_IS_TOMBSTONE: &str =
    "org.apache.kafka.connect.transforms.predicates.RecordIsTombstone";

/// Reads the predicates listed in `predicates`, keyed by alias.
pub(super) fn predicates(
    reader: &mut ConfigReader<'_>,
    known_options: &mut Vec<(String, Option<&'static [&'static str]>)>,
) -> HashMap<String, Option<Predicate>> {
    let mut predicates_by_alias = HashMap::new();
    for alias in read_aliases(reader, "predicates") {
        let class_key = format!("predicates.{alias}.type");
        let remedy =
            format!("set {class_key}={TOPIC_NAME_MATCHES}, HasHeaderKey or RecordIsTombstone");
        let class = reader.required(&class_key, &remedy);
        let (predicate, keys): (_, &'static [&'static str]) = match class.map(canonical_class) {
            Some(TOPIC_NAME_MATCHES) => {
                let key = format!("predicates.{alias}.pattern");
                let remedy = "specify a Java regular expression that matches the whole topic name";
                let pattern = reader.required(&key, remedy);
                let pattern = pattern.and_then(|pattern| {
                    JavaPattern::new(pattern, Case::Sensitive)
                        .map_err(|error| reader.report_invalid(&key, &error, remedy))
                        .ok()
                });
                (
                    pattern.map(|pattern| Predicate::TopicNameMatches(Box::new(pattern))),
                    &["pattern"],
                )
            }
            Some(HAS_HEADER_KEY) => {
                let key = format!("predicates.{alias}.name");
                let name = reader.required(&key, "specify a header name");
                let name = name.map(str::to_owned);
                (name.map(Predicate::HasHeaderKey), &["name"])
            }
            Some(RECORD_IS_TOMBSTONE) => (Some(Predicate::RecordIsTombstone), &[]),
            Some(_) => {
                let message = format!(
                    "the predicate {} is not supported",
                    reader.display_value(&class_key)
                );
                reader.problem(&class_key, message, remedy);
                (None, &[])
            }
            None => (None, &[]),
        };
        let is_known = predicate.is_some();
        known_options.push((format!("predicates.{alias}."), is_known.then_some(keys)));
        predicates_by_alias.insert(alias, predicate);
    }
    predicates_by_alias
}

/// Reads the condition of the transform with this prefix. The outer `None` indicates an error.
pub(super) fn read_condition(
    reader: &mut ConfigReader<'_>,
    prefix: &str,
    predicates: &HashMap<String, Option<Predicate>>,
) -> Option<Option<Condition>> {
    let key = format!("{prefix}.predicate");
    let negate_key = format!("{prefix}.negate");
    let negated = read_flag(reader, &negate_key)?;
    let Some(name) = reader
        .configured_value(&key)
        .filter(|name| !name.is_empty())
    else {
        if negated {
            reader.problem(
                &negate_key,
                "there is no predicate to negate",
                format!("set {key} as well, or remove this option"),
            );
            return None;
        }
        return Some(None);
    };
    match predicates.get(name) {
        Some(predicate) => predicate
            .clone()
            .map(|predicate| Some(Condition { predicate, negated })),
        None => {
            let message = format!("{} is not listed in predicates", reader.display_value(&key));
            reader.problem(
                &key,
                message,
                "add the alias to predicates and set its type",
            );
            None
        }
    }
}

/// Reads the `topic.regex` condition that some Debezium transforms support. The outer `None`
/// indicates an error.
pub(super) fn read_topic_regex(
    reader: &mut ConfigReader<'_>,
    key: &str,
) -> Option<Option<Condition>> {
    let Some(regex) = reader
        .configured_value(key)
        .filter(|regex| !regex.is_empty())
    else {
        return Some(None);
    };
    match JavaPattern::new(regex, Case::Sensitive) {
        Ok(pattern) => Some(Some(Condition {
            predicate: Predicate::TopicNameMatches(Box::new(pattern)),
            negated: false,
        })),
        Err(error) => {
            reader.report_invalid(key, &error, "specify a Java regular expression");
            None
        }
    }
}

/// Reads a boolean that defaults to false.
pub(super) fn read_flag(reader: &mut ConfigReader<'_>, key: &str) -> Option<bool> {
    match reader.configured_value(key) {
        None => Some(false),
        Some(text) if text.eq_ignore_ascii_case("true") => Some(true),
        Some(text) if text.eq_ignore_ascii_case("false") => Some(false),
        Some(_) => {
            let message = format!("{} is not a valid value", reader.display_value(key));
            reader.problem(key, message, "use true or false");
            None
        }
    }
}
