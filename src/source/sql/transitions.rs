//! Renders the assignments that mark a row, or record its rejection.

use super::QueueSql;
use super::conditions::join;
use crate::model::{Column, ValueKind};
use crate::source::poll::{AssignedValue, Rejection, TableMapping, Transition, fit_reason};

/// The steps that record a rejection, which a database applies to one row in one transaction.
pub(in crate::source) struct RejectionSql {
    /// The SET list for every rejection.
    pub(in crate::source) on_failure: Option<String>,
    /// The SET list that follows it if the row then meets `is_given_up`.
    pub(in crate::source) on_dead: Option<String>,
    pub(in crate::source) is_given_up: String,
    /// The expression for the result of `PollSession::record_rejection`, after both updates.
    pub(in crate::source) attempts: String,
}

impl QueueSql<'_> {
    /// Returns the SET list of a transition without a reason, or `None` if it is empty.
    pub(super) fn set_list(&self, transition: &Transition) -> Option<String> {
        self.set_list_with(transition, "", &mut |text| self.dialect.literal(text))
    }

    fn set_list_with(
        &self,
        transition: &Transition,
        reason: &str,
        text: &mut dyn FnMut(&str) -> String,
    ) -> Option<String> {
        let reason = format!("{}{reason}", transition.reason_prefix);
        let assignments = transition.assignments.iter().map(|(column, value)| {
            let name = self.dialect.quote(&column.name);
            let value = self.value_sql(column, value, || text(&fit_reason(column, &reason)));
            format!("{name} = {value}")
        });
        Some(join(assignments, ", ")).filter(|list| !list.is_empty())
    }

    fn value_sql(
        &self,
        column: &Column,
        value: &AssignedValue,
        reason: impl FnOnce() -> String,
    ) -> String {
        match value {
            AssignedValue::Configured(sql) if sql.kind == ValueKind::Error => sql.value(&reason()),
            AssignedValue::Configured(sql) => sql.value(""),
            AssignedValue::Now => self.dialect.now(self.zone_of(&column.name)),
            AssignedValue::True => self.dialect.true_value().to_owned(),
            AssignedValue::Zero => "0".to_owned(),
            AssignedValue::Increment => {
                format!("COALESCE({}, 0) + 1", self.dialect.quote(&column.name))
            }
            AssignedValue::Reason => reason(),
        }
    }

    /// Returns the SQL that the mark assigns to a column, if it assigns any.
    pub(super) fn marked_value(&self, column: &Column) -> Option<String> {
        let mut assignments = self.mapping.mark_transition()?.assignments.iter();
        let (_, value) = assignments.find(|(assigned, _)| assigned.name == column.name)?;
        Some(self.value_sql(column, value, || self.dialect.literal("")))
    }

    /// Returns the assignments that mark a row as delivered, or `None` if it is deleted instead.
    pub(in crate::source) fn mark_assignments(&self) -> Option<String> {
        self.set_list(self.mapping.mark_transition()?)
    }

    /// Like [`Self::mark_assignments`], but also records the reason unless the mark assigns the
    /// error column.
    pub(super) fn discard_assignments(&self, reason: &str) -> Option<String> {
        let (mark, error) = (
            &self.mapping.states.on_delivered,
            self.mapping.error.as_ref(),
        );
        let error = error.filter(|error| mark.columns().all(|it| it != *error));
        let error = error.map(|column| {
            let reason = fit_reason(column, &format!("{}{reason}", TableMapping::DISCARDED));
            format!(
                "{} = {}",
                self.dialect.quote(&column.name),
                self.dialect.literal(&reason)
            )
        });
        Some(join(
            [self.mark_assignments()?].into_iter().chain(error),
            ", ",
        ))
    }

    /// Returns the steps that record a rejection, or `None` if the table records none. `text`
    /// returns a literal or a parameter for a string.
    pub(in crate::source) fn rejection(
        &self,
        Rejection { reason, count }: Rejection<'_>,
        mut text: impl FnMut(&str) -> String,
    ) -> Option<RejectionSql> {
        let (states, max) = (&self.mapping.states, self.mapping.max_attempts);
        let on_failure = self.set_list_with(&states.on_failure, reason, &mut text);
        let on_dead = self.set_list_with(&states.on_dead, reason, &mut text);
        let (deliverable, is_last) = (self.deliverable_condition(), count >= max);
        let if_alive = match on_dead.is_some() && !is_last {
            true => count.to_string(),
            false => "NULL".to_owned(),
        };
        (on_failure.is_some() || on_dead.is_some()).then(|| RejectionSql {
            on_failure,
            on_dead,
            is_given_up: match is_last {
                true => "1 = 1".to_owned(),
                false => self.dialect.is_not_true(&deliverable),
            },
            attempts: match &states.counter {
                Some(column) => self.dialect.quote(column),
                None => format!("CASE WHEN {deliverable} THEN {if_alive} ELSE {max} END"),
            },
        })
    }
}
