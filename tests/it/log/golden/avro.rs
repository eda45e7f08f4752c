//! Compares Avro records and schemas with recordings of Apicurio's converter, and has Confluent's
//! Python deserializer read them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use super::case::Case;
use super::compare::{Actual, Expected, RECORDED_REGISTRY};
use super::{compare, golden_dir, list_stored_cases, run_concurrently, selected_cases};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::registry::SchemaRegistry;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

#[tokio::test(flavor = "multi_thread")]
async fn output_matches_apicurio_in_bytes_and_schemas() {
    let stored = list_stored_cases("pgoutput-avro.jsonl", "avro");
    assert_matches_recordings(|name| !stored.contains(name)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_recordings_match_on_servers_too() {
    let stored = list_stored_cases("pgoutput-avro.jsonl", "avro");
    assert_matches_recordings(|name| stored.contains(name)).await;
}

async fn assert_matches_recordings(is_included: impl Fn(&str) -> bool) {
    let mut names = selected_cases("avro");
    names.retain(|name| is_included(name));
    let results = run_concurrently(names, async |name| replay(&name).await).await;
    let count = results.len();
    let diffs: Vec<String> = (results.into_iter())
        .filter_map(|(name, result)| Some(format!("=== {name}\n{}", result.unwrap_or_else(Some)?)))
        .collect();
    println!("Avro recordings: {} of {count} equal", count - diffs.len());
    assert!(diffs.is_empty(), "{}", diffs.join("\n"));
}

/// Runs a case, and returns its differences from the recording.
async fn replay(name: &str) -> Option<String> {
    let mut case = Case::from_file(&golden_dir().join(format!("avro/{name}.json")));
    compare::apply_avro_differences(&mut case.recording);
    let recording = &case.recording;
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::empty(Services::shared()).await;
    let prefix = format!("{}.", database.name);
    let mut setup = case.setup(&database, &prefix);
    use_shared_registry(&mut setup);
    for (subject, versions) in recording["subjects_before"]
        .as_object()
        .into_iter()
        .flatten()
    {
        for schema in versions.as_array().unwrap() {
            (registry.register(&format!("{prefix}{subject}"), schema.as_str().unwrap())).await;
        }
    }

    let actual = case.run_with(&setup, &database, &prefix).await;
    find_difference(recording, actual, &prefix).await
}

/// Replaces the recorded address of the registry.
pub(super) fn use_shared_registry(setup: &mut Setup) {
    let url = format!("http://{}", SchemaRegistry::shared().address());
    for value in setup.connector.values_mut() {
        *value = value
            .as_str()
            .unwrap()
            .replace(RECORDED_REGISTRY, &url)
            .into();
    }
}

/// Returns how the records, their schemas and the subjects with `prefix` differ from a recording.
pub async fn find_difference(
    recording: &Value,
    mut actual: Actual,
    prefix: &str,
) -> Option<String> {
    let registry = SchemaRegistry::shared();
    let mut diffs = Vec::new();
    let recorded = recording["records"].as_array().unwrap();
    for (record, recorded) in actual.records.iter_mut().zip(recorded) {
        for part in ["key", "value"] {
            let schema = &recorded[format!("{part}_schema")];
            let Some(id) = take_recorded_id(record, recorded, part) else {
                continue;
            };
            let path = format!("/ids/{}s/{id}", schema["id_type"].as_str().unwrap());
            let text = registry.get_from_apicurio(&path).await;
            if schema["text"] != text {
                diffs.push(format!("- {}\n+ {}", schema["text"], json!(text)));
            }
        }
    }
    let expected = Expected::from_recording(recording);
    diffs.extend(compare::difference(&expected, &actual));

    let mut subjects = Map::new();
    for (subject, versions) in registry.schemas(prefix).await {
        subjects.insert(subject[prefix.len()..].to_owned(), versions.into());
    }
    let expected = expected_subjects(recording);
    // References are named after their records, not after a topic.
    let is_reference = |name: &&String| !name.ends_with("-key") && !name.ends_with("-value");
    for subject in expected.keys().filter(is_reference) {
        let versions = registry.schemas(subject).await.remove(subject);
        subjects.insert(subject.clone(), versions.into());
    }
    if subjects != expected {
        diffs.push(format!("- {}\n+ {}", json!(expected), json!(subjects)));
    }
    (!diffs.is_empty()).then(|| diffs.join("\n"))
}

/// Returns the recorded subjects, and those of the other topics. The converter reuses the ID of a
/// schema that it has just registered for another topic, and creates the second subject only when
/// that cache entry expires.
fn expected_subjects(recording: &Value) -> Map<String, Value> {
    let mut subjects = recording["subjects"].as_object().unwrap().clone();
    for record in recording["records"].as_array().unwrap() {
        for part in ["key", "value"] {
            if let Some(text) = record[format!("{part}_schema")]["text"].as_str() {
                let subject = format!("{}-{part}", record["topic"].as_str().unwrap());
                subjects.entry(subject).or_insert(json!([text]));
            }
        }
    }
    subjects
}

/// Replaces the schema ID of a key or value with the recorded one, because IDs differ between
/// registries. Returns the replaced ID, or `None` if either record has none in that place.
fn take_recorded_id(record: &mut Record, recorded: &Value, part: &str) -> Option<u64> {
    let schema = &recorded[format!("{part}_schema")];
    let (bytes, recorded, range) = match usize::try_from(schema["id_size"].as_u64()?).unwrap() {
        0 => {
            let name = format!("apicurio.{part}.{}", schema["id_type"].as_str()?);
            let (_, bytes) = record.headers.iter_mut().find(|(it, _)| *it == name)?;
            let mut headers = recorded["headers"].as_array()?.iter();
            (bytes, &headers.find(|it| it["key"] == name)?["value"], 0..8)
        }
        size if part == "key" => (&mut record.key, &recorded[part], 1..1 + size),
        size => (&mut record.value, &recorded[part], 1..1 + size),
    };
    let bytes = bytes.as_mut()?.get_mut(range.clone())?;
    let id = bytes.iter().fold(0, |id, byte| id << 8 | u64::from(*byte));
    bytes.copy_from_slice(&STANDARD.decode(recorded.as_str()?).unwrap()[range]);
    Some(id)
}

/// Delivers two events with these router options, and returns their records.
async fn deliver(converters: Vec<(String, String)>, options: &[(&str, &str)]) -> Vec<Record> {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute(
            r"ALTER TABLE outbox ADD amount numeric(8,2) DEFAULT -1.5, ADD day date DEFAULT '2020-01-02',
                ADD tags text[] DEFAULT '{a,NULL}', ADD raw bytea DEFAULT '\x00ff', ADD note text",
        )
        .await;
    let mut setup = Setup::new(&database);
    setup.set("time.precision.mode", "connect");
    for (key, value) in converters {
        setup.set(&key, &value);
    }
    for (key, value) in options {
        setup.set(&format!("transforms.outbox.{key}"), value);
    }
    let mut outboxd = setup.start().await;
    database.insert_event("A", r#"{"n": 1.5}"#).await;
    (database.insert_event("B", r#"{"to": [{"city": "Köln"}]}"#)).await;
    database.wait_until_confirmed().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    let topic = format!("{}.claim.events", database.name);
    topic::read_all(&database.services.kafka, &topic)
}

#[tokio::test(flavor = "multi_thread")]
async fn python_deserializer_reads_both_flavours() {
    const EXPAND: (&str, &str) = ("table.expand.json.payload", "true");
    const ENVELOPE: (&str, &str) = (
        "table.fields.additional.placement",
        "amount:envelope,day:envelope,tags:envelope,raw:envelope,note:envelope",
    );
    let texts = [r#"{"n": 1.5}"#, r#"{"to": [{"city": "Köln"}]}"#];
    let objects = texts.map(|text| serde_json::from_str::<Value>(text).unwrap());
    let envelopes = objects.clone().map(|payload| {
        json!({
            "payload": payload, "amount": "-1.50", "day": "2020-01-02", "tags": ["a", null],
            "raw": "AP8=", "note": null,
        })
    });
    let registry = SchemaRegistry::shared();
    let (mut records, mut expected) = (Vec::new(), Vec::new());
    for settings in [
        SchemaRegistry::confluent_settings,
        SchemaRegistry::apicurio_settings,
    ] {
        for (options, values) in [
            (&[][..], texts.map(Value::from)),
            (&[EXPAND], objects.clone()),
            (&[EXPAND, ENVELOPE], envelopes.clone()),
        ] {
            let converters = ["key", "value"].map(|part| settings(&registry, part));
            records.extend(deliver(converters.concat(), options).await);
            expected.extend([json!("A"), json!("B")].into_iter().zip(values));
        }
    }
    assert_eq!(registry.deserialize(&records), expected);
}
