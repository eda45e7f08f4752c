//! Replays, without servers, the recordings of Apicurio's converter whose value is one column.
//!
//! `tests/it/log/golden/avro.rs` replays all recordings through PostgreSQL, Kafka and a registry.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::Value as Json;

use super::*;
use crate::convert::{BinaryMode, FieldNames, Modes, NullMembers};
use crate::model::{ColumnType, TypeOid};

fn recordings() -> Vec<Json> {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/golden/avro");
    let files = std::fs::read_dir(dir).unwrap();
    let texts = files.map(|file| std::fs::read(file.unwrap().path()).unwrap());
    texts
        .map(|it| serde_json::from_slice(&it).unwrap())
        .collect()
}

/// Returns the schema and body of a recorded key or value, unless it is null or not Avro.
fn recorded(record: &Json, part: &str) -> Option<(String, Vec<u8>)> {
    let schema = &record[format!("{part}_schema")];
    let frame_size = match usize::try_from(schema["id_size"].as_u64()?).unwrap() {
        0 => 0,
        id_size => 1 + id_size,
    };
    let bytes = BASE64.decode(record[part].as_str()?).unwrap();
    Some((
        schema["text"].as_str()?.to_owned(),
        bytes[frame_size..].to_vec(),
    ))
}

fn encoder(recording: &Json) -> AvroPayloadEncoder {
    let setting = |name: &str| recording["connector"][name].as_str();
    let router = |name: &str| setting(&format!("transforms.outbox.{name}"));
    let expansion = Expansion {
        null_members: match router("table.json.payload.null.behavior") {
            Some("optional_bytes") => NullMembers::OptionalBytes,
            _ => NullMembers::Ignore,
        },
        field_names: match router("field.name.adjustment.mode") {
            Some("avro") => FieldNames::Avro,
            Some("avro_unicode") => FieldNames::AvroUnicode,
            _ => FieldNames::AsTheyAre,
        },
        ..Expansion::default()
    };
    let mut modes = Modes::default();
    if setting("binary.handling.mode") == Some("base64") {
        modes.binary = BinaryMode::Base64;
    }
    let described = &recording["payload_column"];
    let column_type = ColumnType::from_oid(
        TypeOid(serde_json::from_value(described["type_oid"].clone()).unwrap()),
        serde_json::from_value(described["type_modifier"].clone()).unwrap(),
    );
    let column = Column::new(&column_type, described["not_null"] == true, None, &modes).unwrap();
    let property = |name: &str| setting(&format!("value.converter.{name}")).map(str::to_owned);
    AvroPayloadEncoder::new(
        (&column, described["name"].as_str().unwrap()),
        (router("table.expand.json.payload") == Some("true")).then_some(expansion),
        None,
        &AvroEncodingOptions::from_properties(Flavour::Apicurio2, &property).unwrap(),
    )
    .unwrap()
}

/// Returns the schema and body of a payload, written with the registry's latest schema if any.
fn replay(
    encoder: &mut AvroPayloadEncoder,
    text: Option<&str>,
    latest: Option<&str>,
) -> Result<Option<(String, Vec<u8>)>, AvroError> {
    let Some((text, latest)) = text.zip(latest) else {
        let encoded = encode(encoder, text)?;
        return Ok(encoded.map(|(schema, body)| (schema.text().to_owned(), body)));
    };
    let selected = SelectedSchema::new(ParsedSchema::parse(latest, &[])?, None);
    let mut out = Vec::new();
    selected.write(&payload(text), &options(Flavour::Apicurio2, &[]), &mut out)?;
    Ok(Some((latest.to_owned(), out)))
}

#[test]
fn payloads_have_the_recorded_schemas_and_bytes() {
    let mut recordings = recordings();
    recordings.retain(|recording| recording["payload_column"].is_object());
    assert!(recordings.len() >= 25);

    // `relay/wal/peek/tests/avro.rs` compares the cases in which outboxd differs.
    let differences = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/data/golden/avro-differences.json"
    );
    let differences: Json = serde_json::from_slice(&std::fs::read(differences).unwrap()).unwrap();
    recordings.retain(|recording| differences[recording["name"].as_str().unwrap()].is_null());

    for recording in recordings {
        let name = &recording["name"];
        let versions = recording["subjects_before"]["outbox.event.order-value"].as_array();
        let latest = versions.and_then(|versions| versions.last()?.as_str());
        let records = recording["records"].as_array().unwrap();
        let payloads = recording["payload_column"]["values"].as_array().unwrap();
        let mut encoder = encoder(&recording);
        // The second round finds every shape in the cache.
        for (index, payload) in payloads.iter().enumerate().cycle().take(2 * payloads.len()) {
            let result = replay(&mut encoder, payload.as_str(), latest);
            match records.get(index) {
                Some(record) => assert_eq!(result, Ok(recorded(record, "value")), "{name} {index}"),
                None => assert!(result.is_err(), "{name} {index}: Debezium's task failed"),
            }
        }
    }
}

#[test]
fn every_recorded_body_is_decoded() {
    let mut count = 0;
    for recording in recordings() {
        let subjects = recording["subjects"].as_object().unwrap();
        let references = subjects.iter().filter(|(it, _)| !it.contains('-'));
        // A nested record's name extends that of its parent, so it comes first in reverse order.
        let references = references.rev().filter_map(|(_, it)| it[0].as_str());
        let references: Vec<&str> = references.collect();
        for record in recording["records"].as_array().unwrap() {
            for (text, body) in ["key", "value"]
                .iter()
                .filter_map(|it| recorded(record, it))
            {
                let schema = ParsedSchema::parse(&text, &references).unwrap();
                let result = schema.decode(&body, Flavour::Apicurio2);
                assert!(result.is_ok(), "{}: {result:?}", recording["name"]);
                count += 1;
            }
        }
    }
    assert!(count > 100);
}
