//! Findings that apply to the polled tables of any SQL database.
//!
//! Each source supplies its own SQL for the fixes.

mod mapping;
mod time_zones;

pub(super) use mapping::state_advice;
pub(in crate::source) use mapping::{ineffective_mark, mapping_findings};
pub(in crate::source) use time_zones::{
    ZoneEvidence, check_zone_setting, check_zones, invalid_zone,
};

use super::interface::PollSession;
use super::mapping::is_integer;
use super::{
    Batch, Cursor, Keep, MappingProblem, QueueProblem, ReadRequest, RowSet, Share, TableMapping,
    state_columns,
};
use crate::model::finding::{Finding, FindingSubject, Severity};
use crate::model::{ErrorClass, UnmatchedEntry, advice, sql};
use crate::source::table::{OutboxFacts, Table};
use crate::source::{DatabaseError, RowFailure};

/// MySQL and SQL Server refuse an INSERT without a column list once the table has another column.
pub(in crate::source) const NEW_COLUMN_CONDITION: &str =
    "only if every INSERT of the application names its columns";

/// The advice for a table whose row states cannot be detected by name.
const DESCRIBE_STATES: &str = "describe the row states with outboxd.poll.pending, outboxd.poll.due and \
     outboxd.poll.on.delivered, which `outboxd init` can draft";

/// Returns the error for a mark that was undone, because it left a row pending (rule R13).
pub(in crate::source) fn still_pending(table: &TableMapping) -> DatabaseError {
    DatabaseError::new(ErrorClass::Fatal, ineffective_mark(table).to_string())
        .with_row_failure(Some(RowFailure::StillPending))
}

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
        Finding::hazard(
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
        QueueProblem::NotUnique { .. } => format!(
            "{problem} Create one only if the application never repeats a value, because such an insert would \
             fail. Otherwise add a primary key on the columns that identify a row."
        ),
        QueueProblem::NoOrder { .. } => problem.to_string(),
    };
    let fix = fix_sql(problem).map_or(advice("correct the table or the settings"), sql);
    Finding::error(message, fix).about(FindingSubject::TableDefinition)
}

pub(in crate::source) fn no_pending_index(table: &TableMapping, fix: String) -> Finding {
    Finding::warning(
        format!(
            "Table {} has no partial index on pending rows, so each poll may also scan all delivered rows.",
            table.name()
        ),
        sql(fix),
    ).about(FindingSubject::TableDefinition)
}

/// Returns the severity of missing privileges, which are listed as `GRANT` takes them. One that only
/// retention needs does not stop delivery.
pub(in crate::source) fn privilege_severity(table: &TableMapping, missing: &str) -> Severity {
    if missing == "DELETE" && matches!(table.keep(), Keep::Days(_)) {
        Severity::Warning
    } else {
        Severity::Error
    }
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
