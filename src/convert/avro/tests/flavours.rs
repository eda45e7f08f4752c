//! The rules of Confluent's converter and of Apicurio 3, which were read from their source, and
//! the names that all converters reject.

use super::*;
use crate::convert::{ConvertError, Modes, heartbeat};
use crate::model::{ColumnType, TypeOid};

const SCRUB: [(&str, &str); 1] = [("scrub.invalid.names", "true")];

fn column(oid: TypeOid, modifier: i32, not_null: bool) -> Column {
    let column_type = ColumnType::from_oid(oid, modifier);
    Column::new(&column_type, not_null, None, &Modes::default()).unwrap()
}

fn encode_column(
    column: &Column,
    flavour: Flavour,
    value: Value<'_>,
) -> Result<Vec<u8>, AvroError> {
    let mut out = Vec::new();
    ColumnEncoder::new(column, &options(flavour, &[]))?.encode(value, &mut out)?;
    Ok(out)
}

fn schema_text(column: &Column, options: &AvroEncodingOptions) -> String {
    let schema = AvroSchema::derive(column.schema(), options).unwrap();
    schema.text().to_owned()
}

#[test]
fn only_confluent_keeps_the_union_around_an_expanded_payload() {
    let record = r#"{"type":"record","name":"payload","fields":[{"name":"n","type":["null","int"],"default":null}],"connect.name":"payload"}"#;
    let (schema, body) = expand(r#"{"n":1}"#, &options(Flavour::Confluent, &[])).unwrap();
    assert_eq!(schema.text(), format!(r#"["null",{record}]"#));
    assert_eq!((schema.record_name(), &body[..]), (None, &[2, 2, 2][..]));

    let (schema, body) = expand(r#"{"n":1}"#, &options(Flavour::Apicurio3, &[])).unwrap();
    assert_eq!(schema.text(), record);
    assert_eq!(
        (schema.record_name(), &body[..]),
        (Some("payload"), &[2, 2][..])
    );
}

#[test]
fn confluent_writes_required_bytes_without_a_length() {
    let bytea = |not_null| (column(TypeOid::BYTEA, -1, not_null), r"\x0102");
    let decimal = (column(TypeOid::NUMERIC, 0x5_0006, true), "2.58");
    for ((column, text), flavour, expected) in [
        (bytea(true), Flavour::Confluent, &[1, 2][..]),
        (decimal, Flavour::Confluent, &[1, 2]),
        (bytea(false), Flavour::Confluent, &[2, 4, 1, 2]),
        (bytea(true), Flavour::Apicurio2, &[4, 1, 2]),
    ] {
        let body = encode_column(&column, flavour, Value::Text(text.as_bytes()));
        assert_eq!(body.unwrap(), expected);
    }
}

#[test]
fn apicurio_3_puts_precision_and_scale_last_and_only_if_valid() {
    let options = options(Flavour::Apicurio3, &[("connect.meta.data", "false")]);
    let numeric = |precision: i32, scale: i32| {
        let column = column(TypeOid::NUMERIC, (precision << 16 | scale) + 4, true);
        schema_text(&column, &options)
    };
    assert_eq!(
        numeric(5, 2),
        r#"{"type":"bytes","logicalType":"decimal","precision":5,"scale":2}"#
    );
    assert_eq!(numeric(2, 4), r#""bytes""#);
}

#[test]
fn apicurio_3_refers_to_nested_records_by_default() {
    let properties = [("connect.meta.data", "false")];
    let json = r#"{"to":{"n":1},"grid":[[{}]]}"#;
    let (schema, _) = expand(json, &options(Flavour::Apicurio3, &properties)).unwrap();
    assert!(schema.text().contains(r#"["null","payload.to"]"#));
    assert!(
        (schema.text())
            .contains(r#""name":"ConnectDefault","namespace":"io.confluent.connect.avro""#)
    );
    let [reference] = schema.references() else {
        panic!("{schema:?}");
    };
    assert_eq!(reference.record_name(), Some("payload.to"));
    assert!(schema.standalone_text().contains(reference.text()));
}

#[test]
fn scrubbing_encodes_names_like_urls_and_keeps_values() {
    let json = r#"{"a-b":1,"1x":{"é y":2}}"#;
    let (schema, body) = expand(json, &options(Flavour::Confluent, &SCRUB)).unwrap();
    let parsed = ParsedSchema::parse(schema.text(), &[]).unwrap();
    let decoded = parsed.decode(&body, Flavour::Confluent).unwrap();
    assert_eq!(decoded.to_string(), r#"{"a_b":1,"x1x":{"_C3_A9_y":2}}"#);
    assert!((schema.text()).contains(r#""name":"x1x","namespace":"payload""#));
    assert!(schema.text().contains(r#""connect.name":"payload.1x""#));

    let ignored = expand(json, &options(Flavour::Apicurio2, &SCRUB));
    assert_eq!(ignored, Err(AvroError::MemberName));
}

#[test]
fn fields_repeat_descriptions_if_type_docs_are_discarded() {
    let column = column(TypeOid::NUMERIC, -1, true);
    let field = crate::convert::Field {
        name: "amount".into(),
        schema: column.schema().clone(),
    };
    let schema = crate::convert::Schema::required(crate::convert::Kind::Struct([field].into()));
    let has_doc = |properties| {
        let derived = AvroSchema::derive(&schema, &options(Flavour::Confluent, properties));
        (derived.unwrap().text()).contains(r#"},"doc":"Variable scaled decimal"}"#)
    };
    assert!(has_doc(&[("discard.type.doc.default", "true")]));
    assert!(!has_doc(&[]));
}

#[test]
fn invalid_member_names_are_rejected_without_being_shown() {
    for (json, properties, expected) in [
        (r#"{"ann@example":1}"#, &[][..], AvroError::MemberName),
        (r#"{"a":{"1":{}}}"#, &[], AvroError::MemberName),
        (r#"{"a😀":1}"#, &[], AvroError::MemberName),
        (r#"{"a-b":1,"a_b":2}"#, &SCRUB, AvroError::DuplicateName),
        (
            r#"{"a.b":{"x":1},"a":{"b":{"y":1}}}"#,
            &SCRUB,
            AvroError::DuplicateName,
        ),
    ] {
        let result = expand(json, &options(Flavour::Confluent, properties));
        assert_eq!(result, Err(expected), "{json}");
    }
}

#[test]
fn invalid_column_names_are_reported_by_name() {
    let (text, options) = (Column::text(), options(Flavour::Confluent, &[]));
    for name in ["event-data", "string"] {
        let encoder =
            AvroPayloadEncoder::new((&text, name), Some(Expansion::default()), None, &options);
        let result = encode(&mut encoder.unwrap(), Some("{}"));
        assert_eq!(result, Err(AvroError::RecordName(name.to_owned())));
    }
    let field = EnvelopeColumn {
        name: "event-type".into(),
        index: 0,
        column: text.clone(),
    };
    let result = AvroPayloadEncoder::new((&text, "payload"), None, Some(vec![field]), &options);
    let expected = AvroError::EnvelopeFieldName("event-type".to_owned());
    assert_eq!(result.unwrap_err(), expected);
}

#[test]
fn values_that_the_schema_cannot_hold_are_errors() {
    let text = column(TypeOid::TEXT, -1, true);
    let numeric = column(TypeOid::NUMERIC, 0x5_0006, true);
    for (column, value, expected) in [
        (&text, Value::Null, AvroError::NullInRequired),
        (&numeric, Value::Text(b"NaN"), AvroError::NullInRequired),
        (&text, Value::Text(b"\xff"), ConvertError::NotUtf8.into()),
        (&text, Value::Unchanged, ConvertError::Unchanged.into()),
    ] {
        assert_eq!(
            encode_column(column, Flavour::Confluent, value),
            Err(expected)
        );
    }
}

/// The expected schemas and the key were recorded from Apicurio's converter.
#[test]
fn heartbeats_are_records_of_one_field() {
    let mut encoder = DataEncoder::new(&options(Flavour::Confluent, &[]));
    let mut out = Vec::new();
    let key = encoder.encode(&heartbeat::key(), &heartbeat::key_of("golden"), &mut out);
    let value = encoder.encode(&heartbeat::value(), &heartbeat::value_at(64), &mut out);
    assert_eq!(out, b"\x0cgolden\x80\x01");
    assert_eq!(
        key.unwrap().unwrap().text(),
        r#"{"type":"record","name":"ServerNameKey","namespace":"io.debezium.connector.common","fields":[{"name":"serverName","type":"string"}],"connect.version":1,"connect.name":"io.debezium.connector.common.ServerNameKey"}"#
    );
    assert_eq!(
        value.unwrap().unwrap().text(),
        r#"{"type":"record","name":"Heartbeat","namespace":"io.debezium.connector.common","fields":[{"name":"ts_ms","type":"long"}],"connect.version":1,"connect.name":"io.debezium.connector.common.Heartbeat"}"#
    );
}
