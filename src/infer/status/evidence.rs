//! Corrects and completes the meanings of status values from definitions and sampled rows.

use super::{Meaning, StatusColumn, Value};
use crate::infer::definition::compared_values;
use crate::infer::mark::Mark;
use crate::infer::role::InferredRole;
use crate::source::table::survey::{ColumnKind, SampledRow};

impl<'t> StatusColumn<'t> {
    /// Compares each value with the mark in the same rows.
    pub(super) fn apply_mark(&mut self, mark: Option<&Mark<'_>>) {
        let Some(mark) = mark else { return };
        let (table, name) = (self.table, &mark.field.name);
        let is_marked = |value: &Value<'_>| {
            let succeeded = value
                .rows
                .iter()
                .filter(|row| mark.is_set(row) && !table.has_error(row));
            2 * succeeded.count() > value.rows.len()
        };
        if !self.has(Meaning::Delivered) {
            self.assign(
                Meaning::Delivered,
                &format!("its rows have {name}"),
                |value| value.meaning == Meaning::Unknown && is_marked(value),
            );
        }
        if self.with(Meaning::Delivered).any(is_marked) || !self.has(Meaning::Pending) {
            let is_confirmed = self.with(Meaning::Delivered).any(is_marked);
            let meaning = match is_confirmed && !self.has(Meaning::Pending) {
                true => Meaning::Pending,
                false => Meaning::Unknown,
            };
            self.assign(meaning, &format!("none of its rows has {name}"), |value| {
                value.meaning == Meaning::Delivered
                    && !value.rows.is_empty()
                    && mark.count_set(&value.rows) == 0
            });
        }
    }

    /// Uses the default, partial indexes and the absence of alternatives.
    pub(super) fn apply_definitions(&mut self, mark: Option<&Mark<'_>>) {
        let table = self.table;
        let is_unmarked =
            |value: &Value<'_>| mark.is_none_or(|mark| mark.count_set(&value.rows) == 0);
        let is_untried = |value: &Value<'_>| {
            let mut rows = value.rows.iter();
            is_unmarked(value) && rows.any(|row| table.attempts(row) == 0 && !table.has_error(row))
        };
        if let Some(default) = self.field.constant_default() {
            let is_default = |value: &Value<'_>| value.text.as_ref() == Some(&default);
            let has_other = self
                .with(Meaning::Delivered)
                .any(|value| !is_default(value));
            self.assign(Meaning::Pending, "it is the default", |value| {
                is_default(value)
                    && match value.meaning {
                        Meaning::Unknown | Meaning::InProgress => true,
                        Meaning::Delivered => has_other && is_unmarked(value),
                        _ => false,
                    }
            });
        }
        if !self.has(Meaning::Pending) {
            let indexed = self.field.indexed_values("=");
            self.assign(Meaning::Pending, "a partial index selects it", |value| {
                value.meaning == Meaning::Unknown
                    && is_unmarked(value)
                    && indexed.len() == 1
                    && value.is_in(&indexed)
            });
        }
        if !self.has(Meaning::Pending) {
            let is_null_new = !self.field.has_default()
                && self.has(Meaning::Delivered)
                && !self
                    .values
                    .iter()
                    .any(|value| value.text.is_some() && value.meaning == Meaning::Unknown);
            let is_zero_new = mark.is_some() || self.values.len() == 2;
            self.assign(
                Meaning::Pending,
                "it is the initial value, and its rows have not been tried",
                |value| {
                    let is_initial = match value.text.as_deref() {
                        None => is_null_new,
                        Some(text) => {
                            text == "0" && is_zero_new || text.eq_ignore_ascii_case("started")
                        }
                    };
                    is_initial
                        && value.meaning != Meaning::Delivered
                        && (is_untried(value) || value.rows.is_empty() && value.has_word("started"))
                },
            );
        }
        let is_binary = self.values.len() == 2 && self.has(Meaning::Pending);
        if is_binary && mark.is_none() && self.field.kind == ColumnKind::Integer {
            self.assign(Meaning::Delivered, "it is the only other value", |value| {
                let has_failed =
                    |row: &&SampledRow| table.has_error(row) || table.attempts(row) > 1;
                let is_positive = value
                    .text
                    .as_ref()
                    .is_some_and(|text| !text.starts_with('-'));
                value.meaning == Meaning::Unknown
                    && is_positive
                    && value.rows.len() > 1
                    && !value.rows.iter().all(has_failed)
            });
        }
    }

    /// Decides whether the application retries failed rows, where that is certain.
    pub(super) fn apply_retries(&mut self) {
        let table = self.table;
        let indexed = self.indexed_with_pending();
        if !self.has(Meaning::Exhausted) || self.has(Meaning::Retry) {
            return;
        }
        let limit = self
            .rows(Meaning::Exhausted)
            .into_iter()
            .map(|row| table.attempts(row))
            .max();
        let has_schedule = table.first(InferredRole::Due).is_some()
            && table.first(InferredRole::Attempts).is_some();
        self.assign(Meaning::Retry, "another value ends the retries", |value| {
            let is_below_limit =
                |row: &&SampledRow| limit.is_some_and(|limit| table.attempts(row) < limit);
            let has_evidence = match value.rows.is_empty() || limit.is_none() {
                true => has_schedule,
                false => value.rows.iter().all(is_below_limit),
            };
            value.meaning == Meaning::Failed && (has_evidence || value.is_in(&indexed))
        });
    }

    /// Returns the values that a partial index selects together with a pending value.
    pub(super) fn indexed_with_pending(&self) -> Vec<String> {
        let indexes = self.field.index_predicates();
        let selected = indexes.map(|sql| compared_values(sql, &self.field.name, "="));
        let has_pending =
            |texts: &Vec<String>| self.with(Meaning::Pending).any(|value| value.is_in(texts));
        selected.filter(has_pending).flatten().collect()
    }

    fn assign(&mut self, meaning: Meaning, reason: &str, test: impl Fn(&Value<'t>) -> bool) {
        let mut values = std::mem::take(&mut self.values);
        for value in &mut values {
            if test(value) {
                value.meaning = meaning;
                let verdict = match meaning {
                    Meaning::Pending => "is pending",
                    Meaning::Retry => "is retried",
                    Meaning::Delivered => "is delivered",
                    _ => "may not mean delivered",
                };
                let value = self.constant(value);
                self.evidence.push(format!("{value} {verdict}: {reason}."));
            }
        }
        self.values = values;
    }
}
