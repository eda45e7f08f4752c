//! Compares the records for stored pgoutput with Debezium's; see `tests/data/golden/README.md`.

mod avro;
mod chain;
#[path = "../../../../tests/data/golden/compare.rs"]
#[allow(dead_code, reason = "shared with the integration tests")]
mod compare;
mod own_mapping;
#[path = "../../../../tests/support/topic/record.rs"]
#[allow(dead_code, reason = "shared with the integration tests")]
mod record;
mod samples;
mod updates;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pg_walstream::{ColumnInfo, LogicalReplicationMessage as Message};
use serde::Deserialize;
use serde_json::{Value, json};

use self::compare::{Actual, Expected, Outcome, WORKER, golden_dir};
use self::record::Record;
use super::changes::StreamDecoder;
use crate::config::{self, Connector, Environment};
use crate::model::{
    ColumnFacts, ColumnType, Lsn, Relation, RelationId, TableFacts, TypeNames, TypeOid,
};
use crate::relay::event::translation;
use crate::relay::wal::relations::{Catalog, UnappliedRelations};
use crate::router::ValueKind;
use crate::source::postgres::pgoutput::Timestamp;
use crate::source::postgres::walmsg::XLogData;
use crate::source::postgres::{
    KnownOutboxes, RowCompletion, RowSearch, SourceError, TableHistories,
};

/// A line of `pgoutput.jsonl`.
#[derive(Deserialize)]
struct StoredCase {
    name: String,
    columns: Vec<StoredColumn>,
    /// The pgoutput messages, in Base64.
    messages: Vec<String>,
}

/// Name, type, type modifier, NOT NULL, membership of the primary key, and default expression.
type StoredColumn = (String, u32, i32, bool, bool, Option<String>);

/// Returns the [`StoredCase::messages`] of a transaction that makes these changes to `public.outbox`.
fn encode_transaction(
    replica_identity: u8,
    columns: Vec<ColumnInfo>,
    changes: impl IntoIterator<Item = Message>,
) -> Vec<String> {
    let start = [
        Message::Begin {
            final_lsn: 1,
            timestamp: 0,
            xid: 1,
        },
        Message::Relation {
            relation_id: 1,
            namespace: "public".into(),
            relation_name: "outbox".into(),
            replica_identity,
            columns,
        },
    ];
    let encode = |message| STANDARD.encode(pg_walstream::encode_message_to_bytes(&message, 1));
    start.into_iter().chain(changes).map(encode).collect()
}

impl Catalog for StoredCase {
    async fn relation_facts(&self, _: &Relation, _: TypeNames) -> Result<TableFacts, SourceError> {
        let mut facts = TableFacts::default();
        for (name, oid, modifier, not_null, in_primary_key, default) in self.columns.clone() {
            facts.defaults.extend(default.map(|it| (name.clone(), it)));
            let column = ColumnFacts {
                column_type: ColumnType::from_oid(TypeOid(oid), modifier),
                not_null,
                in_primary_key,
                constant_default: None,
            };
            facts.insert(name, column);
        }
        Ok(facts)
    }

    async fn histories(&self, _: Vec<RelationId>) -> Result<TableHistories, SourceError> {
        panic!("{}: a stored case has no table but the outbox", self.name)
    }

    async fn find_completion(&self, _: RowSearch) -> Result<RowCompletion, SourceError> {
        panic!("{}: a Debezium file reads no rows", self.name)
    }
}

fn load_config(recording: &Value) -> Result<Connector, String> {
    let dir = tempfile::tempdir().unwrap();
    let [connector, worker] = ["connector.json", "worker.properties"].map(|it| dir.path().join(it));
    let content = json!({"name": "test", "config": recording["connector"]});
    std::fs::write(&connector, content.to_string()).unwrap();
    std::fs::write(&worker, WORKER).unwrap();
    let addresses = [
        "database.hostname=localhost",
        "database.user=postgres",
        "database.dbname=golden",
        "bootstrap.servers=localhost:9092",
    ];
    let addresses = addresses.map(str::to_owned);
    let loaded = config::load_connector(
        &connector,
        Some(&worker),
        &addresses,
        &Environment::default(),
    );
    Ok(loaded.map_err(|errors| errors.to_string())?.config)
}

/// Appends the case's records, up to the first error.
async fn translate(
    case: &StoredCase,
    config: &Connector,
    records: &mut Vec<Record>,
) -> Result<(), String> {
    let Some(config) = config.wal() else {
        panic!("{}: expected a WAL connector", case.name)
    };
    let mut reader = StreamDecoder {
        tables: &config.source.tables,
        translator: translation::translator(config, "run").unwrap(),
        outboxes: KnownOutboxes::default(),
        unapplied: UnappliedRelations::default(),
        current_columns: Default::default(),
        hold: Default::default(),
        limits: config.delivery,
        cursor: Default::default(),
    };
    for message in &case.messages {
        let data = XLogData {
            start: Lsn::ZERO,
            send_time: Timestamp(0),
            data: &STANDARD.decode(message).unwrap(),
        };
        let events = reader.read(data, case).await;
        for event in events.map_err(|error| error.to_string())? {
            let record = event.record?;
            records.push(Record {
                topic: record.topic,
                partition: 0,
                offset: 0,
                key: record.key,
                value: record.value,
                headers: record.headers,
                timestamp: record.timestamp,
            });
        }
    }
    Ok(())
}

