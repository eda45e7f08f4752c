//! Tests for the transforms of keys and values, from their options to their records.

use std::sync::Arc;

use super::ConfigFixture;
use crate::convert::{Converter, Data, Field, Kind, Schema, heartbeat};
use crate::router::{ConnectRecord, Part, TransformChain, TransformError};

const TOPIC: &str = "db.public.outbox";
const ROW: &str = "id=7,kind=claims";
const UNWRAP: &str = "ExtractNewRecordState";

/// Builds a file from transforms such as `CLASS OPTION=VALUE | CLASS`, whose aliases are `t0`, `t1`
/// and so on. `if-null` and `unless-null` are predicates, and `@2.7` is Debezium's version.
fn file(transforms: &str) -> ConfigFixture {
    let aliases = (0..transforms.split('|').count()).map(|index| format!("t{index}"));
    let aliases = Vec::from_iter(aliases);
    let mut fixture = ConfigFixture::minimal(&[
        ("transforms", &aliases.join(",")),
        ("transforms.outbox.type", ""),
        ("predicates", "null"),
        ("predicates.null.type", "RecordIsTombstone"),
    ]);

    for (alias, transform) in aliases.iter().zip(transforms.split('|')) {
        let transform = format!("type={}", transform.trim())
            .replace("kafka:", "org.apache.kafka.connect.transforms.")
            .replace("confluent:", "io.confluent.connect.transforms.")
            .replace("aiven:", "io.aiven.kafka.connect.transforms.")
            .replace(" mode=", " delete.tombstone.handling.mode=")
            .replace("unless-null", "if-null negate=true")
            .replace("if-null", "predicate=null");
        for word in transform.split_whitespace() {
            fixture = fixture.set(&match word.strip_prefix('@') {
                Some(version) => format!("outboxd.debezium.version={version}"),
                None => format!("transforms.{alias}.{word}"),
            });
        }
    }
    fixture
}

fn chain(transforms: &str) -> TransformChain {
    TransformChain::clone(&file(transforms).config_ignoring_warnings().transforms)
}

fn struct_schema(name: &str, fields: &[(&str, Schema)]) -> Schema {
    let fields = fields.iter().map(|(name, schema)| Field {
        name: Arc::from(*name),
        schema: schema.clone(),
    });
    Schema::optional(Kind::Struct(fields.collect())).named(&format!("{TOPIC}.{name}"), 1)
}

/// Returns the record of an insert (`c`), a delete (`d`), a tombstone (`t`) or a heartbeat (`h`).
/// The row's `state` is null, and has a default.
fn record(operation: &str) -> ConnectRecord {
    let id = ("id", Schema::required(Kind::Int32));
    let state = Schema {
        default: Some("NEW".into()),
        ..Schema::optional(Kind::String)
    };
    let row = struct_schema(
        "Value",
        &[id.clone(), ("kind", Schema::text()), ("state", state)],
    );
    let source = struct_schema("Source", &[("table", Schema::text())]);
    let fields = [
        ("before", row.clone()),
        ("after", row),
        ("source", source),
        ("op", Schema::text()),
    ];

    let row = Data::Struct(vec![Data::Integer(7), "claims".into(), Data::Null]);
    let envelope = |before: Data, after: Data| {
        let values = vec![
            before,
            after,
            Data::Struct(vec!["outbox".into()]),
            operation.into(),
        ];
        Part::new(struct_schema("Envelope", &fields), Data::Struct(values))
    };
    let value = match operation {
        "c" => envelope(Data::Null, row),
        "d" => envelope(row, Data::Null),
        "h" => Part::new(heartbeat::value(), heartbeat::value_at(5)),
        _ => Part::NULL,
    };

    let key = Part::new(
        struct_schema("Key", &[id]),
        Data::Struct(vec![Data::Integer(7)]),
    );
    ConnectRecord::new(TOPIC.into(), key, value)
}

