//! Has the server evaluate a mapping's mark, defaults and clocks. No statement here reads the table.

use super::conditions::join;
use super::validation::OPERATION;
use super::{ColumnDefault, Inspector, QueueSql};
use crate::model::{Column, MappingOptions, Zone};
use crate::source::poll::{
    ColumnRole, ColumnUse, Evaluated, NewRow, Rehearsal, Requirement, TableMapping,
};
use crate::source::table::RowCondition;
use crate::source::table::survey::ColumnKind;

/// See [`PollSession::rehearse`](crate::source::poll::interface::PollSession::rehearse).
pub(in crate::source) async fn rehearse<D: Inspector>(
    database: &D,
    table: &TableMapping,
) -> Result<Rehearsal, D::Error> {
    let defaults = database.column_defaults(table).await?;
    let mut columns = Vec::new();
    for (index, column) in table.relation().columns.iter().enumerate() {
        let role = table.role_of(index, column);
        columns.push(describe_column(database, table, column, role, &defaults).await?);
    }
    let new_row = examine_new_row(database, table, &columns, &defaults).await?;

    let sql = D::sql(table);
    let scheduled = table.due_condition().map(|due| {
        let is_early = D::DIALECT.is_not_true(&sql.render(&due));
        format!("{} AND {is_early}", sql.deliverable_condition())
    });
    let mut implied_options = vec![
        (MappingOptions::PENDING, sql.pending_condition()),
        (MappingOptions::DELIVERED, sql.delivered_condition()),
    ];
    implied_options.retain(|(option, _)| table.states.predicate(option).is_none());

    Ok(Rehearsal {
        ready: Some(rows(sql.ready_condition())),
        scheduled: scheduled.map(rows),
        ignored: never_pending(table),
        stranded: sql.stranded_condition().map(rows),
        never_due: never_due(&sql, &columns)
            .filter(|_| !is_due_marked(table))
            .map(rows),
        requirements: find_requirements(&sql, &columns),
        new_row,
        columns,
        order: table.keys.order.clone(),
        implied_options,
    })
}

fn rows(condition: String) -> RowCondition {
    RowCondition::any_of(std::iter::once(condition))
}

/// Returns the ignored rows, unless the file lists a part of the pending ones on purpose. `init` does
/// that for failed rows, so that the option suits either answer about them.
fn never_pending(table: &TableMapping) -> Option<RowCondition> {
    let ignored = table.ignored.as_ref()?;
    let pending = table.states.predicate(MappingOptions::PENDING);
    let is_subset = pending.is_some_and(|pending| {
        ignored
            .text()
            .contains(&format!("{} AND NOT (", pending.text()))
    });
    (!is_subset).then(|| ignored.into())
}

fn never_due(sql: &QueueSql<'_>, columns: &[ColumnUse]) -> Option<String> {
    let due = sql.mapping.due.as_ref()?;
    let mut used = columns
        .iter()
        .filter(|column| due.uses_column(&column.name));
    let is_schedule = used.all(|column| column.is_time() && column.role != ColumnRole::Claim);

    let may_become_due = if is_schedule && due.future.is_certain {
        format!("{due} OR {}", due.future.sql)
    } else {
        // It may become true for any reason, unless it compares with NULL.
        format!("{due} OR NOT {due}")
    };
    Some(sql.dialect.is_not_true(&may_become_due))
}

/// Returns whether the mark changes what makes a row due, so that delivered rows do not show it.
fn is_due_marked(table: &TableMapping) -> bool {
    let mark = &table.states.on_delivered;
    table
        .due
        .iter()
        .any(|due| mark.column_used_by(due).is_some())
}

fn mentions(sql: &str, column: &str) -> bool {
    sql.to_lowercase().contains(&column.to_lowercase())
}

/// Returns the terms of the selection on which delivery has no effect, such as a test of the type.
fn find_requirements(sql: &QueueSql<'_>, columns: &[ColumnUse]) -> Vec<Requirement> {
    let mut requirements = Vec::new();
    for (option, predicate) in sql.mapping.predicates() {
        if ![MappingOptions::PENDING, MappingOptions::DUE].contains(&option) {
            continue;
        }

        for term in predicate.immutable_terms() {
            let mut used = columns.iter().filter(|column| mentions(term, &column.name));
            if !used.all(ColumnUse::is_application_data) {
                continue;
            }

            let ignored = sql.mapping.ignored.iter().map(ToString::to_string);
            let accepted = join([format!("({term})")].into_iter().chain(ignored), " OR ");
            requirements.push(Requirement {
                option,
                sql: term.clone(),
                violated: rows(sql.dialect.is_not_true(&accepted)),
            });
        }
    }
    requirements
}

