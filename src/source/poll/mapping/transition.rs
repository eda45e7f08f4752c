//! The assignments that move a row from one state to another.

use crate::model::{Assignment, Column, Predicate, ValueKind};
use crate::source::poll::MappingProblem;
use crate::source::table::Table;

/// The maximum length of a stored reason, in characters.
const MAX_REASON_LENGTH: usize = 500;

/// The assignments of one option, or those of the conventional columns in its place.
#[derive(Debug, Clone)]
pub(in crate::source) struct Transition {
    pub(in crate::source) option: &'static str,
    pub(in crate::source) assignments: Vec<(Column, AssignedValue)>,
    /// The text before the reason for a rejection.
    pub(in crate::source) reason_prefix: &'static str,
}

/// The value that a transition gives a column.
#[derive(Debug, Clone)]
pub(in crate::source) enum AssignedValue {
    Configured(Assignment),
    /// The current time, in the column's zone.
    Now,
    True,
    Zero,
    /// The column's value plus one, or 1 if it is NULL.
    Increment,
    /// The reason for the rejection.
    Reason,
}

/// Shortens a reason so that it fits the column.
pub(in crate::source) fn fit_reason(column: &Column, reason: &str) -> String {
    let length = usize::try_from(column.type_modifier - 4).unwrap_or(MAX_REASON_LENGTH);
    reason.chars().take(length.min(MAX_REASON_LENGTH)).collect()
}

impl Transition {
    /// Creates a transition that assigns those of the columns that the table has.
    pub(super) fn of_columns<'t>(
        option: &'static str,
        values: impl IntoIterator<Item = (Option<&'t Column>, AssignedValue)>,
    ) -> Self {
        let values = values.into_iter();
        let assignments = values.filter_map(|(column, value)| Some((column?.clone(), value)));
        Self {
            option,
            assignments: assignments.collect(),
            reason_prefix: "",
        }
    }

    pub(super) fn resolve(
        table: &Table,
        option: &'static str,
        assignments: &[Assignment],
        reason_prefix: &'static str,
    ) -> Result<Self, MappingProblem> {
        let resolve = |assignment: &Assignment| {
            let mut columns = table.relation.columns.iter();
            match columns.find(|column| assignment.column.refers_to(&column.name)) {
                Some(column) => Ok((
                    column.clone(),
                    AssignedValue::Configured(assignment.clone()),
                )),
                None => Err(MappingProblem::unknown_column(
                    table,
                    option,
                    &assignment.column.to_string(),
                )),
            }
        };
        Ok(Self {
            option,
            assignments: assignments.iter().map(resolve).collect::<Result<_, _>>()?,
            reason_prefix,
        })
    }

    pub(in crate::source) fn columns(&self) -> impl Iterator<Item = &Column> {
        self.assignments.iter().map(|(column, _)| column)
    }

    /// Returns the first assigned column that the predicate uses.
    pub(in crate::source) fn column_used_by(&self, predicate: &Predicate) -> Option<&Column> {
        self.columns()
            .find(|column| predicate.uses_column(&column.name))
    }

    /// Returns the assignments that are configured as SQL.
    pub(in crate::source) fn configured(&self) -> impl Iterator<Item = (&Column, &Assignment)> {
        self.assignments
            .iter()
            .filter_map(|(column, value)| match value {
                AssignedValue::Configured(assignment) => Some((column, assignment)),
                _ => None,
            })
    }

    /// Returns whether any value is configured. Only such a value can be invalid or ineffective.
    pub(in crate::source) fn is_configured(&self) -> bool {
        self.configured().next().is_some()
    }

    pub(in crate::source) fn assignment_of(&self, column: &Column) -> Option<&Assignment> {
        self.configured()
            .find_map(|(assigned, it)| (assigned == column).then_some(it))
    }

    /// Returns the columns whose configured value has this form.
    pub(in crate::source) fn columns_assigned(
        &self,
        kind: ValueKind,
    ) -> impl Iterator<Item = &Column> {
        self.configured()
            .filter_map(move |(column, it)| (it.kind == kind).then_some(column))
    }
}