fn apply(
    chain: &mut TransformChain,
    operation: &str,
) -> Result<Option<ConnectRecord>, TransformError> {
    let mut record = record(operation);
    let topic = chain.apply::<TransformError>(&mut record, |_| Ok(()))?;
    Ok(topic.map(|_| record))
}

fn describe(part: &Part) -> String {
    let map = Schema::required(Kind::Map(Schema::text().into(), Schema::text().into()));
    let bytes = Converter::String.bytes(part.schema.as_deref().unwrap_or(&map), &part.data);
    match bytes.unwrap() {
        Some(bytes) => String::from_utf8(bytes)
            .unwrap()
            .replace("Struct", "")
            .replace(ROW, "ROW"),
        None if part.schema.is_some() => "null".to_owned(),
        None => "tombstone".to_owned(),
    }
}

/// Describes the resulting value and headers, and the topic and the key if they have changed.
fn outcome(transforms: &str, operation: &str) -> String {
    let result = match apply(&mut chain(transforms), operation) {
        Ok(Some(result)) => result,
        Ok(None) => return "dropped".to_owned(),
        Err(TransformError::Rejected(message)) => return message,
        Err(error) => panic!("{error:?}"),
    };

    let mut text = describe(&result.value);
    if *result.topic != *TOPIC {
        text += &format!(" to {}", result.topic);
    }
    if result.key.data != record(operation).key.data {
        text += &format!(" key {}", describe(&result.key));
    }
    for header in &result.headers {
        text += &format!(" {}:{}", header.name, describe(&header.value));
    }
    text
}

/// Checks lines of the form `OPERATION TRANSFORMS => OUTCOME`. An error's fix is not compared.
fn assert_outcomes(prefix: &str, lines: &[&str]) {
    for line in lines {
        let (input, expected) = line.split_once(" => ").unwrap();
        let (operation, transforms) = input.split_at(1);
        let outcome = outcome(&format!("{prefix} {transforms}"), operation);
        assert_eq!(outcome.split(';').next(), Some(expected), "{input}");
    }
}

#[test]
fn unwrapping_handles_deletes_like_each_debezium_version() {
    assert_outcomes(
        UNWRAP,
        &[
            "c => {ROW}",
            "d => null",
            "t => dropped",
            "d @3.1 => dropped",
            "d @3.2 delete.handling.mode=drop => null",
            "d @3.1 delete.handling.mode=none => null",
            "t @3.1 drop.tombstones=false => tombstone",
            "t @3.2 drop.tombstones=false => dropped",
            "d @2.4 mode=tombstone => dropped",
            "d @2.5 mode=tombstone delete.handling.mode=drop => null",
            "d mode=DROP => dropped",
            "d mode=delete-to-tombstone => tombstone",
            "t mode=rewrite => dropped",
            "c mode=rewrite => {ROW,state=NEW,__deleted=false}",
            "d mode=rewrite replace.null.with.default=false => {ROW,__deleted=true}",
            "d @2.7 mode=rewrite replace.null.with.default=false => {ROW,state=NEW,__deleted=true}",
        ],
    );
    assert_outcomes(
        "ExtractNewRecordState delete.handling.mode=rewrite add.fields=op route.by.field=kind",
        &[
            "d @2.4 => {ROW,state=NEW,__op=d,__deleted=true}",
            "d @2.5 => {ROW,state=NEW,__deleted=true,__op=d} to claims",
        ],
    );
}

#[test]
fn unwrapping_adds_metadata_and_selects_the_topic() {
    assert_outcomes(
        UNWRAP,
        &[
            "c add.fields=table,source.table,op:o,absent => {ROW,__table=outbox,__source_table=outbox,__o=c}",
            "c add.headers=after.id:id,before.id add.headers.prefix= => {ROW} id:7 before_id:null",
            "c add.fields=op:id add.fields.prefix= => transform t0: the result would have two fields named \"id\"",
            "t mode=rewrite-with-tombstone add.headers=table,op => tombstone __op:d",
            "h add.fields=op add.headers=op route.by.field=kind => {ts_ms=5}",
            "d route.by.field=kind => null to claims",
            "c route.by.field=state => {ROW} to NEW",
            "c route.by.field=id => transform t0: the value for the topic is not a string",
            "c route.by.field=x => transform t0: the record has no field \"x\"",
        ],
    );
}

