//! Finds the columns that show that a worker has claimed a row, and for how long.

use super::field::SurveyedField;
use super::mark::Mark;
use super::role::InferredRole;
use super::table::CandidateTable;
use super::words::{IN_PROGRESS, UPDATED};
use crate::source::table::survey::ColumnKind;

impl<'s> CandidateTable<'s> {
    /// Returns the end of a lease or, if the table has none, its start.
    pub(super) fn lease_time(&self) -> Option<&SurveyedField<'s>> {
        self.first(InferredRole::LeaseEnd)
            .or(self.first(InferredRole::LeaseStart))
    }

    /// Returns the column that a worker sets when it takes a lease.
    pub(super) fn lease(&self) -> Option<Mark<'_>> {
        let field = self
            .lease_time()
            .or(self.first(InferredRole::LeaseHolder))?;
        Some(Mark::new(self, field))
    }

    /// Returns the time that best shows when a row was claimed, in a table without a lease time.
    pub(super) fn claim_time(&self) -> Option<&SurveyedField<'s>> {
        let times = self.fields.iter().filter(|field| {
            matches!(
                field.role,
                InferredRole::Unused | InferredRole::Unknown | InferredRole::MarkOrDue
            ) && field.is_time()
                && field.kind != ColumnKind::Date
                && !field.words.has("first")
        });
        let names = [
            "heartbeat",
            IN_PROGRESS,
            "started",
            UPDATED,
            "attempt attempted",
        ];
        let named = |list| times.clone().find(|field| field.words.has(list));
        names.into_iter().find_map(named)
    }
}
