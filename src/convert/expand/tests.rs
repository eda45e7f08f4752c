//! Tests for JSON payload expansion.

mod comparison;
pub(super) mod cost;
mod payloads;
mod read_back;

use proptest::prelude::*;

use super::*;
use crate::convert::avro::{AvroError, Flavour};

fn expand_and_serialize(
    expansion: &Expansion,
    text: &str,
    schemas: bool,
) -> Result<String, ExpansionError> {
    match comparison::write_json(*expansion, text, schemas, ExpansionLimit::default()) {
        Ok(json) => Ok(String::from_utf8(json).unwrap()),
        Err(ExpansionFailure::Unsuitable(reason)) => Err(reason),
        Err(ExpansionFailure::Oversized(error)) => panic!("{error}"),
    }
}

fn expand_with_defaults(text: &str) -> Result<String, ExpansionError> {
    expand_and_serialize(&Expansion::default(), text, false)
}

/// The expected values are those of Debezium 3.8.0.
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
            r#"{"d":0.1,"f":1.10,"g":1e2,"i":1e16,"m":-0.0}"#,
            r#"{"d":0.1,"f":1.1,"g":100.0,"i":1.0E16,"m":-0.0}"#,
        ),
        (
            r#"{"j":2147483648,"k":9223372036854775807}"#,
            r#"{"j":2147483648,"k":9223372036854775807}"#,
        ),
        (r#"{"e":[1,null,2],"x":1}"#, r#"{"e":[1,null,2],"x":1}"#),
        (
            r#"{"l":[{"tax":{"rate":20}},{"tax":{"rate":0,"exempt":"export"}}]}"#,
            r#"{"l":[{"tax":{"rate":20,"exempt":null}},{"tax":{"rate":0,"exempt":"export"}}]}"#,
        ),
        (
            r#"{"l":[{"off":[{"code":"X"}]},{"off":[{"code":"Y","percent":10}]}]}"#,
            r#"{"l":[{"off":[{"code":"X","percent":null}]},{"off":[{"code":"Y","percent":10}]}]}"#,
        ),
        (
            r#"{"l":[{"ref":{"tags":[]}},{"ref":{"tags":["x"]}},{"ref":{}}]}"#,
            r#"{"l":[{"ref":{"tags":[]}},{"ref":{"tags":["x"]}},{"ref":{"tags":null}}]}"#,
        ),
        (
            r#"{"m":[[],[{"a":null,"b":1}],[null,{"a":2}]]}"#,
            r#"{"m":[[],[{"b":1,"a":null}],[null,{"b":null,"a":2}]]}"#,
        ),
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
    // Two different element schemas are merged into one.
    let actual =
        expand_and_serialize(&Expansion::default(), r#"{"o":[{"a":1},{"b":"x"}]}"#, true).unwrap();
    assert!(
        actual.contains(r#""field":"b"}],"optional":true,"name":"payload.o"}"#),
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
        (FieldNames::Avro, r#"{"a_b":1,"_1x":2,"ok":3}"#),
        (
            FieldNames::AvroUnicode,
            r#"{"a_u002eb":1,"_u0031x":2,"ok":3}"#,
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
fn member_whose_adjusted_name_is_taken_keeps_its_own() {
    let names = Expansion {
        field_names: FieldNames::Avro,
        ..Expansion::default()
    };
    let actual = expand_and_serialize(&names, r#"{"a.b":1,"a_b":2,"c.d":3,"c-d":4}"#, false);
    assert_eq!(
        actual.as_deref(),
        Ok(r#"{"a.b":1,"a_b":2,"c_d":3,"c-d":4}"#)
    );
}

#[test]
fn mixed_numbers_are_widened_and_keep_their_digits() {
    for (text, expected_type) in [
        (r#"{"v":[1,3000000000]}"#, "int64"),
        (r#"{"v":[9007199254740993,1]}"#, "int64"),
        (r#"{"v":[1,2.5]}"#, "double"),
        (r#"{"v":[[2.5],[3000000000]]}"#, "double"),
        (r#"{"lines":[{"price":10},{"price":10.5}]}"#, "double"),
        (r#"{"amount":12345678901234567.89}"#, "double"),
        (r#"{"tiny":1e-400}"#, "double"),
    ] {
        assert_eq!(expand_with_defaults(text).as_deref(), Ok(text));

        let actual = expand_and_serialize(&Expansion::default(), text, true).unwrap();
        assert!(
            actual.contains(&format!(r#""type":"{expected_type}""#)),
            "{actual}"
        );
        assert!(
            actual.ends_with(&format!(r#""payload":{text}}}"#)),
            "{actual}"
        );
    }
}

#[test]
fn avro_refuses_only_numbers_that_a_double_would_round() {
    let encode = |text| comparison::encode_avro(Expansion::default(), text, Flavour::Confluent);
    for text in [r#"{"n":12345678901234567.89}"#, r#"{"n":[1,1e-400]}"#] {
        assert_eq!(encode(text), Err(AvroError::RoundedNumber), "{text}");
    }

    // C's `%.17g` prints the double 0.1 like this.
    assert_eq!(
        encode(r#"{"n":0.10000000000000001}"#),
        encode(r#"{"n":0.1}"#)
    );
    assert_eq!(encode(r#"{"n":[1,2.5]}"#), encode(r#"{"n":[1.0,2.5]}"#));
}

#[test]
fn json_that_no_schema_fits_is_expanded_only_without_schemas() {
    for (text, reason) in [
        ("12", ExpansionError::NoStructure),
        ("null", ExpansionError::NoStructure),
        (r#""s""#, ExpansionError::NoStructure),
        (r#" {"a":1}"#, ExpansionError::NoStructure),
        ("[1,2,3]", ExpansionError::TopLevelArray),
        ("[]", ExpansionError::TopLevelArray),
        (r#"{"k":9223372036854775808}"#, ExpansionError::HugeInteger),
        (r#"{"k":1e400}"#, ExpansionError::HugeInteger),
        (r#"{"s":"\ud83d"}"#, ExpansionError::NoJson),
        (r#"{"a":1,"":5}"#, ExpansionError::NamelessMember),
        (r#"{"e":[[],[]]}"#, ExpansionError::MixedArray),
        (r#"{"e":[null]}"#, ExpansionError::MixedArray),
        (r#"{"m":[1,"a"]}"#, ExpansionError::MixedArray),
        (
            r#"{"m":[9007199254740993,1.5]}"#,
            ExpansionError::MixedArray,
        ),
        (r#"{"m":[{"a":1},[1]]}"#, ExpansionError::MixedArray),
        (r#"{"o":[{"a":1},{"a":"x"}]}"#, ExpansionError::MixedArray),
    ] {
        assert_eq!(expand_with_defaults(text).as_deref(), Ok(text.trim()));
        let with_schemas = expand_and_serialize(&Expansion::default(), text, true);
        assert_eq!(with_schemas, Err(reason), "{text}");
    }
}

#[test]
fn options_also_apply_where_no_schema_fits() {
    let actual = expand_with_defaults(r#"[1,{"email":null,"tags":[],"id":1}]"#);
    assert_eq!(actual.as_deref(), Ok(r#"[1,{"id":1}]"#));
}

#[test]
fn invalid_json_is_not_expanded() {
    for text in [
        "hello",
        "",
        r#"{"a":"#,
        r#"{"a":1} trailing"#,
        r#"{"a":1}{"a":2}"#,
    ] {
        assert_eq!(
            expand_with_defaults(text),
            Err(ExpansionError::NoJson),
            "{text}"
        );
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

proptest! {
    #[test]
    fn arbitrary_input_does_not_panic(text in "[\\[\\{\\]\\}\",:0-9a-e. -]{0,60}") {
        let _ = expand_with_defaults(&text);
    }
}