#[test]
fn field_transforms_treat_rows_and_nulls_like_kafka() {
    assert_outcomes(
        "ExtractNewRecordState |",
        &[
            "c kafka:ExtractField$Key field=id => {ROW} key 7",
            "c kafka:ExtractField$Value field=state => NEW",
            "c kafka:ExtractField$Value field=state replace.null.with.default=false => null",
            "d kafka:ExtractField$Value field=state => null",
            "h kafka:ExtractField$Value field=id => transform t1: the record has no field \"id\"",
            "c ValueToKey fields=state,id => {ROW} key {state=NEW,id=7}",
            "d ValueToKey fields=id => transform t1: the record's value is null",
            "d ValueToKey fields=id unless-null => null",
            "c kafka:ReplaceField$Value include=state,kind,id exclude=kind renames=id:n => {n=7,state=NEW}",
            "c kafka:ReplaceField$Value blacklist=id,absent replace.null.with.default=false => {kind=claims}",
            "d kafka:ReplaceField$Value exclude=id => null",
            "c kafka:HoistField$Value field=row => {row={ROW}}",
            "c kafka:HeaderFrom$Value fields=state headers=s operation=copy => {ROW} s:NEW",
            "c kafka:HeaderFrom$Value fields=id,id,kind headers=a,b,c operation=move => {state=NEW} a:7 b:7 c:claims",
            "d kafka:HeaderFrom$Key fields=id headers=a operation=copy => null a:7",
            "d kafka:HeaderFrom$Value fields=id headers=a operation=copy => transform t1: the record's value is null",
            "h kafka:InsertField$Value static.field=s! static.value=v topic.field=t? => {ts_ms=5,t=db.public.outbox,s=v}",
            "d kafka:InsertField$Value topic.field=t => null",
            "c kafka:ExtractField$Value field=id | ValueToKey fields=id => transform t2: the record's value is not a struct",
        ],
    );
}

#[test]
fn hoisted_tombstone_is_a_map_in_javas_order() {
    assert_outcomes(
        "kafka:HoistField$Value field=c",
        &[
            "t => {c=null}",
            "t | kafka:InsertField$Value static.field=d static.value=v timestamp.field=at => {d=v, c=null}",
            "t | kafka:ReplaceField$Value renames=c:e => {e=null}",
            "t | kafka:ExtractField$Value field=c => tombstone",
        ],
    );
}

#[test]
fn topic_comes_from_a_field_or_a_header() {
    assert_outcomes(
        "ExtractNewRecordState add.headers=op:h,table:h |",
        &[
            "c confluent:ExtractTopic$Header field=__h | DropHeaders headers=__h => {ROW} to outbox",
            "h confluent:ExtractTopic$Header field=__h skip.missing.or.null=true => {ts_ms=5}",
        ],
    );
    assert_outcomes(
        "ExtractNewRecordState |",
        &[
            "c confluent:ExtractTopic$Value field=kind => {ROW} to claims",
            "c confluent:ExtractTopic$Value field=$.kind field.format=JSON_PATH => {ROW} to claims",
            "c confluent:ExtractTopic$Value => transform t1: the value for the topic is not a string",
            "d confluent:ExtractTopic$Value field=kind => transform t1: the value for the topic is missing, null or empty",
            "d confluent:ExtractTopic$Value field=kind skip.missing.or.null=true => null",
            "c aiven:ExtractTopic$Key field.name=id => {ROW} to 7",
            "c kafka:ExtractField$Value field=kind | aiven:ExtractTopic$Value => claims to claims",
        ],
    );
}

