//! Has the server evaluate a mapping's mark, defaults and clocks. No statement here reads the table.

use super::conditions::join;
use super::validation::OPERATION;
use super::{ColumnDefault, Inspector, QueueSql};
use crate::model::{Column, MappingOptions, Predicate, Zone};
use crate::source::poll::{
    ColumnRole, ColumnUse, Evaluated, NewRow, Rehearsal, Requirement, TableMapping, TimeFault,
    TimeTest,
};
use crate::source::table::RowCondition;
use crate::source::table::survey::ColumnKind;

/// The minutes between now and the invented times on which the selection is tested.
const NEAR: i32 = 25;
const FAR: i32 = 400 * 24 * 60;

/// The value of a condition, from the least to the most permissive.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Truth {
    False,
    Null,
    True,
}

/// See [`PollSession::rehearse`](crate::source::poll::interface::PollSession::rehearse).
pub(in crate::source) async fn rehearse<D: Inspector>(
    database: &D,
    table: &TableMapping,
) -> Result<Rehearsal, D::Error> {
    let defaults = database.column_defaults(table).await?;
    let mut columns = Vec::new();
    for (index, column) in table.relation().columns.iter().enumerate() {
        columns.push(describe_column(database, table, index, column, &defaults).await?);
    }
    let new_row = examine_new_row(database, table, &columns, &defaults).await?;
    let time_tests = test_times(database, table, &columns, &defaults).await?;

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
        ignored: table.ignored.as_ref().map(Into::into),
        stranded: sql.stranded_condition().map(rows),
        never_due: never_due(&sql, &columns)
            .filter(|_| !is_due_marked(table))
            .map(rows),
        requirements: find_requirements(&sql, &columns),
        time_tests,
        new_row,
        columns,
        untested_schedules: Vec::new(),
        order: table.keys.order.clone(),
        has_write_order: table.keys.write_order_after.is_some_and(|count| count > 0),
        implied_options,
    })
}