async fn evaluate<D: Inspector>(database: &D, expression: &str) -> Result<Evaluated, D::Error> {
    let query = D::DIALECT.read_only(format!("SELECT {expression}"));
    let rows = database.try_fetch(OPERATION, &query).await?;

    Ok(match rows.unwrap_or_default().concat().pop() {
        Some(Some(text)) => Evaluated::Text(text),
        Some(None) => Evaluated::Null,
        None => Evaluated::Unknown,
    })
}

async fn describe_column<D: Inspector>(
    database: &D,
    table: &TableMapping,
    column: &Column,
    role: ColumnRole,
    defaults: &[(String, ColumnDefault)],
) -> Result<ColumnUse, D::Error> {
    let sql = D::sql(table);
    let name = &column.name;
    let is_state = matches!(role, ColumnRole::Status | ColumnRole::Delivered);

    let default = match defaults.iter().find(|(other, _)| other == name) {
        Some((_, ColumnDefault::Absent(_))) if table.table.is_nullable(column) => Evaluated::Null,
        Some((_, ColumnDefault::Declared(value))) if is_state => evaluate(database, value).await?,
        _ => Evaluated::Unknown,
    };

    let mut mark = None;
    if let Some(assigned) = sql.marked_value(column) {
        let value = evaluate(database, &assigned).await?;
        mark = Some((assigned, value));
    }

    let mut clock_offset = None;
    if let Some(zone) = find_clock(table, name)
        && let Evaluated::Text(offset) = evaluate(database, &D::DIALECT.utc_offset(&zone)).await?
    {
        clock_offset = offset.parse().ok();
    }

    let mut predicates = table.predicates();
    Ok(ColumnUse {
        name: name.clone(),
        quoted: D::DIALECT.quote(name),
        kind: ColumnKind::of(column.type_oid),
        role,
        is_tested: predicates.any(|(_, predicate)| predicate.uses_column(name))
            || table.lease_column.as_ref() == Some(name)
            || table.mark_column_name() == Some(name.as_str()),
        default,
        mark,
        now: D::DIALECT.now(sql.zone_of(name)),
        has_boolean_literals: D::DIALECT.true_value() == "true",
        clock_offset,
    })
}

/// Returns the zone of the clock with which the selection compares a time that stores no zone.
fn find_clock(table: &TableMapping, column: &str) -> Option<Zone> {
    let assumed = &table.zone_of(column)?.zone;
    if table.due.is_none() && table.lease_column.as_deref() == Some(column) {
        return Some(assumed.clone());
    }

    let mut terms = Vec::from_iter(table.predicates().map(|(_, predicate)| predicate.text()));
    for operator in [" AND ", " and ", " OR ", " or "] {
        terms = Vec::from_iter(terms.into_iter().flat_map(|term| term.split(operator)));
    }
    terms.retain(|term| mentions(term, column));

    // The column's own name may mention UTC.
    let zone_of = |term: &str| Zone::of_expression(&term.replace(column, ""));
    terms.into_iter().find_map(zone_of)
}

/// Evaluates the selection on a row that has only its defaults.
async fn examine_new_row<D: Inspector>(
    database: &D,
    table: &TableMapping,
    columns: &[ColumnUse],
    defaults: &[(String, ColumnDefault)],
) -> Result<NewRow, D::Error> {
    let mut values = Vec::new();
    for (name, default) in defaults {
        let mut predicates = table.all_predicates();
        let is_used = predicates.any(|(_, predicate)| predicate.uses_column(name));
        if let ColumnDefault::Absent(value) | ColumnDefault::Declared(value) = default
            && is_used
        {
            values.push(format!("{value} AS {}", D::DIALECT.quote(name)));
        }
    }
    if values.is_empty() || !table.has_sql_states() {
        return Ok(NewRow::Accounted);
    }

    let sql = D::sql(table);
    let ignored = table.ignored.as_ref().map(ToString::to_string);
    let never_due = never_due(&sql, columns).filter(|_| is_due_marked(table));
    let [ignored, never_due] = [ignored, never_due].map(|sql| sql.unwrap_or("1 = 0".to_owned()));
    let pending = sql.deliverable_condition();
    let state = format!(
        "CASE WHEN {never_due} THEN 'unknown' WHEN ({pending}) OR {ignored} THEN 'accounted' \
         WHEN NOT ({pending}) THEN 'other' END FROM (SELECT {}) AS {}",
        values.join(", "),
        D::DIALECT.quote(&table.name().name)
    );

    // A flag or a time has only one state besides the mark, but a status can have any.
    let has_open_status = columns.iter().any(|column| {
        column.is_tested
            && column.role == ColumnRole::Status
            && column.kind != ColumnKind::Boolean
            && !matches!(column.default, Evaluated::Text(_))
    });
    Ok(match evaluate(database, &state).await? {
        Evaluated::Text(state) if state == "other" => NewRow::NotPending,
        _ if has_open_status => NewRow::Unknown,
        Evaluated::Text(state) if state == "accounted" => NewRow::Accounted,
        Evaluated::Null => NewRow::Accounted,
        _ => NewRow::Unknown,
    })
}
