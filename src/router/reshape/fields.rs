//! Access to the fields of a key or value, and the schemas that transforms derive from them.

use std::mem;
use std::sync::Arc;

use super::error::ReshapeError;
use crate::convert::{Data, Field, Kind, Schema};
use crate::router::record::{ConnectRecord, Part};

/// The part that a class ending in `$Key` or `$Value` works on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordSide {
    Key,
    Value,
}

/// What a null field is read as (`replace.null.with.default`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NullFields {
    Default,
    Null,
}

/// The fields that remain of a struct.
#[derive(Debug)]
pub(super) struct Projection {
    pub(super) schema: Arc<Schema>,
    is_kept: Vec<bool>,
}

impl RecordSide {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    pub(super) const fn select(self, record: &mut ConnectRecord) -> &mut Part {
        match self {
            Self::Key => &mut record.key,
            Self::Value => &mut record.value,
        }
    }

    /// Returns the schema and the values of this side's `part`, which must be a struct.
    pub(super) fn require_struct(
        self,
        part: &mut Part,
    ) -> Result<(&mut Arc<Schema>, &mut Vec<Data>), ReshapeError> {
        match (&mut part.schema, &mut part.data) {
            (Some(schema), Data::Struct(values)) => Ok((schema, values)),
            (_, Data::Null) if self == Self::Key => Err(ReshapeError::NullKey),
            (_, Data::Null) => Err(ReshapeError::NullValue),
            (None, Data::Bytes(_)) => Err(ReshapeError::Converted(self.name())),
            _ => Err(ReshapeError::NotStruct(self.name())),
        }
    }
}

impl NullFields {
    /// Returns the value of a field with this schema.
    pub(super) fn read<'d>(self, schema: &'d Schema, value: Option<&'d Data>) -> &'d Data {
        let default = schema.default.as_ref().filter(|_| self == Self::Default);
        let value = value.filter(|value| !value.is_null());
        value.or(default).unwrap_or(&Data::Null)
    }

    /// Replaces the nulls among the values of a struct, as copying it does in Kafka Connect.
    pub(super) fn fill(self, schema: &Schema, values: &mut [Data]) {
        for (field, value) in fields_of(schema).iter().zip(values) {
            if value.is_null() {
                *value = self.read(&field.schema, None).clone();
            }
        }
    }
}

impl Projection {
    /// Keeps the fields for which `new_name` returns a name.
    pub(super) fn new(
        schema: &Schema,
        new_name: impl Fn(&Arc<str>) -> Option<Arc<str>>,
    ) -> Result<Self, ReshapeError> {
        let mut fields = Vec::new();
        let mut is_kept = Vec::new();
        for field in fields_of(schema) {
            let name = new_name(&field.name);
            is_kept.push(name.is_some());
            fields.extend(name.map(|name| new_field(&name, field.schema.clone())));
        }

        let schema = Arc::new(with_fields(schema, fields)?);
        Ok(Self { schema, is_kept })
    }

    /// Removes the values of the other fields.
    pub(super) fn apply(&self, values: &mut Vec<Data>, nulls: NullFields) {
        let mut is_kept = self.is_kept.iter();
        values.retain(|_| is_kept.next() == Some(&true));
        nulls.fill(&self.schema, values);
    }
}

/// Returns the fields of a struct. Other types have none.
pub(super) fn fields_of(schema: &Schema) -> &[Field] {
    match &schema.kind {
        Kind::Struct(fields) => fields,
        _ => &[],
    }
}

/// Returns the index and the schema of a field.
pub(super) fn find_field<'s>(schema: &'s Schema, name: &str) -> Option<(usize, &'s Schema)> {
    let mut fields = fields_of(schema).iter().enumerate();
    let (index, field) = fields.find(|(_, field)| *field.name == *name)?;
    Some((index, &field.schema))
}

pub(super) fn require_field<'s>(
    schema: &'s Schema,
    name: &str,
) -> Result<(usize, &'s Schema), ReshapeError> {
    find_field(schema, name).ok_or_else(|| ReshapeError::MissingField(name.into()))
}

pub(super) fn new_field(name: &Arc<str>, schema: Schema) -> Field {
    Field {
        name: Arc::clone(name),
        schema,
    }
}

/// Returns a struct's schema with other fields. Like Kafka's `SchemaUtil.copySchemaBasics`, this
/// keeps the name and the version, but makes the struct required.
pub(super) fn with_fields(schema: &Schema, fields: Vec<Field>) -> Result<Schema, ReshapeError> {
    let mut names = foldhash::HashSet::default();
    if let Some(field) = fields.iter().find(|field| !names.insert(&*field.name)) {
        return Err(ReshapeError::DuplicateField(Arc::clone(&field.name)));
    }

    Ok(Schema {
        kind: Kind::Struct(fields.into()),
        optional: false,
        default: None,
        ..schema.clone()
    })
}

/// Moves a value out of a struct.
pub(super) fn take_value(values: &mut [Data], index: usize) -> Data {
    let value = values.get_mut(index);
    value.map_or(Data::Null, |value| mem::replace(value, Data::Null))
}
