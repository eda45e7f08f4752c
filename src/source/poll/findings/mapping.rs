//! Findings about a mapping that need no query.

use crate::model::finding::{Finding, Severity};
use crate::model::{Fix, MappingOptions, Predicate, TypeOid, advice};
use crate::source::poll::mapping::is_timestamp;
use crate::source::poll::{Keep, OnRefusal, Polling, TableMapping};

/// Checks what the mapping says about order and row states.
pub(in crate::source) fn mapping_findings(table: &TableMapping, polling: &Polling) -> Vec<Finding> {
    let mut findings = Vec::from_iter(check_order(table));
    findings.extend(check_unmapped_states(table, true));
    findings.extend(check_unmapped_states(table, false));
    if let Some(pending) = table.states.predicate(MappingOptions::PENDING) {
        findings.extend(check_mark(table, pending));
        findings.extend(check_dead_rows(table, pending, polling));
        findings.extend(check_rescheduling(table, polling));
    }
    findings
}

fn check_order(table: &TableMapping) -> Option<Finding> {
    let (name, keys) = (table.name(), &table.keys);
    let columns = table.table.columns_at(&keys.order);
    let (first, last) = (columns.first()?, columns.last()?);
    let fix = advice(format!(
        "if the order matters, set {} to a column that records it, such as a sequence number or the creation time",
        MappingOptions::ORDER_BY
    ));
    if keys.is_unordered || first.type_oid == TypeOid::UUID {
        let message = format!(
            "Table {name} records no order unless the values of {} increase over time, so events with the same key \
             may be delivered in any order.",
            first.name
        );
        return Some(match table.has_shared_keys() {
            true => Finding::warning(message, fix),
            false => Finding::unknown(message, fix),
        });
    }
    let has_number = columns.iter().any(|column| super::is_integer(column));
    let has_no_ties = has_number || keys.order.len() == 1 || keys.write_order_after.is_some();
    if has_no_ties || !table.has_shared_keys() {
        return None;
    }
    let message = format!(
        "Table {name} records no order among rows with the same {}; they are delivered in order of {}.",
        first.name, last.name
    );
    let default = table.table.facts.defaults.get(&first.name);
    // Where the default's text is unknown, as on MySQL, it is the time at which the statement began.
    let is_statement_time = default.is_none() && table.guards.with_default.contains(&first.name);
    if is_timestamp(first) && (is_statement_time || first.type_modifier == 0) {
        let period = if first.type_modifier == 0 {
            "second"
        } else {
            "statement"
        };
        let message = format!("{message} All rows of one {period} have the same value.");
        return Some(Finding::warning(message, fix));
    }

    Some(Finding::unknown(message, fix))
}

/// Reports state columns that the mapping ignores: those with a guard, or those without.
fn check_unmapped_states(table: &TableMapping, is_guarded: bool) -> Option<Finding> {
    let mut columns = table.unmapped_state_columns();
    columns.retain(|name| table.guarded_columns().any(|it| it == *name) == is_guarded);
    if columns.is_empty() {
        return None;
    }
    let (risk, fix) = match is_guarded {
        true => (
            "Delivery stops at a row that may be delivered, abandoned or not yet due according to them",
            state_advice(table),
        ),
        false => (
            "Rows may be sent although they are delivered, abandoned or not yet due",
            advice(super::DESCRIBE_STATES),
        ),
    };
    let message = format!(
        "Table {} has state columns that outboxd does not use: {}. {risk}, and other workers may not recognise \
         outboxd's mark.",
        table.name(),
        columns.join(", ")
    );
    Some(Finding::warning(message, fix))
}

/// Returns the advice for a table with guarded state columns.
pub(in crate::source::poll) fn state_advice(table: &TableMapping) -> Fix {
    let setting = match table.processed_column() {
        Some(column) => format!("outboxd.poll.column.processed={column}"),
        None => format!("{}=1 = 1", MappingOptions::PENDING),
    };
    advice(format!(
        "{}; to ignore the other state columns, set {setting}",
        super::DESCRIBE_STATES
    ))
}

fn check_mark(table: &TableMapping, pending: &Predicate) -> Option<Finding> {
    let is_unrelated = table.states.on_delivered.column_used_by(pending).is_none();
    (is_unrelated && table.keep() != Keep::NotAtAll).then(|| Finding {
        severity: Severity::Warning,
is_hazard: true,
        what: format!(
            "{} assigns no column of table {} that {} uses. If a marked row is still pending, delivery stops.",
            MappingOptions::ON_DELIVERED,
            table.name(),
            MappingOptions::PENDING
        ),
        ..ineffective_mark(table)
    })
}

/// Reports a mark that is known to leave rows pending.
pub(in crate::source) fn ineffective_mark(table: &TableMapping) -> Finding {
    Finding::error(
        format!(
            "A row of table {} is still pending after it is marked as delivered, so it would be sent again indefinitely.",
            table.name()
        ),
        advice(format!(
            "make {} assign values that {} does not match, and check that no trigger or rule undoes the change",
            MappingOptions::ON_DELIVERED,
            MappingOptions::PENDING
        )),
    )
}

/// Reports a mapping that cannot tell the rows that outboxd gave up from other undelivered rows.
fn check_dead_rows(
    table: &TableMapping,
    pending: &Predicate,
    polling: &Polling,
) -> Option<Finding> {
    let (name, states) = (table.name(), &table.states);
    let is_holding = polling.on_refusal == OnRefusal::Hold && table.has_shared_keys();
    let cause = format!(
        "The mapping of table {name} does not distinguish rows that outboxd gave up from rows that the application abandoned"
    );
    let fix = advice(format!(
        "assign :error to a text column in {}, and test that column in {}, as in last_error LIKE 'outboxd gave up:%'",
        MappingOptions::ON_DEAD,
        MappingOptions::DEAD
    ));
    let Some(dead) = states.predicate(MappingOptions::DEAD) else {
        let can_give_up = [&states.on_dead, &states.on_failure]
            .iter()
            .any(|transition| transition.column_used_by(pending).is_some());
        return Some(match (can_give_up, is_holding) {
            (true, true) => Finding::warning(
                format!("{cause}, so later rows with the key of such a row are sent without it."),
                fix,
            ),
            (true, false) => Finding::ok(format!("{cause}, so outboxd dead does not list them.")),
            (false, _) => Finding::ok(format!(
                "{cause}, so a rejected row stays pending and is retried indefinitely."
            )),
        });
    };
    let has_marker = states
        .error_column()
        .is_some_and(|column| dead.uses_column(&column.name));
    (!has_marker && is_holding).then(|| {
        let option = MappingOptions::DEAD;
        Finding::warning(
            format!(
                "{cause}, so every row that matches {option} blocks the later rows with its key."
            ),
            fix,
        )
    })
}

/// Refuses assignments that hide a rejected row from the next read, while later rows are visible.
fn check_rescheduling(table: &TableMapping, polling: &Polling) -> Option<Finding> {
    let column = table
        .states
        .on_failure
        .column_used_by(table.due.as_ref()?)?;
    (polling.on_refusal == OnRefusal::Hold && table.has_shared_keys()).then(|| {
        Finding::error(
            format!(
                "{} assigns column {} of table {}, which {} uses, so later rows with the same key could overtake a \
                 rejected row.",
                MappingOptions::ON_FAILURE,
                column.name,
                table.name(),
                MappingOptions::DUE
            ),
            advice("remove that assignment, because outboxd schedules retries itself, or set outboxd.poll.refused=skip"),
        )
    })
}
