//! Findings about polled PostgreSQL tables.

use postgres_protocol::escape::escape_identifier;

use crate::model::finding::{Finding, Severity};
use crate::model::{KeySource, TypeOid, advice, sql};
use crate::source::poll::{
    Instances, Keep, NumberSource, Polling, QueueFacts, TableMapping, findings,
};
use crate::source::postgres::{Database, SourceError};
use crate::source::sql::validation::sample_statuses;
use crate::source::table::{OutboxFacts, RowSecurity};

/// Runs all checks on a mapped table, and records in the mapping whether it has a suitable index.
pub(super) async fn check(
    database: &Database,
    outbox: &OutboxFacts,
    table: &mut TableMapping,
    polling: &Polling,
    has_leases: bool,
) -> Result<Vec<Finding>, SourceError> {
    let locks_rows = polling.instances == Instances::Any;
    let facts = &database.polled_table_facts(table, None, locks_rows).await?;
    let mut results = findings::mapping_findings(table, polling);
    results.extend(table.resolve_zones(database).await?);
    // Without this privilege, the server cannot even resolve the table's name.
    if outbox.may_use_schema {
        results.extend(table.validate(database).await?);
        sample_statuses(database, table).await?;
        results.extend(table.check_default_mark(database).await?);
    }
    if results.iter().all(|it| it.severity < Severity::Error) {
        results.insert(0, findings::pollable_table(table));
        results.extend(check_indexes(database, table, facts).await?);
    }
    results.extend(check_privileges(outbox, table, facts));
    results.extend(check_row_security(database, outbox, table, &facts.role).await?);
    results.extend(check_json_key(table));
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
        _ if database.has_shared_backend() => findings::latency(
            table,
            polling,
            ", because notifications do not pass through a pooler in transaction mode",
        ),
        true => Finding::ok(format!(
            "A trigger on table {} notifies outboxd of new rows immediately.",
            table.name()
        )),
        false if has_leases => findings::latency(table, polling, ""),
        false => findings::latency(
            table,
            polling,
            "; to remove this delay, create the trigger printed by `outboxd setup`",
        ),
    });
    Ok(results)
}

async fn check_indexes(
    database: &Database,
    table: &mut TableMapping,
    facts: &QueueFacts,
) -> Result<Vec<Finding>, SourceError> {
    if table.has_conventional_index() {
        table.has_pending_index = facts.has_pending_index;
        let index = table.pending_index().filter(|_| !facts.has_pending_index);
        return Ok(Vec::from_iter(
            index.map(|fix| findings::no_pending_index(table, fix)),
        ));
    }
    let mut results = Vec::new();
    for (index, exists) in table.inspect_indexes(database).await? {
        let (name, rows) = (table.name(), index.rows);
        let message = match exists {
            Some(true) => {
                table.has_pending_index |= rows == "pending";
                continue;
            }
            Some(false) if index.has_unordered_substitute(database, table).await? => {
                let message = format!(
                    "An index of table {name} finds the {rows} rows, but each poll sorts them. This one would help after a long outage:"
                );
                results.push(Finding::unknown(message, sql(index.sql)));
                continue;
            }
            Some(false) => format!(
                "Table {name} has no index that fits the query for {rows} rows, so it may scan or sort the whole table each time."
            ),
            None => format!(
                "It is unknown whether table {name} has an index for {rows} rows, because the query cannot be planned."
            ),
        };
        results.push(Finding::warning(message, sql(index.sql)));
    }
    Ok(results)
}

fn check_json_key(table: &TableMapping) -> Option<Finding> {
    let column = table.relation().columns.get(table.events.key_index)?;
    let is_field = matches!(table.events.key_source, KeySource::Field(_));
    if is_field && column.type_oid == TypeOid::BYTEA {
        return Some(Finding::error(
            format!(
                "The key is a field of column {} of table {}, but the server cannot search bytea for it.",
                column.name,
                table.name()
            ),
            advice(
                "set outboxd.message.key to a column, to a field of a text or JSON column, or to none",
            ),
        ));
    }
    let is_unvalidated = is_field
        && !matches!(column.type_oid, TypeOid::JSON | TypeOid::JSONB)
        && !table.can_validate_json;
    is_unvalidated.then(|| {
        Finding::warning(
            format!(
                "The key is a field of text column {} of table {}. Before PostgreSQL 16, a pending row with malformed \
                 JSON can stop delivery until it is corrected or discarded.",
                column.name,
                table.name()
            ),
            advice("use a key column, change the column's type to json, or upgrade the server"),
        )
    })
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

async fn check_row_security(
    database: &Database,
    outbox: &OutboxFacts,
    table: &TableMapping,
    role: &str,
) -> Result<Option<Finding>, SourceError> {
    let (id, needs_delete) = (outbox.table.id, table.keep() != Keep::Forever);
    let is_restrictive = match &outbox.row_security {
        RowSecurity::Off => return Ok(None),
        RowSecurity::Open if database.can_write_all_rows(id, needs_delete).await? => {
            return Ok(None);
        }
        RowSecurity::Open => false,
        RowSecurity::Hides(rows) => rows.restrictive,
    };
    let bypass = format!("ALTER ROLE {} BYPASSRLS;", escape_identifier(role));
    let fix = match is_restrictive {
        true => bypass,
        false => format!(
            "CREATE POLICY {} ON {} TO {} USING (true) WITH CHECK (true);  -- or, if a restrictive policy applies: {bypass}",
            escape_identifier(&format!("{role} polls every row")),
            outbox.table.quoted(),
            escape_identifier(role)
        ),
    };
    Ok(Some(Finding::error(
        format!(
            "Row-level security on table {} applies to role {role}, so outboxd may be unable to read some rows \
             or to mark them as delivered.",
            outbox.table.name
        ),
        sql(fix),
    )))
}

fn check_numbering(table: &TableMapping, numbers: &NumberSource) -> Option<Finding> {
    match numbers {
        _ if !table.is_ordered_by_integer() => None,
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
        _ if table.has_sql_states() => None,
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
