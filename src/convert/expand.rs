//! Expansion of JSON payloads into Kafka Connect structs.
//!
//! Implements `table.expand.json.payload` like Debezium's `JsonSchemaData`.

use serde::Deserialize;
use serde_json::{Map, Value};

use super::{Data, Field, FieldNames, Kind, Schema};

/// Options for JSON expansion. [`Default`] returns Debezium's defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Expansion {
    /// The handling of null members (`table.json.payload.null.behavior`).
    pub null_members: NullMembers,
    /// The handling of empty arrays (`table.json.payload.empty.array.behavior`).
    pub empty_arrays: EmptyArrays,
    /// The adjustment applied to member names (`field.name.adjustment.mode`).
    pub field_names: FieldNames,
}

/// The handling of null members.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum NullMembers {
    /// The member is omitted.
    #[default]
    Ignore,
    /// The member becomes an optional bytes field with a null value.
    OptionalBytes,
}

/// The handling of empty arrays, configurable since Debezium 3.7.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum EmptyArrays {
    /// The member is omitted.
    #[default]
    Ignore,
    /// The member becomes an empty array of strings.
    OptionalString,
}

/// The reason a payload cannot be expanded and is sent as a string instead. The message never
/// includes the payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ExpansionError {
    /// The payload does not start with an object or an array.
    #[error("expected {{ or [ as the first character")]
    NoStructure,
    /// The payload is not valid JSON or exceeds the limits of Debezium's parser.
    #[error(
        "the JSON is invalid, is nested too deeply, or contains a name or number that is too long"
    )]
    NoJson,
    /// The payload is an array. Debezium's documentation specifies that arrays are not expanded.
    #[error("expected a JSON object, found an array")]
    TopLevelArray,
    /// An integer does not fit in 64 bits.
    #[error("an integer does not fit in 64 bits")]
    HugeInteger,
    /// The elements of an array have no common schema.
    #[error("an array has elements of mixed or unknown types")]
    MixedArray,
    /// A member has an empty name.
    #[error("an object member has an empty name")]
    NamelessMember,
}

/// Limits of Jackson's parser (`StreamReadConstraints`).
const MAX_DEPTH: usize = 1000;
const MAX_NUMBER_LENGTH: usize = 1000;
/// The stack size for threads that convert events, matching the main thread's on Linux. Maximally
/// nested JSON needs about 4 MB in an unoptimised build, but new threads default to 2 MB.
pub(crate) const STACK_BYTES: usize = 8 * 1024 * 1024;
/// The name of the outermost struct if the payload column has its default name.
const ROOT_SCHEMA_NAME: &str = "payload";

impl Expansion {
    /// Expands a JSON object into a schema and a value.
    ///
    /// # Errors
    /// Returns an error if the text cannot be expanded, including input that would crash Debezium's
    /// task. In every case, the payload is sent as a string instead.
    pub fn expand(&self, text: &str) -> Result<(Schema, Data), ExpansionError> {
        self.expand_named(ROOT_SCHEMA_NAME, text)
    }

    /// Like [`Self::expand`], for the payload in the column or field `name`, after which Debezium
    /// names the outermost struct.
    pub(crate) fn expand_named(
        &self,
        name: &str,
        text: &str,
    ) -> Result<(Schema, Data), ExpansionError> {
        self.expand_with_root(Some(name), text)
    }

    /// Expands the content of a logical decoding message, whose members are the fields of an event
    /// (`DecodeLogicalDecodingMessageContent`). Invalid UTF-8 is replaced, as in Java.
    ///
    /// # Errors
    /// Returns an error if the content cannot be expanded. Debezium's task fails in this case.
    pub fn decode(&self, content: &[u8]) -> Result<(Schema, Data), ExpansionError> {
        self.expand_with_root(None, &String::from_utf8_lossy(content))
    }

