//! Infers the columns that identify rows and the order in which they were written.

use std::collections::{BTreeMap, BTreeSet};

use super::dialect::SqlFlavour;
use super::field::SurveyedField;
use super::message::MessageColumns;
use super::role::InferredRole;
use super::setting::Setting;
use super::table::CandidateTable;
use crate::model::quantity;
use crate::source::table::survey::ColumnKind;

const SEQUENCE_NAMES: &str =
    "sequence sequencenumber sequenceno seq seqno position ordinal aggregateversion";
const VERSION: &str = "version revision sequence seq";

impl CandidateTable<'_> {
    /// Returns the first unique key whose columns cannot be NULL.
    pub(super) fn identity(&self) -> Option<&[String]> {
        let is_not_null = |name: &String| {
            self.fields
                .iter()
                .any(|field| field.name == *name && !field.is_nullable)
        };
        let mut keys = self.survey.unique_keys.iter();
        keys.find(|key| key.iter().all(is_not_null))
            .map(Vec::as_slice)
    }

    pub(super) fn order_settings(&self) -> Vec<Setting> {
        const IDENTITY: &str = "outboxd.poll.identity";
        let identity = match self.identity() {
            Some(key) => Setting::new(IDENTITY, key.join(",")).explain("The unique key that identifies a row."),
            None => Setting::question(IDENTITY, Vec::new()).explain(
                "Which columns identify a row? The table has no primary key or unique index on NOT NULL columns; create one.",
            ),
        };
        let order = match self.order() {
            Some((fields, reason)) => {
                let names: Vec<_> = fields.iter().map(|field| field.name.as_str()).collect();
                Setting::new("outboxd.poll.order.by", names.join(","))
                    .explain(format!("Rows are sent in this order: {reason}."))
                    .explain_all(self.order_warning())
            }
            None => Setting::note("No column records the order in which rows were written."),
        };
        let created = self
            .created()
            .filter(|field| field.is_timestamp())
            .map(|field| {
                Setting::new("outboxd.poll.column.created", &field.name)
                    .explain("The time at which a row was written, for the lag metric.")
            });
        [identity, order].into_iter().chain(created).collect()
    }

    /// Returns a warning if sampled rows of one key have the same place in the order.
    pub(crate) fn order_warning(&self) -> Option<String> {
        if self.dialect == SqlFlavour::Postgres.into() {
            // The order of writing breaks the ties.
            return None;
        }

        let (fields, _) = self.order()?;
        let (key, ties) = (self.key_field()?, self.count_ties(&fields));
        let names = Vec::from_iter(fields.iter().map(|field| field.name.as_str()));
        (ties > 0).then(|| {
            format!(
                "{} the same {} and {} as another, and such rows may be sent out of order. If a column tells which comes first, add it to outboxd.poll.order.by.",
                quantity(ties, "sampled row has", "sampled rows have"),
                key.name,
                names.join(" and ")
            )
        })
    }

    fn key_field(&self) -> Option<&SurveyedField<'_>> {
        Some(MessageColumns::infer(self)?.key())
    }

    /// Counts the sampled rows that have the key and these values of another row.
    fn count_ties(&self, fields: &[&SurveyedField<'_>]) -> usize {
        let Some(key) = self.key_field() else {
            return 0;
        };
        let mut groups: BTreeMap<Vec<&str>, usize> = BTreeMap::new();
        // The sample can contain a row twice.
        for row in BTreeSet::from_iter(self.rows()) {
            let values = fields.iter().map(|field| field.value(row));
            if let Some(place) = values.chain([key.value(row)]).collect::<Option<Vec<_>>>() {
                *groups.entry(place).or_default() += 1;
            }
        }
        groups.into_values().filter(|count| *count > 1).sum()
    }

    /// Returns whether the column numbers the events of an entity, unlike the version of a schema.
    fn is_version(&self, field: &SurveyedField<'_>) -> bool {
        let mut keys = self.survey.unique_keys.iter();
        let is_declared = keys.any(|key| key.len() > 1 && key.contains(&field.name));
        let is_sampled =
            || field.values().collect::<BTreeSet<_>>().len() > 1 && self.count_ties(&[field]) == 0;
        field.words.has(VERSION)
            && !field
                .words
                .has("schema payload contract format spec api lock")
            && (is_declared || is_sampled())
    }

    fn order(&self) -> Option<(Vec<&SurveyedField<'_>>, &'static str)> {
        if let Some(field) = self
            .framework
            .and_then(|framework| self.named(framework.order?))
        {
            return Some((vec![field], "it is the framework's"));
        }
        let integers = self
            .fields
            .iter()
            .filter(|field| field.kind == ColumnKind::Integer && !field.is_nullable);
        if let Some(field) = integers.clone().find(|field| field.is_auto_increment) {
            return Some((vec![field], "the server numbers them as they are written"));
        }
        // Numbers that the application assigns, often from a pool, need not follow the time.
        let sequence = integers
            .clone()
            .find(|field| field.words.rank(SEQUENCE_NAMES).is_some());
        // A version restarts for each entity, so it can only break ties.
        let tie_breaker = sequence.or_else(|| integers.clone().find(|it| self.is_version(it)));
        let created = self
            .created()
            .filter(|field| field.kind != ColumnKind::Date);
        if let Some(created) = created {
            return Some((
                [created].into_iter().chain(tie_breaker).collect(),
                "by the time at which they were written",
            ));
        }
        let unique = integers.clone().find(|field| field.is_unique());
        let fallback = sequence
            .or(unique)
            .or_else(|| self.all(InferredRole::Due).find(|field| !field.is_nullable));
        Some((
            vec![fallback?],
            "no column is closer to the order of writing",
        ))
    }
}
