//! Judges whether the connector would respect the times with which the application postpones rows.
//!
//! The values decide, so this also finds a schedule whose column has an unusual name or type.

use super::evidence::{Queries, WorkerEvidence};
use super::verdict::WorkerVerdict;
use crate::model::{MappingOptions, format_millis};
use crate::relay::Failure;
use crate::relay::sampler::SampledRow;
use crate::source::poll::{ColumnRole, ColumnUse, Evaluated};
use crate::source::table::RowCondition;
use crate::source::table::schedule::{RowHistory, SampledTimes, StoredTime, format_like};
use crate::source::table::survey::ColumnKind;

pub(super) fn judge(evidence: &WorkerEvidence<'_>, verdict: &mut WorkerVerdict) {
    let columns = find_schedules(evidence).map(|(_, column)| &column.name);
    for column in columns.chain(&evidence.rehearsal.untested_schedules) {
        verdict.doubt(format!(
            "The worker may hold the rows of {} back until their {column}: a row has a time there that is later \
             than its creation, and none was delivered before that time. outboxd would send such a row at once. No \
             line can be derived: add the worker's test to {}. If the worker has none, let it deliver a row whose \
             {column} is in the future.",
            evidence.name,
            MappingOptions::DUE
        ));
    }
    judge_erased_times(evidence, verdict);
}

/// Returns whether a row has a time in a column that the worker appears to wait for.
pub(super) fn held_back_test<'e>(
    evidence: &'e WorkerEvidence<'_>,
) -> impl Fn(&SampledRow) -> bool + 'e {
    let columns = Vec::from_iter(find_schedules(evidence).map(|(index, _)| index));
    move |row| columns.iter().any(|index| is_future(evidence, row, *index))
}

/// Returns the rows that the connector would send now although they have a time in the future. A
/// backlog can hide them from the sample, because they stay pending while newer rows arrive.
pub(super) async fn read_postponed(
    evidence: &WorkerEvidence<'_>,
    queries: &mut Queries<'_>,
) -> Result<Vec<SampledRow>, Failure> {
    let mut postponed = Vec::new();
    let Some(ready) = &evidence.rehearsal.ready else {
        return Ok(postponed);
    };
    if evidence.ready.is_empty() {
        return Ok(postponed);
    }

    for (index, column, times) in find_times(evidence) {
        let present = if column.is_time() || column.kind == ColumnKind::Date {
            format_millis(evidence.now)
        } else {
            let mut examples = rows(evidence).filter_map(|(row, _)| row.text(index));
            examples.find_map(|value| format_like(value, evidence.now / 1000))
        };
        let Some(text) = present.filter(|_| !times.has_early_delivery()) else {
            continue;
        };

        let column = column.name.clone();
        let is_future = RowCondition::Since { column, text };
        let (found, _) = queries.read("postponed", &[ready, &is_future]).await?;
        postponed.extend(found);
    }
    postponed.retain(|row| evidence.ready.iter().all(|known| known.id != row.id));
    Ok(postponed)
}

/// Reports a mark that clears a time which the application has written, and the worker may keep.
fn judge_erased_times(evidence: &WorkerEvidence<'_>, verdict: &mut WorkerVerdict) {
    for (index, column) in evidence.columns() {
        let is_cleared = matches!(column.mark, Some((_, Evaluated::Null)));
        // If every new row gets a time, the delivered rows show whether the worker clears it.
        if !is_cleared || column.default != Evaluated::Null || column.is_lease() {
            continue;
        }

        let is_scheduled =
            |row: &SampledRow| is_future(evidence, row, index) && !has_failed(evidence, row);
        if evidence.pending().any(is_scheduled) {
            verdict.doubt(format!(
                "outboxd's mark would erase the time that the application has written to {} of {}, and no row \
                 shows that the worker does. No line can be derived: remove the column from {}.",
                column.name,
                evidence.name,
                MappingOptions::ON_DELIVERED
            ));
        }
    }
}

fn is_future(evidence: &WorkerEvidence<'_>, row: &SampledRow, column: usize) -> bool {
    let time = row.text(column).and_then(StoredTime::parse);
    time.is_some_and(|time| time.seconds > evidence.now / 1000)
}

/// Returns the columns that appear to hold back rows which the connector would send.
fn find_schedules<'e>(
    evidence: &'e WorkerEvidence<'_>,
) -> impl Iterator<Item = (usize, &'e ColumnUse)> {
    let schedules = find_times(evidence).filter(|(index, column, times)| {
        let has_role = !column.is_application_data()
            || column.is_tested
            || column.mark.is_some()
            || evidence.created == Some(*index);
        times.is_schedule(has_role)
    });
    schedules.map(|(index, column, _)| (index, column))
}

/// Returns the columns that have only times. Those that are named like a due time are judged by name.
fn find_times<'e>(
    evidence: &'e WorkerEvidence<'_>,
) -> impl Iterator<Item = (usize, &'e ColumnUse, SampledTimes)> {
    let columns = evidence.columns().filter(|(index, column)| {
        let is_id = evidence.rehearsal.order.contains(index) && !column.is_time()
            || column.name.to_lowercase().ends_with("id");
        column.kind.can_hold_time() && column.role != ColumnRole::DueTime && !is_id
    });
    let histories = Vec::from_iter(rows(evidence));
    columns.filter_map(move |(index, column)| {
        let values = histories.iter().map(|(row, past)| (row.text(index), *past));
        let times = SampledTimes::new(values, evidence.now / 1000)?;
        Some((index, column, times))
    })
}

/// Returns the delivered rows, and those that the connector would send now.
fn rows<'e>(
    evidence: &'e WorkerEvidence<'_>,
) -> impl Iterator<Item = (&'e SampledRow, RowHistory)> {
    let sent_at = evidence
        .columns()
        .position(|(_, column)| column.role == ColumnRole::Delivered && column.is_time());
    let delivered = evidence.delivered.iter().map(|sent| (&sent.row, true));
    let ready = evidence.ready.iter().map(|row| (row, false));

    delivered.chain(ready).map(move |(row, is_delivered)| {
        let time = |column: Option<usize>| StoredTime::parse(row.text(column?)?);
        let history = RowHistory {
            created: time(evidence.created),
            is_delivered,
            sent: time(sent_at.filter(|_| is_delivered)),
            has_failed: has_failed(evidence, row),
        };
        (row, history)
    })
}

/// Returns whether the worker has counted an attempt or recorded an error.
fn has_failed(evidence: &WorkerEvidence<'_>, row: &SampledRow) -> bool {
    evidence.columns().any(|(index, column)| {
        column.counts_failures()
            && row
                .text(index)
                .is_some_and(|text| !matches!(text, "" | "0"))
    })
}
