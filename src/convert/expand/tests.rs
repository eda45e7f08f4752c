//! Tests for JSON payload expansion.

mod comparison;
pub(super) mod cost;
mod reference;

use proptest::prelude::*;
use serde_json::Value;

use super::*;
use crate::convert::{Converter, DecimalFormat};

fn expand_and_serialize(
    expansion: &Expansion,
    text: &str,
    schemas: bool,
) -> Result<String, ExpansionError> {
    let (schema, data) = expansion.expand(text)?;
    let converter = Converter::Json {
        schemas,
        decimal: DecimalFormat::Base64,
        replace_nulls: true,
    };
    let mut out = Vec::new();
    assert!(converter.write(Some(&schema), &data, &mut out).unwrap());
    Ok(String::from_utf8(out).unwrap())
}

fn expand_with_defaults(text: &str) -> Result<String, ExpansionError> {
    expand_and_serialize(&Expansion::default(), text, false)
}

/// Based on the Debezium recordings `expand-*`.
#[test]
fn expansion_matches_debezium() {
    for (text, expected) in [
        (
            r#"{"z":1,"a":{"y":2,"b":[1,2]},"m":"s"}"#,
            r#"{"z":1,"a":{"y":2,"b":[1,2]},"m":"s"}"#,
        ),
        (r#"{"a":1,"b":2,"a":3}"#, r#"{"a":3,"b":2}"#),
        (r#"{"e":[],"x":1}"#, r#"{"x":1}"#),
        (r#"{"o":{"e":[]},"l":[{"e":[]}]}"#, r#"{"o":{},"l":[{}]}"#),
        (
            r#"{"a":null,"b":{"c":null},"d":[{"e":null,"f":1}]}"#,
            r#"{"b":{},"d":[{"f":1}]}"#,
        ),
        (
            r#"{"o":[{"a":1},{"a":2,"b":"x"},{"c":null}]}"#,
            r#"{"o":[{"a":1,"b":null},{"a":2,"b":"x"},{"a":null,"b":null}]}"#,
        ),
        (
            r#"{"d":0.1,"f":1.10,"g":1e2,"i":1e16,"m":-0.0,"o":9007199254740993.0,"x":1e400}"#,
            r#"{"d":0.1,"f":1.1,"g":100.0,"i":1.0E16,"m":-0.0,"o":9.007199254740992E15,"x":"Infinity"}"#,
        ),
        (
            r#"{"j":2147483648,"k":9223372036854775807}"#,
            r#"{"j":2147483648,"k":9223372036854775807}"#,
        ),
        (r#"{"e":[1,null,2],"x":1}"#, r#"{"e":[1,null,2],"x":1}"#),
        (r#"{"a":1} trailing"#, r#"{"a":1}"#),
        ("{}", "{}"),
    ] {
        assert_eq!(
            expand_with_defaults(text).as_deref(),
            Ok(expected),
            "{text}"
        );
    }
}

#[test]
fn schemas_are_named_by_their_path() {
    assert_eq!(
        expand_and_serialize(
            &Expansion::default(),
            r#"{"i":1,"o":{"p":{"q":"r"}}}"#,
            true
        )
        .as_deref(),
        Ok(
            r#"{"schema":{"type":"struct","fields":[{"type":"int32","optional":true,"field":"i"},{"type":"struct","fields":[{"type":"struct","fields":[{"type":"string","optional":true,"field":"q"}],"optional":true,"name":"payload.o.p","field":"p"}],"optional":true,"name":"payload.o","field":"o"}],"optional":true,"name":"payload"},"payload":{"i":1,"o":{"p":{"q":"r"}}}}"#
        )
    );
    // Two different element schemas are merged into one, which is not optional.
    let actual =
        expand_and_serialize(&Expansion::default(), r#"{"o":[{"a":1},{"b":"x"}]}"#, true).unwrap();
    assert!(
        actual.contains(r#""optional":false,"name":"payload.o"}"#),
        "{actual}"
    );
}

#[test]
fn options_keep_nulls_and_empty_arrays_and_change_names() {
    let nulls = Expansion {
        null_members: NullMembers::OptionalBytes,
        ..Expansion::default()
    };
    let text = r#"{"a":null,"b":{"c":null},"d":[null,null]}"#;
    assert_eq!(
        expand_and_serialize(&nulls, text, false).as_deref(),
        Ok(text)
    );
    let text = r#"{"d":[{"e":null},{"e":"x"}]}"#;
    assert_eq!(
        expand_and_serialize(&nulls, text, false).as_deref(),
        Ok(text)
    );
    let arrays = Expansion {
        empty_arrays: EmptyArrays::OptionalString,
        ..Expansion::default()
    };
    assert_eq!(
        expand_and_serialize(&arrays, r#"{"e":[]}"#, false).as_deref(),
        Ok(r#"{"e":[]}"#)
    );
    for (field_names, expected) in [
        (FieldNames::Avro, r#"{"a_b":null,"_1x":null,"ok":3}"#),
        (
            FieldNames::AvroUnicode,
            r#"{"a_u002eb":null,"_u0031x":null,"ok":3}"#,
        ),
    ] {
        let names = Expansion {
            field_names,
            ..Expansion::default()
        };
        let actual = expand_and_serialize(&names, r#"{"a.b":1,"1x":2,"ok":3}"#, false);
        assert_eq!(actual.as_deref(), Ok(expected));
    }
}

#[test]
fn unexpandable_payloads_report_the_reason() {
    for (text, expected) in [
        ("hello", ExpansionError::NoStructure),
        (r#" {"a":1}"#, ExpansionError::NoStructure),
        ("", ExpansionError::NoStructure),
        (r#"{"a":"#, ExpansionError::NoJson),
        ("[1,2,3]", ExpansionError::TopLevelArray),
        ("[]", ExpansionError::TopLevelArray),
        (r#"{"k":9223372036854775808}"#, ExpansionError::HugeInteger),
        (r#"{"a":1,"":5}"#, ExpansionError::NamelessMember),
        (r#"{"e":[[],[]]}"#, ExpansionError::MixedArray),
        (r#"{"e":[null]}"#, ExpansionError::MixedArray),
        (r#"{"m":[1,"a"]}"#, ExpansionError::MixedArray),
        (r#"{"m":[1,3000000000]}"#, ExpansionError::MixedArray),
        (r#"{"m":[1,1.5]}"#, ExpansionError::MixedArray),
        (r#"{"m":[{"a":1},[1]]}"#, ExpansionError::MixedArray),
        (r#"{"o":[{"a":1},{"a":"x"}]}"#, ExpansionError::MixedArray),
        (r#"{"o":[[1],[2.5]]}"#, ExpansionError::MixedArray),
    ] {
        assert_eq!(expand_with_defaults(text), Err(expected), "{text}");
    }
}

#[test]
fn depth_is_bounded_as_in_debezium() {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    thread.spawn(check_depth_limit).unwrap().join().unwrap();
}

fn check_depth_limit() {
    let nested_json = |depth: usize| format!("{}1{}", r#"{"a":"#.repeat(depth), "}".repeat(depth));
    assert_eq!(
        expand_with_defaults(&nested_json(1000)).as_deref(),
        Ok(nested_json(1000).as_str())
    );
    assert_eq!(
        expand_with_defaults(&nested_json(1001)),
        Err(ExpansionError::NoJson)
    );
    assert_eq!(
        expand_with_defaults(&nested_json(1_000_000)),
        Err(ExpansionError::NoJson)
    );
    // Brackets inside strings do not count towards the depth.
    let text = format!(r#"{{"a":"{}"}}"#, r#"{[\""#.repeat(2000));
    assert!(expand_with_defaults(&text).is_ok());
}

/// Generates arbitrary JSON, including edge-case numbers.
fn json() -> impl Strategy<Value = Value> {
    let number = prop_oneof![
        any::<i64>().prop_map(|number| number.to_string()),
        any::<f64>()
            .prop_filter("finite number", |number| number.is_finite())
            .prop_map(|number| format!("{number:?}")),
        "-?[1-9][0-9]{17,25}",
        "-?[0-9]\\.[0-9]{1,30}",
        "-?[1-9]e[0-9]{1,3}",
    ];
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::Bool),
        number.prop_map(|text| serde_json::from_str(&text).unwrap()),
        any::<String>().prop_map(Value::String),
    ];
    leaf.prop_recursive(5, 40, 6, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..6).prop_map(Value::Array),
            prop::collection::vec(("[a-c.é]{0,2}", inner), 0..6)
                .prop_map(|members| Value::Object(members.into_iter().collect())),
        ]
    })
}

/// Compares two values, allowing for the changes that Debezium makes: nulls and empty arrays are
/// omitted, fields of other array elements are added as null, and numbers with a fraction or an
/// exponent are rounded to the nearest 64-bit float.
fn is_equivalent(input: &Value, actual: &Value) -> bool {
    match (input, actual) {
        (Value::Number(input), Value::Number(actual)) => {
            let (input, actual) = (input.as_str(), actual.as_str());
            match input.contains(['.', 'e', 'E']) {
                true => input.parse::<f64>().unwrap() == actual.parse::<f64>().unwrap(),
                false => input.trim_start_matches('-') == actual.trim_start_matches('-'),
            }
        }
        (Value::Number(input), Value::String(actual)) => {
            input.as_str().parse::<f64>().unwrap() == actual.parse::<f64>().unwrap()
        }
        (Value::Array(input), Value::Array(actual)) => {
            input.len() == actual.len()
                && input.iter().zip(actual).all(|(a, b)| is_equivalent(a, b))
        }
        (Value::Object(input), Value::Object(actual)) => {
            let is_preserved = |(name, value): (&String, &Value)| match actual.get(name) {
                Some(actual) => {
                    is_equivalent(value, actual) || matches_sibling_schema(value, actual)
                }
                None => is_omitted(value),
            };
            let is_expected =
                |(name, value): (&String, &Value)| input.contains_key(name) || value.is_null();
            input.iter().all(is_preserved) && actual.iter().all(is_expected)
        }
        (input, actual) => input == actual,
    }
}

fn is_omitted(value: &Value) -> bool {
    value.is_null() || value.as_array().is_some_and(Vec::is_empty)
}

/// Debezium applies the schema of the first array element to nested objects in later elements.
fn matches_sibling_schema(input: &Value, actual: &Value) -> bool {
    match (input, actual) {
        (Value::Object(_), Value::Object(actual)) => actual.iter().all(|(name, value)| {
            value.is_null()
                || is_equivalent(&input[name], value)
                || matches_sibling_schema(&input[name], value)
        }),
        (Value::Array(input), Value::Array(actual)) => {
            input.len() == actual.len()
                && input
                    .iter()
                    .zip(actual)
                    .all(|(a, b)| is_equivalent(a, b) || matches_sibling_schema(a, b))
        }
        _ => false,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    /// Any JSON is either expanded without changing its numbers or left as a string.
    #[test]
    fn arbitrary_json_is_preserved_or_left_unexpanded(value in json()) {
        let text = value.to_string();
        if let Ok(actual) = expand_with_defaults(&text) {
            let actual: Value = serde_json::from_str(&actual).unwrap();
            let input: Value = serde_json::from_str(&text).unwrap();
            prop_assert!(is_equivalent(&input, &actual), "{} became {}", text, actual);
        }
    }

    #[test]
    fn arbitrary_input_does_not_panic(text in "[\\[\\{\\]\\}\",:0-9a-e. -]{0,60}") {
        let _ = expand_with_defaults(&text);
    }
}
