//! JSON text as a structure (`table.expand.json.payload`, Debezium's `JsonSchemaData`).

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::{Map, Value};

use super::{Data, Field, Kind, Schema};

/// How JSON becomes a structure; [`Default`] gives Debezium's defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Expansion {
    /// What a null member becomes (`table.json.payload.null.behavior`).
    pub null_members: NullMembers,
    /// What an empty array becomes (`table.json.payload.empty.array.behavior`).
    pub empty_arrays: EmptyArrays,
    /// How members' names are made fit (`field.name.adjustment.mode`).
    pub field_names: FieldNames,
}

/// What a null member becomes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum NullMembers {
    /// Nothing: it is left out.
    #[default]
    Ignore,
    /// A null of bytes.
    OptionalBytes,
}

/// What an empty array becomes, since Debezium 3.7.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum EmptyArrays {
    /// Nothing: it is left out.
    #[default]
    Ignore,
    /// An empty array of text.
    OptionalString,
}

/// How members' names are made fit for a field's name. As in Debezium, a member whose name is
/// changed loses its value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum FieldNames {
    /// Not at all.
    #[default]
    AsTheyAre,
    /// What Avro does not take becomes `_`.
    Avro,
    /// What Avro does not take, and `_`, become `_uxxxx`.
    AvroUnicode,
}

/// Why a text has no structure; it is sent as text then. Never shows the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WhyNot {
    /// It does not begin like an object or an array.
    #[error("it does not begin with {{ or [")]
    NoStructure,
    /// It is no JSON, or goes beyond the limits of Debezium's parser.
    #[error("it is no JSON, or too deep, or has too long names or numbers")]
    NoJson,
    /// It is an array: Debezium's documentation promises that it is kept as it is.
    #[error("it is an array and no object")]
    TopLevelArray,
    /// A number that no 64-bit integer holds.
    #[error("it has an integer of more than 64 bits")]
    HugeInteger,
    /// An array of elements that no one schema fits.
    #[error("it has an array of elements with different types, or with none that is known")]
    MixedArray,
    /// A member without a name.
    #[error("it has a member with an empty name")]
    NamelessMember,
}

/// Limits of Jackson's parser (`StreamReadConstraints`).
const MOST_DEPTH: usize = 1000;
const MOST_NUMBER_CHARACTERS: usize = 1000;
/// The stack of a thread that converts events, the same as a main thread's on Linux. The deepest JSON needs
/// about 4 MB in an unoptimised build, and a new thread has 2 MB by default.
pub(crate) const STACK_BYTES: usize = 8 * 1024 * 1024;
/// The name of the outermost struct.
const ROOT: &str = "payload";

impl Expansion {
    /// The structure of a JSON object.
    ///
    /// # Errors
    /// When it has none. Where Debezium's task fails, the text is kept as well.
    pub fn expand(&self, text: &str) -> Result<(Schema, Data), WhyNot> {
        self.structure(Some(ROOT), text)
    }

    /// The structure of a logical decoding message's content, whose members are an event's fields
    /// (`DecodeLogicalDecodingMessageContent`). What is no UTF-8 is replaced, as Java does.
    ///
    /// # Errors
    /// When it has none; Debezium's task fails then.
    pub fn decode(&self, content: &[u8]) -> Result<(Schema, Data), WhyNot> {
        self.structure(None, &String::from_utf8_lossy(content))
    }

    fn structure(&self, root: Option<&str>, text: &str) -> Result<(Schema, Data), WhyNot> {
        if !text.starts_with(['{', '[']) {
            return Err(WhyNot::NoStructure);
        }
        if is_too_deep(text) {
            return Err(WhyNot::NoJson);
        }
        let mut reader = serde_json::Deserializer::from_str(text);
        reader.disable_recursion_limit();
        // What stands behind the first value is not looked at.
        let value = Value::deserialize(&mut reader).map_err(|_| WhyNot::NoJson)?;
        let Value::Object(members) = &value else {
            return Err(WhyNot::TopLevelArray);
        };
        let schema = self.object(root, members)?;
        let data = data(&schema, &value)?;
        Ok((schema, data))
    }

    /// The schema of a value at this path; `None` where it is left out.
    fn schema(&self, path: Option<&str>, value: &Value) -> Result<Option<Schema>, WhyNot> {
        Ok(match value {
            Value::Null => match self.null_members {
                NullMembers::Ignore => None,
                NullMembers::OptionalBytes => Some(Schema::optional(Kind::Bytes)),
            },
            Value::Bool(_) => Some(Schema::optional(Kind::Boolean)),
            Value::Number(number) => Some(Schema::optional(Numeral::of(number.as_str())?.kind())),
            Value::String(_) => Some(Schema::optional(Kind::String)),
            Value::Array(items) if items.is_empty() => match self.empty_arrays {
                EmptyArrays::Ignore => None,
                EmptyArrays::OptionalString => Some(array(Schema::optional(Kind::String))),
            },
            Value::Array(items) => Some(array(self.element(path, items)?)),
            Value::Object(members) => Some(self.object(path, members)?),
        })
    }

