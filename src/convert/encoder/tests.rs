//! Tests that compare encoder output with Debezium recordings.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;

use super::*;
use crate::convert::{DecimalFormat, Modes};
use crate::model::{ColumnType, TypeOid};

const JSON: Converter = json(false);
const JSON_WITH_SCHEMAS: Converter = json(true);

const fn json(schemas: bool) -> Converter {
    Converter::Json {
        schemas,
        decimal: DecimalFormat::Base64,
        replace_nulls: true,
    }
}

fn column(type_oid: TypeOid, not_null: bool) -> Column {
    let column_type = ColumnType::from_oid(type_oid, -1);
    Column::new(&column_type, not_null, None, &Modes::default()).unwrap()
}

fn encoder(converter: Converter, type_oid: TypeOid, not_null: bool) -> Encoder {
    converter.encoder(&column(type_oid, not_null)).unwrap()
}

/// Encodes `value` and returns the output as a string, or `None` for a null.
fn encode_value(encoder: &Encoder, value: Value<'_>) -> Result<Option<String>, ConvertError> {
    let mut arena = b"earlier arena contents".to_vec();
    let piece = encoder.encode(value, &mut arena)?;
    let bytes = piece.bytes(&arena).map(<[u8]>::to_vec);
    Ok(bytes.map(|bytes| String::from_utf8(bytes).unwrap()))
}

fn encode_text(converter: Converter, type_oid: TypeOid, not_null: bool, text: &str) -> String {
    let encoder = encoder(converter, type_oid, not_null);
    encode_value(&encoder, Value::Text(text.as_bytes()))
        .unwrap()
        .unwrap()
}

/// Based on the Debezium recordings `seed-*`, which contain three events with jsonb payloads.
#[test]
fn payloads_match_debezium() {
    for (input, json) in [
        (
            r#"{"amount": 1250.50, "claimId": "CLM-1001", "currency": "USD"}"#,
            r#""{\"amount\": 1250.50, \"claimId\": \"CLM-1001\", \"currency\": \"USD\"}""#,
        ),
        (
            r#"{"amount": 99, "nested": {"a": true, "b": [1, 2, {"c": null}]}, "claimId": "CLM-1002"}"#,
            r#""{\"amount\": 99, \"nested\": {\"a\": true, \"b\": [1, 2, {\"c\": null}]}, \"claimId\": \"CLM-1002\"}""#,
        ),
        (
            r#"{"claimId": "CLM-1001", "approvedBy": "Zoë ✓"}"#,
            r#""{\"claimId\": \"CLM-1001\", \"approvedBy\": \"Zoë ✓\"}""#,
        ),
    ] {
        for converter in [Converter::Plain, Converter::String] {
            assert_eq!(encode_text(converter, TypeOid::JSONB, false, input), input);
        }
        assert_eq!(encode_text(JSON, TypeOid::JSONB, false, input), json);
        assert_eq!(
            encode_text(JSON_WITH_SCHEMAS, TypeOid::JSONB, false, input),
            format!(
                r#"{{"schema":{{"type":"string","optional":true,"name":"io.debezium.data.Json","version":1}},"payload":{json}}}"#
            )
        );
    }
}

