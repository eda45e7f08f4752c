//! Reads back the records that real chains and converters produce.

use super::*;
use crate::config::{Environment, load_connector};
use crate::model::{Column, Lsn, Relation, Row, TableFacts, TableName, TypeOid, Value};
use crate::relay::event::translation;
use crate::translate::avro::Form;
use crate::translate::{ChangePart, Event, EventRow, Position};

const BASE: &str = "
connector.class=io.debezium.connector.postgresql.PostgresConnector
database.hostname=unused
database.user=unused
database.dbname=unused
bootstrap.servers=kafka:9092
topic.prefix=app
table.include.list=public.t1,public.t2
";

/// The transforms from which a test selects, each with its class and options.
const TRANSFORMS: [(&str, &str, &str); 9] = [
    ("flat", "io.debezium.transforms.ExtractNewRecordState", ""),
    (
        "rewrite",
        "io.debezium.transforms.ExtractNewRecordState",
        "delete.tombstone.handling.mode=rewrite add.fields=op,lsn add.fields.prefix=x",
    ),
    (
        "routed",
        "io.debezium.transforms.ExtractNewRecordState",
        "route.by.field=tenant",
    ),
    (
        "merge",
        "org.apache.kafka.connect.transforms.RegexRouter",
        "regex=.* replacement=all",
    ),
    (
        "logical",
        "io.debezium.transforms.ByLogicalTableRouter",
        "topic.regex=.* topic.replacement=all",
    ),
    (
        "rekey",
        "org.apache.kafka.connect.transforms.ValueToKey",
        "fields=tenant",
    ),
    (
        "header",
        "org.apache.kafka.connect.transforms.HeaderFrom$Value",
        "fields=id headers=eventId operation=move",
    ),
    (
        "note",
        "org.apache.kafka.connect.transforms.ExtractField$Value",
        "field=note",
    ),
    (
        "hoist",
        "org.apache.kafka.connect.transforms.HoistField$Value",
        "field=data",
    ),
];

const JSON: &str = "=org.apache.kafka.connect.json.JsonConverter";
const CONVERTERS: [&[&str]; 4] = [
    &[JSON],
    &[JSON, ".schemas.enable=false"],
    &["=org.apache.kafka.connect.storage.StringConverter"],
    &[
        "=io.confluent.connect.avro.AvroConverter",
        ".schema.registry.url=http://registry.invalid",
    ],
];

const NOTE: &str = r#"{"a": "b,op=d"},c=1"#;

struct Connector {
    translator: EventTranslator,
    reader: ChangeReader,
    lsn: u64,
}

impl Connector {
    fn new(transforms: &str, converter: &[&str]) -> Self {
        let mut text = format!("{BASE}transforms={transforms}\n");
        for line in converter {
            text += &format!("key.converter{line}\nvalue.converter{line}\n");
        }
        for (alias, class, options) in TRANSFORMS
            .iter()
            .filter(|(alias, ..)| transforms.contains(alias))
        {
            for option in format!("type={class} {options}").split_whitespace() {
                text += &format!("transforms.{alias}.{option}\n");
            }
        }

        let file = tempfile::NamedTempFile::with_suffix(".properties").unwrap();
        std::fs::write(file.path(), text).unwrap();
        let loaded = load_connector(file.path(), None, &[], &Environment::default()).unwrap();
        let mut translator =
            translation::translator(&loaded.config.into_postgres().unwrap(), "").unwrap();

        let ids = [1, 2].map(RelationId);
        for id in ids {
            translator
                .register_relation(&relation(id), &TableFacts::default())
                .unwrap();
        }
        Self {
            reader: ChangeReader::new(&translator, &ids, "app"),
            translator,
            lsn: 0,
        }
    }

    fn read(&mut self, change: EventRow<'_>) -> Option<ChangeRecord> {
        self.lsn += 1;
        let position = Position {
            lsn: Lsn::new(self.lsn),
            ..Position::outside_wal()
        };
        let event = Event::Row(change);
        let translated = self
            .translator
            .translate_as(Form::Readable, &event, position)
            .ok()??;
        Some(self.reader.read(&translated.record()).unwrap())
    }

    fn insert(&mut self, table: u32, note: &str) -> ChangeRecord {
        self.read(EventRow::inserted(RelationId(table), row(note)))
            .unwrap()
    }
}

fn relation(id: RelationId) -> Relation {
    let column = |(name, type_oid): (&str, _)| Column {
        name: name.to_owned(),
        type_oid,
        type_modifier: -1,
        is_key: name != "note",
    };
    Relation {
        id,
        table: TableName {
            schema: "public".to_owned(),
            name: format!("t{}", id.0),
        },
        columns: [
            ("id", TypeOid::INT8),
            ("tenant", TypeOid::TEXT),
            ("note", TypeOid::TEXT),
        ]
        .map(column)
        .into(),
    }
}

fn row(note: &str) -> Row<'_> {
    Row::new(["7", "north", note].map(|text| Value::Text(text.as_bytes())))
}

#[test]
fn key_and_operation_are_found_wherever_the_chain_leaves_them() {
    use Operation::{Delete, Insert, Update};
    let id = Some(&b"7,north"[..]);

    // The last field says whether the key cannot tell a table's insert from every other record.
    for (transforms, id, update, needs_values) in [
        ("", id, Update, false),
        ("merge", id, Update, false),
        ("hoist", id, Update, false),
        ("flat", id, Insert, false),
        ("flat,logical", id, Insert, false),
        ("flat,merge", id, Insert, true),
        ("routed", id, Insert, true),
        ("rewrite,rekey", id, Update, false),
        ("rewrite,note", id, Insert, true),
        ("flat,rekey,header,note", id, Insert, false),
        ("flat,rekey,note", None, Insert, false),
    ] {
        for converter in CONVERTERS {
            println!("{transforms} {converter:?}");
            let mut connector = Connector::new(transforms, converter);
            let first = connector.insert(1, NOTE);
            assert_eq!(
                (first.operation, first.id.as_deref(), first.needs_values),
                (Insert, id, needs_values)
            );

            let resent = connector.insert(1, NOTE);
            assert_eq!((resent.row, resent.values), (first.row, first.values));
            assert!(connector.insert(2, NOTE).row != first.row || needs_values);

            let note = format!("{NOTE}0");
            let updated = connector
                .read(EventRow::updated(RelationId(1), None, row(&note)))
                .unwrap();
            assert_eq!(
                (updated.operation, updated.row == first.row),
                (update, id.is_some())
            );
            assert_ne!(updated.values, first.values);

            let delete = || EventRow::deleted(RelationId(1), row(""));
            if let Some(deleted) = connector.read(delete()).filter(|_| !needs_values) {
                assert_eq!((deleted.operation, deleted.row), (Delete, first.row));
            }
            let tombstone = EventRow {
                part: ChangePart::Tombstone,
                ..delete()
            };
            assert!(
                connector
                    .read(tombstone)
                    .is_none_or(|record| record.operation == Delete || record.row != first.row)
            );
        }
    }
}

#[test]
fn record_in_another_form_proves_no_key() {
    let connector = Connector::new("", &[JSON]);
    let record = Record {
        topic: "app.public.t1",
        key: Some(br#"{"id":7,"tenant":"north"}"#),
        value: Some(b"\0\0\0\0\x01"),
        ..Record::EMPTY
    };
    assert_eq!(connector.reader.read(&record).unwrap().id, None);
}
