//! A key or value that waits for its selected schema.

use std::sync::Arc;

use serde_json::Value as Json;

use super::datum::{Datum, Document, Member, Object, ObjectKind};
use crate::convert::avro::binary::or_default;
use crate::convert::avro::payload::PAYLOAD_FIELD;
use crate::convert::avro::{AvroEncodingOptions, AvroError};
use crate::convert::{
    Column, ConvertError, Data, Expansion, ExpansionFailure, ExpansionLimit, Field, FieldNames,
    Kind, OversizedPayload, Schema,
};
use crate::model::{SchemaMetadata, Value};

/// A key or value with everything that the application wrote. Unlike expanded [`Data`], it keeps
/// nulls, empty arrays and the digits of numbers.
pub(crate) struct Input {
    /// The value's own schema, which names its subject and which a strict converter checks.
    schema: Schema,
    /// Whether `schema` has the members of a JSON object. Inferring them is slow, can fail, and
    /// makes each shape a request to the registry.
    is_schema_exact: bool,
    content: Content,
}

enum Content {
    Data(Data),
    /// A payload for which expansion is enabled.
    Payload(String, FieldNames),
    /// The text of a JSON value.
    Json(String, FieldNames),
    /// The name for the event's route, and the fields.
    Envelope(Arc<str>, Vec<(Arc<str>, Input)>),
}

impl Input {
    pub(crate) fn from_data(schema: &Schema, data: Data) -> Self {
        let data = match data {
            Data::Null => or_default(schema, &Data::Null).clone(),
            data => data,
        };
        Self {
            schema: schema.clone(),
            is_schema_exact: true,
            content: Content::Data(data),
        }
    }

    /// Reads a column's value. NULL becomes the column's default.
    ///
    /// # Errors
    /// Returns an error if the value is missing or not valid for the column.
    pub(crate) fn from_column(column: &Column, value: Value<'_>) -> Result<Self, ConvertError> {
        let data = match value {
            Value::Text(text) => column.read(text)?,
            Value::Null => Data::Null,
            Value::Unchanged => return Err(ConvertError::Unchanged),
        };
        Ok(Self::from_data(column.schema(), data))
    }

    /// Creates the input for the JSON text from which a value of `schema` was decoded.
    pub(crate) fn from_json(
        schema: &Schema,
        (json, names): (&str, FieldNames),
        needs_exact_schema: bool,
    ) -> Self {
        let mut schema = schema.clone();
        let is_schema_exact = needs_exact_schema || !matches!(schema.kind, Kind::Struct(_));
        if !is_schema_exact {
            schema.kind = Kind::Struct([].into());
        }
        Self {
            schema,
            is_schema_exact,
            content: Content::Json(json.to_owned(), names),
        }
    }

    /// Treats a string as the expanded payload of the column or field `name`.
    ///
    /// # Errors
    /// Fails if the payload exceeds the limit.
    pub(crate) fn expand(
        self,
        (expansion, limit): (Expansion, ExpansionLimit),
        name: &str,
        needs_exact_schema: bool,
    ) -> Result<Self, OversizedPayload> {
        let text = match self.content {
            Content::Data(Data::Text(text)) if text.starts_with('{') => text,
            content => return Ok(Self { content, ..self }),
        };
        limit.check(text.as_bytes())?;

        let infer = || -> Result<Schema, ExpansionFailure> {
            Ok(expansion.read(&text, limit)?.to_schema(name)?)
        };
        let exact = match needs_exact_schema.then(infer) {
            Some(Ok(schema)) => Some(schema),
            Some(Err(ExpansionFailure::Oversized(error))) => return Err(error),
            Some(Err(ExpansionFailure::Unsuitable(_))) | None => None,
        };

        Ok(Self {
            is_schema_exact: exact.is_some(),
            schema: exact.unwrap_or_else(|| Schema {
                name: Some(name.into()),
                ..Schema::optional(Kind::Struct([].into()))
            }),
            content: Content::Payload(text, expansion.field_names),
        })
    }

