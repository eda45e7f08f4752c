//! Debezium's `ToLogicalTopicRouter`, formerly `ByLogicalTableRouter`, which renames a topic and its schemas.

use std::sync::Arc;

use super::cache::{DerivedCache, SchemaCache};
use super::error::ReshapeError;
use super::fields::{NullFields, RecordSide, fields_of, new_field, with_fields};
use crate::convert::{Data, Field, Schema};
use crate::model::MatchError;
use crate::model::name_adjustment::NameAdjustments;
use crate::router::outline::Outline;
use crate::router::record::{ConnectRecord, ENVELOPE_SUFFIX, Part};
use crate::router::topic::TopicRoute;

const MAX_CACHED_TOPICS: usize = 32;

#[derive(Debug, Clone)]
pub(crate) struct LogicalTableRouter {
    options: Arc<LogicalTableOptions>,
    /// The table for each original topic, or `None` if the pattern does not match it.
    tables: DerivedCache<str, Option<LogicalTable>, MAX_CACHED_TOPICS>,
}

#[derive(Debug)]
pub(crate) struct LogicalTableOptions {
    pub(crate) topic: TopicRoute,
    /// The name of the field that keeps the keys of different tables apart, if there is one.
    pub(crate) key_field: Option<Arc<str>>,
    /// The rule that turns the original topic into that field's value.
    pub(crate) key_value: Option<TopicRoute>,
    pub(crate) adjustments: NameAdjustments,
    pub(crate) nulls: NullFields,
}

#[derive(Debug)]
struct LogicalTable {
    topic: Arc<str>,
    key_value: String,
    keys: SchemaCache<Arc<Schema>>,
    envelopes: SchemaCache<Arc<Schema>>,
}

impl LogicalTableRouter {
    pub(crate) fn new(options: LogicalTableOptions) -> Self {
        Self {
            options: Arc::new(options),
            tables: DerivedCache::default(),
        }
    }

    pub(super) fn apply(&mut self, record: &mut ConnectRecord) -> Result<(), ReshapeError> {
        let derive = || self.options.find_table(&record.topic);
        let Some(table) = self.tables.get_or_derive(&record.topic, derive)? else {
            return Ok(());
        };

        record.topic = Arc::clone(&table.topic);
        table.update_key(&mut record.key, &self.options)?;
        if record.value.is_envelope() && !record.value.data.is_null() {
            table.update_envelope(&mut record.value, &self.options)?;
        }
        Ok(())
    }

    pub(super) fn predict(&self, outline: &mut Outline) -> Result<(), MatchError> {
        if let Some(topic) = &mut outline.topic {
            let Some(table) = self.options.find_table(topic)? else {
                return Ok(());
            };
            *topic = table.topic;
        }
        outline.needs_content = true;
        Ok(())
    }
}

impl LogicalTableOptions {
    fn find_table(&self, original: &str) -> Result<Option<LogicalTable>, MatchError> {
        let topic = self.topic.rename(original)?;
        if topic.is_empty() || !self.topic.regex.matches(original)? {
            return Ok(None);
        }

        Ok(Some(LogicalTable {
            topic: topic.into(),
            key_value: match &self.key_value {
                Some(route) => route.rename(original)?,
                None => original.to_owned(),
            },
            keys: SchemaCache::default(),
            envelopes: SchemaCache::default(),
        }))
    }

    fn rename(&self, schema: Schema, topic: &str, suffix: &str) -> Schema {
        let name = format!("{topic}{suffix}");
        Schema {
            name: Some(self.adjustments.adjust_schema(&name).into()),
            ..schema
        }
    }
}

impl LogicalTable {
    fn update_key(
        &mut self,
        key: &mut Part,
        options: &LogicalTableOptions,
    ) -> Result<(), ReshapeError> {
        if key.data.is_null() {
            *key = Part::NULL;
            return Ok(());
        }

        let (schema, values) = RecordSide::Key.require_struct(key)?;
        let renamed = self.keys.get_or_derive(schema, || {
            let mut fields = fields_of(schema).to_vec();
            fields.extend(
                options
                    .key_field
                    .iter()
                    .map(|name| new_field(name, Schema::text())),
            );
            let mut extended = with_fields(schema, fields)?;
            extended.optional = schema.optional;
            Ok::<_, ReshapeError>(Arc::new(options.rename(extended, &self.topic, ".Key")))
        })?;

        options.nulls.fill(schema, values);
        if options.key_field.is_some() {
            values.push(Data::Text(self.key_value.clone()));
        }
        *schema = Arc::clone(renamed);
        Ok(())
    }

    fn update_envelope(
        &mut self,
        envelope: &mut Part,
        options: &LogicalTableOptions,
    ) -> Result<(), ReshapeError> {
        let (schema, values) = RecordSide::Value.require_struct(envelope)?;
        let renamed = self.envelopes.get_or_derive(schema, || {
            let mut fields = fields_of(schema).to_vec();
            for row in fields.iter_mut().filter(|field| is_row(field)) {
                row.schema = options.rename(row.schema.clone(), &self.topic, ".Value");
            }
            let envelope = with_fields(schema, fields)?;
            Ok::<_, ReshapeError>(Arc::new(options.rename(
                envelope,
                &self.topic,
                ENVELOPE_SUFFIX,
            )))
        })?;

        for (field, value) in fields_of(schema).iter().zip(values) {
            if let Data::Struct(columns) = value
                && is_row(field)
            {
                options.nulls.fill(&field.schema, columns);
            }
        }
        *schema = Arc::clone(renamed);
        Ok(())
    }
}

fn is_row(field: &Field) -> bool {
    matches!(&*field.name, "before" | "after")
}
