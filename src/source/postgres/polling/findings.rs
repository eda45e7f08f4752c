//! Findings about polled PostgreSQL tables.

use postgres_protocol::escape::escape_identifier;

use crate::model::{Finding, sql};
use crate::source::poll::{Keep, NumberSource, Polling, QueueFacts, TableMapping, findings};
use crate::source::table::{OutboxFacts, RowSecurity};

/// Runs all checks on a mapped table.
pub(super) fn check(
    outbox: &OutboxFacts,
    table: &TableMapping,
    facts: &QueueFacts,
    polling: &Polling,
) -> Vec<Finding> {
    let mut results = vec![findings::pollable_table(table)];
    results.extend(check_privileges(outbox, table, facts));
    results.extend(check_row_security(outbox, &facts.role));
    let index = table.pending_index().filter(|_| !facts.has_pending_index);
    results.extend(index.map(|fix| findings::no_pending_index(table, fix)));
    results.extend(check_numbering(table, &facts.numbers));
    results.extend(check_rejection_columns(table, polling));
    let add_created_column_sql = format!(
        "ALTER TABLE {} ADD COLUMN created_on_utc timestamptz DEFAULT now();",
        outbox.table.quoted()
    );
    results.extend(findings::missing_timestamp_columns(
        table,
        add_created_column_sql,
    ));
    results.push(match facts.notifies {
        true => Finding::ok(format!(
            "A trigger on table {} notifies outboxd of new rows immediately.",
            table.name()
        )),
        false => findings::latency(
            table,
            polling,
            "; to remove this delay, create the trigger printed by `outboxd setup`",
        ),
    });
    results
}

fn check_privileges(
    outbox: &OutboxFacts,
    table: &TableMapping,
    facts: &QueueFacts,
) -> Vec<Finding> {
    let name = &outbox.table.name;
    let role = escape_identifier(&facts.role);
    let mut findings = Vec::new();
    if !outbox.may_use_schema {
        findings.push(Finding::error(
            format!(
                "Role {} lacks the USAGE privilege on schema {}.",
                facts.role, name.schema
            ),
            sql(format!(
                "GRANT USAGE ON SCHEMA {} TO {role};",
                escape_identifier(&name.schema)
            )),
        ));
    }
    let mut missing_privileges = Vec::new();
    if !outbox.may_select {
        missing_privileges.push("SELECT".to_owned());
    }
    if !facts.not_updatable.is_empty() {
        missing_privileges.push(format!("UPDATE ({})", facts.not_updatable.join(", ")));
    }
    if !facts.may_delete && table.keep() != Keep::Forever {
        missing_privileges.push("DELETE".to_owned());
    }
    if !missing_privileges.is_empty() {
        let missing_privileges = missing_privileges.join(", ");
        let note = match (facts.may_delete, table.keep()) {
            (false, Keep::Days(_)) => {
                "  -- DELETE is needed only to clean up old rows (outboxd.poll.keep.days)"
            }
            _ => "",
        };
        findings.push(Finding::error(
            format!(
                "Role {} lacks the following privileges on table {name}: {missing_privileges}.",
                facts.role
            ),
            sql(format!(
                "GRANT {missing_privileges} ON {} TO {role};{note}",
                outbox.table.quoted()
            )),
        ));
    }
    findings
}

fn check_row_security(outbox: &OutboxFacts, role: &str) -> Option<Finding> {
    (outbox.row_security != RowSecurity::Off).then(|| {
        Finding::error(
            format!(
                "Row-level security on table {} applies to role {role}, so outboxd may be unable to read some rows \
                 or to mark them as delivered.",
                outbox.table.name
            ),
            sql(format!("ALTER ROLE {} BYPASSRLS;", escape_identifier(role))),
        )
    })
}

fn check_numbering(table: &TableMapping, numbers: &NumberSource) -> Option<Finding> {
    match numbers {
        NumberSource::Sequence { name, cached } if *cached > 1 => Some(Finding::warning(
            format!(
                "Sequence {name} caches {cached} values per session. Rows are read in sequence order, so events with \
                 the same key may be delivered out of order if different sessions write them."
            ),
            sql(format!("ALTER SEQUENCE {name} CACHE 1;")),
        )),
        NumberSource::Application => Some(findings::numbered_by_application(
            table,
            "GENERATED ALWAYS AS IDENTITY",
        )),
        NumberSource::Sequence { .. } | NumberSource::Database => None,
    }
}

fn check_rejection_columns(table: &TableMapping, polling: &Polling) -> Option<Finding> {
    let (name, quoted_name) = (table.name(), table.table.quoted());
    let add_error_column = "ADD COLUMN last_error varchar(500)";
    match (table.attempts(), table.error()) {
        (Some(_), Some(_)) => None,
        (Some(_), None) => Some(Finding {
            mend: Some(sql(format!(
                "ALTER TABLE {quoted_name} {add_error_column};"
            ))),
            ..Finding::ok(format!(
                "Table {name} has no column for the rejection reason, so the reason is only logged."
            ))
        }),
        (None, error) => {
            let extra_column = error.map_or(format!(", {add_error_column}"), |_| String::new());
            let fix = format!(
                "ALTER TABLE {quoted_name} ADD COLUMN attempts integer NOT NULL DEFAULT 0{extra_column};"
            );
            Some(findings::no_attempts_column(table, polling, fix))
        }
    }
}
