//! Tests of how a mapping is resolved and checked.

use std::time::Duration;

use super::{ColumnProperties, EventColumns, TableMapping};
use crate::model::finding::Severity;
use crate::model::{
    Assignment, Column, ColumnFacts, ColumnType, DatabaseKind, MappingOptions, Predicate, Relation,
    RelationId, StateOptions, TableName, TypeOid,
};
use crate::source::poll::findings::{mapping_findings, unmappable_table};
use crate::source::poll::{Instances, Keep, OnRefusal, Polling, QueueColumns, QueueOptions};
use crate::source::table::Table;

/// Parses `name type [key|null|assigned], ...`. The columns marked `key` form the only unique key. The
/// server numbers the integers in it, unless they are `assigned`.
pub(in crate::source::poll) fn parse_table(definition: &str) -> (Table, ColumnProperties) {
    let (mut columns, mut facts, mut key) = (Vec::new(), Vec::new(), Vec::new());
    let mut sequences = Vec::new();
    for column in definition.split(", ") {
        let words: Vec<&str> = column.split(' ').collect();
        let type_oid = match words[1] {
            "int" => TypeOid::INT8,
            "uuid" => TypeOid::UUID,
            "time" => TypeOid::TIMESTAMPTZ,
            "local" => TypeOid::TIMESTAMP,
            "date" => TypeOid::DATE,
            "json" => TypeOid::JSONB,
            "bool" => TypeOid::BOOL,
            "varchar" => TypeOid::VARCHAR,
            _ => TypeOid::TEXT,
        };
        let (name, is_key) = (words[0].to_owned(), words.contains(&"key"));
        key.extend(is_key.then(|| name.clone()));
        if is_key && type_oid == TypeOid::INT8 && !words.contains(&"assigned") {
            sequences.push(name.clone());
        }
        let column_facts = ColumnFacts {
            column_type: ColumnType::from_oid(type_oid, -1),
            not_null: !words.contains(&"null"),
            in_primary_key: is_key,
            constant_default: None,
        };
        facts.push((name.clone(), column_facts));
        columns.push(Column {
            name,
            type_oid,
            type_modifier: -1,
            is_key,
        });
    }
    let name = TableName {
        schema: "public".to_owned(),
        name: "outbox".to_owned(),
    };
    let table = Table {
        relation: Relation {
            id: RelationId(1),
            table: name,
            columns,
        },
        facts: facts.into_iter().collect(),
        is_partitioned: false,
    };
    let properties = ColumnProperties {
        unique_keys: Vec::from_iter((!key.is_empty()).then_some(key)),
        sequences,
        ..ColumnProperties::default()
    };
    (table, properties)
}

/// Parses `outboxd.poll.*` settings, given without that prefix.
pub(in crate::source) fn parse_settings(
    settings: &[&str],
    database: DatabaseKind,
) -> (Polling, MappingOptions) {
    let get = |option: &str| {
        let mut settings = settings.iter().filter_map(|it| it.split_once('='));
        settings.find_map(|(key, value)| (key == option && !value.is_empty()).then_some(value))
    };
    let names = |option| {
        get(option)
            .iter()
            .flat_map(|it| it.split(", "))
            .map(Into::into)
            .collect()
    };
    let predicate = |option| get(option).map(|it| Predicate::parse(it, database).unwrap());
    let assignments = |option| {
        get(option).map_or(Vec::new(), |it| {
            Assignment::parse_list(it, database).unwrap()
        })
    };
    let polling = Polling {
        instances: Instances::Single,
        shortest_pause: Duration::ZERO,
        longest_pause: Duration::ZERO,
        on_refusal: get("refused").map_or(OnRefusal::Hold, |_| OnRefusal::Skip),
        queue: QueueOptions {
            keep: match get("keep.days") {
                None => Keep::Forever,
                Some("0") => Keep::NotAtAll,
                Some(days) => Keep::Days(days.parse().unwrap()),
            },
            max_attempts: 10,
            columns: QueueColumns {
                processed: get("column.processed").map(Into::into),
                order: get("column.order").map(Into::into),
                created: get("column.created").map(Into::into),
                attempts: get("column.attempts").map(Into::into),
                error: get("column.error").map(Into::into),
            },
        },
    };
    let options = MappingOptions {
        identity: names("identity"),
        order_by: names("order.by"),
        locks_rows: settings.contains(&"instances=any"),
        due: predicate("due"),
        ignored: predicate("ignored"),
        states: predicate("pending").map(|pending| StateOptions {
            pending,
            dead: predicate("dead"),
            delivered: predicate("delivered"),
            on_delivered: assignments("on.delivered"),
            on_failure: assignments("on.failure"),
            on_dead: assignments("on.dead"),
            on_retry: assignments("on.retry"),
        }),
        ..MappingOptions::default()
    };
    (polling, options)
}

