//! Compares the clocks of the mapping with the zone in which the application writes its times.
//!
//! A worker sends some rows soon after they are written or due, and marks each soon afterwards. The
//! records' timestamps therefore show the zone of a column that stores none.

use super::evidence::WorkerEvidence;
use super::verdict::WorkerVerdict;
use crate::convert;
use crate::model::{MappingOptions, ZoneSetting};
use crate::source::poll::{ColumnRole, ColumnUse, Evaluated};
use crate::source::table::survey::ColumnKind;

const MINUTE: i64 = 60_000;
/// A smaller difference is a delay or an inexact clock, and a larger offset is no zone.
const MIN_DIFFERENCE: i64 = 25 * MINUTE;
const MAX_OFFSET: i64 = 15 * 60 * MINUTE;
/// The number of newest records that count. Older ones may precede a change of the clocks.
const RECORDS: usize = 50;

pub(super) fn judge(evidence: &WorkerEvidence<'_>, verdict: &mut WorkerVerdict) {
    for (index, column) in evidence.columns() {
        if column.role == ColumnRole::DueTime && column.is_tested {
            judge_early_rows(evidence, index, column, verdict);
        }
        if column.kind != ColumnKind::LocalTime {
            continue;
        }

        if let Some(own) = offset_of_mark(evidence, column) {
            compare(evidence, column, own, find_offset(evidence, index), verdict);
        } else if let Some(seconds) = column.clock_offset {
            compare(
                evidence,
                column,
                seconds * 1000,
                offset_of_schedule(evidence, index),
                verdict,
            );
        }
    }
}

/// Returns the milliseconds by which a column is ahead of UTC, judging by the promptest record.
fn find_offset(evidence: &WorkerEvidence<'_>, column: usize) -> Option<i64> {
    let offsets = evidence
        .placed()
        .filter_map(|(row, place)| row.time(column)?.checked_sub(place.timestamp?));
    offsets
        .take(RECORDS)
        .max()
        .filter(|offset| (-MAX_OFFSET..MAX_OFFSET).contains(offset))
}

/// Like [`find_offset`], for a column that is often NULL. If it is ahead of the records, it may be
/// the end of a lease, so the creation time is the better evidence.
fn offset_of_schedule(evidence: &WorkerEvidence<'_>, column: usize) -> Option<i64> {
    let mut local_times = evidence
        .columns()
        .filter(|(_, column)| column.kind == ColumnKind::LocalTime);
    let created = local_times.find(|(index, _)| evidence.created == Some(*index));
    let by_creation = created.and_then(|(index, _)| find_offset(evidence, index));

    match find_offset(evidence, column) {
        Some(offset) if (MIN_DIFFERENCE..=60 * MINUTE).contains(&offset) => {
            by_creation.or(Some(offset))
        }
        offset => offset.or(by_creation),
    }
}

fn offset_of_mark(evidence: &WorkerEvidence<'_>, column: &ColumnUse) -> Option<i64> {
    let Some((_, Evaluated::Text(time))) = &column.mark else {
        return None;
    };

    // The assignment drops any offset that follows the seconds.
    let local = convert::unix_micros(time.get(.."2000-01-01 00:00:00".len())?)?;
    Some(local / 1000 - evidence.now)
}

fn compare(
    evidence: &WorkerEvidence<'_>,
    column: &ColumnUse,
    own: i64,
    found: Option<i64>,
    verdict: &mut WorkerVerdict,
) {
    let subject = format!("the time zone of {} in {}", column.name, evidence.name);
    let Some(found) = found else {
        return verdict
            .not_compared
            .push(format!("{subject}, which no record shows"));
    };
    verdict
        .compared
        .push(format!("{subject} with the records' timestamps"));
    if (found - own).abs() < MIN_DIFFERENCE {
        return;
    }

    let (effect, option) = match column.mark {
        Some(_) => (
            "its marks would have other times",
            MappingOptions::ON_DELIVERED,
        ),
        None => ("it would send rows early or late", MappingOptions::DUE),
    };
    verdict.doubt(format!(
        "Unless the worker is that far behind, {subject} is about {}. outboxd's clock is at {}, so {effect}. No line \
         can be derived, because an offset does not name a zone: name it in {}, and convert any clock in \
         {option} to it.",
        format_offset(found),
        format_offset(own),
        ZoneSetting::OPTION
    ));
}

fn format_offset(millis: i64) -> String {
    let minutes = (millis.abs() / MINUTE + 7) / 15 * 15;
    let sign = if millis < 0 && minutes > 0 { '-' } else { '+' };
    format!("UTC{sign}{:02}:{:02}", minutes / 60, minutes % 60)
}

/// Reports a row that would be sent now, although its time has not come.
fn judge_early_rows(
    evidence: &WorkerEvidence<'_>,
    index: usize,
    column: &ColumnUse,
    verdict: &mut WorkerVerdict,
) {
    let offset = match column.kind {
        ColumnKind::LocalTime => column
            .clock_offset
            .map_or(MAX_OFFSET, |seconds| seconds * 1000),
        _ => 0,
    };
    let limit = evidence.now + offset + MIN_DIFFERENCE;

    if let Some(row) = evidence
        .ready
        .iter()
        .find(|row| row.time(index) > Some(limit))
    {
        verdict.doubt(format!(
            "outboxd would send row {:?} of {} now, although its {} is in the future. No line can be derived: \
             compare {} with the worker's query.",
            row.id,
            evidence.name,
            column.name,
            MappingOptions::DUE
        ));
    }
}
