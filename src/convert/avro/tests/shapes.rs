//! Tests that the one-pass encoding of known shapes equals the general encoding.

use proptest::prelude::*;

use super::*;
use crate::convert::avro::shape::Scan;
use crate::convert::{EmptyArrays, FieldNames, NullMembers};

/// Scalars of every type, and some that are not valid JSON.
const SCALARS: [&str; 25] = [
    "null",
    "null",
    "true",
    "false",
    "1",
    "1",
    "-0",
    "2147483647",
    "2147483648",
    "-1.5e3",
    "1E400",
    "12345678901234567.89",
    "9223372036854775808",
    "01",
    "1.",
    "-",
    "nul",
    r#""""#,
    r#""é""#,
    r#""a\n\/\u00e9""#,
    r#""\ud83d\ude00""#,
    r#""\ud83d""#,
    r#""\u+041""#,
    "\"\t\"",
    "[ ]",
];
const NAMES: [&str; 8] = ["a", "a", "b", "b", "c", "a_b", r"\u0061", ""];

fn json_object() -> impl Strategy<Value = String> {
    fn object(values: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
        let member = (prop::sample::select(&NAMES[..]), values);
        let member = member.prop_map(|(name, value)| format!(r#""{name}" :{value}"#));
        prop::collection::vec(member, 0..4).prop_map(|it| format!("{{{}}}", it.join(", ")))
    }
    let scalar = prop::sample::select(&SCALARS[..]).prop_map(str::to_owned);
    object(scalar.prop_recursive(3, 8, 3, |inner| {
        let array = |items: Vec<String>| format!("[{}]", items.join(","));
        prop_oneof![
            object(inner.clone()),
            prop::collection::vec(inner.clone(), 0..3).prop_map(array),
            inner.prop_map(move |item| array(vec![item; 2])),
        ]
    }))
}

fn expansion() -> impl Strategy<Value = Expansion> {
    use prop::sample::select;
    let modes = (
        select(vec![NullMembers::Ignore, NullMembers::OptionalBytes]),
        select(vec![EmptyArrays::Ignore, EmptyArrays::OptionalString]),
        select(vec![FieldNames::AsTheyAre, FieldNames::AvroUnicode]),
    );
    modes.prop_map(|(null_members, empty_arrays, field_names)| Expansion {
        null_members,
        empty_arrays,
        field_names,
    })
}

/// Encodes a payload without scanning it or using a cache.
fn encode_generally(
    json: &str,
    expansion: Expansion,
    options: &AvroEncodingOptions,
) -> Result<Encoded, AvroError> {
    let unexpanded = (Column::text().schema().clone(), json.into());
    let (schema, data) = expansion.expand(json).unwrap_or(unexpanded);
    let mut body = Vec::new();
    let schema = DataEncoder::new(options).encode(&schema, &data, &mut body)?;
    Ok(schema.map(|schema| (schema, body)))
}

proptest! {
    #[test]
    fn cached_shapes_give_the_same_schema_and_body(
        payloads in prop::collection::vec(json_object(), 1..12),
        expansion in expansion(),
    ) {
        let options = options(Flavour::Confluent, &[]);
        let mut encoder = expanding_encoder(expansion, &options);
        for json in payloads.iter().chain(&payloads) {
            let expected = encode_generally(json, expansion, &options);
            prop_assert_eq!(encode(&mut encoder, Some(json)), expected, "{}", json);
        }
    }
}

#[test]
fn known_shape_does_not_hide_invalid_or_reordered_values() {
    let options = options(Flavour::Apicurio2, &[]);
    let mut encoder = expanding_encoder(Expansion::default(), &options);
    let valid = SCALARS.map(|value| format!(r#"{{"a":{value}}}"#));
    let others = [
        // The first of these has the same body in either field order.
        r#"{"a":null,"b":1,"a":1}"#,
        r#"{"a":null,"b":1,"a":2}"#,
        r#"{"a":1,}"#,
        r#"{"a":1"#,
        r#" {"a":1}"#,
        r#"{"a":1} ignored"#,
        r#"{"a":[1]}"#,
        r#"{"a":[1,]}"#,
        r#"{"a":[1,1.5]}"#,
    ];
    for json in valid.iter().map(String::as_str).chain(others) {
        let expected = encode_generally(json, Expansion::default(), &options);
        assert_eq!(encode(&mut encoder, Some(json)), expected, "{json}");
    }
}

#[test]
fn shape_ignores_values_spacing_and_array_lengths() {
    let shape = |text| {
        let mut shape = Vec::new();
        let scan = Scan {
            expansion: Expansion::default(),
            text,
            offset: 0,
            body: &mut Vec::new(),
            shape: &mut shape,
            members: None,
        };
        scan.scan().map(|()| shape)
    };
    let first = shape(r#"{"id":"a","lines":[{"q":1,"ok":true}],"none":null}"#).unwrap();
    let same = r#"{"id": "\"", "lines": [null, {"q": 7, "ok": false}, {"q": 8, "ok": true}], "none": null}"#;
    assert_eq!(shape(same).unwrap(), first);
    let wider = r#"{"id":"a","lines":[{"q":5000000000,"ok":true}],"none":null}"#;
    assert_ne!(shape(wider).unwrap(), first);
}

#[test]
fn envelope_is_named_once_for_each_version_and_payload_schema() {
    let field = EnvelopeColumn {
        name: "type".into(),
        index: 0,
        column: Column::text(),
    };
    let options = options(Flavour::Confluent, &[]);
    let (column, expansion) = (Column::text(), Some(Expansion::default()));
    let encoder =
        AvroPayloadEncoder::new((&column, "payload"), expansion, Some(vec![field]), &options);
    let mut encoder = encoder.unwrap();
    let mut count = 0;
    for (payload, version, expected_name, expected_body) in [
        (r#"{"n":1}"#, None, "E1", &b"\x02\x02\x02\x02\x02t"[..]),
        (r#"{"n":2}"#, None, "E1", b"\x02\x02\x04\x02\x02t"),
        (r#"{"n":2,"x":null}"#, None, "E1", b"\x02\x02\x04\x02\x02t"),
        (r#"{"n":2}"#, Some(1), "E2", b"\x02\x02\x04\x02\x02t"),
        ("a", None, "E3", b"\x02\x02a\x02\x02t"),
        ("b", None, "E3", b"\x02\x02b\x02\x02t"),
    ] {
        let mut name = |_: &_| {
            count += 1;
            format!("E{count}").into()
        };
        let (row, mut body) = (Row::new([Value::Text(b"t")]), Vec::new());
        let value = Value::Text(payload.as_bytes());
        let encoded = encoder.encode(value, &row, version, &mut name, &mut body);
        let encoded = encoded.unwrap();
        assert_eq!(encoded.schema.unwrap().record_name(), Some(expected_name));
        assert_eq!(encoded.expansion_error.is_none(), payload.starts_with('{'));
        assert_eq!(body, expected_body);
    }
}

#[test]
fn deepest_payload_fits_the_stack() {
    let json = format!("{}1{}", r#"{"a":"#.repeat(1000), "}".repeat(1000));
    let thread = std::thread::Builder::new().stack_size(crate::convert::STACK_BYTES);
    let thread = thread.spawn(move || expand(&json, &options(Flavour::Apicurio3, &[])));
    let (_, body) = thread.unwrap().join().unwrap().unwrap();
    assert_eq!(body, [2; 1001]);
}
