//! Tests of Avro schemas and bodies, and their helpers.

mod decoding;
mod flavours;
mod recordings;
mod selected;
mod shapes;

use std::sync::Arc;

use super::*;
use crate::convert::{Column, Expansion};
use crate::model::{Row, Value};

/// A schema and a body, or `None` for a Kafka null.
type Encoded = Option<(Arc<AvroSchema>, Vec<u8>)>;

fn options(flavour: Flavour, properties: &[(&str, &str)]) -> AvroEncodingOptions {
    let property = |name: &str| {
        let (_, value) = properties.iter().find(|(key, _)| *key == name)?;
        Some((*value).to_owned())
    };
    AvroEncodingOptions::from_properties(flavour, &property).unwrap()
}

fn record(name: &str, fields: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
}

/// Returns an expanded payload for a selected schema.
fn payload(json: &str) -> Input {
    let input = Input::from_data(Column::json().schema(), json.into());
    input.expand(Default::default(), "payload", false).unwrap()
}

fn expanding_encoder(expansion: Expansion, options: &AvroEncodingOptions) -> AvroPayloadEncoder {
    AvroPayloadEncoder::new((&Column::text(), "payload"), Some(expansion), None, options).unwrap()
}

/// Encodes a payload that has no envelope.
fn encode(encoder: &mut AvroPayloadEncoder, payload: Option<&str>) -> Result<Encoded, AvroError> {
    const EARLIER_OUTPUT: &[u8] = b"key";
    let payload = payload.map_or(Value::Null, |text| Value::Text(text.as_bytes()));
    let mut out = EARLIER_OUTPUT.to_vec();
    let name = &mut |_: &_| unreachable!("only an envelope has a name");
    let encoded = encoder.encode(payload, &Row::new([]), None, name, &mut out)?;
    let body = out.strip_prefix(EARLIER_OUTPUT).unwrap().to_vec();
    assert!(encoded.schema.is_some() || body.is_empty());
    Ok(encoded.schema.map(|schema| (schema, body)))
}

/// Expands and encodes a JSON object with the default expansion.
fn expand(
    json: &str,
    options: &AvroEncodingOptions,
) -> Result<(Arc<AvroSchema>, Vec<u8>), AvroError> {
    let mut encoder = expanding_encoder(Expansion::default(), options);
    encode(&mut encoder, Some(json)).map(Option::unwrap)
}

#[test]
fn unsigned_number_beyond_a_long_is_rejected() {
    let long = crate::model::ColumnType::from_oid(crate::model::TypeOid::INT8, -1);
    let column = Column::new(&long, true, None, &Default::default()).unwrap();
    let encoder = ColumnEncoder::new(&column, &options(Flavour::Confluent, &[])).unwrap();

    let result = encoder.encode(Value::Text(b"9223372036854775808"), &mut Vec::new());
    assert!(result.unwrap_err().to_string().contains("mode=precise"));
}

#[test]
fn unsigned_default_beyond_a_long_keeps_debeziums_schema() {
    let long = crate::model::ColumnType::from_oid(crate::model::TypeOid::INT8, -1);
    let schema = |default| {
        let column = Column::new(&long, true, Some(default), &Default::default()).unwrap();
        AvroSchema::derive(column.schema(), &options(Flavour::Confluent, &[])).unwrap()
    };

    assert_eq!(schema("18446744073709551615"), schema("-1"));
    assert_ne!(schema("18446744073709551615"), schema("-2"));
}
