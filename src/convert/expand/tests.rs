use proptest::prelude::*;

use super::*;
use crate::convert::{Converter, DecimalFormat};

fn written(expansion: &Expansion, text: &str, schemas: bool) -> Result<String, WhyNot> {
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

fn expanded(text: &str) -> Result<String, WhyNot> {
    written(&Expansion::default(), text, false)
}

/// Debezium's recordings `expand-*`.
#[test]
fn structures_are_those_of_debezium() {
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
        assert_eq!(expanded(text).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn schemas_are_named_by_their_path() {
    assert_eq!(
        written(
            &Expansion::default(),
            r#"{"i":1,"o":{"p":{"q":"r"}}}"#,
            true
        )
        .as_deref(),
        Ok(
            r#"{"schema":{"type":"struct","fields":[{"type":"int32","optional":true,"field":"i"},{"type":"struct","fields":[{"type":"struct","fields":[{"type":"string","optional":true,"field":"q"}],"optional":true,"name":"payload.o.p","field":"p"}],"optional":true,"name":"payload.o","field":"o"}],"optional":true,"name":"payload"},"payload":{"i":1,"o":{"p":{"q":"r"}}}}"#
        )
    );
    // Two kinds of elements become one, which is not optional.
    let found = written(&Expansion::default(), r#"{"o":[{"a":1},{"b":"x"}]}"#, true).unwrap();
    assert!(
        found.contains(r#""optional":false,"name":"payload.o"}"#),
        "{found}"
    );
}

#[test]
fn options_keep_nulls_and_empty_arrays_and_change_names() {
    let nulls = Expansion {
        null_members: NullMembers::OptionalBytes,
        ..Expansion::default()
    };
    let text = r#"{"a":null,"b":{"c":null},"d":[null,null]}"#;
    assert_eq!(written(&nulls, text, false).as_deref(), Ok(text));
    let text = r#"{"d":[{"e":null},{"e":"x"}]}"#;
    assert_eq!(written(&nulls, text, false).as_deref(), Ok(text));
    let arrays = Expansion {
        empty_arrays: EmptyArrays::OptionalString,
        ..Expansion::default()
    };
    assert_eq!(
        written(&arrays, r#"{"e":[]}"#, false).as_deref(),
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
        let found = written(&names, r#"{"a.b":1,"1x":2,"ok":3}"#, false);
        assert_eq!(found.as_deref(), Ok(expected));
    }
}

#[test]
fn what_has_no_structure_is_told() {
    for (text, why) in [
        ("hello", WhyNot::NoStructure),
        (r#" {"a":1}"#, WhyNot::NoStructure),
        ("", WhyNot::NoStructure),
        (r#"{"a":"#, WhyNot::NoJson),
        ("[1,2,3]", WhyNot::TopLevelArray),
        ("[]", WhyNot::TopLevelArray),
        (r#"{"k":9223372036854775808}"#, WhyNot::HugeInteger),
        (r#"{"a":1,"":5}"#, WhyNot::NamelessMember),
        (r#"{"e":[[],[]]}"#, WhyNot::MixedArray),
        (r#"{"e":[null]}"#, WhyNot::MixedArray),
        (r#"{"m":[1,"a"]}"#, WhyNot::MixedArray),
        (r#"{"m":[1,3000000000]}"#, WhyNot::MixedArray),
        (r#"{"m":[1,1.5]}"#, WhyNot::MixedArray),
        (r#"{"m":[{"a":1},[1]]}"#, WhyNot::MixedArray),
        (r#"{"o":[{"a":1},{"a":"x"}]}"#, WhyNot::MixedArray),
        (r#"{"o":[[1],[2.5]]}"#, WhyNot::MixedArray),
    ] {
        assert_eq!(expanded(text), Err(why), "{text}");
    }
}

#[test]
fn depth_is_bounded_as_in_debezium() {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    thread.spawn(check_depth_limit).unwrap().join().unwrap();
}

fn check_depth_limit() {
    let nested = |depth: usize| format!("{}1{}", r#"{"a":"#.repeat(depth), "}".repeat(depth));
    assert_eq!(
        expanded(&nested(1000)).as_deref(),
        Ok(nested(1000).as_str())
    );
    assert_eq!(expanded(&nested(1001)), Err(WhyNot::NoJson));
    assert_eq!(expanded(&nested(1_000_000)), Err(WhyNot::NoJson));
    // Brackets in text have no depth.
    let text = format!(r#"{{"a":"{}"}}"#, r#"{[\""#.repeat(2000));
    assert!(expanded(&text).is_ok());
}

/// JSON of every kind, with the numbers that are hard.
fn json() -> impl Strategy<Value = Value> {
    let number = prop_oneof![
        any::<i64>().prop_map(|number| number.to_string()),
        any::<f64>()
            .prop_filter("a number", |number| number.is_finite())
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

/// Whether `found` is `sent`, but for what Debezium changes: nulls and empty arrays that are left
/// out, fields of other elements that are added as null, and numbers with a fraction or an
/// exponent, which are the nearest 64-bit floats.
fn is_same(sent: &Value, found: &Value) -> bool {
    match (sent, found) {
        (Value::Number(sent), Value::Number(found)) => {
            let (sent, found) = (sent.as_str(), found.as_str());
            match sent.contains(['.', 'e', 'E']) {
                true => sent.parse::<f64>().unwrap() == found.parse::<f64>().unwrap(),
                false => sent.trim_start_matches('-') == found.trim_start_matches('-'),
            }
        }
        (Value::Number(sent), Value::String(found)) => {
            sent.as_str().parse::<f64>().unwrap() == found.parse::<f64>().unwrap()
        }
        (Value::Array(sent), Value::Array(found)) => {
            sent.len() == found.len() && sent.iter().zip(found).all(|(a, b)| is_same(a, b))
        }
        (Value::Object(sent), Value::Object(found)) => {
            let is_kept = |(name, value): (&String, &Value)| match found.get(name) {
                Some(found) => is_same(value, found) || is_of_another_element(value, found),
                None => is_left_out(value),
            };
            let is_known =
                |(name, value): (&String, &Value)| sent.contains_key(name) || value.is_null();
            sent.iter().all(is_kept) && found.iter().all(is_known)
        }
        (sent, found) => sent == found,
    }
}

fn is_left_out(value: &Value) -> bool {
    value.is_null() || value.as_array().is_some_and(Vec::is_empty)
}

/// Debezium takes the first element's fields for those of an object in the next.
fn is_of_another_element(sent: &Value, found: &Value) -> bool {
    match (sent, found) {
        (Value::Object(_), Value::Object(found)) => found.iter().all(|(name, value)| {
            value.is_null()
                || is_same(&sent[name], value)
                || is_of_another_element(&sent[name], value)
        }),
        (Value::Array(sent), Value::Array(found)) => {
            sent.len() == found.len()
                && sent
                    .iter()
                    .zip(found)
                    .all(|(a, b)| is_same(a, b) || is_of_another_element(a, b))
        }
        _ => false,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    /// Whatever JSON comes: a structure with the same digits, or the text as it is.
    #[test]
    fn no_json_stops_the_stream_and_no_digit_changes(value in json()) {
        let text = value.to_string();
        if let Ok(found) = expanded(&text) {
            let found: Value = serde_json::from_str(&found).unwrap();
            let sent: Value = serde_json::from_str(&text).unwrap();
            prop_assert!(is_same(&sent, &found), "{} became {}", text, found);
        }
    }

    #[test]
    fn no_text_is_a_panic(text in "[\\[\\{\\]\\}\",:0-9a-e. -]{0,60}") {
        let _ = expanded(&text);
    }
}
