//! Tests of the records that the configuration files in `tests/data/config/forms` give.

use std::path::{Path, PathBuf};

use pg_walstream::{ColumnData, ColumnInfo, LogicalReplicationMessage as Message, TupleData};

use super::*;
use crate::model::TableName;

fn sample_path(file: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/config/forms");
    dir.join(file)
}

/// Loads a sample with its companion files. `worker` replaces a missing worker file.
fn load_sample(name: &str, worker: Option<&Path>, settings: &[&str]) -> Connector {
    let companion = |suffix| Some(sample_path(&format!("{name}{suffix}"))).filter(|it| it.exists());
    let (file, variables) = match name.ends_with(".only.env") {
        true => (PathBuf::new(), companion("")),
        false => (sample_path(name), companion(".env")),
    };
    let environment = variables.map_or_else(Environment::default, |file| {
        Environment::default().with_file(&file).unwrap()
    });
    let own_worker = companion(".worker.yaml");
    let connection = [
        "database.hostname=db",
        "database.user=relay",
        "database.password=secret",
        "database.dbname=orders",
        "bootstrap.servers=kafka:9092",
    ];
    let overrides = Vec::from_iter(connection.iter().chain(settings).map(|it| (*it).to_owned()));
    let worker = own_worker.as_deref().or(worker);
    let loaded = config::load_connector(&file, worker, &overrides, &environment);
    loaded
        .unwrap_or_else(|errors| panic!("{name}: {errors}"))
        .config
}

/// Returns the stream for the two events that each sample was recorded with. The second has no
/// payload.
pub(super) fn two_events(aggregate_type: &str) -> StoredCase {
    let columns = [
        ("id", TypeOid::UUID, -1, true),
        ("aggregatetype", TypeOid::VARCHAR, 259, true),
        ("aggregateid", TypeOid::VARCHAR, 259, true),
        ("type", TypeOid::VARCHAR, 259, true),
        ("payload", TypeOid::JSONB, -1, false),
        ("created_at", TypeOid::TIMESTAMP, -1, false),
    ];
    let insert = |number: u8, payload: Option<&str>| {
        let id = format!("00000000-0000-4000-8000-00000000000{number}");
        let key = format!("ORD-{number}");
        let values = [&id, aggregate_type, &key, "OrderPlaced"].map(Some);
        let values = values
            .into_iter()
            .chain([payload, Some("2026-01-02 03:04:05.678901")]);
        let to_data = |text: &str| ColumnData::text(text.as_bytes().to_vec());
        let values = values.map(|value| value.map_or_else(ColumnData::null, to_data));
        Message::Insert {
            relation_id: 1,
            tuple: TupleData::new(values.collect()),
        }
    };
    let described = columns.map(|(name, oid, modifier, _)| {
        ColumnInfo::new(u8::from(name == "id"), name.to_owned(), oid.0, modifier)
    });
    let inserts = [
        insert(1, Some(r#"{"name": "Zoë", "total": 12.50}"#)),
        insert(2, None),
    ];
    StoredCase {
        name: aggregate_type.to_owned(),
        columns: Vec::from(columns.map(|(name, oid, modifier, not_null)| {
            (
                name.to_owned(),
                oid.0,
                modifier,
                not_null,
                name == "id",
                None,
            )
        })),
        messages: encode_transaction(b'd', described.into(), inserts),
    }
}

#[tokio::test]
async fn every_sample_gives_the_records_of_debezium() {
    let dir = tempfile::tempdir().unwrap();
    let worker = dir.path().join("worker.properties");
    std::fs::write(&worker, WORKER).unwrap();
    let other_table = TableName {
        schema: "public".to_owned(),
        name: "orders".to_owned(),
    };
    let (mut count, mut diffs) = (0, Vec::new());
    for entry in std::fs::read_dir(sample_path("recorded")).unwrap() {
        let text = std::fs::read(entry.unwrap().path()).unwrap();
        let recording: Value = serde_json::from_slice(&text).unwrap();
        let name = recording["name"].as_str().unwrap();
        let uses_worker = recording["connector"]["value.converter"].is_null();
        let config = load_sample(name, uses_worker.then_some(worker.as_path()), &[]);
        let tables = &config.wal().unwrap().source.tables;
        assert_eq!(tables.includes(&other_table), Ok(false), "{name}");
        let expected = Expected::from_recording(&recording);
        diffs.extend(difference(&two_events(name), &Ok(config), &expected).await);
        count += 1;
    }
    assert!(count > 0 && diffs.is_empty(), "{}", diffs.join("\n"));
}

#[tokio::test]
async fn transforms_apply_only_when_predicate_matches() {
    let settings = "extended.headers.enabled=false
        predicates=isGone
        predicates.isGone.type=org.apache.kafka.connect.transforms.predicates.RecordIsTombstone
        transforms=first,outbox,mark,drop,aside
        transforms.first.type=org.apache.kafka.connect.transforms.InsertHeader
        transforms.first.header=source
        transforms.first.value.literal=claims
        transforms.outbox.route.tombstone.on.empty.payload=true
        transforms.mark.type=org.apache.kafka.connect.transforms.InsertHeader
        transforms.mark.predicate=isGone
        transforms.mark.header=gone
        transforms.mark.value.literal=true
        transforms.drop.type=org.apache.kafka.connect.transforms.DropHeaders
        transforms.drop.predicate=isGone
        transforms.drop.headers=eventType, nothing
        transforms.aside.type=org.apache.kafka.connect.transforms.RegexRouter
        transforms.aside.predicate=isGone
        transforms.aside.regex=(.*)[.]events
        transforms.aside.replacement=$1.gone";
    let settings = Vec::from_iter(settings.lines().map(str::trim));
    let (config, mut records) = (load_sample("plain.json", None, &settings), Vec::new());
    translate(&two_events("claim"), &config, &mut records)
        .await
        .unwrap();
    let summary = Vec::from_iter(records.iter().map(|record| {
        let headers = Vec::from_iter(record.headers.iter().map(|(name, _)| name.as_str()));
        (record.topic.as_str(), record.value.is_some(), headers)
    }));
    assert_eq!(
        summary,
        [
            (
                "orders.claim.events",
                true,
                vec!["source", "id", "eventType"]
            ),
            ("orders.claim.gone", false, vec!["source", "id", "gone"]),
        ]
    );
}
