//! Compares the row that outboxd's mark would leave with the rows that the worker has left.
//!
//! If they differ in a column by which the worker selects rows, it sends outboxd's rows again after a
//! rollback. Its query is unknown, so each column that can be such a one counts.

use super::evidence::WorkerEvidence;
use super::verdict::{Reason, WorkerVerdict};
use crate::model::{MappingOptions, list_names, quantity};
use crate::relay::sampler::SampledRow;
use crate::source::poll::{ColumnRole, ColumnUse, Evaluated};
use crate::source::table::survey::ColumnKind;

/// The number of digits from which an integer is taken for a time.
const TIME_DIGITS: usize = 10;

/// The result of comparing one column.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Same,
    Different,
    /// A difference by which a worker is unlikely to select rows.
    Incidental,
    /// The worker probably writes the column, but no new row shows that.
    Doubtful,
    Unknown,
}

/// A value, reduced to what two rows in the same state have in common.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form<'v> {
    Null,
    State(&'v str),
    /// The number of digits of a time, which shows its unit.
    Epoch(usize),
    Set,
}

fn form_of<'v>(column: &ColumnUse, value: Option<&'v str>) -> Form<'v> {
    let Some(text) = value.map(str::trim_end) else {
        return Form::Null;
    };
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let is_state = column.is_state();

    match text {
        _ if column.kind == ColumnKind::Integer && digits >= TIME_DIGITS => Form::Epoch(digits),
        _ if column.is_time() || !is_state && column.kind != ColumnKind::Boolean => Form::Set,
        _ if column.kind == ColumnKind::Text => Form::State(text),
        "t" | "true" | "\u{1}" => Form::State("1"),
        "f" | "false" | "\0" => Form::State("0"),
        _ => Form::State(text),
    }
}

fn form_of_evaluated<'v>(column: &ColumnUse, value: &'v Evaluated) -> Option<Form<'v>> {
    match value {
        Evaluated::Null => Some(Form::Null),
        Evaluated::Text(text) => Some(form_of(column, Some(text))),
        Evaluated::Unknown => None,
    }
}

/// One column of the worker's rows, and of the pending rows that it has not touched.
struct Comparison<'c> {
    column: &'c ColumnUse,
    delivered: Vec<Form<'c>>,
    pending: Vec<Form<'c>>,
}

impl Comparison<'_> {
    fn count(&self, form: Form<'_>) -> usize {
        self.delivered
            .iter()
            .filter(|other| **other == form)
            .count()
    }

    /// Returns whether the worker leaves such values. A few rows may have been marked by hand.
    fn is_usual(&self, form: Form<'_>) -> bool {
        match self.column.role {
            ColumnRole::Other | ColumnRole::Bookkeeping => self.count(form) > 0,
            _ => self.count(form) * 10 >= self.delivered.len(),
        }
    }

    fn outcome(&self, has_status: bool) -> Outcome {
        let column = self.column;
        let is_state = column.is_state();

        if let Some((_, value)) = &column.mark {
            let is_lease = matches!(column.role, ColumnRole::Claim | ColumnRole::DueTime);
            return match form_of_evaluated(column, value) {
                Some(form) if self.is_usual(form) => Outcome::Same,
                Some(_) if has_status && is_lease => Outcome::Incidental,
                Some(_) => Outcome::Different,
                None if is_state && !column.is_time() => Outcome::Doubtful,
                None => Outcome::Unknown,
            };
        }

        let may_select =
            is_state || !has_status && matches!(column.role, ColumnRole::Claim | ColumnRole::Other);
        if !self.pending.is_empty() {
            let unusual = self.pending.iter().filter(|form| !self.is_usual(**form));
            // A value that only pending rows have, such as an error, does not make a row look new.
            let is_leftover = !is_state && self.count(Form::Null) == self.delivered.len();
            return if unusual.count() * 2 < self.pending.len() {
                Outcome::Same
            } else if may_select && !is_leftover {
                Outcome::Different
            } else {
                Outcome::Incidental
            };
        }

        match form_of_evaluated(column, &column.default) {
            Some(form) if self.is_usual(form) => Outcome::Same,
            None if !is_state => Outcome::Same,
            _ if may_select && column.role != ColumnRole::Other => Outcome::Doubtful,
            _ => Outcome::Unknown,
        }
    }

    /// Returns the SQL for the value that the worker usually leaves, if that is a state or a time.
    fn usual_sql(&self) -> Option<String> {
        let usual = self
            .delivered
            .iter()
            .max_by_key(|form| self.count(**form))?;
        let is_plain = |character: char| character.is_alphanumeric() || " _-.".contains(character);

        match *usual {
            Form::Null => Some("NULL".to_owned()),
            Form::State(text)
                if self.column.kind == ColumnKind::Boolean && self.column.has_boolean_literals =>
            {
                Some((text == "1").to_string())
            }
            Form::State(text)
                if self.column.kind != ColumnKind::Text && text.parse::<i64>().is_ok() =>
            {
                Some(text.to_owned())
            }
            Form::State(text) if text.chars().all(is_plain) => Some(format!("'{text}'")),
            Form::Set if self.column.is_time() => Some(self.column.now.clone()),
            _ => None,
        }
    }
}

