//! Findings that apply to the polled tables of any SQL database.
//!
//! Each source supplies its own SQL for the fixes.

mod mapping;
mod time_zones;

pub(crate) use mapping::default_mark_in_effect;
pub(super) use mapping::state_advice;
pub(in crate::source) use mapping::{default_mark_in_doubt, ineffective_mark, mapping_findings};
pub(in crate::source) use time_zones::{
    ZoneEvidence, check_zone_setting, check_zones, invalid_zone,
};

use super::interface::PollSession;
use super::mapping::is_integer;
use super::{
    Batch, Cursor, Keep, MappingProblem, OnRefusal, Polling, QueueProblem, ReadRequest, RowSet,
    Share, TableMapping, state_columns,
};
use crate::model::finding::Finding;
use crate::model::{UnmatchedEntry, advice, quantity, sql};
use crate::source::table::{OutboxFacts, Table};

/// The advice for a table whose row states cannot be detected by name.
const DESCRIBE_STATES: &str = "describe the row states with outboxd.poll.pending, outboxd.poll.due and \
     outboxd.poll.on.delivered, which `outboxd init` can draft";

/// Reports list entries that match no table.
pub(in crate::source) fn unmatched_entries(
    tables: &[OutboxFacts],
    unmatched: &[UnmatchedEntry],
    database: &str,
) -> Vec<Finding> {
    if tables.is_empty() {
        let entries = unmatched.iter().map(|entry| entry.entry.as_str());
        let entries: Vec<&str> = entries.collect();
        return vec![Finding::error(
            format!(
                "No table in database {database} matches table.include.list ({}).",
                entries.join(", ")
            ),
            advice("correct the name, or create the table: `outboxd setup` prints the SQL"),
        )];
    }
    let unmatched = unmatched.iter().map(|unmatched| {
        Finding::warning(
            format!(
                "Entry '{}' in {} does not match any table in database {database}, so events from the intended table will not be sent.",
                unmatched.entry, unmatched.list
            ),
            advice("correct the entry, or create the table and restart outboxd"),
        )
    });
    unmatched.collect()
}

/// Reports a table that cannot be mapped. `fix_sql` returns the SQL that adds what is missing.
pub(in crate::source) fn unmappable_table(
    table: &Table,
    problem: &MappingProblem,
    fix_sql: impl Fn(&QueueProblem) -> Option<String>,
) -> Finding {
    let problem = match problem {
        MappingProblem::Columns(problem) => problem,
        MappingProblem::Setting { message, fix } => return Finding::error(message, advice(fix)),
    };
    let message = match problem {
        QueueProblem::Column {
            column, key, takes, ..
        } => {
            let (cause, fix) = match table.column_index(column) {
                Some(_) => (
                    format!("has a type that {key} does not accept: expected {takes}"),
                    format!(
                        "remove the setting; for a column of any type, use outboxd.poll.order.by or {DESCRIBE_STATES}"
                    ),
                ),
                None => (
                    format!("(specified by {key}) does not exist"),
                    "correct the setting, or omit it if the column has a conventional name"
                        .to_owned(),
                ),
            };
            let message = format!("Column '{column}' of table {} {cause}.", table.name());
            return Finding::error(message, advice(fix));
        }
        QueueProblem::NoProcessed { .. } => {
            let rejected = TableMapping::rejected_mark(table);
            let rejected = rejected.map_or(String::new(), |reason| format!(" {reason}"));
            let columns = state_columns(table).join(", ");
            // A second mark beside the table's own would send its history again.
            if !columns.is_empty() {
                return Finding::error(
                    format!(
                        "Table {} has state columns that outboxd cannot interpret by name: {columns}.{rejected}",
                        table.name()
                    ),
                    advice(format!(
                        "{DESCRIBE_STATES}; or name a timestamp or boolean mark in outboxd.poll.column.processed"
                    )),
                );
            }
            format!(
                "{problem}{rejected} If it has one under another name, set outboxd.poll.column.processed or \
                 outboxd.poll.pending. To delete delivered rows instead, set outboxd.poll.keep.days=0."
            )
        }
        QueueProblem::NoOrder { .. } | QueueProblem::NotUnique { .. } => problem.to_string(),
    };
    let fix = fix_sql(problem).map_or(advice("correct the table or the settings"), sql);
    Finding::error(message, fix)
}