    fn expand_with_root(
        &self,
        root: Option<&str>,
        text: &str,
    ) -> Result<(Schema, Data), ExpansionError> {
        if !text.starts_with(['{', '[']) {
            return Err(ExpansionError::NoStructure);
        }
        if is_too_deep(text) {
            return Err(ExpansionError::NoJson);
        }
        let mut reader = serde_json::Deserializer::from_str(text);
        reader.disable_recursion_limit();
        // Input after the first value is ignored.
        let value = Value::deserialize(&mut reader).map_err(|_| ExpansionError::NoJson)?;
        let Value::Object(members) = &value else {
            return Err(ExpansionError::TopLevelArray);
        };
        let schema = self.infer_object_schema(root, members)?;
        let data = data(&schema, &value)?;
        Ok((schema, data))
    }

    /// Infers the schema of the value at `path`. Returns `None` if the value is omitted.
    fn infer_schema(
        &self,
        path: Option<&str>,
        value: &Value,
    ) -> Result<Option<Schema>, ExpansionError> {
        Ok(match value {
            Value::Null => match self.null_members {
                NullMembers::Ignore => None,
                NullMembers::OptionalBytes => Some(Schema::optional(Kind::Bytes)),
            },
            Value::Bool(_) => Some(Schema::optional(Kind::Boolean)),
            Value::Number(number) => {
                Some(Schema::optional(JsonNumber::parse(number.as_str())?.kind()))
            }
            Value::String(_) => Some(Schema::optional(Kind::String)),
            Value::Array(items) if items.is_empty() => match self.empty_arrays {
                EmptyArrays::Ignore => None,
                EmptyArrays::OptionalString => Some(array_schema(Schema::optional(Kind::String))),
            },
            Value::Array(items) => Some(array_schema(self.infer_element_schema(path, items)?)),
            Value::Object(members) => Some(self.infer_object_schema(path, members)?),
        })
    }

    fn infer_object_schema(
        &self,
        path: Option<&str>,
        members: &Map<String, Value>,
    ) -> Result<Schema, ExpansionError> {
        let mut fields: Vec<Field> = Vec::with_capacity(members.len());
        for (name, value) in members {
            let name = self.field_names.adjust(name);
            let path = match path {
                Some(path) => format!("{path}.{name}"),
                None => name.to_string(),
            };
            let Some(schema) = self.infer_schema(Some(&path), value)? else {
                continue;
            };
            if name.is_empty() {
                return Err(ExpansionError::NamelessMember);
            }
            if fields.iter().all(|field| *field.name != *name) {
                fields.push(Field {
                    name: (*name).into(),
                    schema,
                });
            }
        }
        let mut schema = Schema::optional(Kind::Struct(fields.into()));
        schema.name = path.map(Into::into);
        Ok(schema)
    }

    /// Infers the common schema of an array's elements.
    fn infer_element_schema(
        &self,
        path: Option<&str>,
        items: &[Value],
    ) -> Result<Schema, ExpansionError> {
        let first_non_null = items.iter().find(|item| !item.is_null());
        let first_non_null = first_non_null.unwrap_or(&Value::Null);
        for item in items.iter().filter(|item| !item.is_null()) {
            if type_tag(item) != type_tag(first_non_null) {
                return Err(ExpansionError::MixedArray);
            }
        }
        if let Value::Object(_) = first_non_null {
            return self.infer_union_schema(path, items);
        }
        self.infer_schema(None, first_non_null)?
            .ok_or(ExpansionError::MixedArray)
    }

    /// Returns a struct schema with the fields of all elements. Debezium merges the schemas in hash
    /// order, which varies between runs; this function merges them in array order.
    fn infer_union_schema(
        &self,
        path: Option<&str>,
        items: &[Value],
    ) -> Result<Schema, ExpansionError> {
        let mut schemas: Vec<Schema> = Vec::new();
        for item in items {
            if let Value::Object(members) = item {
                let schema = self.infer_object_schema(path, members)?;
                if !schemas.contains(&schema) {
                    schemas.push(schema);
                }
            }
        }
        let mut schemas = schemas.into_iter();
        let first = schemas.next().ok_or(ExpansionError::MixedArray)?;
        Ok(schemas.fold(first, merge))
    }
}

fn array_schema(element: Schema) -> Schema {
    Schema::optional(Kind::Array(element.into()))
}