pub(super) fn judge(evidence: &WorkerEvidence<'_>, verdict: &mut WorkerVerdict) {
    let name = evidence.name;
    let delivered = Vec::from_iter(evidence.recent().map(|sent| &sent.row));
    if delivered.is_empty() {
        return verdict.not_compared.push(format!(
            "the mark, because {name} has no row with the worker's"
        ));
    }
    if evidence.rehearsal.columns.is_empty() {
        return verdict.not_compared.push(format!(
            "the properties of {name} to which the mark assigns no constant"
        ));
    }
    if evidence.columns().all(|(_, column)| column.mark.is_none()) {
        return verdict.blockers.push(Reason {
            text: format!(
                "The worker keeps the delivered rows of {name}, but outboxd would delete them."
            ),
            lines: vec![("outboxd.poll.keep.days", "forever".to_owned())],
        });
    }

    let pending = Vec::from_iter(evidence.pending().filter(|row| !evidence.is_claimed(row)));
    let mut outcomes = Vec::new();
    for (index, column) in evidence
        .columns()
        .filter(|(_, column)| column.role != ColumnRole::Event)
    {
        let comparison = Comparison {
            column,
            delivered: forms(column, index, &delivered),
            pending: forms(column, index, &pending),
        };
        outcomes.push((comparison.outcome(evidence.has_status()), comparison));
    }

    verdict.compared.push(format!(
        "the row that the mark would leave in {name} with {} of the worker",
        quantity(delivered.len(), "row", "rows")
    ));
    report(evidence, &outcomes, verdict);
    judge_overwritten_columns(evidence, verdict);
}

/// Reports a mark that changes the event. Either the worker does not do that, or the compared messages
/// were made from values that pending rows do not have yet.
fn judge_overwritten_columns(evidence: &WorkerEvidence<'_>, verdict: &mut WorkerVerdict) {
    for (index, column) in evidence.columns() {
        let has_values = evidence.recent().any(|sent| sent.row.text(index).is_some());
        if column.is_of_event && column.mark.is_some() && has_values {
            verdict.doubt(format!(
                "outboxd's mark overwrites {} of {}, which is also a part of the event. No line \
                 can be derived: remove the column from {}, or from the message if the worker \
                 sets it too.",
                column.name,
                evidence.name,
                MappingOptions::ON_DELIVERED
            ));
        }
    }
}

fn forms<'r>(column: &ColumnUse, index: usize, rows: &[&'r SampledRow]) -> Vec<Form<'r>> {
    rows.iter()
        .map(|row| form_of(column, row.text(index)))
        .collect()
}

fn report(
    evidence: &WorkerEvidence<'_>,
    outcomes: &[(Outcome, Comparison<'_>)],
    verdict: &mut WorkerVerdict,
) {
    let name = evidence.name;
    let columns_with = |wanted: Outcome| {
        let matching = outcomes.iter().filter(|(outcome, _)| *outcome == wanted);
        let names = list_names(matching.map(|(_, comparison)| &comparison.column.name));
        (!names.is_empty()).then_some(names)
    };

    if let Some(columns) = columns_with(Outcome::Different) {
        let text = format!(
            "outboxd's mark would leave rows of {name} unlike the worker's in {columns}. After a rollback, the \
             worker may send them again."
        );
        verdict.blockers.push(with_fix(text, evidence, outcomes));
    } else if let Some(columns) = columns_with(Outcome::Doubtful) {
        let text = format!(
            "The worker seems to write {columns} in {name}, and outboxd's mark may not do the same. After a \
             rollback, the worker may send outboxd's rows again."
        );
        verdict.doubts.push(with_fix(text, evidence, outcomes));
    }

    if let Some(columns) = columns_with(Outcome::Incidental) {
        verdict.notes.push(format!(
            "outboxd's rows of {name} will differ from the worker's in {columns}, by which \
             workers rarely select rows."
        ));
    }
    if let Some(columns) = columns_with(Outcome::Unknown) {
        verdict.not_compared.push(format!(
            "the values that a marked row of {name} would have in {columns}"
        ));
    }
}

/// Adds the mark that leaves the worker's values, or says that there is none.
fn with_fix(
    text: String,
    evidence: &WorkerEvidence<'_>,
    outcomes: &[(Outcome, Comparison<'_>)],
) -> Reason {
    let option = MappingOptions::ON_DELIVERED;
    let mut assignments = Vec::new();
    for (outcome, comparison) in outcomes {
        let column = comparison.column;
        let value = match (outcome, &column.mark) {
            (Outcome::Different | Outcome::Doubtful, _) => comparison.usual_sql(),
            (_, Some((sql, _))) => Some(sql.clone()),
            (_, None) => continue,
        };

        let Some(value) = value else {
            return Reason::from(format!(
                "{text} No line can be derived, because its values of {} vary. In {option}, assign each column a \
                 value like the worker's, or the column itself if the worker's query does not test it.",
                column.name
            ));
        };
        assignments.push(format!("{} = {value}", column.quoted));
    }

    let mut lines = evidence.rehearsal.implied_options.clone();
    lines.push((option, assignments.join(", ")));
    Reason { text, lines }
}