fn resolve(definition: &str, settings: &[&str]) -> Result<(TableMapping, Polling), String> {
    let ((polling, options), (table, properties)) = (
        parse_settings(settings, DatabaseKind::Postgres),
        parse_table(definition),
    );
    match TableMapping::resolve(&table, &properties, "key", &polling.queue, &options) {
        Ok(mapping) => Ok((mapping, polling)),
        Err(problems) => Err(unmappable_table(&table, &problems[0], |_| None).to_string()),
    }
}

/// Maps a table with these `outboxd.poll.*` settings.
pub(in crate::source) fn map_table(
    definition: &str,
    settings: &[&str],
) -> Result<TableMapping, String> {
    resolve(definition, settings).map(|(mapping, _)| mapping)
}

/// Maps a table with a mark and one further column, which may have a default.
pub(in crate::source) fn guarded(
    column: &str,
    default: Option<&str>,
    settings: &[&str],
) -> TableMapping {
    let definition = format!("id int key, processed_at time null, {column}");
    let mut table = map_table(&definition, settings).unwrap();
    if let Some(default) = default {
        let name = table.column_name(2).to_owned();
        table.guards.with_default.push(name.clone());
        let defaults = &mut table.table.facts.default_values;
        defaults.insert(name, default.to_owned());
    }
    table.set_event_columns(EventColumns {
        id: "id".to_owned(),
        ..EventColumns::default()
    });
    table
}

/// Returns the severity of the finding that contains `text`.
fn severity_of(text: &str, definition: &str, settings: &[&str]) -> Option<Severity> {
    let (mapping, polling) = resolve(definition, settings).unwrap();
    let mut findings = mapping_findings(&mapping, &polling).into_iter();
    findings.find_map(|it| it.what.contains(text).then_some(it.severity))
}

const BY_STATUS: [&str; 2] = ["pending=status = 'NEW'", "on.delivered=status = 'SENT'"];

#[test]
fn order_is_the_sequence_else_the_creation_time() {
    for (definition, setting, expected) in [
        ("id int key, created_at time", "due=", ("id", true)),
        ("id int key, at time", "due=at < now()", ("id", false)),
        (
            "id uuid key, created_at time",
            "due=",
            ("created_at id", false),
        ),
        (
            "id int key, created_at time key",
            "due=",
            ("id created_at", false),
        ),
        (
            "id int key assigned, created_at time",
            "due=",
            ("created_at id", false),
        ),
        (
            "id int key assigned, inserted time",
            "due=",
            ("inserted id", false),
        ),
        (
            "id int key assigned, created_at time",
            "column.order=id",
            ("id", true),
        ),
        ("id int key assigned, created_on date", "due=", ("id", true)),
        (
            "position int key assigned, created_at time",
            "due=",
            ("position", true),
        ),
        (
            "code uuid key, id int, created_at time",
            "due=",
            ("created_at id code", false),
        ),
        (
            "id uuid key, created_on date",
            "due=",
            ("created_on id", false),
        ),
        ("id text key, invoice_date date", "due=", ("id", false)),
        (
            "id int key assigned, created_at time",
            "instances=any",
            ("id", true),
        ),
        (
            "id int key assigned null, created_at time",
            "due=",
            ("created_at id", false),
        ),
        ("id int key, At time", "order.by=At", ("At id", false)),
        ("id int key, at time", "order.by=id, at", ("id", true)),
    ] {
        let table = map_table(definition, &["keep.days=0", setting]).unwrap();
        let order = table.order_columns().join(" ");
        assert_eq!((order.as_str(), table.keys.is_numbered), expected);
    }
}

