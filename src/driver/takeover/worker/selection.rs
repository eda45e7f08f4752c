//! Judges whether the connector would send the rows that the worker would send, and only those.

use std::collections::BTreeSet;

use super::evidence::WorkerEvidence;
use super::schedule;
use super::verdict::WorkerVerdict;
use crate::model::{MappingOptions, Relation, list_names, quantity};
use crate::relay::sampler::SampledRow;
use crate::source::poll::{ColumnRole, NewRow, TimeFault, TimeTest};
use crate::source::table::survey::ColumnKind;

/// The number of rows from which a column counts as constant, or as different in most rows.
const SIGNIFICANT_ROWS: usize = 20;
/// The milliseconds by which the worker must be past a row to have left it behind.
const LEFT_BEHIND_AFTER: i64 = 3_600_000;

pub(super) fn judge(evidence: &WorkerEvidence<'_>, verdict: &mut WorkerVerdict) {
    judge_new_rows(evidence, verdict);
    judge_untested_columns(evidence, verdict);
    judge_time_tests(evidence, verdict);

    let name = evidence.name;
    let unsendable = evidence
        .pending()
        .find_map(|row| Some((&row.id, row.message.as_ref()?.as_ref().err()?)));
    if let Some((id, reason)) = unsendable {
        verdict.block(format!(
            "Pending row {id:?} of {name} cannot be sent: {reason}"
        ));
    }

    let is_held_back = schedule::held_back_test(evidence);
    let is_unwanted = |row: &&SampledRow| {
        is_left_behind(evidence, row) && !evidence.is_claimed(row) && !is_held_back(row)
    };
    let ids = list_ids(evidence.ready.iter().filter(is_unwanted));
    if !ids.is_empty() {
        verdict.doubt(format!(
            "outboxd would send these rows of {name}, which the worker passed over more than an hour ago: {ids}. \
             No line can be derived: if it has given them up, move them from {} to {}; otherwise resolve them first.",
            MappingOptions::PENDING,
            MappingOptions::IGNORED
        ));
    }
}

fn list_ids<'r>(rows: impl Iterator<Item = &'r SampledRow>) -> String {
    list_names(rows.map(|row| format!("{:?}", row.id)))
}

/// Returns whether the worker has delivered rows that were written long after this one last changed.
pub(super) fn is_left_behind(evidence: &WorkerEvidence<'_>, row: &SampledRow) -> bool {
    let Some(created) = evidence.created else {
        return false;
    };

    let changes = evidence
        .columns()
        .filter(|(_, column)| column.is_time() && !column.is_application_data());
    let columns = changes.map(|(index, _)| index).chain([created]);
    let changed_at = columns.filter_map(|index| row.time(index)).max();
    let progress = evidence.recent().find_map(|sent| sent.row.time(created));
    changed_at
        .zip(progress)
        .is_some_and(|(changed_at, progress)| progress - changed_at > LEFT_BEHIND_AFTER)
}

fn judge_new_rows(evidence: &WorkerEvidence<'_>, verdict: &mut WorkerVerdict) {
    let name = evidence.name;
    let option = MappingOptions::PENDING;
    let has_unclaimed_row = evidence.pending().any(|row| !evidence.is_claimed(row));

    match evidence.rehearsal.new_row {
        NewRow::NotPending if !evidence.has_new_pending_row() => verdict.block(format!(
            "A new row of {name} that has the table's defaults is not pending, so it would never be sent. No line \
             can be derived: make {option} match the defaults. If the application overrides them, run this command \
             again while a new row is pending."
        )),
        NewRow::Unknown if !has_unclaimed_row => verdict.doubt(format!(
            "No row of {name} is pending, and no default shows whether {option} matches a new row. Stop the worker \
             until the application has written one, and run this command again."
        )),
        _ => verdict.compared.push(format!(
            "the state of new rows of {name} with the file's selection"
        )),
    }
}

