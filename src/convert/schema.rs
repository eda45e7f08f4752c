//! Kafka Connect schemas.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::Data;
use crate::model::SchemaMetadata;

/// The memory above which a schema is not kept for later events. The widest table stays below it.
const LARGE_SCHEMA_BYTES: usize = 1024 * 1024;

/// The type of a value and its optional logical name (`org.apache.kafka.connect.data.Schema`).
#[derive(Debug, Clone, PartialEq)]
pub struct Schema {
    /// The type.
    pub kind: Kind,
    /// Whether null is allowed.
    pub optional: bool,
    /// The name of the logical type, if any.
    pub name: Option<Arc<str>>,
    /// The schema's version.
    pub version: Option<i32>,
    /// A human-readable description.
    pub doc: Option<&'static str>,
    /// The parameters of a logical type, such as the scale of a decimal, in serialisation order.
    pub parameters: Vec<(Arc<str>, String)>,
    /// The default value, which replaces null.
    pub default: Option<Data>,
}

/// A Connect type (`Schema.Type`).
#[derive(Debug, Clone, PartialEq)]
pub enum Kind {
    /// 8-bit integer.
    Int8,
    /// 16-bit integer.
    Int16,
    /// 32-bit integer.
    Int32,
    /// 64-bit integer.
    Int64,
    /// 32-bit float.
    Float32,
    /// 64-bit float.
    Float64,
    /// Boolean.
    Boolean,
    /// String.
    String,
    Bytes,
    /// An array with the given element schema.
    Array(Arc<Schema>),
    /// A map with the given key and value schemas. Keys are always strings.
    Map(Arc<Schema>, Arc<Schema>),
    /// A struct with the given fields, in order.
    Struct(Arc<[Field]>),
}

/// A field of a struct.
#[derive(Debug, Clone, PartialEq)]
pub struct Field {
    /// The field's name.
    pub name: Arc<str>,
    /// The schema of the field's values.
    pub schema: Schema,
}

impl Schema {
    /// The approximate memory of a field, without the text of its name.
    pub(super) const FIELD_BYTES: usize = size_of::<Field>() + 32;

    /// Creates a schema that allows null.
    pub fn optional(kind: Kind) -> Self {
        Self {
            kind,
            optional: true,
            name: None,
            version: None,
            doc: None,
            parameters: Vec::new(),
            default: None,
        }
    }

    /// Creates a schema that does not allow null.
    pub fn required(kind: Kind) -> Self {
        Self {
            optional: false,
            ..Self::optional(kind)
        }
    }

    /// Sets the logical name and version.
    #[must_use]
    pub fn named(self, name: &str, version: i32) -> Self {
        Self {
            name: Some(name.into()),
            version: Some(version),
            ..self
        }
    }

    /// Applies the result of `SetSchemaMetadata`, if there is one.
    #[must_use]
    pub(crate) fn with_metadata(self, metadata: Option<&SchemaMetadata>) -> Self {
        Self {
            name: metadata.and_then(|it| it.name.clone()).or(self.name),
            version: metadata.and_then(|it| it.version).or(self.version),
            ..self
        }
    }

    /// Sets the description.
    #[must_use]
    pub fn with_doc(self, doc: &'static str) -> Self {
        Self {
            doc: Some(doc),
            ..self
        }
    }

    /// Returns `true` if the schema has the given name.
    pub fn is_named(&self, name: &str) -> bool {
        self.name.as_deref() == Some(name)
    }

    /// Creates a required string schema, as used by Debezium's context headers.
    pub fn text() -> Self {
        Self::required(Kind::String)
    }

    /// Returns whether caches should forget the schema, because only an unusual payload has its size.
    pub(crate) fn is_large(&self) -> bool {
        self.memory_bytes() > LARGE_SCHEMA_BYTES
    }

    fn memory_bytes(&self) -> usize {
        let inner = match &self.kind {
            Kind::Array(inner) | Kind::Map(_, inner) => inner.memory_bytes(),
            Kind::Struct(fields) => (fields.iter())
                .map(|field| field.name.len() + field.schema.memory_bytes())
                .sum(),
            _ => 0,
        };
        Self::FIELD_BYTES + self.name.as_deref().map_or(0, str::len) + inner
    }

    /// Passes the schema to a hasher. Of a default, only the type and the length count.
    pub(crate) fn hash_into(&self, hasher: &mut impl Hasher) {
        let default = self.default.as_ref().map(|default| format!("{default:?}"));
        (self.kind.json_name(), self.optional, &self.name).hash(hasher);
        (self.version, self.doc, &self.parameters, default).hash(hasher);

        match &self.kind {
            Kind::Array(items) => items.hash_into(hasher),
            Kind::Map(keys, values) => {
                keys.hash_into(hasher);
                values.hash_into(hasher);
            }
            Kind::Struct(fields) => {
                fields.len().hash(hasher);
                for field in fields.iter() {
                    field.name.hash(hasher);
                    field.schema.hash_into(hasher);
                }
            }
            _ => {}
        }
    }
}

impl Kind {
    /// Returns the type name used in JSON schemas (`org.apache.kafka.connect.json.JsonSchema`).
    pub(super) const fn json_name(&self) -> &'static str {
        match self {
            Self::Int8 => "int8",
            Self::Int16 => "int16",
            Self::Int32 => "int32",
            Self::Int64 => "int64",
            Self::Float32 => "float",
            Self::Float64 => "double",
            Self::Boolean => "boolean",
            Self::String => "string",
            Self::Bytes => "bytes",
            Self::Array(_) => "array",
            Self::Map(..) => "map",
            Self::Struct(_) => "struct",
        }
    }
}