/// Returns a tag for the JSON type and, for a number, the numeric type.
fn type_tag(value: &Value) -> Option<(u8, Option<JsonNumber>)> {
    Some(match value {
        Value::Null => (0, None),
        Value::Bool(_) => (1, None),
        Value::Number(number) => (2, Some(JsonNumber::parse(number.as_str()).ok()?.zeroed())),
        Value::String(_) => (3, None),
        Value::Array(_) => (4, None),
        Value::Object(_) => (5, None),
    })
}

/// Merges the fields of two struct schemas (`JsonSchemaData.mergeSchema`). A bytes field, which
/// represents a null, is replaced by the other field of that name. The result is not optional.
fn merge(left: Schema, right: Schema) -> Schema {
    let (Kind::Struct(left_fields), Kind::Struct(right_fields)) = (&left.kind, right.kind) else {
        return left;
    };
    let mut fields = left_fields.to_vec();
    for field in right_fields.iter() {
        match fields
            .iter_mut()
            .find(|existing| existing.name == field.name)
        {
            None => fields.push(field.clone()),
            Some(existing) if existing.schema.kind == Kind::Bytes => *existing = field.clone(),
            Some(_) => {}
        }
    }
    Schema {
        kind: Kind::Struct(fields.into()),
        optional: false,
        ..left
    }
}

/// Converts a JSON value according to `schema`.
fn data(schema: &Schema, value: &Value) -> Result<Data, ExpansionError> {
    Ok(match (&schema.kind, value) {
        (_, Value::Null) => Data::Null,
        (Kind::Boolean, Value::Bool(value)) => Data::Boolean(*value),
        (Kind::String, Value::String(text)) => Data::Text(text.clone()),
        (kind, Value::Number(number)) => {
            let parsed = JsonNumber::parse(number.as_str())?;
            if parsed.kind() != *kind {
                return Err(ExpansionError::MixedArray);
            }
            match parsed {
                JsonNumber::Int32(value) | JsonNumber::Int64(value) => Data::Integer(value),
                JsonNumber::Float64(value) => Data::Float64(value),
            }
        }
        (Kind::Array(element), Value::Array(items)) => {
            let items = items.iter().map(|item| data(element, item));
            Data::Array(items.collect::<Result<_, _>>()?)
        }
        (Kind::Struct(fields), Value::Object(members)) => {
            let value = |field: &Field| match members.get(&*field.name) {
                Some(value) => data(&field.schema, value),
                None => Ok(Data::Null),
            };
            Data::Struct(fields.iter().map(value).collect::<Result<_, _>>()?)
        }
        _ => return Err(ExpansionError::MixedArray),
    })
}

/// A JSON number, typed as Jackson parses it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum JsonNumber {
    Int32(i64),
    Int64(i64),
    Float64(f64),
}

impl JsonNumber {
    pub(super) fn parse(text: &str) -> Result<Self, ExpansionError> {
        if text.len() > MAX_NUMBER_LENGTH {
            return Err(ExpansionError::NoJson);
        }
        if text.contains(['.', 'e', 'E']) {
            return text
                .parse()
                .map(Self::Float64)
                .map_err(|_| ExpansionError::NoJson);
        }
        let number: i64 = text.parse().map_err(|_| ExpansionError::HugeInteger)?;
        Ok(match i32::try_from(number) {
            Ok(_) => Self::Int32(number),
            Err(_) => Self::Int64(number),
        })
    }

    const fn kind(self) -> Kind {
        match self {
            Self::Int32(_) => Kind::Int32,
            Self::Int64(_) => Kind::Int64,
            Self::Float64(_) => Kind::Float64,
        }
    }

    /// Returns zero of the same type, so that only types are compared.
    const fn zeroed(self) -> Self {
        match self {
            Self::Int32(_) => Self::Int32(0),
            Self::Int64(_) => Self::Int64(0),
            Self::Float64(_) => Self::Float64(0.0),
        }
    }
}

/// Returns `true` if the nesting depth exceeds Jackson's limit.
fn is_too_deep(text: &str) -> bool {
    let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
    for byte in text.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = in_string,
            b'"' => in_string = !in_string,
            b'{' | b'[' if !in_string => depth += 1,
            b'}' | b']' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > MAX_DEPTH {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests;
