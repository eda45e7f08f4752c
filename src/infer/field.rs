//! A surveyed column, with access to its sampled values.

use std::collections::BTreeSet;
use std::ops::Deref;

use super::definition::{compared_values, mentions, parse_constant};
use super::role::InferredRole;
use super::syntax::QuerySyntax;
use super::words::{CREATED, DELIVERED, TIME, Words};
use crate::convert::unix_micros;
use crate::source::table::schedule::{CLOCK_SKEW, StoredTime, units_per_second};
use crate::source::table::survey::{ColumnKind, SampledRow, SurveyColumn, TableSurvey};

/// Times up to this many seconds after the epoch stand for "never", as 0001-01-01 does.
pub(super) const ZERO_TIME: i64 = 2 * 24 * 60 * 60;

/// A column and what its name, type and values say about it.
pub(super) struct SurveyedField<'s> {
    survey: &'s TableSurvey,
    column: &'s SurveyColumn,
    pub(super) index: usize,
    pub(super) words: Words,
    /// The name, quoted for SQL.
    pub(super) sql: String,
    pub(super) role: InferredRole,
}

impl Deref for SurveyedField<'_> {
    type Target = SurveyColumn;

    fn deref(&self) -> &SurveyColumn {
        self.column
    }
}

impl<'s> SurveyedField<'s> {
    /// Creates a field whose role is still unknown.
    pub(super) fn new(
        survey: &'s TableSurvey,
        index: usize,
        column: &'s SurveyColumn,
        dialect: QuerySyntax,
    ) -> Self {
        Self {
            survey,
            column,
            index,
            words: Words::of(dialect.role_name(&column.name)),
            sql: dialect.identifier(&column.name),
            role: InferredRole::Unknown,
        }
    }

    /// Returns the value without the padding of a fixed-length type.
    pub(super) fn value<'r>(&self, row: &'r SampledRow) -> Option<&'r str> {
        let value = row.get(self.index)?.as_deref()?;
        Some(value.trim_end_matches(' '))
    }

    pub(super) fn number(&self, row: &SampledRow) -> Option<i64> {
        self.value(row)?.parse().ok()
    }

    /// Returns the sampled values that are not NULL.
    pub(super) fn values(&self) -> impl Iterator<Item = &'s str> {
        self.survey.rows.iter().filter_map(|row| self.value(row))
    }

    /// Returns whether a survey reads the values of a column of this type.
    pub(super) fn is_sampled(&self) -> bool {
        !matches!(self.kind, ColumnKind::Binary | ColumnKind::Other)
    }

    pub(super) fn has_nulls(&self) -> bool {
        self.values().count() < self.survey.rows.len()
    }

    /// Returns the values that occur in the sample or in any definition.
    pub(super) fn known_values(&self) -> BTreeSet<String> {
        let definitions = self.checks.iter().chain(&self.survey.index_predicates);
        let listed = definitions
            .flat_map(|sql| ["=", "<>"].map(|operator| compared_values(sql, &self.name, operator)));
        let declared = listed.flatten().chain(self.labels.clone());
        let sampled = self.values().map(str::to_owned);
        let values = declared.chain(self.constant_default()).chain(sampled);
        // A check such as `status <> ''` names no value.
        values
            .filter(|value| !value.is_empty() || self.values().any(str::is_empty))
            .collect()
    }

    pub(super) fn constant_default(&self) -> Option<String> {
        let value = parse_constant(self.default.as_deref()?)?;
        Some(match (self.kind, value.as_str()) {
            (ColumnKind::Boolean, "0") => "f".to_owned(),
            (ColumnKind::Boolean, "1") => "t".to_owned(),
            _ => value,
        })
    }

    /// Returns whether a row gets a value if the application specifies none.
    pub(super) fn has_default(&self) -> bool {
        let default = self.default.as_deref().unwrap_or("NULL");
        !default.trim_start_matches('(').starts_with("NULL")
    }

    /// Returns the constants that partial indexes compare the column with, using this operator.
    pub(super) fn indexed_values(&self, operator: &str) -> Vec<String> {
        let predicates = self.index_predicates();
        predicates
            .flat_map(|sql| compared_values(sql, &self.name, operator))
            .collect()
    }

    /// Returns the predicates of the partial indexes that refer to the column.
    pub(super) fn index_predicates(&self) -> impl Iterator<Item = &'s String> {
        let predicates = self.survey.index_predicates.iter();
        predicates.filter(|sql| mentions(sql, &self.name))
    }

    /// Returns the expression for a counter's value, which is zero if it is NULL.
    pub(super) fn count_sql(&self) -> String {
        match self.is_nullable {
            true => format!("COALESCE({}, 0)", self.sql),
            false => self.sql.clone(),
        }
    }

    pub(super) fn is_unique(&self) -> bool {
        let mut keys = self.survey.unique_keys.iter();
        keys.any(|key| *key == [self.name.as_str()])
    }

    pub(super) fn is_timestamp(&self) -> bool {
        matches!(self.kind, ColumnKind::Instant | ColumnKind::LocalTime)
    }

    /// Returns whether the column holds times, as timestamps or as numbers since the epoch.
    pub(super) fn is_time(&self) -> bool {
        if self.kind != ColumnKind::Integer {
            return self.is_timestamp() || self.kind == ColumnKind::Date;
        }
        let mut numbers = self.values().filter_map(|value| value.parse::<i64>().ok());
        match numbers.find(|&number| number > 0) {
            Some(number) => {
                let is_named = self.words.has(TIME)
                    || [CREATED, DELIVERED]
                        .iter()
                        .any(|list| self.words.ends_with(list));
                is_named && units_per_second(number).is_some()
            }
            None => {
                self.words.ends_with(TIME)
                    && !self
                        .words
                        .has("duration elapsed delay timeout interval backoff")
            }
        }
    }

    /// Returns a time as seconds since the epoch. A time without a zone is read as UTC.
    pub(super) fn seconds(&self, row: &SampledRow) -> Option<i64> {
        let value = self.value(row)?;
        let micros = match self.kind {
            _ if value == "-infinity" => 0,
            ColumnKind::Integer => {
                let number: i64 = value.parse().ok()?;
                return Some(number / units_per_second(number).unwrap_or(1));
            }
            ColumnKind::Date => unix_micros(&format!("{value} 00:00:00"))?,
            _ => unix_micros(value)?,
        };
        Some(micros.div_euclid(1_000_000))
    }

    /// Returns the row's value as a time, whatever the column's name and type are.
    pub(super) fn time(&self, row: &SampledRow) -> Option<StoredTime> {
        StoredTime::parse(self.value(row)?)
    }

    /// Returns whether the row's time is in the future, both in UTC and in the server's zone.
    pub(super) fn is_future(&self, row: &SampledRow) -> bool {
        let clock = &self.survey.clock;
        let offset = match self.kind {
            ColumnKind::LocalTime => clock.utc_offset.max(0),
            _ => 0,
        };
        self.seconds(row)
            .is_some_and(|time| time > clock.now + offset + CLOCK_SKEW)
    }

    pub(super) fn has_future_times(&self) -> bool {
        self.survey.rows.iter().any(|row| self.is_future(row))
    }

    /// Returns whether the column uses a zero time instead of NULL.
    pub(super) fn has_zero_times(&self) -> bool {
        let mut times = self.survey.rows.iter().filter_map(|row| self.seconds(row));
        self.constant_default().as_deref() == Some("0") || times.any(|time| time <= ZERO_TIME)
    }
}
