//! The states of a polled row, from conventional columns or from configured SQL.
//!
//! Both become the same conditions and transitions here, so statements need not tell them apart.

use super::{
    AssignedValue, ProcessedKind, SqlCondition, TableMapping, Transition, is_integer, is_timestamp,
};
use crate::model::{Column, MappingOptions, Predicate, StateOptions, ValueKind};
use crate::source::poll::{Keep, MappingProblem};
use crate::source::table::Table;

/// The states of a row and the transitions between them.
#[derive(Debug, Clone)]
pub(in crate::source) struct RowStates {
    /// Existing partial indexes depend on the exact form of this condition.
    pub(in crate::source) pending: SqlCondition,
    /// The rows that outboxd gave up. They may or may not also match `pending`.
    pub(in crate::source) dead: Option<SqlCondition>,
    /// The rows that are pending or dead.
    pub(in crate::source) undelivered: SqlCondition,
    /// The rows that are pending and not dead.
    pub(in crate::source) deliverable: SqlCondition,
    pub(in crate::source) delivered: SqlCondition,
    pub(in crate::source) on_delivered: Transition,
    pub(in crate::source) on_failure: Transition,
    pub(in crate::source) on_dead: Transition,
    pub(in crate::source) on_retry: Transition,
    /// The column whose count of rejections makes a row dead. Without it, the relay counts them.
    pub(in crate::source) counter: Option<String>,
    /// The column with the time of delivery.
    pub(in crate::source) delivered_at: Option<String>,
    /// The configured predicates, each with the name of its option.
    pub(super) predicates: Vec<(&'static str, Predicate)>,
}

impl RowStates {
    /// Derives the states from conventional columns. Without a mark, every row is pending.
    pub(super) fn from_columns(
        processed: Option<(&Column, ProcessedKind)>,
        attempts: Option<&Column>,
        error: Option<&Column>,
        max_attempts: i32,
    ) -> Self {
        let (pending, mark, delivered_at) = match processed {
            None => (SqlCondition::Sql("1 = 1".to_owned()), None, None),
            Some((column, ProcessedKind::Time)) => (
                SqlCondition::test(&column.name, "IS NULL"),
                Some((Some(column), AssignedValue::Now)),
                Some(column.name.clone()),
            ),
            Some((flag, ProcessedKind::Flag { is_nullable })) => {
                let column = flag.name.clone();
                let pending = SqlCondition::Unset {
                    column,
                    is_nullable,
                };
                (pending, Some((Some(flag), AssignedValue::True)), None)
            }
        };
        let is_exhausted =
            attempts.map(|it| SqlCondition::test(&it.name, format!(">= {max_attempts}")));
        let is_alive = attempts.map(|it| SqlCondition::Below(it.name.clone(), max_attempts));
        let failure = [
            (attempts, AssignedValue::Increment),
            (attempts.and(error), AssignedValue::Reason),
        ];
        Self {
            dead: is_exhausted.map(|it| pending.clone().and([it])),
            undelivered: pending.clone(),
            deliverable: pending.clone().and(is_alive),
            delivered: SqlCondition::Not(pending.clone().into()),
            pending,
            on_delivered: Transition::of_columns(MappingOptions::ON_DELIVERED, mark),
            on_failure: Transition::of_columns(MappingOptions::ON_FAILURE, failure),
            on_dead: Transition::of_columns(MappingOptions::ON_DEAD, []),
            on_retry: Transition::of_columns(
                MappingOptions::ON_RETRY,
                [(attempts, AssignedValue::Zero)],
            ),
            counter: attempts.map(|column| column.name.clone()),
            delivered_at,
            predicates: Vec::new(),
        }
    }

    /// Resolves configured states against a table's columns.
    pub(super) fn from_options(
        table: &Table,
        options: &StateOptions,
        delivered_at: Option<&Column>,
    ) -> Result<Self, MappingProblem> {
        let resolve = |option, assignments, reason_prefix| {
            Transition::resolve(table, option, assignments, reason_prefix)
        };
        let on_delivered = resolve(MappingOptions::ON_DELIVERED, &options.on_delivered, "")?;
        let stamped = on_delivered.columns_assigned(ValueKind::Expression);
        let delivered_at = delivered_at
            .into_iter()
            .chain(stamped)
            .find(|it| is_timestamp(it));
        let pending = SqlCondition::from(&options.pending);
        let dead = options.dead.as_ref().map(SqlCondition::from);
        let undelivered = dead
            .clone()
            .into_iter()
            .fold(pending.clone(), SqlCondition::or);
        let is_marked = match_mark(options.delivered.as_ref(), &on_delivered);
        let delivered = is_marked.and([SqlCondition::NotTrue(undelivered.clone().into())]);
        let is_alive = dead.clone().map(|dead| SqlCondition::NotTrue(dead.into()));
        let predicates = [
            (MappingOptions::PENDING, Some(options.pending.clone())),
            (MappingOptions::DEAD, options.dead.clone()),
            (MappingOptions::DELIVERED, options.delivered.clone()),
        ];
        let predicates = predicates.into_iter();
        Ok(Self {
            deliverable: pending.clone().and(is_alive),
            delivered: SqlCondition::Group(delivered.into()),
            pending,
            dead,
            undelivered,
            counter: None,
            delivered_at: delivered_at.map(|column| column.name.clone()),
            predicates: predicates
                .filter_map(|(option, it)| Some((option, it?)))
                .collect(),
            on_failure: resolve(MappingOptions::ON_FAILURE, &options.on_failure, "outboxd: ")?,
            on_dead: resolve(
                MappingOptions::ON_DEAD,
                &options.on_dead,
                "outboxd gave up: ",
            )?,
            on_retry: resolve(MappingOptions::ON_RETRY, &options.on_retry, "")?,
            on_delivered,
        })
    }

