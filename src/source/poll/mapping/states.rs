//! Row states that are configured as SQL, resolved against a table's columns.

use super::{ErrorColumn, TableMapping, TimeColumn, is_integer, is_timestamp, quote_identifier};
use crate::model::{Assignment, Column, MappingOptions, Predicate, StateOptions, ValueKind};
use crate::source::poll::MappingProblem;
use crate::source::table::Table;

/// The states of a row and the transitions between them.
#[derive(Debug, Clone)]
pub(in crate::source) struct RowStates {
    pub(in crate::source) pending: Predicate,
    /// The rows that outboxd gave up. They may or may not also match `pending`.
    pub(in crate::source) dead: Option<Predicate>,
    pub(in crate::source) delivered: Option<Predicate>,
    pub(in crate::source) on_delivered: Transition,
    pub(in crate::source) on_failure: Transition,
    pub(in crate::source) on_dead: Transition,
    pub(in crate::source) on_retry: Transition,
    /// The column with the time of delivery.
    pub(in crate::source) delivered_at: Option<TimeColumn>,
}

/// The assignments of one option, each with its column.
#[derive(Debug, Clone)]
pub(in crate::source) struct Transition {
    pub(in crate::source) option: &'static str,
    pub(in crate::source) assignments: Vec<(Column, Assignment)>,
    /// The text before the reason in `:error`.
    error_prefix: &'static str,
}

impl Transition {
    fn resolve(
        table: &Table,
        option: &'static str,
        assignments: &[Assignment],
        error_prefix: &'static str,
    ) -> Result<Self, MappingProblem> {
        let resolve = |assignment: &Assignment| {
            let mut columns = table.relation.columns.iter();
            match columns.find(|column| assignment.column.refers_to(&column.name)) {
                Some(column) => Ok((column.clone(), assignment.clone())),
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
            error_prefix,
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

    pub(super) fn assignment_of(&self, column: &Column) -> Option<&Assignment> {
        let mut assignments = self.assignments.iter();
        assignments.find_map(|(assigned, it)| (assigned == column).then_some(it))
    }

    fn columns_assigned(&self, kind: ValueKind) -> impl Iterator<Item = &Column> {
        let assignments = self.assignments.iter();
        assignments.filter_map(move |(column, it)| (it.kind == kind).then_some(column))
    }

    /// Returns the SET list, or `None` if there are no assignments. `quote` quotes a column name,
    /// and `text` returns the SQL for a string, which is called for each use of `reason`.
    pub(in crate::source) fn to_sql(
        &self,
        reason: &str,
        quote: impl Fn(&str) -> String,
        mut text: impl FnMut(&str) -> String,
    ) -> Option<String> {
        let assignments = self.assignments.iter().map(|(column, assignment)| {
            let error = (assignment.kind == ValueKind::Error).then(|| {
                text(&ErrorColumn::new(column).truncate(&format!("{}{reason}", self.error_prefix)))
            });
            let value = assignment.value(&error.unwrap_or_default());
            format!("{} = {value}", quote(&column.name))
        });
        let assignments: Vec<String> = assignments.collect();
        (!assignments.is_empty()).then(|| assignments.join(", "))
    }
}

impl RowStates {
    pub(super) fn resolve(
        table: &Table,
        options: &StateOptions,
        delivered_at: Option<&Column>,
    ) -> Result<Self, MappingProblem> {
        let resolve = |option, assignments, error_prefix| {
            Transition::resolve(table, option, assignments, error_prefix)
        };
        let on_delivered = resolve(MappingOptions::ON_DELIVERED, &options.on_delivered, "")?;
        let stamped = on_delivered.columns_assigned(ValueKind::Expression);
        let delivered_at = delivered_at
            .into_iter()
            .chain(stamped)
            .find(|it| is_timestamp(it));
        Ok(Self {
            pending: options.pending.clone(),
            dead: options.dead.clone(),
            delivered: options.delivered.clone(),
            delivered_at: delivered_at.map(|column| TimeColumn::new(table, column)),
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

    /// Returns each configured predicate with the name of its option.
    pub(in crate::source) fn predicates(&self) -> impl Iterator<Item = (&'static str, &Predicate)> {
        let predicates = [
            (MappingOptions::PENDING, Some(&self.pending)),
            (MappingOptions::DEAD, self.dead.as_ref()),
            (MappingOptions::DELIVERED, self.delivered.as_ref()),
        ];
        predicates
            .into_iter()
            .filter_map(|(option, predicate)| Some((option, predicate?)))
    }

    /// Returns the column that counts rejections.
    pub(super) fn attempts_column(&self) -> Option<&Column> {
        let mut columns = self.on_failure.columns_assigned(ValueKind::Expression);
        columns.find(|column| is_integer(column))
    }

    /// Returns the column that stores the reason for a rejection.
    pub(in crate::source) fn error_column(&self) -> Option<&Column> {
        let transitions = [&self.on_dead, &self.on_failure].into_iter();
        transitions
            .flat_map(|transition| transition.columns_assigned(ValueKind::Error))
            .next()
    }

    /// Returns the condition that a delivered row meets, besides being neither pending nor dead.
    /// Unless it is configured, it matches the values that outboxd's own mark leaves.
    pub(in crate::source) fn delivered_condition(&self, quote: impl Fn(&str) -> String) -> String {
        if let Some(delivered) = &self.delivered {
            return delivered.to_string();
        }
        let terms = |kind| {
            let assignments = self.on_delivered.assignments.iter();
            let assignments = assignments.filter(|(_, assignment)| assignment.kind == kind);
            let terms = assignments.map(|(column, assignment)| match kind {
                ValueKind::Constant => {
                    format!("{} = {}", quote(&column.name), assignment.value(""))
                }
                _ => format!("{} IS NOT NULL", quote(&column.name)),
            });
            Some(terms.collect::<Vec<_>>().join(" AND ")).filter(|terms| !terms.is_empty())
        };
        let terms = terms(ValueKind::Constant).or_else(|| terms(ValueKind::Expression));
        terms.unwrap_or_else(|| "1 = 0".to_owned())
    }
}

impl TableMapping {
    /// Returns the condition that a row has been rejected, if the table records that.
    pub(in crate::source) fn rejected_condition(
        &self,
        quote: impl Fn(&str) -> String,
    ) -> Option<String> {
        if let Some(RowStates { on_failure, .. }) = &self.states
            && let Some(column) = on_failure.columns_assigned(ValueKind::Error).next()
        {
            let (name, prefix) = (quote(&column.name), on_failure.error_prefix);
            return Some(format!("{name} LIKE '{prefix}%'"));
        }
        let (mut columns, attempts) = (self.relation().columns.iter(), self.attempts()?);
        let column = columns.find(|column| quote_identifier(&column.name) == attempts)?;
        Some(format!("{} > 0", quote(&column.name)))
    }
}
