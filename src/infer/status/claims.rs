//! Makes the rows that a worker has claimed pending, because a stopped worker never releases them.
//!
//! `due` holds them back until the claim has expired.

use super::{Meaning, PendingDoubt, StatusColumn, Value};
use crate::infer::definition::compared_values;
use crate::infer::mark::Mark;
use crate::infer::role::InferredRole;

impl<'t> StatusColumn<'t> {
    /// Returns the condition for rows that have one of these values, or that are claimed.
    pub(super) fn condition_with_claims<'v>(
        &'v self,
        values: impl Iterator<Item = &'v Value<'t>>,
    ) -> Option<String> {
        let values = values.filter(|value| value.meaning != Meaning::InProgress);
        let known = self.condition(values.chain(self.with(Meaning::InProgress)))?;
        Some(
            match self.unseen_claim_sql().filter(|_| self.is_lease_cleared()) {
                Some(unseen) => format!("({known} OR {unseen})"),
                None => known,
            },
        )
    }

    /// Returns the condition for rows that are not claimed, if the status shows that.
    pub(in crate::infer) fn unclaimed_sql(&self) -> Option<String> {
        let Some(claimed) = self.condition(self.with(Meaning::InProgress)) else {
            return self.released_sql();
        };
        Some(match self.field.has_nulls() {
            true => format!("({} IS NULL OR NOT ({claimed}))", self.field.sql),
            false => format!("NOT ({claimed})"),
        })
    }

    /// Returns the condition for pending rows if one has kept the start of the lease under which it
    /// failed. The value of a claim is then merely missing from the sample.
    fn released_sql(&self) -> Option<String> {
        let lease = self.lease_without_value()?;
        let mut rows = self.pending_values().flat_map(|value| &value.rows);
        let has_released_row = lease.field.role == InferredRole::LeaseStart
            && rows.any(|row| lease.is_set(row) && self.table.has_failed(row));
        self.condition(self.pending_values())
            .filter(|_| has_released_row)
    }

    /// Returns whether a definition lists every value that the column can have.
    pub(super) fn lists_its_values(&self) -> bool {
        let lists_values = |sql: &String| !compared_values(sql, &self.field.name, "=").is_empty();
        !self.field.labels.is_empty()
            || self.field.checks.iter().any(lists_values)
            || self
                .table
                .framework
                .is_some_and(|it| !it.statuses.is_empty())
    }

    /// Returns the table's lease if the status may have a value for it that is not known. A healthy
    /// worker holds its claims only for a moment, so a sample rarely has one.
    fn lease_without_value(&self) -> Option<Mark<'t>> {
        let is_closed = self.lists_its_values();
        let has_unused_value = self
            .with(Meaning::Unknown)
            .any(|value| value.rows.is_empty());
        let may_have_value = !self.has(Meaning::InProgress) && (!is_closed || has_unused_value);
        self.table.lease().filter(|_| may_have_value)
    }

    /// Returns the condition for leased rows with a value that no sampled row has.
    fn unseen_claim_sql(&self) -> Option<String> {
        let lease = self
            .lease_without_value()
            .filter(|_| self.has(Meaning::Delivered))?;
        let settled = self.values.iter().filter(|value| match value.meaning {
            Meaning::Pending | Meaning::Retry | Meaning::InProgress => false,
            Meaning::Unknown => !value.rows.is_empty(),
            _ => true,
        });
        Some(format!(
            "NOT ({}) AND {}",
            self.condition(settled)?,
            lease.set_sql()
        ))
    }

    /// Returns whether the worker clears the lease of a finished row, so that it shows a claim.
    fn is_lease_cleared(&self) -> bool {
        let delivered = self.rows(Meaning::Delivered);
        self.table.lease().is_some_and(|lease| {
            (lease.field.is_nullable || lease.is_flag())
                && !lease.is_set_by_default()
                && 2 * lease.count_set(&delivered) <= delivered.len()
        })
    }

    /// Returns whether rows with a value of unknown meaning may be claimed, as opposed to failed.
    pub(super) fn may_be_claimed(&self, value: &Value<'_>) -> bool {
        let table = self.table;
        let is_leased = table
            .lease()
            .is_some_and(|it| it.count_set(&value.rows) > 0);
        let mut rows = value.rows.iter();
        is_leased || rows.any(|row| !table.has_error(row) && table.attempts(row) <= 1)
    }

    /// Returns a doubt if claimed rows cannot be recognised, or if their claims never expire.
    pub(super) fn doubt_about_claims(&self) -> Option<PendingDoubt> {
        let (table, name) = (self.table, &self.field.name);
        let unclaimed = self.condition(self.pending_values())?;
        if let Some(lease) = self.lease_without_value() {
            let unseen = self.unseen_claim_sql();
            if unseen.is_some() && self.is_lease_cleared() {
                return None;
            }
            let widest = unseen.map(|unseen| format!("({unclaimed} OR {unseen})"));
            return Some(PendingDoubt {
                reason: format!(
                    "Does your worker change {name} when it claims a row? {} shows that it claims rows. If so, add that value, or the rows that it holds when it stops are never sent.",
                    lease.field.name
                ),
                choices: [unclaimed].into_iter().chain(widest).collect(),
            });
        }
        let claim = self.with(Meaning::InProgress).next()?;
        let can_expire = table.lease().is_some() || table.claim_time().is_some();
        (!can_expire && table.framework.is_none()).then(|| PendingDoubt {
            reason: format!(
                "Should outboxd send rows with {name} = {}? No column shows when a claim expires. Include them unless your worker keeps running, or the rows that it holds when it stops are never sent.",
                self.constant(claim)
            ),
            choices: [unclaimed].into_iter().chain(self.pending_sql()).collect(),
        })
    }

    /// Explains the condition for claims with an unknown value, if it is used.
    pub(super) fn describe_unseen_claims(&self) -> Option<String> {
        self.unseen_claim_sql()
            .filter(|_| self.is_lease_cleared())?;
        Some(format!(
            "A row with any other value is taken for a claim if it has {}. If your worker has no such value, remove that alternative.",
            self.table.lease()?.field.name
        ))
    }
}
