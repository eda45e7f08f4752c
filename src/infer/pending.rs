//! Infers which rows are pending.

use super::PENDING_OPTION;
use super::clock::{CLOCK_QUESTION, Clocks};
use super::field::SurveyedField;
use super::mark::Mark;
use super::role::InferredRole;
use super::setting::Setting;
use super::state::StateColumns;
use super::status::{Meaning, PendingDoubt};
use crate::model::quantity;

/// A worker may have given up on a row that has had this many attempts.
const SUSPICIOUS_ATTEMPTS: i64 = 3;
/// The numbers of attempts after which workers often give up.
const USUAL_LIMITS: [i64; 3] = [3, 5, 10];

/// A part of a predicate, with the reason for it.
pub(super) struct PendingTerm {
    pub(super) sql: String,
    evidence: String,
}

impl StateColumns<'_> {
    pub(super) fn pending(&self, clocks: &Clocks) -> Setting {
        let question = self.ask_for_pending(clocks);
        question.unwrap_or_else(|| self.own_pending(clocks))
    }

    /// Returns the option for this worker's columns, regardless of other workers.
    pub(super) fn own_pending(&self, clocks: &Clocks) -> Setting {
        let table = self.table;
        let summary = "The rows to send.";
        if let Some(framework) = table.framework
            && let Some(template) = framework.pending
        {
            let choices = clocks.render(|clock| clock.expand(table, template));
            let evidence = format!("This is how {} selects them.", framework.name);
            return Setting::from_choices(PENDING_OPTION, choices)
                .based_on(self.basis())
                .ask_if_open(CLOCK_QUESTION)
                .explain(summary)
                .explain(evidence);
        }
        let mut evidence = self
            .status
            .as_ref()
            .map(|status| status.describe())
            .unwrap_or_default();
        evidence.extend(self.marks.iter().map(Mark::describe));
        // A time beside a status or a flag is not tested: resetting a row may not clear it.
        let flags = self
            .marks
            .iter()
            .skip(usize::from(self.status.is_none()))
            .filter(|mark| mark.is_flag());
        let mut rest: Vec<String> = flags.map(Mark::unset_sql).collect();
        let exclusions = self.exclusions();
        let has_exclusions = !exclusions.is_empty();
        for condition in exclusions {
            rest.push(condition.sql);
            evidence.push(condition.evidence);
        }
        let complete = |first: Option<String>| {
            let conditions: Vec<_> = first.into_iter().chain(rest.iter().cloned()).collect();
            match conditions.is_empty() {
                true => table.dialect.always().to_owned(),
                false => conditions.join(" AND "),
            }
        };
        let doubt = self
            .doubt_about_cursor()
            .or_else(|| self.doubt_about_marks())
            .or_else(|| self.doubt_about_failures());
        let Some(PendingDoubt { reason, choices }) = doubt else {
            if !self.has_mark() {
                evidence.push("No column records delivery.".to_owned());
            }
            let sql = complete(self.unmarked_sql());
            let limit = self.doubt_about_limit(&sql);
            let mut setting = Setting::new(PENDING_OPTION, sql).based_on(self.basis());
            // No row is in doubt yet, so the value stands unless the user chooses another.
            if let Some(limit) = limit.filter(|_| !has_exclusions && !self.has_final_status()) {
                setting.choices = limit.choices;
                setting = setting.explain(limit.reason);
            }
            return setting.explain(summary).explain_all(evidence);
        };
        let choices = choices.into_iter().map(Some).map(complete).collect();
        let setting = Setting::question(PENDING_OPTION, choices);
        setting.explain(reason).explain_all(evidence)
    }

    /// Returns the conditions that leave out rows which the application has given up.
    pub(super) fn exclusions(&self) -> Vec<PendingTerm> {
        let table = self.table;
        let delivered = self.delivered_rows();
        let is_final_failure = |mark: &Mark<'_>| {
            let mut failed = table.rows().iter().filter(|row| mark.is_set(row));
            self.status.is_none()
                && table.first(InferredRole::Abandoned).is_none()
                && mark.count_set(&delivered) == 0
                && !failed.any(|row| table.is_scheduled(row))
        };
        let marks = |role| table.all(role).map(|field| Mark::new(table, field));
        let excluded = marks(InferredRole::Abandoned)
            .chain(marks(InferredRole::Deleted))
            .chain(marks(InferredRole::Failed).filter(is_final_failure));
        let is_taken = |mark: &Mark<'_>| {
            let index = mark.field.index;
            self.is_mark(index)
                || self
                    .suspects
                    .iter()
                    .any(|suspect| suspect.field.index == index)
        };
        let condition = |mark: Mark<'_>| PendingTerm {
            sql: mark.unset_sql(),
            evidence: format!("Rows with {} are ignored.", mark.field.name),
        };
        let excluded = excluded.filter(|mark| !is_taken(mark) && !mark.is_set_by_default());
        excluded
            .map(condition)
            .chain(self.attempt_limit())
            .collect()
    }

    fn has_final_status(&self) -> bool {
        let status = self.status.as_ref();
        status.is_some_and(|status| status.has(Meaning::Failed) || status.has(Meaning::Exhausted))
    }

    fn attempt_limit(&self) -> Option<PendingTerm> {
        let table = self.table;
        let limit = |sql, source: &str| PendingTerm {
            sql,
            evidence: format!("Rows without attempts left are ignored, as {source} shows."),
        };
        let is_set = |field: &&SurveyedField<'_>| !field.is_nullable && !self.has_final_status();
        if let Some(left) = table.first(InferredRole::AttemptsLeft).filter(is_set) {
            return Some(limit(format!("{} > 0", left.sql), &left.name));
        }
        let attempts = table.first(InferredRole::Attempts)?;
        let count = attempts.count_sql();
        let max = table.first(InferredRole::MaxAttempts).filter(is_set);
        if let Some(max) = max.filter(|max| max.values().all(|value| value != "0")) {
            return Some(limit(format!("{count} < {}", max.sql), &max.name));
        }
        ["<", "<="].into_iter().find_map(|operator| {
            let number: i64 = attempts.indexed_values(operator).first()?.parse().ok()?;
            Some(limit(
                format!("{count} {operator} {number}"),
                "a partial index",
            ))
        })
    }

    /// Returns a doubt if the framework may deliver rows without marking them, and none is marked.
    fn doubt_about_cursor(&self) -> Option<PendingDoubt> {
        let cursor = self.table.framework?.cursor?;
        let unmarked_sql = self.unmarked_sql()?;
        let is_mark_unused = self.table.has_rows() && self.delivered_rows().is_empty();

        is_mark_unused.then(|| PendingDoubt {
            reason: format!(
                "Should every row of the table be sent? No row is marked as delivered. {cursor} To send only new rows, delete this file and run init with --mode log."
            ),
            choices: vec![unmarked_sql],
        })
    }

    fn doubt_about_marks(&self) -> Option<PendingDoubt> {
        if !self.suspects.is_empty() {
            let names: Vec<_> = self
                .suspects
                .iter()
                .map(|mark| mark.field.name.as_str())
                .collect();
            return Some(PendingDoubt {
                reason: format!(
                    "Does your worker record delivery in {}?",
                    names.join(" or ")
                ),
                choices: self.suspects.iter().map(Mark::unset_sql).collect(),
            });
        }
        if let Some(mut doubt) = self.status.as_ref().and_then(|status| status.doubt()) {
            let limited = doubt
                .choices
                .last()
                .and_then(|widest| self.with_sampled_limit(widest));
            doubt.choices.extend(limited);
            doubt.choices.extend(
                self.marks
                    .iter()
                    .find(|mark| !mark.is_flag())
                    .map(Mark::unset_sql),
            );
            return Some(doubt);
        }
        let unmarked_sql = self.unmarked_sql()?;
        let unmarked = self.unmarked_rows();
        if let Some(mark) = self.marks.first().filter(|_| self.status.is_none()) {
            let name = &mark.field.name;
            if mark.is_set_by_default() && unmarked.is_empty() {
                let reason = format!(
                    "Does your application override the default of {name}? It makes new rows look delivered."
                );
                return Some(PendingDoubt {
                    reason,
                    choices: vec![unmarked_sql],
                });
            }
            if mark.has_three_states() {
                return Some(PendingDoubt {
                    reason: format!(
                        "Does your worker send rows in which {name} is NULL? The sample has such rows."
                    ),
                    choices: vec![
                        mark.unset_sql_with(true),
                        mark.unset_sql_with(false),
                        format!("{} IS NULL", mark.field.sql),
                    ],
                });
            }
        }
        // A few such rows were reset to be sent again. Many mean that the other column decides.
        let delivered = self.delivered_rows().len();
        let named = self
            .marks
            .iter()
            .chain(&self.others)
            .filter(|mark| !mark.is_set_by_default());
        let rival = named
            .into_iter()
            .find(|mark| 2 * mark.count_set(&unmarked) > delivered)?;
        Some(PendingDoubt {
            reason: format!(
                "Does your worker send rows that have {1} set? {0} it set.",
                quantity(
                    rival.count_set(&unmarked),
                    "sampled row looks pending, but has",
                    "sampled rows look pending, but have"
                ),
                rival.field.name
            ),
            choices: vec![
                format!("{unmarked_sql} AND {}", rival.unset_sql()),
                rival.unset_sql(),
                unmarked_sql,
            ],
        })
    }

    /// Adds the highest sampled number of attempts to a condition, as the worker's limit.
    fn with_sampled_limit(&self, condition: &str) -> Option<String> {
        let table = self.table;
        let attempts = table.first(InferredRole::Attempts)?.count_sql();
        let most = table.most_attempts(table.rows());
        (most > 1).then(|| format!("{condition} AND {attempts} < {most}"))
    }

    /// Returns a doubt if the worker may have given up rows that look pending. Its choices are the
    /// conditions with and without those rows.
    pub(super) fn doubt_about_failures(&self) -> Option<PendingDoubt> {
        if !self.exclusions().is_empty() || self.has_final_status() {
            return None;
        }
        self.doubt_about_attempts()
            .or_else(|| self.doubt_about_errors())
    }

    /// Returns a doubt if only the number of attempts could show that the worker gave up a row.
    fn doubt_about_attempts(&self) -> Option<PendingDoubt> {
        let table = self.table;
        let mut stalled = self.unmarked_rows();
        stalled.retain(|row| !table.is_scheduled(row));
        let attempts = table.most_attempts(stalled);
        let is_highest = attempts == table.most_attempts(table.rows());
        if attempts < SUSPICIOUS_ATTEMPTS || !is_highest {
            return None;
        }
        let all = self
            .unmarked_sql()
            .unwrap_or_else(|| table.dialect.always().to_owned());
        Some(PendingDoubt {
            reason: format!(
                "Has your worker given up the pending rows that have had {}? If so, choose the condition with a limit.",
                quantity(attempts, "attempt", "attempts")
            ),
            choices: [Some(all.clone()), self.with_sampled_limit(&all)]
                .into_iter()
                .flatten()
                .collect(),
        })
    }

    /// Returns a doubt if the worker counts attempts, and may give up rows before it is stopped.
    fn doubt_about_limit(&self, pending: &str) -> Option<PendingDoubt> {
        let table = self.table;
        let attempts = table
            .first(InferredRole::Attempts)
            .filter(|_| table.framework.is_none())?;
        let most = table.most_attempts(table.rows());
        let limits = USUAL_LIMITS.into_iter().filter(|limit| *limit >= most);
        let limited =
            limits.map(|limit| format!("{pending} AND {} < {limit}", attempts.count_sql()));
        Some(PendingDoubt {
            reason: format!(
                "Does your worker give up a row after a number of attempts? {} counts them, but no row shows a limit. Without one, outboxd also sends the rows that your worker gives up from now on.",
                attempts.name
            ),
            choices: [pending.to_owned()].into_iter().chain(limited).collect(),
        })
    }

    /// Returns a doubt if only an error text could show that the worker gave up a row.
    fn doubt_about_errors(&self) -> Option<PendingDoubt> {
        let table = self.table;
        let error = table.first(InferredRole::Error)?;
        let is_retried = table
            .first(InferredRole::Attempts)
            .or(table.first(InferredRole::Due))
            .is_some();
        let is_foreign = |text: &str| !text.is_empty() && !text.starts_with("outboxd");
        let mut texts = self
            .unmarked_rows()
            .into_iter()
            .filter_map(|row| error.value(row));
        let all = self
            .unmarked_sql()
            .unwrap_or_else(|| table.dialect.always().to_owned());
        let without_error = format!(
            "{all} AND (COALESCE({0}, '') = '' OR {0} LIKE 'outboxd%')",
            error.sql
        );
        (!is_retried && texts.any(is_foreign)).then(|| PendingDoubt {
            reason: format!(
                "Does your worker retry rows that have {} set? A pending row has it.",
                error.name
            ),
            choices: vec![all, without_error],
        })
    }
}