fn rows(condition: String) -> RowCondition {
    RowCondition::any_of(std::iter::once(condition))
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

/// Returns the options that decide whether a row is sent.
fn selection(table: &TableMapping) -> Vec<(&'static str, &Predicate)> {
    let mut predicates = Vec::from_iter(table.predicates());
    predicates
        .retain(|(option, _)| [MappingOptions::PENDING, MappingOptions::DUE].contains(option));
    predicates
}

/// Returns the terms of the selection on which delivery has no effect, such as a test of the type.
fn find_requirements(sql: &QueueSql<'_>, columns: &[ColumnUse]) -> Vec<Requirement> {
    let mut requirements = Vec::new();
    for (option, predicate) in selection(sql.mapping) {
        for term in &predicate.row_terms {
            // A comparison with the clock may have had another result when the row was sent.
            let is_immutable = predicate.immutable_terms().contains(term);
            let is_stable = |column: &ColumnUse| {
                column.is_application_data() && (is_immutable || !column.is_time())
            };
            let used = columns.iter().filter(|column| mentions(term, &column.name));
            if !used.clone().all(is_stable) {
                continue;
            }

            // A list of ignored states does not show that a type is left out on purpose.
            let is_related =
                |ignored: &&Predicate| used.clone().any(|column| ignored.uses_column(&column.name));
            let ignored = sql
                .mapping
                .ignored
                .iter()
                .filter(is_related)
                .map(ToString::to_string);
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
    index: usize,
    column: &Column,
    defaults: &[(String, ColumnDefault)],
) -> Result<ColumnUse, D::Error> {
    let sql = D::sql(table);
    let name = &column.name;
    let role = table.role_of(index, column);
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
        is_of_event: table.is_of_event(index),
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

/// Tests the selection on invented times, because a healthy table rarely has a row that is postponed
/// or has waited for long.
async fn test_times<D: Inspector>(
    database: &D,
    table: &TableMapping,
    columns: &[ColumnUse],
    defaults: &[(String, ColumnDefault)],
) -> Result<Vec<TimeTest>, D::Error> {
    let mut tests = Vec::new();
    for (option, predicate) in selection(table) {
        let mut used = Vec::from_iter(columns);
        used.retain(|column| predicate.uses_column(&column.name));
        let is_due = option == MappingOptions::DUE;
        let is_schedule = is_due && used.iter().all(|column| column.role == ColumnRole::DueTime);
        used.retain(|column| column.is_time());

        for column in used {
            let name = &column.name;
            let may_expire = table
                .ignored
                .iter()
                .any(|ignored| ignored.uses_column(name));
            let results = evaluate_at_times(database, table, predicate, column, defaults).await?;

            let fault = if let [unset, long_ago, recently, soon, much_later] = results[..] {
                let waits_for_null = is_due && long_ago == Truth::False && unset > long_ago;
                let is_shifted = long_ago > much_later && recently == soon;
                let never_waits = is_schedule && much_later == Truth::True;

                if !may_expire && (long_ago < much_later.max(recently) || waits_for_null) {
                    TimeFault::Expires
                } else if column.role == ColumnRole::DueTime && (is_shifted || never_waits) {
                    TimeFault::Mistimed
                } else {
                    continue;
                }
            } else {
                TimeFault::Unknown
            };
            tests.push(TimeTest {
                option,
                column: name.clone(),
                fault,
            });
        }
    }
    Ok(tests)
}

/// Evaluates a condition with NULL in a column, and then with four ascending times. The other columns
/// are NULL, so that a test of the status neither selects nor excludes the row. Stops at an error.
async fn evaluate_at_times<D: Inspector>(
    database: &D,
    table: &TableMapping,
    predicate: &Predicate,
    column: &ColumnUse,
    defaults: &[(String, ColumnDefault)],
) -> Result<Vec<Truth>, D::Error> {
    let now = match find_clock(table, &column.name) {
        Some(zone) => D::DIALECT.now(Some(&zone)),
        None => column.now.clone(),
    };

    let mut results = Vec::new();
    for minutes in [None, Some(-FAR), Some(-NEAR), Some(NEAR), Some(FAR)] {
        let row = invent_row::<D>(table, defaults, |name, default| match minutes {
            Some(minutes) if name == column.name => D::DIALECT.add_minutes(&now, minutes),
            // This is NULL of the column's type.
            _ => format!("CASE WHEN 1 = 0 THEN {default} END"),
        });
        let Some(row) = row else { break };

        let truth =
            format!("CASE WHEN {predicate} THEN 1 WHEN NOT {predicate} THEN 0 END FROM {row}");
        results.push(match evaluate(database, &truth).await? {
            Evaluated::Text(flag) if flag == "1" => Truth::True,
            Evaluated::Text(_) => Truth::False,
            Evaluated::Null => Truth::Null,
            Evaluated::Unknown => break,
        });
    }
    Ok(results)
}

/// Returns a derived table with one row of the columns that the options test, if there are any.
/// `value_of` is given the name and the default of each.
fn invent_row<D: Inspector>(
    table: &TableMapping,
    defaults: &[(String, ColumnDefault)],
    value_of: impl Fn(&str, &str) -> String,
) -> Option<String> {
    let mut values = Vec::new();
    for (name, default) in defaults {
        let mut predicates = table.all_predicates();
        let is_used = predicates.any(|(_, predicate)| predicate.uses_column(name));
        if let ColumnDefault::Absent(default) | ColumnDefault::Declared(default) = default
            && is_used
        {
            let value = value_of(name, default);
            values.push(format!("{value} AS {}", D::DIALECT.quote(name)));
        }
    }

    let alias = D::DIALECT.quote(&table.name().name);
    (!values.is_empty()).then(|| format!("(SELECT {}) AS {alias}", values.join(", ")))
}

/// Evaluates the selection on a row that has only its defaults.
async fn examine_new_row<D: Inspector>(
    database: &D,
    table: &TableMapping,
    columns: &[ColumnUse],
    defaults: &[(String, ColumnDefault)],
) -> Result<NewRow, D::Error> {
    let row = invent_row::<D>(table, defaults, |_, default| default.to_owned());
    let Some(row) = row.filter(|_| table.has_sql_states()) else {
        return Ok(NewRow::Accounted);
    };

    let sql = D::sql(table);
    let ignored = table.ignored.as_ref().map(ToString::to_string);
    let never_due = never_due(&sql, columns).filter(|_| is_due_marked(table));
    let [ignored, never_due] = [ignored, never_due].map(|sql| sql.unwrap_or("1 = 0".to_owned()));
    let pending = sql.deliverable_condition();
    let state = format!(
        "CASE WHEN {never_due} THEN 'unknown' WHEN ({pending}) OR {ignored} THEN 'accounted' \
         WHEN NOT ({pending}) THEN 'other' END FROM {row}"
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
