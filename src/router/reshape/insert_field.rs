//! Kafka's `InsertField`, which appends the record's topic, partition or timestamp, or a constant.

use std::mem;
use std::sync::Arc;

use super::cache::SchemaCache;
use super::error::ReshapeError;
use super::fields::{NullFields, RecordSide, fields_of, new_field, with_fields};
use crate::convert::{Data, Field, Kind, Schema, sort_like_sized_hash_map};
use crate::router::record::{ConnectRecord, Part};

#[derive(Debug, Clone)]
pub(crate) struct InsertField {
    side: RecordSide,
    fields: Vec<InsertedField>,
    nulls: NullFields,
    cache: SchemaCache<Arc<Schema>>,
}

#[derive(Debug, Clone)]
pub(crate) struct InsertedField {
    pub(crate) name: Arc<str>,
    pub(crate) is_optional: bool,
    pub(crate) value: InsertedValue,
}

#[derive(Debug, Clone)]
pub(crate) enum InsertedValue {
    Topic,
    /// The partition that the router has selected. The producer's choice comes later.
    Partition,
    Timestamp,
    Constant(String),
}

impl InsertField {
    pub(crate) fn new(side: RecordSide, fields: Vec<InsertedField>, nulls: NullFields) -> Self {
        Self {
            side,
            fields,
            nulls,
            cache: SchemaCache::default(),
        }
    }

    pub(super) fn apply(&mut self, record: &mut ConnectRecord) -> Result<(), ReshapeError> {
        let mut part = mem::replace(self.side.select(record), Part::NULL);
        match (&part.schema, &mut part.data) {
            (_, Data::Null) => {}
            (None, Data::Map(entries)) => self.insert_entries(entries, record),
            _ => self.insert_fields(&mut part, record)?,
        }
        *self.side.select(record) = part;
        Ok(())
    }

    fn insert_fields(
        &mut self,
        part: &mut Part,
        record: &ConnectRecord,
    ) -> Result<(), ReshapeError> {
        let (schema, values) = self.side.require_struct(part)?;
        let extended = self.cache.get_or_derive(schema, || {
            let mut fields = fields_of(schema).to_vec();
            fields.extend(self.fields.iter().map(InsertedField::to_field));
            with_fields(schema, fields).map(Arc::new)
        })?;

        self.nulls.fill(schema, values);
        values.extend(self.fields.iter().map(|field| field.read(record)));
        *schema = Arc::clone(extended);
        Ok(())
    }

    fn insert_entries(&self, entries: &mut Vec<(String, Data)>, record: &ConnectRecord) {
        for field in &self.fields {
            let value = field.read(record);
            if !value.is_null() {
                entries.retain(|(name, _)| **name != *field.name);
                entries.push((field.name.to_string(), value));
            }
        }
        *entries = sort_like_sized_hash_map(mem::take(entries), 1, |(name, _)| name.as_str());
    }
}

impl InsertedField {
    fn to_field(&self) -> Field {
        let mut schema = match self.value {
            InsertedValue::Topic | InsertedValue::Constant(_) => Schema::text(),
            InsertedValue::Partition => Schema::required(Kind::Int32),
            InsertedValue::Timestamp => {
                Schema::required(Kind::Int64).named("org.apache.kafka.connect.data.Timestamp", 1)
            }
        };
        schema.optional = self.is_optional;
        new_field(&self.name, schema)
    }

    fn read(&self, record: &ConnectRecord) -> Data {
        match &self.value {
            InsertedValue::Topic => Data::from(&*record.topic),
            InsertedValue::Partition => record
                .partition
                .map(i64::from)
                .map_or(Data::Null, Data::Integer),
            InsertedValue::Timestamp => record.timestamp.map_or(Data::Null, Data::Integer),
            InsertedValue::Constant(text) => Data::Text(text.clone()),
        }
    }
}
