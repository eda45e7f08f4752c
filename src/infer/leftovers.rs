//! Completes a mark with what a worker does beside it: clearing leftovers, and noting the update.
//!
//! The application's queries and constraints can depend on both.

use super::clock::TimeReading;
use super::field::SurveyedField;
use super::role::InferredRole;
use super::state::StateColumns;
use super::syntax::QuerySyntax;
use super::words::UPDATED;
use crate::source::table::survey::{ColumnKind, SampledRow};

/// The columns that describe an attempt, and mean nothing once the row is delivered.
const TRANSIENT: [InferredRole; 5] = [
    InferredRole::Error,
    InferredRole::Failed,
    InferredRole::LeaseEnd,
    InferredRole::LeaseStart,
    InferredRole::LeaseHolder,
];
/// The seconds by which two times of one update may differ.
const SAME_UPDATE: i64 = 2;

impl StateColumns<'_> {
    /// Returns the assignments that complete the mark.
    pub(super) fn leftover_assignments(&self, clock: &TimeReading) -> Vec<String> {
        let table = self.table;
        if table.dialect == QuerySyntax::Document || !self.suspects.is_empty() {
            return Vec::new();
        }
        let delivered = self.delivered_rows();
        let is_cleared = |field: &SurveyedField<'_>| {
            (TRANSIENT.contains(&field.role) || self.is_cleared_due_time(field, &delivered))
                && field.is_nullable
                && !delivered.is_empty()
                && delivered.iter().all(|row| field.value(row).is_none())
        };
        let fields = table.fields.iter().filter(|it| !self.is_mark(it.index));
        let cleared = fields.clone().filter(|field| is_cleared(field));
        let updated = fields.filter(|field| self.records_update(field, &delivered));
        cleared
            .map(|field| format!("{} = NULL", field.sql))
            .chain(updated.map(|field| format!("{} = {}", field.sql, clock.now(table, field))))
            .collect()
    }

    /// Returns whether the column is a due time that a delivered row has evidently had. Otherwise the
    /// application may write it only rarely, and expect it to stay.
    fn is_cleared_due_time(&self, field: &SurveyedField<'_>, delivered: &[&SampledRow]) -> bool {
        let table = self.table;
        let pending = self.unmarked_rows();
        let has_time = |row: &&SampledRow| field.value(row).is_some();
        let is_always_set = field.has_default() && pending.iter().all(has_time);

        // The first attempt may be counted even if it succeeds.
        let has_retried_row = delivered.iter().any(|row| table.attempts(row) > 1);
        let is_set_by_failures = pending.iter().any(has_time)
            && pending
                .iter()
                .all(|row| has_time(row) == table.has_failed(row));

        field.role == InferredRole::Due && (is_always_set || has_retried_row && is_set_by_failures)
    }

    /// Returns whether the column is the time of the last update, unless the delivered rows show
    /// that the worker leaves it alone.
    fn records_update(&self, field: &SurveyedField<'_>, delivered: &[&SampledRow]) -> bool {
        let has_known_unit = field.kind == ColumnKind::Integer && field.values().next().is_some();
        let is_named = field.role == InferredRole::Unused
            && field.words.has(UPDATED)
            && (field.is_timestamp() || has_known_unit && field.is_time());
        let mark = self.marks.iter().find(|mark| !mark.is_flag());
        let is_current = |row: &&SampledRow| {
            let marked = mark.and_then(|mark| mark.field.seconds(row));
            let created = self.table.created().and_then(|it| it.seconds(row));
            field.seconds(row).is_some_and(|time| match marked {
                Some(marked) => time + SAME_UPDATE >= marked,
                None => created.is_none_or(|created| time > created),
            })
        };
        is_named && (delivered.is_empty() || delivered.iter().any(is_current))
    }
}