    /// Wraps a payload in an envelope. `route_name` is the name for this event's route, which the
    /// converter's `schema_name` need not be.
    #[must_use]
    pub(crate) fn wrap(
        self,
        [schema_name, route_name]: [Arc<str>; 2],
        version: Option<i64>,
        mut members: Vec<(Arc<str>, Self)>,
    ) -> Self {
        members.insert(0, (PAYLOAD_FIELD.into(), self));
        let fields = members.iter().map(|(name, member)| Field {
            name: Arc::clone(name),
            schema: member.schema.clone(),
        });
        Self {
            schema: Schema {
                name: Some(schema_name),
                version: version.and_then(|version| i32::try_from(version).ok()),
                ..Schema::required(Kind::Struct(fields.collect()))
            },
            is_schema_exact: members.iter().all(|(_, member)| member.is_schema_exact),
            content: Content::Envelope(route_name, members),
        }
    }

    /// Applies the result of `SetSchemaMetadata`, if there is one.
    #[must_use]
    pub(crate) fn with_metadata(mut self, metadata: Option<&SchemaMetadata>) -> Self {
        if let Content::Envelope(route_name, _) = &mut self.content
            && let Some(name) = metadata.and_then(|it| it.name.clone())
        {
            *route_name = name;
        }
        self.schema = self.schema.with_metadata(metadata);
        self
    }

    pub(crate) fn schema(&self) -> &Schema {
        &self.schema
    }

    /// Returns whether the input is a Kafka null.
    ///
    /// # Errors
    /// Returns an error if it is null although its schema is not optional.
    pub(crate) fn is_null(&self) -> Result<bool, AvroError> {
        match self.content {
            Content::Data(Data::Null) if !self.schema.optional => Err(AvroError::NullInRequired),
            Content::Data(Data::Null) => Ok(true),
            _ => Ok(false),
        }
    }

    /// Returns the value as JSON, without regard to any selected schema.
    pub(crate) fn to_json(&self, options: &AvroEncodingOptions) -> Json {
        self.to_datum(options).to_json(options)
    }

    pub(super) fn is_schema_exact(&self) -> bool {
        self.is_schema_exact
    }

    /// Returns the total length of the input's text.
    pub(super) fn text_size(&self) -> usize {
        match &self.content {
            Content::Data(Data::Text(text))
            | Content::Payload(text, _)
            | Content::Json(text, _) => text.len(),
            Content::Data(_) => 0,
            Content::Envelope(_, members) => members.iter().map(|(_, it)| it.text_size()).sum(),
        }
    }

    pub(super) fn to_datum(&self, options: &AvroEncodingOptions) -> Datum<'_> {
        let document = |text, names, is_expanded| Document {
            text,
            name: self.schema.name.as_deref().unwrap_or_default(),
            names,
            is_expanded,
        };
        match &self.content {
            Content::Data(Data::Text(text)) => {
                Datum::Document(document(text.as_str(), FieldNames::AsTheyAre, false).into())
            }
            Content::Data(data) => Datum::from_data(&self.schema, data),
            Content::Payload(text, names) => {
                Datum::Document(document(text.as_str(), *names, true).into())
            }
            Content::Json(text, names) => {
                let document = document(text.as_str(), *names, true);
                // Writing the document reports why it cannot be parsed.
                (document.parse(options)).unwrap_or_else(|_| Datum::Document(document.into()))
            }
            Content::Envelope(name, members) => {
                let members = members.iter().map(|(name, member)| {
                    let value = member.to_datum(options);
                    Member::new((**name).into(), value, FieldNames::AsTheyAre, options)
                });
                Datum::Object(Box::new(Object {
                    name: (**name).into(),
                    kind: ObjectKind::Envelope,
                    members: members.collect(),
                }))
            }
        }
    }
}

/// Omits the content, because payloads must never be logged.
impl std::fmt::Debug for Input {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Input").finish_non_exhaustive()
    }
}