fn judge_time_tests(evidence: &WorkerEvidence<'_>, verdict: &mut WorkerVerdict) {
    let name = evidence.name;
    for TimeTest {
        option,
        column,
        fault,
    } in &evidence.rehearsal.time_tests
    {
        match fault {
            TimeFault::Expires => verdict.doubt(format!(
                "outboxd would never send a row of {name} whose {column} is long past. No line \
                 can be derived: correct {option}, or list such rows in {} if they do expire.",
                MappingOptions::IGNORED
            )),
            TimeFault::Mistimed => verdict.doubt(format!(
                "outboxd would send a row of {name} well before or after its {column}. No line \
                 can be derived: compare {option} with the worker's query."
            )),
            TimeFault::Unknown => verdict.not_compared.push(format!(
                "how {option} treats past and future times in {column} of {name}"
            )),
        }
    }
}

/// Reports columns by which the worker probably holds rows back, while the connector would not.
fn judge_untested_columns(evidence: &WorkerEvidence<'_>, verdict: &mut WorkerVerdict) {
    for (_, column) in evidence.columns().filter(|(_, column)| !column.is_tested) {
        let quoted = &column.quoted;
        let withdraws_row = column.is_soft_deletion()
            || column.role == ColumnRole::Abandoned && !evidence.has_status();
        let (option, test) = match column.role {
            ColumnRole::DueTime => (
                MappingOptions::DUE,
                format!("({quoted} IS NULL OR {quoted} <= {})", column.now),
            ),
            _ if !withdraws_row => continue,
            _ if column.is_time() => (MappingOptions::PENDING, format!("{quoted} IS NULL")),
            _ => (MappingOptions::PENDING, format!("{quoted} = '0'")),
        };

        verdict.doubt(format!(
            "outboxd ignores column {} of {}, so it may send rows that the worker holds back. Extend {option} with \
             the worker's test, such as {test}.",
            column.name, evidence.name
        ));
    }
}

/// Reports the pending rows that are unlike every row whose message was compared. If no record is
/// known, the delivered rows take the place of those.
pub(super) fn judge_kinds(
    evidence: &WorkerEvidence<'_>,
    relation: &Relation,
    kind_columns: &[usize],
    verdict: &mut WorkerVerdict,
) {
    let name = evidence.name;
    let has_records = evidence.delivered.iter().any(|sent| sent.has_record);
    let known = evidence
        .delivered
        .iter()
        .filter(|sent| sent.has_record == has_records);
    let known = Vec::from_iter(known.map(|sent| &sent.row));
    if known.is_empty() {
        return;
    }

    let is_significant = known.len() >= SIGNIFICANT_ROWS;
    let mut unknown = BTreeSet::new();
    for (index, column) in relation.columns.iter().enumerate() {
        let values = BTreeSet::from_iter(known.iter().map(|row| row.text(index)));
        let is_unused_text = evidence.rehearsal.columns.get(index).is_some_and(|column| {
            column.role == ColumnRole::Other && column.kind == ColumnKind::Text
        });
        let is_constant = is_significant && values.len() == 1 && !values.contains(&None);
        let is_individual = is_significant && values.len() * 2 > known.len();

        // Whatever its name, a column that has always had one value may name the destination.
        if kind_columns.contains(&index) && !is_individual || is_unused_text && is_constant {
            let others = evidence.pending().map(|row| row.text(index));
            let others = others.filter(|value| !values.contains(value));
            unknown.extend(others.map(|value| match value {
                Some(value) => format!("{} = {value:?}", column.name),
                None => format!("no {}", column.name),
            }));
        }
    }

    let describe_topic = |row: &SampledRow| match row.record() {
        Some(record) => format!("topic {:?}", record.topic),
        None => "no message".to_owned(),
    };
    let topics = BTreeSet::from_iter(known.into_iter().map(describe_topic));
    let pending_topics = evidence.pending().map(describe_topic);
    unknown.extend(pending_topics.filter(|topic| !topics.contains(topic)));

    verdict.compared.push(format!(
        "the types and topics of {} of {name} with those of delivered rows",
        quantity(evidence.pending().count(), "pending row", "pending rows")
    ));
    if !unknown.is_empty() {
        verdict.doubt(format!(
            "Nothing shows where the worker sends the pending rows of {name} with {}. No line can be derived: let \
             it deliver one of each first. If they are not for these brokers, move them from {} to {}.",
            list_names(unknown),
            MappingOptions::PENDING,
            MappingOptions::IGNORED
        ));
    }
}