pub(in crate::source) fn pollable_table(table: &TableMapping) -> Finding {
    let retention = match table.keep() {
        Keep::NotAtAll => "deleted after delivery".to_owned(),
        Keep::Forever => "kept after delivery".to_owned(),
        Keep::Days(days) => format!("deleted {} after delivery", quantity(days, "day", "days")),
    };
    Finding::ok(format!(
        "Table {} can be polled: its rows are read in order of {} and {retention}.",
        table.name(),
        table.order_columns().join(", ")
    ))
}

pub(in crate::source) fn no_pending_index(table: &TableMapping, fix: String) -> Finding {
    Finding::warning(
        format!(
            "Table {} has no partial index on pending rows, so each poll may also scan all delivered rows.",
            table.name()
        ),
        sql(fix),
    )
}

/// Reports an order column that the application populates. `identity` is the database's syntax for
/// an auto-generated column.
pub(in crate::source) fn numbered_by_application(table: &TableMapping, identity: &str) -> Finding {
    Finding::warning(
        format!(
            "The order column of table {} ({}) is populated by the application, so events with the same \
             key may be delivered out of order if they are written by different processes.",
            table.name(),
            table.order_column()
        ),
        advice(format!(
            "let the database generate the numbers ({identity}), or specify such a column in outboxd.poll.column.order"
        )),
    )
}

pub(in crate::source) fn no_attempts_column(
    table: &TableMapping,
    polling: &Polling,
    fix: String,
) -> Finding {
    let blocked_note = match polling.on_refusal {
        OnRefusal::Hold => ", and later rows with the same key will be blocked",
        OnRefusal::Skip => "",
    };
    Finding::warning(
        format!(
            "Table {} has no column for counting delivery attempts, so a row that the broker always rejects \
             will be retried indefinitely{blocked_note}.",
            table.name()
        ),
        sql(fix),
    )
}

/// Reports the features that are unavailable without a timestamp column. `fix` adds one.
pub(in crate::source) fn missing_timestamp_columns(
    table: &TableMapping,
    fix: String,
) -> Vec<Finding> {
    let name = table.name();
    let mut findings = Vec::new();
    if !table.has_creation_time() {
        findings.push(Finding::warning(
            format!(
                "Table {name} has no creation time column, so the age of pending rows is unknown \
                 (outbox_lag_seconds is 0)."
            ),
            sql(fix),
        ));
    }
    if matches!(table.keep(), Keep::Days(_)) && !table.has_retention_time() {
        findings.push(Finding::warning(
            format!(
                "Delivered rows in table {name} will never be deleted, because no column records when they \
                 were delivered or created."
            ),
            advice(
                "add a column as above, specify one in outboxd.poll.column.created, or set \
                 outboxd.poll.keep.days=forever and delete old rows yourself",
            ),
        ));
    }
    findings
}

/// Reports the maximum polling latency. `alternative` continues the sentence with a faster option,
/// if there is one.
pub(in crate::source) fn latency(
    table: &TableMapping,
    polling: &Polling,
    alternative: &str,
) -> Finding {
    Finding::ok(format!(
        "New rows in table {} are detected within {} ms (outboxd.poll.interval.ms){alternative}.",
        table.name(),
        polling.longest_pause.as_millis()
    ))
}

/// Reports the first of the next rows that stops delivery, or else their size, for comparison with
/// the broker's limit. A missing privilege is reported separately.
pub(in crate::source) async fn check_next_rows(
    session: &dyn PollSession,
    table: &TableMapping,
) -> Option<Finding> {
    let (share, in_flight) = (Share::unclaimed(table.relation().id), RowSet::default());
    let (mut cursor, request) = (Cursor::forward_only(), ReadRequest::new(50, &in_flight));
    let Ok(Batch::Rows { mut rows, .. }) = session.read(table, &share, &mut cursor, request).await
    else {
        return None;
    };
    if let Some(row) = table.cut_at_doubt(&mut rows) {
        return Some(row.finding);
    }
    let largest = rows.iter().map(|row| row.values.size()).max()?;
    Some(Finding::ok(format!(
        "The next pending rows in table {} are up to {} KB each.",
        table.name(),
        largest.div_ceil(1024)
    )))
}
