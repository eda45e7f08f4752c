//! Detection of events that are missing from the change tables.

use super::captured::CapturedTables;
use super::{CaptureInstance, ChangeLog, ChangeTableSource, LogPosition, StoredPosition};
use crate::model::finding::Finding;
use crate::model::{Cause, Fix, TableName};
use crate::source::changes::{ChangeContext, LogGap, Obstacle, SourcePosition};
use crate::source::sqlserver::{SqlServerError, literal, quoted};

const RUNBOOK: &str = "change-tables";

/// Returns whether the finding is from [`find_gaps`].
pub(super) fn is_gap(finding: &Finding) -> bool {
    finding.cause == Some(Cause::ChangesExpired)
}

/// Returns the oldest capture instance of each outbox that has a gap: the outbox was read up to
/// `position`, but its available changes start later.
pub(super) fn instances_with_gap<'t>(
    tables: &'t CapturedTables,
    stored_positions: &'t [StoredPosition],
    position: LogPosition,
) -> impl Iterator<Item = &'t CaptureInstance> {
    // A recreated table has a new ID, so any table could be the one that was dropped.
    let is_any_dropped = stored_positions
        .iter()
        .any(|entry| !tables.is_captured(entry.table));
    let was_read =
        move |table| is_any_dropped || stored_positions.iter().any(|entry| entry.table == table);
    tables
        .oldest()
        .filter(move |entry| entry.start > position.next() && was_read(entry.source))
}

/// Reports events that were never read and are no longer in any change table.
pub(super) async fn find_gaps(
    log: &ChangeLog,
    source: &ChangeTableSource,
    tables: &CapturedTables,
    stored_positions: &[StoredPosition],
    position: LogPosition,
    context: &mut dyn ChangeContext,
) -> Result<Vec<Finding>, SqlServerError> {
    let mut findings = Vec::new();
    for oldest in instances_with_gap(tables, stored_positions, position) {
        if let Some(table) = &oldest.table {
            let position_table = &source.position_table;
            let times = log
                .gap_time_range(position_table, &source.connector, oldest.start)
                .await?;
            let [since, until] = times.map(|time| time.unwrap_or_else(|| "TIME".to_owned()));
            let command = context.recovery_command(Some((&since, &until)));
            findings.push(
                gap_finding(source, table, oldest, position, &command)
                    .with_cause(Cause::ChangesExpired),
            );
        }
    }
    Ok(findings)
}

/// Returns the gap after a position that is not in a table, so that only `outboxd skip` can move it.
pub(super) fn describe_gap(
    tables: &CapturedTables,
    stored_positions: &[StoredPosition],
    position: LogPosition,
    captured: Option<LogPosition>,
) -> Option<LogGap> {
    let oldest = instances_with_gap(tables, stored_positions, position).max_by_key(|it| it.start);
    let (problem, next) = match oldest {
        Some(oldest) => {
            let table = oldest.table.as_ref().map(ToString::to_string);
            let table = table.unwrap_or_else(|| oldest.name.clone());
            (describe_removal(&table, oldest, position), oldest.start)
        }
        None => {
            let (first, end) = log_range(tables, captured?).filter(|(_, end)| position > *end)?;
            let problem = format!(
                "The stored position is {position}, but this database's changes end at {end}. The database \
                 was restored, or another connector has the same name."
            );
            (problem, first)
        }
    };
    Some(LogGap {
        obstacle: Obstacle {
            place: position.to_string(),
            problem,
            remedy: None,
            period: None,
            runbook: Some(RUNBOOK),
        },
        resume: SourcePosition::new(next.previous()),
        is_accepted: false,
    })
}

fn describe_removal(
    table: &dyn std::fmt::Display,
    oldest: &CaptureInstance,
    position: LogPosition,
) -> String {
    format!(
        "Events from {table} between {position} and {} were either removed from the change tables by \
         the cleanup job before outboxd read them, or written while the table was not being captured. \
         The rows may still exist in {table}.",
        oldest.start
    )
}

/// Returns the first and the last position that this database's changes can have.
fn log_range(tables: &CapturedTables, captured: LogPosition) -> Option<(LogPosition, LogPosition)> {
    let starts = || tables.instances.iter().map(|instance| instance.start);
    Some((starts().min()?, starts().max()?.max(captured)))
}

fn gap_finding(
    source: &ChangeTableSource,
    table: &TableName,
    oldest: &CaptureInstance,
    position: LogPosition,
    command: &str,
) -> Finding {
    Finding::error(
        describe_removal(table, oldest, position),
        Fix::Sql(format!(
            "-- First, send the missing events from the table; the time range includes a one-hour margin at each end:\n-- {}\n-- Then resume delivery after the gap:\n{}",
            command,
            resume_statement(source, oldest.start),
        )),
    )
}

/// Reports a stored position beyond the end of this database's transaction log. Such a position was
/// copied along with the data, and all changes before it would be treated as delivered.
pub(super) fn check_foreign_position(
    source: &ChangeTableSource,
    tables: &CapturedTables,
    captured: LogPosition,
    position: LogPosition,
    context: &dyn ChangeContext,
) -> Option<Finding> {
    let (first, end) = log_range(tables, captured)?;
    (position > end).then(|| {
        Finding::error(
            format!(
                "The position stored in {} is {position}, but this database's changes end at {end}. The \
                 position was copied from another database along with the data.",
                source.position_table
            ),
            Fix::Sql(format!(
                "-- Resume delivery from the oldest change. Earlier events may be missing:\n-- {}\n{}",
                context.recovery_command(None),
                resume_statement(source, first),
            )),
        )
    })
}

/// Returns the statement that makes the connector resume at this commit.
fn resume_statement(source: &ChangeTableSource, commit: LogPosition) -> String {
    format!(
        "UPDATE {} SET commit_lsn = {}, stored_at = SYSUTCDATETIME() WHERE connector = {};",
        quoted(&source.position_table),
        commit.previous().literal(),
        literal(&source.connector),
    )
}