    fn object(&self, path: Option<&str>, members: &Map<String, Value>) -> Result<Schema, WhyNot> {
        let mut fields: Vec<Field> = Vec::with_capacity(members.len());
        for (name, value) in members {
            let name = self.field_names.fit(name);
            let path = match path {
                Some(path) => format!("{path}.{name}"),
                None => name.to_string(),
            };
            let Some(schema) = self.schema(Some(&path), value)? else {
                continue;
            };
            if name.is_empty() {
                return Err(WhyNot::NamelessMember);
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

    /// The one schema of an array's elements.
    fn element(&self, path: Option<&str>, items: &[Value]) -> Result<Schema, WhyNot> {
        let sample = items.iter().find(|item| !item.is_null());
        let sample = sample.unwrap_or(&Value::Null);
        for item in items.iter().filter(|item| !item.is_null()) {
            if kind_of(item) != kind_of(sample) {
                return Err(WhyNot::MixedArray);
            }
        }
        if let Value::Object(_) = sample {
            return self.union(path, items);
        }
        self.schema(None, sample)?.ok_or(WhyNot::MixedArray)
    }

    /// A struct with the fields of all elements. Debezium goes through their schemas in the
    /// order of a hash that differs from run to run; here the first comes first.
    fn union(&self, path: Option<&str>, items: &[Value]) -> Result<Schema, WhyNot> {
        let mut schemas: Vec<Schema> = Vec::new();
        for item in items {
            if let Value::Object(members) = item {
                let schema = self.object(path, members)?;
                if !schemas.contains(&schema) {
                    schemas.push(schema);
                }
            }
        }
        let mut schemas = schemas.into_iter();
        let first = schemas.next().ok_or(WhyNot::MixedArray)?;
        Ok(schemas.fold(first, merge))
    }
}

fn array(element: Schema) -> Schema {
    Schema::optional(Kind::Array(element.into()))
}

/// A JSON type, and for a number what holds it.
fn kind_of(value: &Value) -> Option<(u8, Option<Numeral>)> {
    Some(match value {
        Value::Null => (0, None),
        Value::Bool(_) => (1, None),
        Value::Number(number) => (2, Some(Numeral::of(number.as_str()).ok()?.emptied())),
        Value::String(_) => (3, None),
        Value::Array(_) => (4, None),
        Value::Object(_) => (5, None),
    })
}

/// The fields of both. One of bytes, which is a null's, gives way to another
/// (`JsonSchemaData.mergeSchema`); what comes of two is not optional.
fn merge(left: Schema, right: Schema) -> Schema {
    let (Kind::Struct(left_fields), Kind::Struct(right_fields)) = (&left.kind, right.kind) else {
        return left;
    };
    let mut fields = left_fields.to_vec();
    for field in right_fields.iter() {
        match fields.iter_mut().find(|known| known.name == field.name) {
            None => fields.push(field.clone()),
            Some(known) if known.schema.kind == Kind::Bytes => *known = field.clone(),
            Some(_) => {}
        }
    }
    Schema {
        kind: Kind::Struct(fields.into()),
        optional: false,
        ..left
    }
}

/// The value in the form of its schema.
fn data(schema: &Schema, value: &Value) -> Result<Data, WhyNot> {
    Ok(match (&schema.kind, value) {
        (_, Value::Null) => Data::Null,
        (Kind::Boolean, Value::Bool(value)) => Data::Boolean(*value),
        (Kind::String, Value::String(text)) => Data::Text(text.clone()),
        (kind, Value::Number(number)) => {
            let numeral = Numeral::of(number.as_str())?;
            if numeral.kind() != *kind {
                return Err(WhyNot::MixedArray);
            }
            match numeral {
                Numeral::Int32(value) | Numeral::Int64(value) => Data::Integer(value),
                Numeral::Float64(value) => Data::Float64(value),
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
        _ => return Err(WhyNot::MixedArray),
    })
}

/// A number as Jackson reads it.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Numeral {
    Int32(i64),
    Int64(i64),
    Float64(f64),
}

impl Numeral {
    fn of(text: &str) -> Result<Self, WhyNot> {
        if text.len() > MOST_NUMBER_CHARACTERS {
            return Err(WhyNot::NoJson);
        }
        if text.contains(['.', 'e', 'E']) {
            return text.parse().map(Self::Float64).map_err(|_| WhyNot::NoJson);
        }
        let number: i64 = text.parse().map_err(|_| WhyNot::HugeInteger)?;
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

    /// Only the type of it.
    const fn emptied(self) -> Self {
        match self {
            Self::Int32(_) => Self::Int32(0),
            Self::Int64(_) => Self::Int64(0),
            Self::Float64(_) => Self::Float64(0.0),
        }
    }
}

impl FieldNames {
    /// `SchemaNameAdjuster`.
    fn fit(self, name: &str) -> Cow<'_, str> {
        let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_';
        match self {
            Self::AsTheyAre => name.into(),
            Self::Avro => {
                let replaced = name.encode_utf16().map(|unit| {
                    let c = char::from_u32(unit.into()).unwrap_or('\u{fffd}');
                    if is_letter(c) || c.is_ascii_digit() {
                        c
                    } else {
                        '_'
                    }
                });
                let digit = name.starts_with(|c: char| c.is_ascii_digit());
                let prefix = digit.then_some('_');
                prefix
                    .into_iter()
                    .chain(replaced)
                    .collect::<String>()
                    .into()
            }
            Self::AvroUnicode => {
                let mut fit = String::new();
                for (at, unit) in name.encode_utf16().enumerate() {
                    match char::from_u32(unit.into()) {
                        Some(c) if c.is_ascii_alphabetic() || at > 0 && c.is_ascii_digit() => {
                            fit.push(c);
                        }
                        _ => fit.push_str(&format!("_u{unit:04x}")),
                    }
                }
                fit.into()
            }
        }
    }
}

/// Whether objects and arrays stand in each other deeper than Jackson goes.
fn is_too_deep(text: &str) -> bool {
    let (mut depth, mut in_string, mut escaped) = (0_usize, false, false);
    for byte in text.bytes() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = in_string,
            b'"' => in_string = !in_string,
            b'{' | b'[' if !in_string => depth += 1,
            b'}' | b']' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > MOST_DEPTH {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests;
