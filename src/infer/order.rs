//! Infers the columns that identify rows and the order in which they were written.

use super::role::Role;
use super::setting::Setting;
use super::table::{Field, Table};
use crate::source::table::survey::ColumnKind;

const SEQUENCE_NAMES: &str =
    "sequence sequencenumber sequenceno seq seqno position ordinal aggregateversion";

impl Table<'_> {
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
                "The columns that identify a row. The table has no primary key or unique index on NOT NULL columns; create one.",
            ),
        };
        let order = match self.order() {
            Some((fields, reason)) => {
                let names: Vec<_> = fields.iter().map(|field| field.name.as_str()).collect();
                Setting::new("outboxd.poll.order.by", names.join(","))
                    .explain(format!("Rows are sent in this order: {reason}."))
            }
            None => Setting::note(
                "No column records the order in which rows were written, so they are sent in the order of that key.",
            ),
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

    fn order(&self) -> Option<(Vec<&Field<'_>>, &'static str)> {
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
        let created = self
            .created()
            .filter(|field| field.kind != ColumnKind::Date);
        if let Some(created) = created {
            return Some((
                [created].into_iter().chain(sequence).collect(),
                "by the time at which they were written",
            ));
        }
        let unique = integers.clone().find(|field| field.is_unique());
        let fallback = sequence
            .or(unique)
            .or_else(|| self.all(Role::Due).find(|field| !field.is_nullable));
        Some((
            vec![fallback?],
            "no column is closer to the order of writing",
        ))
    }
}
