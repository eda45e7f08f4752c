//! Tests of parsing, decoding, and writing with a schema from the registry.

use super::*;

fn record(name: &str, fields: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
}

/// Expands `json`, writes it with the `latest` schema, and decodes the result.
fn transcode(
    json: &str,
    latest: &str,
    flavour: Flavour,
    is_strict: bool,
) -> Result<String, String> {
    let (schema, body) = expand(json, &options(flavour, &[])).unwrap();
    let latest = ParsedSchema::parse(latest, &[]).unwrap();
    let mut out = Vec::new();
    let result = Transcoder::new(&schema, &latest, flavour, is_strict)
        .and_then(|transcoder| transcoder.transcode(&body, &mut out));
    result.map_err(|error| error.to_string())?;
    Ok(latest.decode(&out, flavour).unwrap().to_string())
}

#[test]
fn values_are_written_to_the_fields_of_the_latest_schema() {
    let (a, b) = (
        r#"{"name":"a","type":"int"}"#,
        r#"{"name":"b","type":"int"}"#,
    );
    let defaults = r#"{"name":"b","type":["null","int"],"default":null},
        {"name":"c","type":{"type":"enum","name":"E","symbols":["X","Y"]},"default":"Y"},
        {"name":"d","type":{"type":"map","values":{"type":"array","items":"bytes"}},"default":{"k":["\u00ff"]}}"#;
    for (json, fields, expected) in [
        (r#"{"b":2,"a":1}"#, format!("{a},{b}"), r#"{"a":1,"b":2}"#),
        (r#"{"x":[{"y":"z"}],"a":1}"#, a.to_owned(), r#"{"a":1}"#),
        (r#"{"x":1,"b":2}"#, format!("{a},{b}"), r#"{"a":1,"b":2}"#),
        (r#"{"a":2.0}"#, a.to_owned(), r#"{"a":2}"#),
        (
            r#"{"a":1,"x":5}"#,
            format!("{a},{defaults}"),
            r#"{"a":1,"b":null,"c":"Y","d":{"k":["/w=="]}}"#,
        ),
        (
            r#"{"x":0,"old":[1,null]}"#,
            r#"{"name":"new","aliases":["old"],"type":{"type":"array","items":["float","long","null"]}}"#.to_owned(),
            r#"{"new":[1,null]}"#,
        ),
    ] {
        for flavour in [Flavour::Confluent, Flavour::Apicurio3] {
            let result = transcode(json, &record("Order", &fields), flavour, false);
            assert_eq!(result.as_deref(), Ok(expected), "{json}");
        }
    }
}

#[test]
fn values_that_do_not_fit_are_errors_that_name_the_field() {
    let latest = record("Order", r#"{"name":"a","type":"int"}"#);
    for (json, expected) in [
        (r#"{"a":1.5}"#, "$.a: it expects int, not double"),
        (r#"{"a":5000000000}"#, "$.a: it expects int, not long"),
        (r#"{"a":"secret"}"#, "$.a: it expects int, not string"),
        ("{}", "$.a: the event lacks this field"),
        ("secret", "$: it expects record, not string"),
    ] {
        let error = transcode(json, &latest, Flavour::Apicurio2, false).unwrap_err();
        assert!(error.contains(expected), "{error}");
        assert!(!error.contains("secret"), "{error}");
    }
}

#[test]
fn strict_check_requires_that_latest_reads_every_value() {
    let nullable = |name, fields| format!(r#"["null",{}]"#, record(name, fields));
    let long = r#"{"name":"a","type":["null","long"]}"#;
    for (latest, expected) in [
        (nullable("shop.payload", long), None),
        (
            record("payload", long),
            Some("$: it expects record, not null"),
        ),
        (nullable("Order", long), Some("a record named Order")),
        (
            nullable("payload", r#"{"name":"a","type":"int"}"#),
            Some("$.a: it expects int, not null"),
        ),
        (
            nullable("payload", r#"{"name":"b","type":["null","int"]}"#),
            Some("$.b: the event lacks this field"),
        ),
    ] {
        match (
            transcode(r#"{"a":1}"#, &latest, Flavour::Confluent, true),
            expected,
        ) {
            (Ok(json), None) => assert_eq!(json, r#"{"a":1}"#),
            (Err(error), Some(expected)) => assert!(error.contains(expected), "{error}"),
            (result, _) => panic!("{latest}: {result:?}"),
        }
        // This is the fix that the error suggests.
        assert!(transcode(r#"{"a":1}"#, &latest, Flavour::Confluent, false).is_ok());
    }
}

#[test]
fn confluent_bytes_have_a_length_only_inside_a_union() {
    use crate::convert::{Kind, Schema};
    let convert = |schema: Schema, latest, body: &[u8]| {
        let schema = AvroSchema::derive(&schema, &options(Flavour::Confluent, &[])).unwrap();
        let latest = ParsedSchema::parse(latest, &[]).unwrap();
        let transcoder = Transcoder::new(&schema, &latest, Flavour::Confluent, false).unwrap();
        let mut out = b"id".to_vec();
        transcoder.transcode(body, &mut out).unwrap();
        out
    };
    let (required, optional) = (Schema::required(Kind::Bytes), Schema::optional(Kind::Bytes));
    assert_eq!(
        convert(required, r#"["null","bytes"]"#, b"ab"),
        b"id\x02\x04ab"
    );
    assert_eq!(convert(optional, r#""bytes""#, b"\x02\x04ab"), b"idab");
}

#[test]
fn references_and_recursive_types_are_resolved() {
    let state = r#"{"type":"fixed","name":"Code","namespace":"shop","size":2}"#;
    let node = record(
        "shop.Node",
        r#"{"name":"code","type":"Code"},{"name":"next","type":["null","Node"]}"#,
    );
    let schema = ParsedSchema::parse(&node, &[state]).unwrap();
    let decoded = schema.decode(b"ab\x02cd\0", Flavour::Confluent).unwrap();
    assert_eq!(
        decoded.to_string(),
        r#"{"code":"YWI=","next":{"code":"Y2Q=","next":null}}"#
    );
    for invalid in [node.as_str(), "{", "1", r#"{"type":"array"}"#] {
        let result = ParsedSchema::parse(invalid, &[]);
        assert!(
            matches!(result, Err(AvroError::InvalidSchema(_))),
            "{invalid}"
        );
    }
}

#[test]
fn truncated_padded_and_unbounded_bodies_are_malformed() {
    let endless = record("R", r#"{"name":"r","type":"R"}"#);
    for (schema, body) in [
        (r#""string""#, &b"\x04a"[..]),
        (r#""string""#, b"\x02ab"),
        (r#""string""#, b"\x01"),
        (r#""string""#, b"\x02\xff"),
        (r#""long""#, &[0xff; 11]),
        (r#"["null","int"]"#, b"\x04"),
        (
            r#"{"type":"array","items":"null"}"#,
            b"\xfe\xff\xff\xff\x7f\0",
        ),
        (&endless, b""),
    ] {
        let result = ParsedSchema::parse(schema, &[]).unwrap();
        let result = result.decode(body, Flavour::Apicurio2);
        assert_eq!(result, Err(AvroError::Malformed), "{schema}");
    }
}

#[test]
fn endless_default_is_an_error() {
    let latest = record("R", r#"{"name":"r","type":"R","default":{}}"#);
    let error = transcode("{}", &latest, Flavour::Apicurio2, false).unwrap_err();
    assert!(error.contains("no valid default"), "{error}");
}