#[test]
fn logical_table_router_extends_the_key_and_renames_schemas() {
    let router = "ByLogicalTableRouter topic.replacement=all-$1 topic.regex=(db).*";
    assert_outcomes(
        router,
        &[
            "t => tombstone to all-db key {id=7,__dbz__physicalTableIdentifier=db.public.outbox}",
            "t key.field.name=n key.field.regex=(..).* key.field.replacement=$1 => tombstone to all-db key {id=7,n=db}",
            "c key.enforce.uniqueness=false | ExtractNewRecordState => {ROW} to all-db",
            "c @3.5 key.enforce.uniqueness=false | ExtractNewRecordState => {ROW,state=NEW} to all-db",
        ],
    );
    assert_eq!(outcome(&format!("{router}other"), "t"), "tombstone");

    for (version, name) in [("1.9", "all_db"), ("2.0", "all-db")] {
        let mut chain = chain(&format!("{router} @{version} | {UNWRAP}"));
        let result = apply(&mut chain, "c").unwrap().unwrap();
        assert!(result.key.schema.unwrap().is_named(&format!("{name}.Key")));
        assert!(
            result
                .value
                .schema
                .unwrap()
                .is_named(&format!("{name}.Value"))
        );
    }
}

#[test]
fn logical_topic_router_has_its_own_key_field_in_every_version() {
    assert_outcomes(
        "ToLogicalTopicRouter topic.replacement=all-$1 topic.regex=(db).*",
        &[
            "t => tombstone to all-db key {id=7,__dbz__sourceIdentifier=db.public.outbox}",
            "c @3.5 key.enforce.uniqueness=false | ExtractNewRecordState => {ROW} to all-db",
        ],
    );
}

#[test]
fn partition_routing_hashes_the_fields_that_a_change_has() {
    let routing = |fields| {
        format!("PartitionRouting partition.topic.num=5 partition.payload.fields={fields}")
    };
    for (operation, fields, expected) in [
        ("c", "after.id", Some(2)),
        ("d", "change.id,change.id,change.missing", Some(4)),
        ("c", "before,missing.id", None),
        ("d", "after.id", None),
        ("d", "after.id,before.id", Some(2)),
        ("t", "change.id", None),
        ("h", "ts_ms", None),
    ] {
        let result = apply(&mut chain(&routing(fields)), operation);
        assert_eq!(result.unwrap().unwrap().partition, expected, "{fields}");
    }

    let result = apply(&mut chain(&routing("source")), "c");
    assert!(matches!(result, Err(TransformError::Rejected(_))));

    let unknown_function = routing("after.id partition.hash.function=murmur3");
    let warnings = file(&unknown_function).warnings().join("\n");
    assert!(warnings.contains("java is used"), "{warnings}");
}

#[test]
fn partition_routing_reads_the_key_from_debezium_3_8() {
    const ROUTING: &str = "PartitionRouting partition.topic.num=5 partition.payload.fields=key.id";
    for (version, expected) in [("3.7", None), ("3.8", Some(2))] {
        let transforms = format!("{ROUTING} @{version}");
        for operation in ["c", "d", "t"] {
            let record = apply(&mut chain(&transforms), operation).unwrap().unwrap();
            assert_eq!(record.partition, expected, "{version} {operation}");
        }

        let warnings = file(&transforms).warnings().join("\n");
        let is_advised = warnings.contains("set outboxd.debezium.version=3.8");
        assert_eq!(is_advised, expected.is_none(), "{warnings}");
    }
}

