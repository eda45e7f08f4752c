//! Resolves the options that describe the rows of a polled SQL table.

use super::ConfigReader;
use crate::config::{Instances, Polling};
use crate::model::{
    Assignment, DatabaseKind, MappingOptions, Predicate, StateOptions, TableName, ValueKind,
    ZoneSetting,
};
use crate::source::poll::Keep;

/// Resolves the mapping. Invalid options are reported and left out.
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    database: DatabaseKind,
    polling: Option<&Polling>,
) -> MappingOptions {
    let Some(polling) = polling else {
        return MappingOptions {
            time_zone: time_zone(reader, database),
            ..MappingOptions::default()
        };
    };
    let order_by = column_list(reader, MappingOptions::ORDER_BY);
    if !order_by.is_empty() && polling.queue.columns.order.is_some() {
        let message = "outboxd.poll.column.order also sets the order";
        reader.problem(MappingOptions::ORDER_BY, message, "remove one of the two");
    }
    MappingOptions {
        identity: column_list(reader, MappingOptions::IDENTITY),
        order_by,
        due: predicate(reader, MappingOptions::DUE, database),
        ignored: predicate(reader, MappingOptions::IGNORED, database),
        states: states(reader, database, polling.queue.keep),
        locks_rows: polling.instances == Instances::Any,
        lease_table: lease_table(reader).filter(|_| polling.instances != Instances::Any),
        time_zone: time_zone(reader, database),
        ..MappingOptions::default()
    }
}

/// Resolves the filter of the initial snapshot, for a source that has one.
pub(super) fn snapshot_filter(
    reader: &mut ConfigReader<'_>,
    database: DatabaseKind,
) -> Option<Predicate> {
    let key = MappingOptions::SNAPSHOT_FILTER;
    reader
        .is_applicable(key)
        .then(|| predicate(reader, key, database))
        .flatten()
}

fn lease_table(reader: &mut ConfigReader<'_>) -> Option<TableName> {
    let key = MappingOptions::LEASE_TABLE;
    if !reader.is_applicable(key) {
        return None;
    }
    table_name(reader, key, MappingOptions::SUGGESTED_LEASE_TABLE)
}

/// Resolves an option of the form `schema.table`.
pub(super) fn table_name(
    reader: &mut ConfigReader<'_>,
    key: &'static str,
    example: &str,
) -> Option<TableName> {
    let fix = format!("specify a schema-qualified name, such as {example}");
    reader.parse_with(key, &fix, |text| {
        let parts = text.split_once('.');
        let parts = parts.filter(|(schema, name)| !schema.is_empty() && !name.is_empty());
        let (schema, name) = parts.ok_or("the name is not schema-qualified")?;
        Ok::<_, &str>(TableName {
            schema: schema.to_owned(),
            name: name.to_owned(),
        })
    })
}

fn states(
    reader: &mut ConfigReader<'_>,
    database: DatabaseKind,
    keep: Keep,
) -> Option<StateOptions> {
    const PENDING: &str = MappingOptions::PENDING;
    const ON_DELIVERED: &str = MappingOptions::ON_DELIVERED;
    if reader.text(PENDING).is_none() && reader.has_no_error(PENDING) {
        for key in [
            MappingOptions::DEAD,
            MappingOptions::DELIVERED,
            ON_DELIVERED,
            MappingOptions::ON_FAILURE,
            MappingOptions::ON_DEAD,
            MappingOptions::ON_RETRY,
        ] {
            if reader.text(key).is_some() {
                let fix = format!("set {PENDING} to the condition for rows that must be sent");
                reader.problem(key, format!("this option requires {PENDING}"), fix);
            }
        }
        return None;
    }
    let has_mark = reader.text(ON_DELIVERED).is_some() || !reader.has_no_error(ON_DELIVERED);
    if !has_mark && keep != Keep::NotAtAll {
        let fix = format!(
            "set {ON_DELIVERED} to assignments such as status = 'SENT', or set outboxd.poll.keep.days=0 to delete \
             delivered rows"
        );
        reader.problem(PENDING, "nothing marks a row as delivered", fix);
    }
    let pending = predicate(reader, PENDING, database);
    let dead = predicate(reader, MappingOptions::DEAD, database);
    let delivered = predicate(reader, MappingOptions::DELIVERED, database);
    let mut assignments = |key, allows_error: bool| {
        let fix =
            "specify the assignments of an UPDATE statement, such as status = 'SENT', attempts = 0";
        let parse = |sql| {
            let list = Assignment::parse_list(sql, database)?;
            match !allows_error && list.iter().any(|it| it.kind == ValueKind::Error) {
                true => Err(":error is available only after a rejection"),
                false => Ok(list),
            }
        };
        reader.parse_with(key, fix, parse).unwrap_or_default()
    };
    Some(StateOptions {
        on_delivered: assignments(ON_DELIVERED, false),
        on_failure: assignments(MappingOptions::ON_FAILURE, true),
        on_dead: assignments(MappingOptions::ON_DEAD, true),
        on_retry: assignments(MappingOptions::ON_RETRY, false),
        pending: pending?,
        dead,
        delivered,
    })
}

fn time_zone(reader: &mut ConfigReader<'_>, database: DatabaseKind) -> ZoneSetting {
    let fix =
        "specify UTC, database or a name such as Asia/Tokyo, or entries such as created_at=UTC";
    let parse = |text| ZoneSetting::parse(text, database);
    reader
        .parse_with(ZoneSetting::OPTION, fix, parse)
        .unwrap_or_default()
}

fn predicate(
    reader: &mut ConfigReader<'_>,
    key: &str,
    database: DatabaseKind,
) -> Option<Predicate> {
    let fix = "specify the condition of a WHERE clause, such as status = 'NEW'";
    reader.parse_with(key, fix, |sql| Predicate::parse(sql, database))
}

/// Parses comma-separated column names, which may be quoted as in SQL.
pub(super) fn column_list(reader: &ConfigReader<'_>, key: &str) -> Vec<String> {
    let names = reader.text(key).unwrap_or_default().split(',');
    let names = names.map(|name| name.trim().trim_matches(['"', '`', '[', ']']));
    let names = names.filter(|name| !name.is_empty());
    names.map(str::to_owned).collect()
}
