//! Tests that every value of a generated payload can be read back from its record.

use serde_json::Value as Json;

use super::comparison::{encode_avro, write_json};
use super::payloads::{LONG_DECIMAL, random_case};
use crate::convert::avro::{AvroError, Flavour, ParsedSchema};
use crate::convert::comparison::json::normalise_number;
use crate::convert::{EmptyArrays, Expansion, ExpansionLimit, NullMembers};

/// Returns whether `sent` has every value of `written`, and adds nothing but null members.
fn has_same_values(expansion: Expansion, written: &Json, sent: &Json) -> bool {
    match (written, sent) {
        (Json::Number(written), Json::Number(sent)) => {
            normalise_number(written.as_str()) == normalise_number(sent.as_str())
        }
        (Json::Array(written), Json::Array(sent)) => {
            let is_same = |(written, sent)| has_same_values(expansion, written, sent);
            written.len() == sent.len() && written.iter().zip(sent).all(is_same)
        }
        (Json::Object(written), Json::Object(sent)) => {
            let mut remaining = sent.clone();
            let has_all = written.iter().all(|(name, value)| {
                // A member keeps its name if the adjusted one is taken.
                let adjusted = expansion.field_names.adjust(name);
                let member = remaining.remove(name);
                let member = member.or_else(|| remaining.remove(&*adjusted));
                match member {
                    None | Some(Json::Null) if is_ignored(expansion, value) => true,
                    None => false,
                    Some(member) => has_same_values(expansion, value, &member),
                }
            });
            has_all && remaining.values().all(Json::is_null)
        }
        _ => written == sent,
    }
}

fn is_ignored(expansion: Expansion, value: &Json) -> bool {
    match value {
        Json::Null => expansion.null_members == NullMembers::Ignore,
        Json::Array(items) => items.is_empty() && expansion.empty_arrays == EmptyArrays::Ignore,
        _ => false,
    }
}

/// Returns a payload's JSON, unless it is sent as text.
fn read_json(expansion: Expansion, text: &str, schemas: bool) -> Option<Json> {
    let written = write_json(expansion, text, schemas, ExpansionLimit::default());
    Some(serde_json::from_slice(&written.ok()?).unwrap())
}

/// Returns the valid payloads among this many generated ones.
fn valid_cases(count: u64) -> impl Iterator<Item = (Expansion, String, Json)> {
    (0..count).map(random_case).filter_map(|(expansion, text)| {
        let written = serde_json::from_str(&text).ok()?;
        Some((expansion, text, written))
    })
}

#[test]
fn json_without_schemas_has_every_value_of_valid_json() {
    for (expansion, text, written) in valid_cases(5000) {
        let sent = read_json(expansion, &text, false).expect(&text);
        assert!(
            has_same_values(expansion, &written, &sent),
            "{expansion:?}: {text} became {sent}"
        );
    }
}

#[test]
fn invalid_json_is_left_as_text() {
    for (expansion, text) in (0..5000).map(random_case) {
        if serde_json::from_str::<serde::de::IgnoredAny>(&text).is_err() {
            assert_eq!(read_json(expansion, &text, false), None, "{text}");
            assert_eq!(read_json(expansion, &text, true), None, "{text}");
        }
    }
}

#[test]
fn json_with_schemas_has_every_value_or_is_left_as_text() {
    let mut expanded_count = 0;
    for (expansion, text, written) in valid_cases(5000) {
        if let Some(sent) = read_json(expansion, &text, true) {
            assert!(
                has_same_values(expansion, &written, &sent["payload"]),
                "{expansion:?}: {text} became {sent}"
            );
            expanded_count += 1;
        }
    }
    assert!(expanded_count > 2500, "{expanded_count}");
}

#[test]
fn avro_has_every_value_or_is_refused() {
    let mut expanded_count = 0;
    for (expansion, text, written) in valid_cases(3000) {
        let (schema, body) = match encode_avro(expansion, &text, Flavour::Confluent) {
            Ok(encoded) => encoded,
            Err(AvroError::RoundedNumber) if text.contains(LONG_DECIMAL) => continue,
            Err(AvroError::MemberName | AvroError::DuplicateName) => continue,
            Err(error) => panic!("{text}: {error}"),
        };
        let schema = ParsedSchema::parse(schema.text(), &[]).unwrap();
        let sent = schema.decode(&body, Flavour::Confluent).unwrap();

        if sent != text {
            assert!(
                has_same_values(expansion, &written, &sent),
                "{expansion:?}: {text} became {sent}"
            );
            expanded_count += 1;
        }
    }
    assert!(expanded_count > 1000, "{expanded_count}");
}
