//! Infers the columns that identify rows and the order in which they were written.

use std::collections::{BTreeMap, BTreeSet};

use super::dialect::SqlFlavour;
use super::field::SurveyedField;
use super::message::MessageColumns;
use super::role::InferredRole;
use super::setting::Setting;
use super::syntax::QuerySyntax;
use super::table::CandidateTable;
use crate::model::{ColumnType, MappingOptions, quantity};
use crate::source::table::are_time_ordered;
use crate::source::table::schedule::units_per_second;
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
        let order = self.ask_for_order().unwrap_or_else(|| match self.order() {
            Some((fields, reason)) => {
                let names: Vec<_> = fields.iter().map(|field| field.name.as_str()).collect();
                Setting::new("outboxd.poll.order.by", names.join(","))
                    .explain(format!("Rows are sent in this order: {reason}."))
                    .explain_all(self.order_warning())
            }
            None => Setting::note("No column records the order in which rows were written."),
        });
        let created = self
            .created()
            .filter(|field| field.is_timestamp())
            .map(|field| {
                Setting::new("outboxd.poll.column.created", &field.name)
                    .explain("The time at which a row was written, for the lag metric.")
            });
        [identity, order].into_iter().chain(created).collect()
    }

    /// Returns whether polling can reorder the events of a key, however the table is sorted.
    pub(crate) fn lacks_order(&self) -> bool {
        self.ask_for_order()
            .is_some_and(|setting| setting.value.is_none())
    }

    /// Returns the line for a table that has a random key and at most whole seconds. It names no
    /// order, because `run` takes one in the file for the user's choice.
    fn ask_for_order(&self) -> Option<Setting> {
        let id = self.find_random_id()?;
        let sorted_by = self.order().map_or(Vec::new(), |(fields, _)| fields);
        if !sorted_by.iter().all(|field| has_at_most_seconds(field)) {
            return None;
        }

        let key = self.key_field()?;
        if key.is_unique() {
            return Some(Setting::note(
                "No two rows have the same key, so their order does not matter.",
            ));
        }

        let time = self.created().map(|field| field.name.as_str());
        let evidence = match time {
            Some(time) => format!("{time} has no fractions of a second"),
            None => "it has no creation time".to_owned(),
        };
        let columns = Vec::from_iter(time.into_iter().chain([id.name.as_str()]));
        let question = Setting::question(MappingOptions::ORDER_BY, vec![columns.join(",")]);
        Some(question.explain(format!(
            "In which order are rows sent? The table records none: {evidence}, and {} is not known to increase over time. Name columns that increase with each event of a key, or take the possible value to accept that events with the same {} can change places.",
            id.name, key.name
        )))
    }

    /// Returns the text or binary column of the table's key, if it may break ties at random.
    /// PostgreSQL has better means to break them.
    fn find_random_id(&self) -> Option<&SurveyedField<'_>> {
        let QuerySyntax::Sql(flavour @ (SqlFlavour::MySql | SqlFlavour::SqlServer)) = self.dialect
        else {
            return None;
        };

        let identity = self.identity()?;
        let key = self.key_field()?;
        let id = self.fields.iter().find(|field| {
            let is_sorted = field.kind == ColumnKind::Integer || field.is_time();
            let is_shared = field.index == key.index && !key.is_unique();
            identity.contains(&field.name) && !is_sorted && !is_shared
        })?;

        // SQL Server sorts a uniqueidentifier by its last bytes.
        let is_sorted_from_start = flavour == SqlFlavour::MySql || id.kind != ColumnKind::Uuid;
        let is_time_ordered = is_sorted_from_start && are_time_ordered(id.values());
        (!is_time_ordered).then_some(id)
    }

    /// Returns a warning if sampled rows of one key have the same place in the order.
    pub(crate) fn order_warning(&self) -> Option<String> {
        if self.dialect == SqlFlavour::Postgres.into() {
            // The order of writing breaks the ties.
            return None;
        }

        let (fields, _) = self.order().filter(|_| !self.lacks_order())?;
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

/// Returns whether a column has times without fractions of a second.
fn has_at_most_seconds(field: &SurveyedField<'_>) -> bool {
    if field.kind == ColumnKind::Integer {
        let mut numbers = field.values().filter_map(|value| value.parse().ok());
        return field.is_time() && numbers.any(|number| units_per_second(number) == Some(1));
    }

    let has_no_digits = matches!(field.column_type, ColumnType::BuiltIn { modifier: 0, .. });
    field.kind == ColumnKind::Date || field.is_timestamp() && has_no_digits
}