/// Cleanup relies on the prediction, so it is compared with the records of many chains.
#[test]
fn deletes_predicted_as_dropped_give_no_record_or_error() {
    let transforms = [
        UNWRAP,
        "ExtractNewRecordState mode=drop",
        "PartitionRouting partition.topic.num=5 partition.payload.fields=after.id",
        "ExtractNewRecordState mode=rewrite-with-tombstone",
        "kafka:ExtractField$Value field=after",
        "kafka:ExtractField$Value field=before",
        "kafka:ReplaceField$Value renames=before:after,after:before",
        "kafka:HoistField$Value field=after",
        "kafka:HeaderFrom$Value fields=op headers=op operation=copy",
        "ValueToKey fields=op",
        "aiven:ExtractTopic$Value field.name=op",
    ];
    let lasts = [
        "Filter if-null",
        "Filter unless-null",
        transforms[0],
        transforms[1],
    ];

    for (first, last) in transforms
        .into_iter()
        .flat_map(|first| lasts.map(|last| (first, last)))
    {
        let mut chain = chain(&format!("{first} | {last}"));
        for (operation, has_tombstones) in [("d", false), ("t", true)] {
            if chain.drops_deletes(TOPIC, has_tombstones) {
                assert_eq!(apply(&mut chain, operation), Ok(None), "{first} | {last}");
            }
        }
    }

    for transforms in [
        "ExtractNewRecordState @2.7 add.headers=table route.by.field=kind | ValueToKey fields=id",
        "ExtractNewRecordState | Filter if-null",
        "kafka:ExtractField$Value field=after | Filter if-null",
    ] {
        assert!(chain(transforms).drops_deletes(TOPIC, true), "{transforms}");
    }
}

#[test]
fn records_share_their_derived_schemas() {
    let mut chain =
        chain("ExtractNewRecordState | ValueToKey fields=kind | kafka:HoistField$Value field=row");
    let [first, second] = ["c"; 2].map(|operation| apply(&mut chain, operation).unwrap().unwrap());
    assert!(Arc::ptr_eq(
        &first.key.schema.unwrap(),
        &second.key.schema.unwrap()
    ));
    assert!(Arc::ptr_eq(
        &first.value.schema.unwrap(),
        &second.value.schema.unwrap()
    ));
}

#[test]
fn invalid_or_unsupported_option_is_refused_by_name() {
    for (transform, option) in [
        (
            "ExtractNewRecordState mode=none",
            "delete.tombstone.handling.mode",
        ),
        ("ExtractNewRecordState add.fields=a:b:c", "add.fields"),
        (
            "ExtractNewRecordState drop.fields.header.name=h",
            "drop.fields.header.name",
        ),
        ("kafka:ExtractField field=a", "type"),
        (
            "kafka:ExtractField$Key field=`a field.syntax.version=v2",
            "field",
        ),
        ("ValueToKey fields=a,a", "fields"),
        (
            "PartitionRouting partition.topic.num=2",
            "partition.payload.fields",
        ),
        (
            "PartitionRouting partition.topic.num=0 partition.payload.fields=op",
            "partition.topic.num",
        ),
        ("kafka:ReplaceField$Key renames=a", "renames"),
        ("kafka:HoistField$Key", "field"),
        ("aiven:ExtractTopic$Value field.name=a.b", "field.name"),
        (
            "kafka:HeaderFrom$Key fields=a,b headers=a operation=copy",
            "headers",
        ),
        ("kafka:InsertField$Key", "type"),
        ("kafka:InsertField$Key offset.field=a", "offset.field"),
        ("kafka:InsertField$Key static.field=a", "static.value"),
        (
            "ByLogicalTableRouter topic.regex=a topic.replacement=$1",
            "topic.replacement",
        ),
        (
            "confluent:ExtractTopic$Key field=$..a field.format=JSON_PATH",
            "field",
        ),
    ] {
        let problems = file(transform).problems();
        let key = format!("transforms.t0.{option}");
        assert!(
            problems.len() == 1 && problems[0].contains(&key),
            "{transform}: {problems:?}"
        );
    }
}

#[test]
fn option_that_the_version_ignores_is_reported() {
    for options in ["@2.4 mode=drop", "@3.2 delete.handling.mode=drop"] {
        let warnings = file(&format!("{UNWRAP} {options}")).warnings().join("\n");
        assert!(warnings.contains("does not have this option"), "{warnings}");
    }
}
