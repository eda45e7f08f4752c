//! Wraps a payload and additional fields in an envelope struct.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::Arc;

use super::problem::EventProblem;
use crate::convert::avro::{EnvelopeColumn, Input};
use crate::convert::{Column, Data, Field, Kind, Schema};
use crate::model::{Row, Value};

/// Maximum number of cached names. The cache is cleared when it is full, as if after a restart.
const MAX_CACHED_NAMES: usize = 10_000;
const PAYLOAD_FIELD: &str = "payload";
/// The name of an envelope's own schema if neither the subject nor a check depends on it.
pub(super) const UNUSED_NAME: &str = "Value";

/// A cache of envelope schema names.
///
/// Debezium builds an envelope schema once per payload schema, or once per version if versions are
/// used, so the name retains the route value of the first event
/// (`EventRouterDelegate.defineRecordKeySchema`). Debezium also caches the field list, which fails
/// after the table changes; outboxd caches only the name.
#[derive(Debug, Default)]
pub(crate) struct EnvelopeNames {
    names: HashMap<NameKey, Arc<str>>,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum NameKey {
    Version(i64),
    /// The hash of the payload's schema, which itself can be larger than the payload.
    Payload(u64),
}

impl EnvelopeNames {
    pub(crate) fn get_or_insert(
        &mut self,
        version: Option<i64>,
        payload: &Schema,
        name: impl FnOnce() -> String,
    ) -> Arc<str> {
        let key = match version {
            Some(version) => NameKey::Version(version),
            None => {
                let mut hasher = DefaultHasher::new();
                payload.hash_into(&mut hasher);
                NameKey::Payload(hasher.finish())
            }
        };
        if self.names.len() >= MAX_CACHED_NAMES {
            self.names.clear();
        }
        let entry = self.names.entry(key);
        Arc::clone(entry.or_insert_with(|| name().into()))
    }
}

/// A record value that contains additional fields alongside the payload.
#[derive(Clone)]
pub(crate) struct Envelope {
    /// The table's source topic.
    source: String,
    pub(super) fields: Vec<EnvelopeField>,
    /// The schema version column.
    version: Option<(usize, Column)>,
}

#[derive(Clone)]
pub(crate) struct EnvelopeField {
    pub(crate) name: Arc<str>,
    pub(crate) index: usize,
    pub(crate) column: Column,
}

impl Envelope {
    pub(crate) fn new(
        source: String,
        fields: Vec<EnvelopeField>,
        version: Option<(usize, Column)>,
    ) -> Self {
        Self {
            source,
            fields,
            version,
        }
    }

    /// Wraps a payload in the envelope struct.
    pub(crate) fn wrap(
        &self,
        row: &Row<'_>,
        route: Value<'_>,
        (schema, data): (Schema, Data),
        names: &mut EnvelopeNames,
    ) -> Result<(Schema, Data), EventProblem> {
        let version = self.version(row)?;
        let name = self.name(version, &schema, route, names);
        let mut members = Vec::with_capacity(self.fields.len());
        for field in &self.fields {
            let data = match read(row, field.index, &field.column)? {
                Data::Null => field.column.null_value(),
                data => data,
            };
            members.push((Arc::clone(&field.name), field.column.schema().clone(), data));
        }
        Ok(build_envelope(name, version, (schema, data), members))
    }

    /// Like [`Self::wrap`], for a converter that selects its schema. `names` is given if the
    /// converter needs the name that Debezium would use.
    pub(super) fn wrap_input(
        &self,
        row: &Row<'_>,
        route: Value<'_>,
        payload: Input,
        names: Option<&mut EnvelopeNames>,
    ) -> Result<Input, EventProblem> {
        let version = self.version(row)?;
        let name = match names {
            Some(names) => self.name(version, payload.schema(), route, names),
            None => UNUSED_NAME.into(),
        };
        let mut members = Vec::with_capacity(self.fields.len() + 1);
        for field in &self.fields {
            let value = row.get(field.index).unwrap_or(Value::Unchanged);
            let input = Input::from_column(&field.column, value)?;
            members.push((Arc::clone(&field.name), input));
        }
        Ok(payload.wrap([name, self.name_for(route).into()], version, members))
    }

    /// Returns the schema version that a row specifies.
    pub(super) fn version(&self, row: &Row<'_>) -> Result<Option<i64>, EventProblem> {
        let Some((index, column)) = &self.version else {
            return Ok(None);
        };
        Ok(match read(row, *index, column)? {
            Data::Integer(version) => Some(version),
            _ => None,
        })
    }

    /// Returns the name of the envelope's schema.
    pub(super) fn name(
        &self,
        version: Option<i64>,
        payload: &Schema,
        route: Value<'_>,
        names: &mut EnvelopeNames,
    ) -> Arc<str> {
        names.get_or_insert(version, payload, || self.name_for(route))
    }

    fn name_for(&self, route: Value<'_>) -> String {
        let route = match route {
            Value::Text(text) => String::from_utf8_lossy(text),
            _ => "".into(),
        };
        format!("{}.{route}.Value", self.source)
    }

    pub(super) fn avro_columns(&self) -> Vec<EnvelopeColumn> {
        let columns = self.fields.iter().map(|field| EnvelopeColumn {
            name: Arc::clone(&field.name),
            index: field.index,
            column: field.column.clone(),
        });
        columns.collect()
    }
}

/// The name, schema and value of an additional envelope field.
pub(crate) type EnvelopeMember = (Arc<str>, Schema, Data);

/// Builds a struct from the payload and the additional fields.
pub(crate) fn build_envelope(
    name: Arc<str>,
    version: Option<i64>,
    (payload, data): (Schema, Data),
    members: Vec<EnvelopeMember>,
) -> (Schema, Data) {
    let mut fields = vec![Field {
        name: PAYLOAD_FIELD.into(),
        schema: payload,
    }];
    let mut values = vec![data];
    for (name, schema, data) in members {
        fields.push(Field { name, schema });
        values.push(data);
    }
    let mut schema = Schema::required(Kind::Struct(fields.into()));
    schema.name = Some(name);
    schema.version = version.and_then(|version| i32::try_from(version).ok());
    (schema, Data::Struct(values))
}

/// Reads a column's value from a row. NULL is not replaced by the default, which Debezium does not
/// use for the route, partition, timestamp or schema version.
pub(crate) fn read(row: &Row<'_>, index: usize, column: &Column) -> Result<Data, EventProblem> {
    match row.get(index) {
        Some(Value::Text(text)) => Ok(column.read(text)?),
        Some(Value::Null) => Ok(Data::Null),
        Some(Value::Unchanged) | None => Err(crate::convert::ConvertError::Unchanged.into()),
    }
}
