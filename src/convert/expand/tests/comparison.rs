//! Tests that JSON and Avro are the same, whether they are written from the text or from a tree.

use std::sync::Arc;

use fastrand::Rng;

use super::payloads::random_case;
use crate::convert::avro::{
    AvroEncodingOptions, AvroError, AvroPayloadEncoder, AvroSchema, DataEncoder, Flavour,
};
use crate::convert::{
    Column, Converter, DecimalFormat, Expansion, ExpansionFailure, ExpansionLimit, JsonWriter,
    java_float,
};
use crate::model::{Row, Value};

pub(super) fn write_json(
    expansion: Expansion,
    text: &str,
    schemas: bool,
    limit: ExpansionLimit,
) -> Result<Vec<u8>, ExpansionFailure> {
    let writer = JsonWriter::new(&converter(schemas)).unwrap();
    let expanded = expansion.read_for(schemas, text, limit)?;
    let schema = writer.schema(&expanded, "payload")?;

    let mut out = Vec::new();
    writer.write(&expanded, &schema, None, &mut out)?.unwrap();
    Ok(out)
}

pub(super) fn encode_avro(
    expansion: Expansion,
    text: &str,
    flavour: Flavour,
) -> Result<(Arc<AvroSchema>, Vec<u8>), AvroError> {
    let column = (&Column::text(), "payload");
    let mut encoder = AvroPayloadEncoder::new(column, Some(expansion), None, &options(flavour))?;

    let payload = Value::Text(text.as_bytes());
    let mut body = Vec::new();
    let encoded = encoder.encode(payload, &Row::new([]), None, &mut |_| "".into(), &mut body)?;
    Ok((encoded.schema.unwrap(), body))
}

fn options(flavour: Flavour) -> AvroEncodingOptions {
    AvroEncodingOptions::from_properties(flavour, &|_| None).unwrap()
}

fn converter(schemas: bool) -> Converter {
    Converter::Json {
        schemas,
        decimal: DecimalFormat::Base64,
        replace_nulls: true,
    }
}

#[test]
fn direct_json_equals_that_of_the_tree() {
    let limit = ExpansionLimit::default();
    for (expansion, text) in (0..5000).map(random_case) {
        for schemas in [false, true] {
            let expected = expansion.read_for(schemas, &text, limit).map(|expanded| {
                let (schema, data) = expanded.to_tree(Some("payload")).unwrap();
                converter(schemas).bytes(&schema, &data).unwrap().unwrap()
            });
            let actual = write_json(expansion, &text, schemas, limit);
            assert_eq!(actual, expected, "{expansion:?}: {text}");
        }
    }
}

#[test]
fn direct_avro_equals_that_of_the_tree() {
    for seed in 0..3000 {
        let (expansion, text) = random_case(seed);
        let flavour = [Flavour::Confluent, Flavour::Apicurio3][usize::from(seed % 4 == 0)];

        let unexpanded = (Column::text().schema().clone(), text.as_str().into());
        let (schema, data) = expansion.expand(&text).unwrap_or(unexpanded);
        let mut body = Vec::new();
        let expected = DataEncoder::new(&options(flavour)).encode(&schema, &data, &mut body);
        let expected = expected.map(|schema| (schema.unwrap(), body));

        // A payload with several faults can be refused for any of them.
        let actual = encode_avro(expansion, &text, flavour);
        assert_eq!(actual.ok(), expected.ok(), "{expansion:?}: {text}");
    }
}

#[test]
fn decimals_are_written_as_java_prints_them() {
    let rng = &mut Rng::with_seed(1);
    let mut digits = |lengths| {
        let length = rng.usize(lengths);
        String::from_iter((0..length).map(|_| {
            rng.choice(['0', '0', '9', '9', '1', '2', '3', '4', '5', '6', '7', '8'])
                .unwrap()
        }))
    };

    for number in 0..10_000 {
        let whole: u64 = digits(1..9).parse().unwrap();
        let whole = if number % 5 == 0 { 0 } else { whole };
        let sign = if number % 7 == 0 { "-" } else { "" };
        let written = format!("{sign}{whole}.{}", digits(1..8));

        let text = format!(r#"{{"a":{written}}}"#);
        let expected = format!(
            r#"{{"a":{}}}"#,
            java_float::format_double(written.parse().unwrap())
        );
        let actual = write_json(
            Expansion::default(),
            &text,
            false,
            ExpansionLimit::default(),
        );
        assert_eq!(actual, Ok(expected.into_bytes()), "{written}");
    }
}
