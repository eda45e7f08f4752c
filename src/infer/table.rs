//! A surveyed table, with the role of each column.

use super::classify::classify;
use super::field::SurveyedField;
use super::frameworks::Framework;
use super::role::InferredRole;
use super::syntax::QuerySyntax;
use crate::source::table::survey::{ColumnKind, SampledRow, SurveyColumn, TableSurvey};

pub(crate) struct CandidateTable<'s> {
    pub(super) survey: &'s TableSurvey,
    pub(super) dialect: QuerySyntax,
    pub(super) framework: Option<&'static Framework>,
    pub(super) fields: Vec<SurveyedField<'s>>,
}

impl<'s> CandidateTable<'s> {
    pub(crate) fn new(survey: &'s TableSurvey, dialect: impl Into<QuerySyntax>) -> Self {
        let dialect = dialect.into();
        let framework = Framework::recognise(survey).filter(|_| dialect != QuerySyntax::Document);
        let field = |(index, column): (usize, &'s SurveyColumn)| {
            let mut field = SurveyedField::new(survey, index, column, dialect);
            field.role = classify(&field);
            field
        };
        Self {
            survey,
            dialect,
            framework,
            fields: survey.columns.iter().enumerate().map(field).collect(),
        }
    }

    pub(super) fn rows(&self) -> &'s [SampledRow] {
        &self.survey.rows
    }

    pub(super) fn all(
        &self,
        role: InferredRole,
    ) -> impl Iterator<Item = &SurveyedField<'s>> + Clone {
        self.fields.iter().filter(move |field| field.role == role)
    }

    pub(super) fn first(&self, role: InferredRole) -> Option<&SurveyedField<'s>> {
        self.all(role).next()
    }

    /// Finds a column by its joined words, such as `messageid`.
    pub(super) fn named(&self, name: &str) -> Option<&SurveyedField<'s>> {
        self.fields
            .iter()
            .find(|field| field.words.joined() == name)
    }

    /// Returns the column with the time at which a row was written.
    pub(super) fn created(&self) -> Option<&SurveyedField<'s>> {
        let is_always_set =
            |field: &&SurveyedField<'_>| !field.is_nullable || field.default.is_some();
        let unnamed = self
            .all(InferredRole::Unknown)
            .filter(|field| field.is_time());
        let named = self
            .all(InferredRole::Created)
            .chain(self.all(InferredRole::Occurred));
        let fallback = self
            .all(InferredRole::FixedMark)
            .chain(unnamed)
            .find(is_always_set);
        named.min_by_key(|field| field.is_nullable).or(fallback)
    }

    /// Returns a number that grows with the time at which the row was written.
    pub(super) fn position(&self, row: &SampledRow) -> Option<i64> {
        match self.created() {
            Some(created) => created.seconds(row),
            None => self
                .fields
                .iter()
                .find(|field| field.is_auto_increment)?
                .number(row),
        }
    }

    pub(super) fn attempts(&self, row: &SampledRow) -> i64 {
        let attempts = self
            .first(InferredRole::Attempts)
            .and_then(|field| field.number(row));
        attempts.unwrap_or_default()
    }

    /// Returns the highest number of attempts among these rows, or 0 if there are none.
    pub(super) fn most_attempts<'r>(&self, rows: impl IntoIterator<Item = &'r SampledRow>) -> i64 {
        let attempts = rows.into_iter().map(|row| self.attempts(row));
        attempts.max().unwrap_or_default()
    }

    pub(super) fn has_error(&self, row: &SampledRow) -> bool {
        let mut errors = self
            .all(InferredRole::Error)
            .filter_map(|field| field.value(row));
        errors.any(|text| !text.is_empty())
    }

    /// Returns whether the worker has counted an attempt or recorded an error.
    pub(super) fn has_failed(&self, row: &SampledRow) -> bool {
        self.attempts(row) > 0 || self.has_error(row)
    }

    /// Returns whether the application has scheduled the row for later.
    pub(super) fn is_scheduled(&self, row: &SampledRow) -> bool {
        self.all(InferredRole::Due)
            .any(|field| field.is_future(row))
    }

    /// Formats a sampled value of the column as an SQL constant.
    pub(super) fn constant(&self, field: &SurveyedField<'_>, value: &str) -> String {
        match field.kind {
            ColumnKind::Boolean => self.dialect.boolean(value == "t").to_owned(),
            ColumnKind::Integer if value.parse::<i64>().is_ok() => value.to_owned(),
            _ => self.dialect.literal(value),
        }
    }
}
