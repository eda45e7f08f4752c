//! Tests of the files that send NULL, and of those that send a column's default in its place.

use pg_walstream::{ColumnData, ColumnInfo, LogicalReplicationMessage as Message, TupleData};

use super::*;

const ROUTER: [(&str, &str); 2] = [
    ("transforms", "outbox"),
    (
        "transforms.outbox.type",
        "io.debezium.transforms.outbox.EventRouter",
    ),
];

/// Returns the record of an insert whose key and payload are NULL, although both have a default.
async fn record_of_nulls(options: &[(&str, &str)]) -> Record {
    let columns = [
        ("id", TypeOid::INT4, Some("7"), "nextval('ids'::regclass)"),
        ("aggregatetype", TypeOid::TEXT, Some("claim"), "''::text"),
        ("aggregateid", TypeOid::UUID, None, "gen_random_uuid()"),
        ("payload", TypeOid::JSONB, None, "'{}'::jsonb"),
    ];
    let described = columns.map(|(name, oid, ..)| ColumnInfo::new(0, name.to_owned(), oid.0, -1));
    let stored = columns.map(|(name, oid, value, default)| {
        let is_required = value.is_some();
        (
            name.to_owned(),
            oid.0,
            -1,
            is_required,
            name == "id",
            Some(default.to_owned()),
        )
    });
    let values = columns.map(|(_, _, value, _)| {
        value.map_or_else(ColumnData::null, |text| ColumnData::text(text.into()))
    });

    let insert = Message::Insert {
        relation_id: 1,
        tuple: TupleData::new(Vec::from(values)),
    };
    let case = StoredCase {
        name: "nulls".to_owned(),
        columns: stored.into(),
        messages: encode_transaction(b'd', described.into(), [insert]),
    };

    let mut connector = json!({
        "connector.class": "Postgres",
        "topic.prefix": "shop",
        "table.include.list": "public.outbox",
        "key.converter": "StringConverter",
        "value.converter": "StringConverter",
    });
    for (key, value) in options {
        connector[*key] = (*value).into();
    }
    let config = load_config(&json!({"connector": connector})).unwrap();
    let mut records = Vec::new();
    translate(&case, &config, &mut records).await.unwrap();
    records.pop().unwrap()
}

#[tokio::test]
async fn only_a_debezium_file_replaces_null_with_the_default() {
    let [listed, router] = ROUTER;
    let topic = ("outboxd.message.topic", "claims");
    let value = ("outboxd.message.value", "payload");
    for (options, is_own) in [
        (&[("outboxd.source.mode", "log")][..], true),
        (&[topic], true),
        (&[listed, router, value], true),
        (&[listed, router, topic], false),
        (&ROUTER, false),
    ] {
        let record = record_of_nulls(options).await;

        let nil = uuid::Uuid::nil().to_string();
        assert_eq!(record.key, (!is_own).then(|| nil.into()), "{options:?}");
        assert_eq!(record.value, (!is_own).then(|| "{}".into()), "{options:?}");
    }
}

#[tokio::test]
async fn required_key_keeps_the_default_in_its_schema() {
    let record = record_of_nulls(&[
        ("outboxd.message.key", "id"),
        ("key.converter", "JsonConverter"),
    ])
    .await;

    let key = r#"{"schema":{"type":"int32","optional":false,"default":0},"payload":7}"#;
    assert_eq!((record.key_text().as_str(), record.value), (key, None));
}
