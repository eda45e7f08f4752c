//! A flag or time that is either set or unset, and the SQL that tests and sets it.

use super::classify::flag_values;
use super::clock::TimeReading;
use super::field::{SurveyedField, ZERO_TIME};
use super::table::CandidateTable;
use super::words::{FILLER, NEGATION, PENDING};
use crate::model::quantity;
use crate::source::table::survey::{ColumnKind, SampledRow};

#[derive(Clone, Copy)]
pub(super) struct Mark<'t> {
    table: &'t CandidateTable<'t>,
    pub(super) field: &'t SurveyedField<'t>,
    form: Form,
}

#[derive(Clone, Copy)]
enum Form {
    Flag {
        set: &'static str,
        unset: &'static str,
    },
    /// A time, or any other value that is NULL until it is set.
    Nullable,
    /// A time that is zero, or NULL, until it is set.
    ZeroTime,
}

impl<'t> Mark<'t> {
    pub(super) fn new(table: &'t CandidateTable<'t>, field: &'t SurveyedField<'t>) -> Self {
        let is_inverted = field.words.has(PENDING)
            || field.words.has(NEGATION)
            || field.words.without(FILLER).starts_with("to");
        let form = match flag_values(field) {
            Some((unset, set)) if is_inverted => Form::Flag { set, unset },
            Some((set, unset)) => Form::Flag { set, unset },
            None if field.is_time() && field.has_zero_times() => Form::ZeroTime,
            None => Form::Nullable,
        };
        Self { table, field, form }
    }

    pub(super) fn is_flag(&self) -> bool {
        matches!(self.form, Form::Flag { .. })
    }

    pub(super) fn is_set(&self, row: &SampledRow) -> bool {
        match self.form {
            Form::Flag { set, .. } => self.field.value(row) == Some(set),
            Form::Nullable => self.field.value(row).is_some(),
            Form::ZeroTime => self.field.seconds(row).is_some_and(|time| time > ZERO_TIME),
        }
    }

    pub(super) fn count_set(&self, rows: &[&SampledRow]) -> usize {
        rows.iter().filter(|row| self.is_set(row)).count()
    }

    /// Returns whether the default makes a new row look marked, and no sampled row shows that the
    /// application overrides it.
    pub(super) fn is_set_by_default(&self) -> bool {
        match self.form {
            Form::Flag { set, .. } => self.field.constant_default().as_deref() == Some(set),
            Form::Nullable => self.field.has_default() && !self.field.has_nulls(),
            Form::ZeroTime => false,
        }
    }

    /// Returns whether a flag is NULL in some rows and false in others, which may differ in meaning.
    pub(super) fn has_three_states(&self) -> bool {
        let Form::Flag { unset, .. } = self.form else {
            return false;
        };
        self.field.has_nulls() && self.field.values().any(|value| value == unset)
    }

    /// Returns whether the oldest sampled row is marked and the newest is not.
    pub(super) fn follows_age(&self) -> bool {
        let positions = |is_set: bool| {
            let rows = self
                .table
                .rows()
                .iter()
                .filter(move |row| self.is_set(row) == is_set);
            rows.filter_map(|row| self.table.position(row))
        };
        let ranges =
            [true, false].map(|is_set| positions(is_set).min().zip(positions(is_set).max()));
        matches!(ranges, [Some(set), Some(unset)] if set.0 < unset.0 && set.1 <= unset.1)
    }

    /// Returns the condition for unmarked rows.
    pub(super) fn unset_sql(&self) -> String {
        // A test for NULL would keep the server from using an index that omits it.
        let is_never_null = self.field.has_default()
            || self
                .field
                .index_predicates()
                .any(|sql| !sql.contains(" IS "));
        let has_nulls = self.field.is_nullable && (self.field.has_nulls() || !is_never_null);
        self.unset_sql_with(has_nulls)
    }

    pub(super) fn unset_sql_with(&self, includes_null: bool) -> String {
        let column = &self.field.sql;
        let condition = match self.form {
            Form::Flag { unset, .. } => self.equals(unset),
            Form::Nullable => return format!("{column} IS NULL"),
            Form::ZeroTime => format!("{column} <= {}", self.zero_time()),
        };
        match includes_null {
            true => format!("({column} IS NULL OR {condition})"),
            false => condition,
        }
    }

    /// Returns the condition for marked rows.
    pub(super) fn set_sql(&self) -> String {
        let column = &self.field.sql;
        match self.form {
            Form::Flag { set, .. } => self.equals(set),
            Form::Nullable => format!("{column} IS NOT NULL"),
            Form::ZeroTime => format!("{column} > {}", self.zero_time()),
        }
    }

    pub(super) fn assignment(&self, clock: &TimeReading) -> String {
        match self.form {
            Form::Flag { set, .. } => self.equals(set),
            _ => format!("{} = {}", self.field.sql, clock.now(self.table, self.field)),
        }
    }

    /// Describes the column and its sampled values.
    pub(super) fn describe(&self) -> String {
        let kind = if self.is_flag() { "flag" } else { "time" };
        let rows: Vec<_> = self.table.rows().iter().collect();
        let name = &self.field.name;
        match rows.len() {
            0 => format!("{name} is named like a delivery {kind}."),
            total => format!(
                "{name} is a delivery {kind}: it marks {} of {}.",
                self.count_set(&rows),
                quantity(total, "sampled row", "sampled rows")
            ),
        }
    }

    fn equals(&self, value: &str) -> String {
        format!(
            "{} = {}",
            self.field.sql,
            self.table.constant(self.field, value)
        )
    }

    fn zero_time(&self) -> &'static str {
        match self.field.kind {
            ColumnKind::Integer => "0",
            _ => "'19700103'",
        }
    }
}
