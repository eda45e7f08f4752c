//! The cases that the recordings do not have.

use super::*;
use crate::convert::{Converter, Kind, Modes};
use crate::model::{
    Column, ColumnFacts, ColumnType, DebeziumVersion, NameFilter, PatternList, RelationId, Row,
    TableName, TypeOid, Value,
};
use crate::translate::position::SnapshotMarker;

const ID: RelationId = RelationId(1);

/// Returns a table with the primary key `id`, and the required column `value` of the given type.
fn describe(value_type: ColumnType) -> (Relation, TableFacts) {
    let id_type = ColumnType::from_oid(TypeOid::TEXT, -1);
    let mut columns = Vec::new();
    let mut facts = TableFacts::default();
    for (name, column_type) in [("id", id_type), ("value", value_type)] {
        columns.push(Column {
            name: name.to_owned(),
            // The type is then taken from the catalog.
            type_oid: TypeOid(20_000),
            type_modifier: -1,
            is_key: name == "id",
        });
        let column = ColumnFacts {
            column_type,
            not_null: true,
            in_primary_key: name == "id",
            constant_default: None,
        };
        facts.insert(name.to_owned(), column);
    }

    let relation = Relation {
        id: ID,
        table: TableName {
            schema: "public".to_owned(),
            name: "outbox".to_owned(),
        },
        columns,
    };
    (relation, facts)
}

fn built_in(oid: TypeOid) -> (Relation, TableFacts) {
    describe(ColumnType::from_oid(oid, -1))
}

fn build(
    (relation, facts): &(Relation, TableFacts),
    configure: impl FnOnce(&mut ChangeOptions),
) -> Result<ChangeTable, String> {
    let mut options = ChangeOptions::default();
    configure(&mut options);
    let converters = convert::Options {
        key: Converter::String,
        value: Converter::String,
        header: Converter::String,
        modes: Modes::default(),
    };
    let table = ChangeTable::new(relation, facts, &options, &converters, "app");
    table.map_err(|problem| problem.to_string())
}

fn row(values: [&str; 2]) -> Row<'_> {
    Row::new(values.map(|text| match text {
        "unchanged" => Value::Unchanged,
        "null" => Value::Null,
        text => Value::Text(text.as_bytes()),
    }))
}

fn text(part: &Part) -> String {
    let mut out = Vec::new();
    let result = Converter::String.write(part.schema.as_deref(), &part.data, &mut out);
    result.unwrap();
    String::from_utf8(out).unwrap()
}

/// Returns the key and the rows of each of a change's records.
fn records(table: &ChangeTable, mut change: EventRow<'_>) -> Vec<String> {
    use ChangePart::{Delete, NewRow, Tombstone};
    let mut records = Vec::new();
    for part in [Delete, Tombstone, NewRow] {
        change.part = part;
        if table.has_record(&change) {
            let record = table.record(&change, Position::outside_wal()).unwrap();
            let value = text(&record.value).replacen("Struct{", " ", 1);
            let rows = value.split(",source=").next().unwrap();
            records.push((text(&record.key) + rows).replace("Struct", ""));
        }
    }
    records
}

