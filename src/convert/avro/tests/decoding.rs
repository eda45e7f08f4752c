//! Tests of parsing schemas and decoding bodies.

use super::*;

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