#[test]
fn order_of_writing_replaces_ids_that_no_sequence_numbers() {
    for (definition, sequence, setting, expected) in [
        ("id int key, created_at time", "id", "", "id"),
        ("id int key, created_at time", "", "", "created_at written"),
        ("id int key, inserted time", "", "", "inserted written"),
        ("id int key, created_at time", "", "column.order=id", "id"),
        ("id int key, at time", "id", "order.by=at", "at id"),
        ("id int key", "", "", "id"),
        ("position int key, created_at time", "", "", "position"),
        ("id uuid key, created_at time, n int", "n", "", "n id"),
        ("id uuid key, at time", "", "order.by=at, id", "at id"),
        ("id uuid key", "", "", "written"),
        ("id text key", "", "", "id"),
    ] {
        let (table, mut properties) = parse_table(definition);
        properties.has_write_order = true;
        properties.sequences = Vec::from_iter(sequence.split_whitespace().map(str::to_owned));
        let (polling, options) = parse_settings(&["keep.days=0", setting], DatabaseKind::Postgres);

        let mapping = TableMapping::resolve(&table, &properties, "id", &polling.queue, &options);
        let order = mapping.unwrap().selection_order().join(" ");
        assert_eq!(order.replace('\0', ""), expected, "{definition}");
    }
}

#[test]
fn unusable_settings_are_refused_with_their_cause() {
    let table = "id uuid key, n int, status text";
    for (settings, expected) in [
        (&["keep.days=0", "identity=n"][..], "No unique index"),
        (
            &["keep.days=0", "order.by=N"],
            "Column 'N' (specified by outboxd.poll.order.by) does not exist",
        ),
        (&["column.processed=status"], "has a type that"),
        (
            &[],
            "has state columns that outboxd cannot interpret by name: status",
        ),
        (&[BY_STATUS[0], "on.delivered=state = 1"], "Column 'state'"),
    ] {
        let error = map_table(table, settings).unwrap_err();
        assert!(error.contains(expected), "{settings:?}: {error}");
    }
}

#[test]
fn mark_found_by_name_has_a_warning_beside_other_state_columns() {
    let severity = |columns: &str, settings| {
        let definition = format!("id int key, processed_at time null, {columns}");
        severity_of("does not use", &definition, settings)
    };
    for column in [
        "status text",
        "IsSent bool",
        "available_at time",
        "abandonedat time null",
    ] {
        assert_eq!(severity(column, &[]), Some(Severity::Warning), "{column}");
        let named = &["column.processed=processed_at"];
        assert_eq!(severity(column, named), Some(Severity::Warning), "{column}");
    }
    for column in [
        "order_status text",
        "last_failed_at time null",
        "locked_until time null",
        "sent_at time",
        "delete_after time",
        "valid_until time",
        "state json",
    ] {
        assert_eq!(severity(column, &[]), None, "{column}");
    }
    assert_eq!(
        severity("available_at time", &["due=available_at < now()"]),
        None
    );
    let deleting = severity_of("does not use", "id int key, status text", &["keep.days=0"]);
    assert_eq!(deleting, Some(Severity::Warning));
}

#[test]
fn dead_rows_must_be_distinguishable_from_abandoned_ones() {
    let severity = |settings: &[&str]| {
        let table = "id int key, status text, error text null";
        severity_of("abandoned", table, &[&BY_STATUS, settings].concat())
    };
    let on_dead = "on.dead=status = 'FAILED', error = :error";
    assert_eq!(severity(&[]), Some(Severity::Ok));
    assert_eq!(severity(&[on_dead]), Some(Severity::Warning));
    assert_eq!(
        severity(&[on_dead, "dead=status = 'FAILED'"]),
        Some(Severity::Warning)
    );
    assert_eq!(
        severity(&[on_dead, "dead=error LIKE 'outboxd gave up%'"]),
        None
    );
}

#[test]
fn failure_may_not_reschedule_a_row_that_holds_its_key() {
    let settings = [&BY_STATUS[..], &["due=at < now()", "on.failure=at = now()"]].concat();
    let table = "id int key, status text, at time";
    assert_eq!(
        severity_of("overtake", table, &settings),
        Some(Severity::Error)
    );
    let skipping = [&settings[..], &["refused=skip"]].concat();
    assert_eq!(severity_of("overtake", table, &skipping), None);
}

#[test]
fn table_without_a_recorded_order_is_reported() {
    let severity = |definition| severity_of("records no order", definition, &["keep.days=0"]);
    assert_eq!(severity("id uuid key, key text"), Some(Severity::Warning));
    assert_eq!(
        severity("id uuid key, key text, created_at time"),
        Some(Severity::Unknown)
    );
    assert_eq!(severity("id int key, key text"), None);
}

#[test]
fn column_that_is_sent_is_not_taken_for_a_state() {
    let mut table = map_table("id int key, sent bool, state text", &[]).unwrap();
    assert_eq!(table.unmapped_state_columns(), ["state"]);
    table.events.used.push(2);
    assert!(table.unmapped_state_columns().is_empty());
}
