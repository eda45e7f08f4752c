//! Tests of the updates that the event router sends, and of the numbers that they take.

use pg_walstream::{ColumnData, ColumnInfo, LogicalReplicationMessage as Message, TupleData};

use super::*;

const NAME: TypeOid = TypeOid(19);

/// Returns a row with all of its columns.
fn new_row(id: &str, done: &str) -> TupleData {
    let values = [
        id,
        done,
        "claim",
        "CLM-1",
        "{}",
        "2024-05-05 10:00:00.12+00",
    ];
    TupleData::new(Vec::from(values.map(|text| ColumnData::text(text.into()))))
}

/// Returns a row with only the columns of the replica identity.
fn old_row(id: &str, done: &str) -> TupleData {
    let mut values = Vec::from([id, done].map(|text| ColumnData::text(text.into())));
    values.resize_with(6, ColumnData::null);
    TupleData::new(values)
}

fn insert(id: &str) -> Message {
    Message::Insert {
        relation_id: 1,
        tuple: new_row(id, "f"),
    }
}

fn update(old: Option<(char, TupleData)>, new_tuple: TupleData) -> Message {
    let (key_type, old_tuple) = old.unzip();
    Message::Update {
        relation_id: 1,
        old_tuple,
        new_tuple,
        key_type,
    }
}

/// Returns one transaction on an outbox with the primary key `id` and the identity `(id, done)`.
fn transaction(id_type: TypeOid, changes: Vec<Message>) -> StoredCase {
    let columns = [
        ("id", id_type),
        ("done", TypeOid::BOOL),
        ("aggregatetype", TypeOid::TEXT),
        ("aggregateid", TypeOid::TEXT),
        ("payload", TypeOid::TEXT),
        ("at", TypeOid::TIMESTAMPTZ),
    ];
    let described = columns.map(|(name, oid)| {
        let is_key = matches!(name, "id" | "done");
        ColumnInfo::new(is_key.into(), name.to_owned(), oid.0, -1)
    });
    let stored = columns.map(|(name, oid)| (name.to_owned(), oid.0, -1, true, name == "id", None));

    StoredCase {
        name: "updates".to_owned(),
        columns: stored.into(),
        messages: encode_transaction(b'i', described.into(), changes),
    }
}

/// Returns the values of the named headers of each record, with `-` for a missing one.
async fn headers(case: &StoredCase, options: &[(&str, &str)], names: &[&str]) -> Vec<String> {
    const STRING: &str = "org.apache.kafka.connect.storage.StringConverter";
    let mut connector = json!({
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "topic.prefix": "shop",
        "table.include.list": "public.outbox",
        "transforms": "outbox",
        "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
        // These need nothing from the catalog, so only an update makes the stream query it.
        "key.converter": STRING,
        "value.converter": STRING,
        "outboxd.position.headers": "true",
    });
    for (key, value) in options {
        connector[*key] = (*value).into();
    }

    let config = load_config(&json!({"connector": connector})).unwrap();
    let mut records = Vec::new();
    translate(case, &config, &mut records).await.unwrap();

    let describe = |record: &Record| {
        let value = |name: &&str| record.header(name).unwrap_or_else(|| "-".to_owned());
        Vec::from_iter(names.iter().map(value)).join(" ")
    };
    records.iter().map(describe).collect()
}

/// Stored positions contain these numbers, so the update keeps the number 1.
#[tokio::test]
async fn update_that_keeps_the_key_is_numbered_but_not_sent() {
    let changes = vec![
        insert("1"),
        update(Some(('K', old_row("1", "f"))), new_row("1", "t")),
        insert("2"),
        update(None, new_row("2", "f")),
        update(Some(('O', new_row("2", "f"))), new_row("3", "f")),
        insert("4"),
        update(Some(('K', old_row("4", "f"))), new_row("5", "f")),
        insert("6"),
    ];

    let names = ["__outboxd.position.sequence", "id", "__debezium.oldkey"];
    assert_eq!(
        headers(&transaction(TypeOid::INT4, changes), &[], &names).await,
        ["0 1 -", "2 2 -", "3 4 -", r#"4 5 {"id":4}"#, "5 6 -"]
    );
}

#[tokio::test]
async fn new_key_with_an_unlogged_payload_is_a_poison_event() {
    let connector = json!({
        "connector.class": "Postgres",
        "outboxd.source.mode": "log",
        "table.include.list": "public.outbox",
        "outboxd.message.topic": "claims",
        "outboxd.message.key": "aggregateid",
        "outboxd.message.value": "payload",
    });
    let config = load_config(&json!({"connector": connector})).unwrap();

    // The fifth column is the payload, and the sixth is not sent.
    for (unchanged, is_sent) in [(4, false), (5, true)] {
        let mut row = new_row("2", "f");
        row.columns[unchanged] = ColumnData::unchanged();
        let changes = vec![update(Some(('K', old_row("1", "f"))), row)];

        let mut records = Vec::new();
        let result = translate(&transaction(TypeOid::INT4, changes), &config, &mut records).await;
        assert_eq!(records.len(), usize::from(is_sent), "{result:?}");
        assert!(is_sent || result.unwrap_err().contains("the WAL lacks a large value"));
    }
}

#[tokio::test]
async fn key_column_without_a_field_is_still_compared() {
    let changes = vec![
        update(Some(('K', old_row("a", "f"))), new_row("a", "t")),
        update(Some(('K', old_row("a", "t"))), new_row("b", "t")),
    ];
    let options = [("transforms.outbox.table.field.event.id", "aggregateid")];

    let case = transaction(NAME, changes);
    let numbers = headers(&case, &options, &["__outboxd.position.sequence"]).await;
    assert_eq!(numbers, ["1"]);
}

#[tokio::test]
async fn header_has_the_timestamp_format_of_the_version() {
    let case = transaction(TypeOid::INT4, vec![insert("1")]);
    for (version, fraction) in [("1.9", "12"), ("2.1", "120000")] {
        let options = [
            ("outboxd.debezium.version", version),
            (
                "transforms.outbox.table.fields.additional.placement",
                "at:header",
            ),
        ];
        let expected = format!("2024-05-05T10:00:00.{fraction}Z");
        assert_eq!(headers(&case, &options, &["at"]).await, [expected]);
    }
}