    pub(in crate::source) fn transitions(&self) -> [&Transition; 4] {
        [
            &self.on_delivered,
            &self.on_failure,
            &self.on_dead,
            &self.on_retry,
        ]
    }

    /// Returns the predicate that this option configures.
    pub(in crate::source) fn predicate(&self, option: &str) -> Option<&Predicate> {
        let mut predicates = self.predicates.iter();
        predicates.find_map(|(name, predicate)| (*name == option).then_some(predicate))
    }

    /// Returns the column in which the configured assignments count rejections.
    pub(super) fn attempts_column(&self) -> Option<&Column> {
        let mut columns = self.on_failure.columns_assigned(ValueKind::Expression);
        columns.find(|column| is_integer(column))
    }

    /// Returns the column in which the configured assignments store the reason for a rejection.
    pub(in crate::source) fn error_column(&self) -> Option<&Column> {
        let transitions = [&self.on_dead, &self.on_failure].into_iter();
        transitions
            .flat_map(|it| it.columns_assigned(ValueKind::Error))
            .next()
    }
}

/// Returns the condition that a delivered row meets, besides being neither pending nor dead. Unless
/// it is configured, it matches the values that the mark leaves.
pub(super) fn match_mark(delivered: Option<&Predicate>, mark: &Transition) -> SqlCondition {
    let terms = |kind| {
        let assignments = mark.configured().filter(|(_, it)| it.kind == kind);
        let terms = assignments.map(|(column, assignment)| match kind {
            ValueKind::Constant => {
                SqlCondition::test(&column.name, format!("= {}", assignment.value("")))
            }
            _ => SqlCondition::test(&column.name, "IS NOT NULL"),
        });
        let terms: Vec<SqlCondition> = terms.collect();
        (!terms.is_empty()).then_some(SqlCondition::All(terms))
    };
    delivered
        .map(SqlCondition::from)
        .or_else(|| terms(ValueKind::Constant))
        .or_else(|| terms(ValueKind::Expression))
        .unwrap_or_else(|| SqlCondition::Sql("1 = 0".to_owned()))
}

impl TableMapping {
    /// Returns the transition that marks a row as delivered, or `None` if it is deleted instead.
    pub(in crate::source) fn mark_transition(&self) -> Option<&Transition> {
        (self.keep != Keep::NotAtAll).then_some(&self.states.on_delivered)
    }

    /// Returns the columns that delivery, a retry or a discard can change.
    pub(in crate::source) fn written_columns(&self) -> Vec<&str> {
        let (mark, [_, others @ ..]) = (self.mark_transition(), self.states.transitions());
        let assigned = mark.into_iter().chain(others).flat_map(Transition::columns);
        let mut names = Vec::new();
        for column in assigned.chain(mark.and(self.error.as_ref())) {
            if !names.contains(&column.name.as_str()) {
                names.push(column.name.as_str());
            }
        }
        if self.has_sql_states() {
            names.sort_unstable();
        }
        names
    }

    /// Returns the condition that a row is due and not leased by another worker, if it may not be.
    pub(in crate::source) fn due_condition(&self) -> Option<SqlCondition> {
        let unleased = self.lease_column.as_ref().map(|column| {
            SqlCondition::test(column, "IS NULL").or(SqlCondition::Clock(column.clone(), "<"))
        });
        self.due.as_ref().map(SqlCondition::from).or(unleased)
    }

    /// Returns the condition that a row has been rejected, if the table records that.
    pub(in crate::source) fn rejected_condition(&self) -> Option<SqlCondition> {
        let on_failure = &self.states.on_failure;
        Some(match on_failure.columns_assigned(ValueKind::Error).next() {
            Some(column) => SqlCondition::test(
                &column.name,
                format!("LIKE '{}%'", on_failure.reason_prefix),
            ),
            None => SqlCondition::test(self.attempts.as_ref()?, "> 0"),
        })
    }
}