/// Based on the recordings `key-*-json-schemas` and their schemaless equivalents.
#[test]
fn keys_match_debezium() {
    for (type_oid, not_null, input, schema, json) in [
        (
            TypeOid::TEXT,
            true,
            "CLM-1001",
            r#""type":"string","optional":false"#,
            r#""CLM-1001""#,
        ),
        (
            TypeOid::TEXT,
            false,
            "",
            r#""type":"string","optional":true"#,
            r#""""#,
        ),
        (
            TypeOid::BPCHAR,
            true,
            "abc     ",
            r#""type":"string","optional":false"#,
            r#""abc     ""#,
        ),
        (
            TypeOid::INT2,
            true,
            "7",
            r#""type":"int16","optional":false"#,
            "7",
        ),
        (
            TypeOid::INT4,
            true,
            "-42",
            r#""type":"int32","optional":false"#,
            "-42",
        ),
        (
            TypeOid::INT8,
            true,
            "4711",
            r#""type":"int64","optional":false"#,
            "4711",
        ),
        (
            TypeOid::UUID,
            true,
            "aaaaaaaa-bbbb-4ccc-8ddd-eeeeeeeeeeee",
            r#""type":"string","optional":false,"name":"io.debezium.data.Uuid","version":1"#,
            r#""aaaaaaaa-bbbb-4ccc-8ddd-eeeeeeeeeeee""#,
        ),
    ] {
        assert_eq!(encode_text(JSON, type_oid, not_null, input), json);
        assert_eq!(
            encode_text(JSON_WITH_SCHEMAS, type_oid, not_null, input),
            format!(r#"{{"schema":{{{schema}}},"payload":{json}}}"#)
        );
        assert_eq!(
            encode_text(Converter::String, type_oid, not_null, input),
            input
        );
    }
}

/// Based on the recordings `unicode-json` and `text-escapes-json`.
#[test]
fn special_character_escaping_matches_debezium() {
    assert_eq!(
        encode_text(JSON, TypeOid::TEXT, true, "schlüssel-日本 😀"),
        r#""schlüssel-日本 \uD83D\uDE00""#
    );
    assert_eq!(
        encode_text(JSON, TypeOid::JSON, false, r#"{"esc":"\u001b"}"#),
        r#""{\"esc\":\"\\u001b\"}""#
    );
}

/// Based on the recordings `headers-types-simple` and `headers-types-json-no-schemas`.
#[test]
fn headers_match_debezium() {
    for (type_oid, input, simple, json) in [
        (TypeOid::INT4, "-5", "-5", "-5"),
        (
            TypeOid::INT8,
            "9007199254740993",
            "9007199254740993",
            "9007199254740993",
        ),
        (TypeOid::BOOL, "t", "true", "true"),
        (TypeOid::BOOL, "f", "false", "false"),
        (TypeOid::VARCHAR, "vc", "vc", r#""vc""#),
        (
            TypeOid::JSONB,
            r#"{"k": [1, 2]}"#,
            r#"{"k": [1, 2]}"#,
            r#""{\"k\": [1, 2]}""#,
        ),
        (TypeOid::BYTEA, r"\x00ff", "AP8=", r#""AP8=""#),
    ] {
        assert_eq!(
            encode_text(Converter::SimpleHeader, type_oid, false, input),
            simple
        );
        assert_eq!(encode_text(JSON, type_oid, false, input), json);
    }
}

/// Based on the recordings `key-null*`, `payload-null*` and `header-null-value`.
#[test]
fn null_becomes_kafka_null_except_with_json_converter() {
    for converter in [Converter::Plain, Converter::String, Converter::SimpleHeader] {
        let encoder = encoder(converter, TypeOid::TEXT, false);
        assert_eq!(encode_value(&encoder, Value::Null), Ok(None));
        assert_eq!(
            encode_value(&encoder, Value::Text(b"")),
            Ok(Some(String::new()))
        );
    }
    let null = |converter, not_null| {
        encode_value(&encoder(converter, TypeOid::TEXT, not_null), Value::Null)
    };
    assert_eq!(null(JSON, false), Ok(Some("null".to_owned())));
    assert_eq!(
        null(JSON_WITH_SCHEMAS, false),
        Ok(Some(
            r#"{"schema":{"type":"string","optional":true},"payload":null}"#.to_owned()
        ))
    );
    assert_eq!(
        null(JSON_WITH_SCHEMAS, true),
        Err(ConvertError::NullInRequired)
    );
}

#[test]
fn text_is_borrowed_without_copying() {
    let mut arena = Vec::new();
    let payload = br#"{"a": 1}"#;
    let encoder = encoder(Converter::String, TypeOid::JSONB, false);
    let piece = encoder.encode(Value::Text(payload), &mut arena).unwrap();
    assert!(matches!(piece, Piece::Borrowed(bytes) if std::ptr::eq(bytes, payload.as_slice())));
    assert!(arena.is_empty());
}

#[test]
fn bytea_is_encoded_as_raw_bytes_or_base64() {
    let encoder = encoder(Converter::Plain, TypeOid::BYTEA, false);
    let mut arena = vec![b'!'];
    let piece = encoder
        .encode(Value::Text(br"\x0001feff"), &mut arena)
        .unwrap();
    assert_eq!(piece.bytes(&arena), Some([0, 1, 0xfe, 0xff].as_slice()));
    // Based on the recording `payload-bytea-json`.
    assert_eq!(
        encode_text(
            JSON_WITH_SCHEMAS,
            TypeOid::BYTEA,
            false,
            r"\x00ff10deadbeef"
        ),
        r#"{"schema":{"type":"bytes","optional":true},"payload":"AP8Q3q2+7w=="}"#
    );
    assert_eq!(encode_text(JSON, TypeOid::BYTEA, false, r"\x"), r#""""#);
}

#[test]
fn unsigned_number_beyond_a_long_keeps_its_digits() {
    const NUMBER: &str = "18446744073709551001";
    let column = column(TypeOid::INT8, true);
    let data = column.read(NUMBER.as_bytes()).unwrap();
    for converter in [Converter::Plain, Converter::SimpleHeader, JSON] {
        let converted = converter.bytes(column.schema(), &data).unwrap();
        assert_eq!(converted.as_deref(), Some(NUMBER.as_bytes()));
        assert_eq!(encode_text(converter, TypeOid::INT8, true, NUMBER), NUMBER);
    }
}

#[test]
fn malformed_values_are_rejected() {
    let error = |converter, type_oid, value| {
        encode_value(&encoder(converter, type_oid, false), value).unwrap_err()
    };
    assert_eq!(
        error(JSON, TypeOid::BOOL, Value::Text(b"yes")),
        ConvertError::NotBoolean
    );
    assert_eq!(
        error(JSON, TypeOid::TEXT, Value::Text(b"\xff")),
        ConvertError::NotUtf8
    );
    assert_eq!(
        error(Converter::String, TypeOid::TEXT, Value::Unchanged),
        ConvertError::Unchanged
    );
    for bytea in [r"\000\377", r"\x0", r"\xzz", "x00", ""] {
        let value = Value::Text(bytea.as_bytes());
        assert_eq!(
            error(Converter::Plain, TypeOid::BYTEA, value),
            ConvertError::NotHex,
            "{bytea}"
        );
    }
}

/// Covers the recording `payload-bytea-string` and converters that reject text.
#[test]
fn mismatched_converters_behave_like_kafka_connect() {
    let text = encode_text(Converter::String, TypeOid::BYTEA, false, r"\x00ff10");
    assert_eq!(text, "java.nio.HeapByteBuffer[pos=0 lim=3 cap=3]");
    let error = Converter::ByteArray
        .encoder(&column(TypeOid::TEXT, false))
        .unwrap_err();
    assert_eq!(error.class(), ErrorClass::Fatal);
    assert!(
        error
            .to_string()
            .contains("ByteArrayConverter accepts only bytes"),
        "{error}"
    );
}

proptest! {
    #[test]
    fn bytea_round_trips_through_base64(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let text = format!(r"\x{hex}");
        let base64 = encode_text(Converter::SimpleHeader, TypeOid::BYTEA, true, &text);
        prop_assert_eq!(STANDARD.decode(base64).unwrap(), bytes);
    }
}