/// Describes how the case's outcome and records differ from the expected ones, if at all.
async fn difference(
    case: &StoredCase,
    config: &Result<Connector, String>,
    expected: &Expected,
) -> Option<String> {
    let started = compare::now_millis();
    let mut records = Vec::new();
    let result = match config {
        Ok(config) => translate(case, config, &mut records).await,
        Err(error) => Err(error.clone()),
    };
    records.sort_by(|a, b| a.topic.cmp(&b.topic));

    let actual = Actual {
        outcome: if result.is_ok() {
            Outcome::Ok
        } else {
            Outcome::Failed
        },
        records,
        time_range: started..=compare::now_millis(),
        log: result.err().unwrap_or_default(),
    };
    let diff = compare::difference(expected, &actual).or_else(|| wrong_reason(case, &actual))?;
    Some(format!("=== {}\n{diff}", case.name))
}

/// Compares a case on the router's shortcut, and again through the whole chain. A transform of values
/// rules the shortcut out, even if its predicate then matches no event.
async fn differences_on_both_paths(
    case: &StoredCase,
    mut recording: Value,
    expected: &Expected,
) -> Vec<String> {
    const PACKAGE: &str = "org.apache.kafka.connect.transforms";
    let on_shortcut = difference(case, &load_config(&recording), expected).await;

    let connector = &mut recording["connector"];
    for list in ["transforms", "predicates"] {
        connector[list] = format!("{},never", connector[list].as_str().unwrap_or_default()).into();
    }
    connector["transforms.never.type"] = format!("{PACKAGE}.SetSchemaMetadata$Value").into();
    connector["transforms.never.schema.name"] = "never".into();
    connector["transforms.never.predicate"] = "never".into();
    connector["predicates.never.type"] = format!("{PACKAGE}.predicates.TopicNameMatches").into();
    connector["predicates.never.pattern"] = "never".into();

    let config = load_config(&recording);
    if let Ok(config) = &config {
        let insert = config
            .transforms
            .predict_any("", ValueKind::Change)
            .unwrap();
        assert!(
            insert.outline.needs_content || !insert.is_routed,
            "{}",
            case.name
        );
    }
    let in_chain = difference(case, &config, expected).await;

    let in_chain = in_chain.map(|diff| format!("{diff}\n(without the shortcut)"));
    on_shortcut.into_iter().chain(in_chain).collect()
}

/// Describes the error of a failed case, unless it has the reason that `failures.json` requires.
fn wrong_reason(case: &StoredCase, actual: &Actual) -> Option<String> {
    if actual.outcome == Outcome::Ok {
        return None;
    }

    let text = std::fs::read(golden_dir().join("failures.json")).expect("failures.json");
    let reasons: Value = serde_json::from_slice(&text).unwrap();
    let reason = &reasons[&case.name];
    let has_reason = reason
        .as_str()
        .is_some_and(|part| actual.log.contains(part));
    (!has_reason).then(|| format!("- reason {reason}\n+ reason {}", actual.log))
}

/// Returns the cases in a file of `tests/data/golden`, each with its recording from `dir`.
fn read_stored_cases(file: &str, dir: &str) -> Vec<(StoredCase, Value)> {
    let read = |file: &str| std::fs::read_to_string(golden_dir().join(file)).expect(file);
    let load = |line: &str| {
        let case: StoredCase = serde_json::from_str(line).unwrap();
        let recording = read(&format!("{dir}/{}.json", case.name));
        let mut recording: Value = serde_json::from_str(&recording).unwrap();
        let version = Value::from(compare::recorded_version(&recording));
        recording["connector"][compare::VERSION_OPTION] = version;
        (case, recording)
    };
    let cases: Vec<_> = read(file).lines().map(load).collect();
    assert!(!cases.is_empty(), "{file} is empty");
    cases
}

#[tokio::test]
async fn stored_streams_give_the_records_of_debezium() {
    let documented = compare::differences();
    let mut diffs = Vec::new();
    for (case, recording) in read_stored_cases("pgoutput.jsonl", "recordings") {
        let expected = match documented.get(&case.name) {
            Some(difference) => difference.expected(),
            None => Expected::from_recording(&recording),
        };
        diffs.extend(differences_on_both_paths(&case, recording, &expected).await);
    }
    assert!(diffs.is_empty(), "{}", diffs.join("\n"));
}
