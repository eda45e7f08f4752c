//! The common form of JSON values and column values.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use num_bigint::BigInt;
use serde_json::Value as Json;

use crate::convert::avro::AvroEncodingOptions;
use crate::convert::avro::binary::or_default;
use crate::convert::avro::decode::{float_to_json, number_to_json};
use crate::convert::avro::logical::Temporal;
use crate::convert::avro::names::scrub;
use crate::convert::{Data, Decimal, FieldNames, Kind, Schema};
use crate::model::{JsonPath, JsonValue};

const MAX_DEPTH: usize = 100;
pub(super) const TOO_DEEP: &str = "its objects and arrays are nested too deeply";
const NOT_JSON: &str = "it expects a JSON object or array, but the text is not valid JSON";
/// The schema of a `numeric` column without a precision.
const VARIABLE_SCALE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";

pub(super) enum Datum<'d> {
    Null,
    Boolean(bool),
    Integer {
        value: i64,
        /// Whether its own schema is `long`, and not `int`.
        is_long: bool,
    },
    /// The integer of a date or time column.
    Temporal {
        value: i64,
        is_long: bool,
        meaning: Box<Temporal>,
    },
    /// A JSON number other than a 64-bit integer.
    Number(&'d str),
    Float(f32),
    Double(f64),
    Decimal(&'d Decimal),
    Text(Cow<'d, str>),
    Bytes(&'d [u8]),
    Document(Box<Document<'d>>),
    Array(Vec<Datum<'d>>),
    Object(Box<Object<'d>>),
}

/// A column's text, which is parsed as JSON if the schema calls for that.
pub(super) struct Document<'d> {
    pub(super) text: &'d str,
    /// The name of the outermost object.
    pub(super) name: &'d str,
    pub(super) names: FieldNames,
    /// Whether the configuration asks for JSON where the schema allows both.
    pub(super) is_expanded: bool,
}

pub(super) struct Object<'d> {
    /// The name of the record that a converter would derive, with or without its namespace.
    pub(super) name: Cow<'d, str>,
    pub(super) kind: ObjectKind,
    pub(super) members: Vec<Member<'d>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ObjectKind {
    /// A JSON object or a struct.
    Struct,
    /// A struct whose first member is the payload.
    Envelope,
    /// Entries without an order.
    Map,
}

pub(super) struct Member<'d> {
    pub(super) name: Cow<'d, str>,
    /// The name after adjustment and scrubbing, if those change it.
    pub(super) adjusted_name: Option<Box<str>>,
    pub(super) value: Datum<'d>,
}

impl<'d> Member<'d> {
    pub(super) fn new(
        name: Cow<'d, str>,
        value: Datum<'d>,
        names: FieldNames,
        options: &AvroEncodingOptions,
    ) -> Self {
        let adjusted_name = {
            let adjusted = names.adjust(&name);
            let adjusted = scrub(&adjusted, options);
            (adjusted != name).then(|| Box::from(&*adjusted))
        };
        Self {
            name,
            adjusted_name,
            value,
        }
    }
}

impl<'d> Document<'d> {
    /// Parses the text, or returns the reason that it cannot be parsed.
    pub(super) fn parse(&self, options: &AvroEncodingOptions) -> Result<Datum<'d>, &'static str> {
        let root = JsonPath::default().find(self.text.as_bytes());
        let root = root.ok().flatten().ok_or(NOT_JSON)?;
        self.parse_value(root, &Cow::Borrowed(self.name), options, 0)
    }

    // A name with escapes is owned, and all others are cloned without an allocation.
    #[allow(clippy::ptr_arg)]
    fn parse_value(
        &self,
        json: JsonValue<'d>,
        name: &Cow<'d, str>,
        options: &AvroEncodingOptions,
        depth: usize,
    ) -> Result<Datum<'d>, &'static str> {
        if depth > MAX_DEPTH {
            return Err(TOO_DEEP);
        }
        if json.is_object() {
            let mut found = Vec::new();
            let result = json.for_each_member(|name, value| found.push((name, value)));
            result.map_err(|_| NOT_JSON)?;
            let members = found.into_iter().map(|(name, value)| {
                let value = self.parse_value(value, &name, options, depth + 1)?;
                Ok(Member::new(name, value, self.names, options))
            });
            return Ok(Datum::Object(Box::new(Object {
                name: name.clone(),
                kind: ObjectKind::Struct,
                members: members.collect::<Result<_, &'static str>>()?,
            })));
        }
        if json.is_array() {
            let items = json.elements().map_err(|_| NOT_JSON)?;
            let items = items.map(|item| self.parse_value(item, name, options, depth + 1));
            return items.collect::<Result<_, _>>().map(Datum::Array);
        }
        if json.is_string() {
            let text = json.to_text().ok().flatten();
            return text.map(Datum::Text).ok_or(NOT_JSON);
        }
        Ok(match json.as_json() {
            "null" => Datum::Null,
            "true" => Datum::Boolean(true),
            "false" => Datum::Boolean(false),
            number => match number.parse() {
                Ok(value) => Datum::Integer {
                    value,
                    is_long: i32::try_from(value).is_err(),
                },
                Err(_) => Datum::Number(number),
            },
        })
    }
}

impl<'d> Datum<'d> {
    pub(super) fn from_data(schema: &'d Schema, data: &'d Data) -> Self {
        let name = schema.name.as_deref().unwrap_or_default();
        let member = |name: &'d str, schema: &'d Schema, data: &'d Data| Member {
            name: name.into(),
            adjusted_name: None,
            value: Self::from_data(schema, data),
        };
        let object = |kind, members| {
            Self::Object(Box::new(Object {
                name: name.into(),
                kind,
                members,
            }))
        };
        match (&schema.kind, or_default(schema, data)) {
            (_, Data::Null) => Self::Null,
            (_, Data::Boolean(value)) => Self::Boolean(*value),
            (kind, &Data::Integer(value)) => {
                let is_long = *kind == Kind::Int64;
                match Temporal::of_column(name).map(Box::new) {
                    Some(meaning) => Self::Temporal {
                        value,
                        is_long,
                        meaning,
                    },
                    None => Self::Integer { value, is_long },
                }
            }
            (_, Data::Float32(value)) => Self::Float(*value),
            (_, Data::Float64(value)) => Self::Double(*value),
            (_, Data::Decimal(value)) => Self::Decimal(value),
            (Kind::Float64, Data::Json(number)) => Self::Number(number),
            (_, Data::Text(text) | Data::Json(text)) => Self::Text(text.into()),
            (_, Data::Bytes(bytes)) => Self::Bytes(bytes),
            (kind, Data::Array(items)) => {
                let element: &Schema = if let Kind::Array(it) = kind {
                    it
                } else {
                    schema
                };
                let items = items.iter().map(|item| Self::from_data(element, item));
                Self::Array(items.collect())
            }
            (kind, Data::Map(entries)) => {
                let values: &Schema = if let Kind::Map(_, it) = kind {
                    it
                } else {
                    schema
                };
                let entries = entries.iter().map(|(key, it)| member(key, values, it));
                object(ObjectKind::Map, entries.collect())
            }
            (kind, Data::Struct(values)) => {
                let fields: &[_] = if let Kind::Struct(it) = kind { it } else { &[] };
                let members = fields.iter().zip(values);
                let members = members.map(|(field, it)| member(&field.name, &field.schema, it));
                object(ObjectKind::Struct, members.collect())
            }
        }
    }

    /// Returns the kind of value, for messages.
    pub(super) fn kind_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "a boolean",
            Self::Integer { .. }
            | Self::Number(_)
            | Self::Float(_)
            | Self::Double(_)
            | Self::Decimal(_) => "a number",
            Self::Temporal { .. } => "a date or time",
            Self::Text(_) | Self::Document(_) => "a string",
            Self::Bytes(_) => "bytes",
            Self::Array(_) => "an array",
            Self::Object(_) => "an object",
        }
    }

    /// Returns a number in decimal notation, or `None` for any other value.
    pub(super) fn number_text(&self) -> Option<Cow<'d, str>> {
        Some(match self {
            Self::Integer { value, .. } | Self::Temporal { value, .. } => value.to_string().into(),
            Self::Number(text) => (*text).into(),
            Self::Float(value) => format!("{value:e}").into(),
            Self::Double(value) => format!("{value:e}").into(),
            Self::Decimal(value) => value.to_plain_string().into(),
            Self::Object(object) if object.name == VARIABLE_SCALE_DECIMAL => {
                let [scale, unscaled] = object.members.as_slice() else {
                    return None;
                };
                let (Self::Integer { value: scale, .. }, Self::Bytes(unscaled)) =
                    (&scale.value, &unscaled.value)
                else {
                    return None;
                };
                let unscaled = BigInt::from_signed_bytes_be(unscaled);
                format!("{unscaled}e{}", -scale).into()
            }
            _ => return None,
        })
    }

    /// Returns the value as it would be decoded if it were written with its own schema.
    pub(super) fn to_json(&self, options: &AvroEncodingOptions) -> Json {
        match self {
            Self::Null => Json::Null,
            Self::Boolean(value) => (*value).into(),
            Self::Integer { value, .. } | Self::Temporal { value, .. } => (*value).into(),
            Self::Number(text) => number_to_json(text),
            Self::Float(value) => float_to_json(*value),
            Self::Double(value) => float_to_json(*value),
            Self::Decimal(value) => number_to_json(&value.to_plain_string()),
            Self::Text(text) => (&**text).into(),
            Self::Bytes(bytes) => BASE64.encode(bytes).into(),
            Self::Document(document) => {
                let parsed = document.is_expanded.then(|| document.parse(options).ok());
                (parsed.flatten()).map_or_else(|| document.text.into(), |it| it.to_json(options))
            }
            Self::Array(items) => items.iter().map(|item| item.to_json(options)).collect(),
            Self::Object(object) => {
                let members = object.members.iter();
                let members = members.map(|it| (it.name.to_string(), it.value.to_json(options)));
                Json::Object(members.collect())
            }
        }
    }
}