fn update<'r>(old: [&'r str; 2], new: [&'r str; 2]) -> EventRow<'r> {
    EventRow::updated(ID, Some(row(old)), row(new))
}

fn exclude_value(options: &mut ChangeOptions) {
    options.columns = NameFilter::Exclude(PatternList::new("public.outbox.value").unwrap());
}

#[test]
fn type_that_only_debezium_sends_is_refused_until_its_column_is_excluded() {
    for (name, includes_unknown_types, named) in [
        ("geometry", false, "type geometry"),
        ("vector", false, "type vector"),
        ("cube", true, "include.unknown.datatypes"),
    ] {
        let table = describe(ColumnType::Extension { name: name.into() });
        let configure = |options: &mut ChangeOptions| {
            options.includes_unknown_types = includes_unknown_types;
        };
        let error = build(&table, configure).err().unwrap();
        assert!(error.starts_with("column value") && error.contains(named));

        let table = build(&table, |options| {
            configure(options);
            exclude_value(options);
        });
        let insert = EventRow::inserted(ID, row(["1", "x"]));
        assert_eq!(records(&table.unwrap(), insert), ["{id=1} after={id=1}"]);
    }
}

#[test]
fn null_among_enums_is_rejected_until_its_column_is_excluded() {
    let labels = vec!["a".to_owned()];
    let described = describe(ColumnType::Array(ColumnType::Enum { labels }.into()));
    let insert = EventRow::inserted(ID, row(["1", "{a,NULL}"]));

    let table = build(&described, |_| {}).unwrap();
    let result = table.record(&insert, Position::outside_wal());
    assert!(format!("{result:?}").contains("column value contains a NULL"));

    let table = build(&described, exclude_value).unwrap();
    assert_eq!(records(&table, insert), ["{id=1} after={id=1}"]);
}

#[test]
fn columns_that_get_one_name_are_refused() {
    let mut table = built_in(TypeOid::TEXT);
    table.0.columns[0].name = "a-b".to_owned();
    table.0.columns[1].name = "a b".to_owned();

    let result = build(&table, |options| {
        options.adjustments.columns = convert::FieldNames::Avro;
    });
    assert!(result.err().unwrap().contains("the name a_b"));
}

#[test]
fn excluded_column_is_reported_only_if_it_is_in_the_key() {
    let (relation, mut facts) = built_in(TypeOid::TEXT);
    let mut options = ChangeOptions::default();
    exclude_value(&mut options);
    assert_eq!(excluded_key_column(&relation, &facts, &options), None);

    facts.primary_key.push("value".to_owned());
    let column = excluded_key_column(&relation, &facts, &options);
    assert_eq!(column.as_deref(), Some("value"));
}

#[test]
fn unchanged_out_of_line_key_is_no_key_change() {
    let table = build(&built_in(TypeOid::TEXT), |_| {}).unwrap();
    assert_eq!(
        records(&table, update(["1", "null"], ["unchanged"; 2])),
        ["{id=1} before={id=1,value=},after={id=1,value=__debezium_unavailable_value}"]
    );
}

#[test]
fn key_survives_a_later_drop_of_the_table_or_rename_of_its_column() {
    let (relation, mut renamed) = built_in(TypeOid::TEXT);
    renamed.primary_key = vec!["event_id".to_owned()];

    for facts in [renamed, TableFacts::default()] {
        let table = build(&(relation.clone(), facts), exclude_value).unwrap();
        let insert = EventRow::inserted(ID, row(["1", "x"]));
        assert_eq!(records(&table, insert), ["{id=1} after={id=1}"]);
    }
}

#[test]
fn update_of_no_captured_column_is_skipped_only_if_the_log_shows_that() {
    let table = build(&built_in(TypeOid::TEXT), |options| {
        options.skips_unchanged = true;
        exclude_value(options);
    });
    let table = table.unwrap();

    for (change, count) in [
        (update(["1", "a"], ["1", "b"]), 0),
        (update(["1", "a"], ["2", "a"]), 3),
        (EventRow::updated(ID, None, row(["1", "b"])), 1),
    ] {
        assert_eq!(records(&table, change).len(), count);
    }
}

#[test]
fn older_versions_have_their_own_fields_markers_and_times() {
    for ((major, minor), last_fields, marker, time) in [
        ((1, 9), "op ts_ms transaction", "=true,", ":07.5Z"),
        ((2, 0), "op ts_ms transaction", "=first,", ":07.5Z"),
        ((2, 6), "ts_us ts_ns transaction", "=first,", ":07.500000Z"),
    ] {
        let table = build(&built_in(TypeOid::TIMESTAMPTZ), |options| {
            options.version = DebeziumVersion::new(major, minor);
        });
        let position = Position {
            snapshot: Some(SnapshotMarker::First),
            ..Position::outside_wal()
        };
        let read = EventRow::inserted(ID, row(["1", "2026-03-04 05:06:07.5+00"]));
        let value = table.unwrap().record(&read, position).unwrap().value;

        let Kind::Struct(fields) = &value.schema.as_ref().unwrap().kind else {
            panic!("the envelope is not a struct");
        };
        let names: Vec<&str> = fields.iter().map(|field| &*field.name).collect();
        assert!(names.join(" ").ends_with(last_fields), "{names:?}");
        let value = text(&value);
        assert!(value.contains(marker) && value.contains(time), "{value}");
    }
}

/// Returns the text of a message's value with `StringConverter`, and the version of its schema.
fn message_text(version: DebeziumVersion) -> (String, Option<i32>) {
    let options = ChangeOptions {
        version,
        ..ChangeOptions::default()
    };
    let converters = convert::Options {
        key: Converter::String,
        value: Converter::String,
        header: Converter::String,
        modes: Modes::default(),
    };
    let format = MessageFormat::new("app", &options, &converters);
    let record = format.record("audit", b"one", Position::outside_wal(), None);

    let schema = record.value.schema.unwrap();
    let bytes = converters.value.bytes(&schema, &record.value.data);
    (
        String::from_utf8(bytes.unwrap().unwrap()).unwrap(),
        schema.version,
    )
}

#[test]
fn message_content_is_never_a_placeholder_in_any_version() {
    for (major, minor, expected_version) in [(1, 9, None), (2, 7, Some(1)), (3, 0, Some(1))] {
        let (text, version) = message_text(DebeziumVersion::new(major, minor));

        assert!(
            text.ends_with("message=Struct{prefix=audit,content=b25l}}"),
            "{text}"
        );
        assert_eq!(version, expected_version);
    }
}
