//! Parses the text of an Avro schema.
//!
//! apache-avro would need more glue than it saves. Our writers walk these types by index for each
//! record, whereas its schema refers to types by name and has a variant for each logical type. It
//! also refuses a schema with an invalid default, which registries accept.

use std::collections::HashMap;

use serde_json::{Map, Value};

use super::AvroError;
use super::logical::Logical;

/// The index of a type in its [`ParsedSchema`]. Types can be recursive.
pub(super) type TypeId = usize;

/// A schema that was parsed from its text.
#[derive(Debug)]
pub(crate) struct ParsedSchema {
    types: Vec<ParsedType>,
    logical_types: foldhash::HashMap<TypeId, Logical>,
    pub(super) root: TypeId,
}

#[derive(Debug)]
pub(super) enum ParsedType {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record(ParsedRecord),
    Enum(Vec<String>),
    Fixed(usize),
}

#[derive(Debug, Default)]
pub(super) struct ParsedRecord {
    pub(super) full_name: String,
    /// The full names of the record's aliases.
    pub(super) aliases: Vec<String>,
    pub(super) fields: Vec<ParsedField>,
}

#[derive(Debug)]
pub(super) struct ParsedField {
    pub(super) name: String,
    pub(super) aliases: Vec<String>,
    pub(super) type_id: TypeId,
    pub(super) default: Option<Value>,
}

impl ParsedSchema {
    /// Parses a schema. `references` are the texts of the schemas that it refers to by name, each
    /// after those that it refers to itself.
    ///
    /// # Errors
    /// Returns an error if a text is not an Avro schema, or uses a name that is not defined.
    pub(crate) fn parse(text: &str, references: &[&str]) -> Result<Self, AvroError> {
        let mut parser = Parser::default();
        let mut root = 0;
        for text in references.iter().chain([&text]) {
            let json = serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;
            root = parser.parse(&json, "")?;
        }
        Ok(Self {
            types: parser.types,
            logical_types: parser.logical_types,
            root,
        })
    }

    pub(super) fn get(&self, id: TypeId) -> &ParsedType {
        self.types.get(id).unwrap_or(&ParsedType::Null)
    }

    pub(super) fn logical(&self, id: TypeId) -> Option<Logical> {
        self.logical_types.get(&id).copied()
    }

    /// Returns the branches of a union, or any other type itself.
    pub(super) fn branches(&self, id: TypeId) -> impl Iterator<Item = &ParsedType> {
        let (branches, own) = match self.get(id) {
            ParsedType::Union(branches) => (branches.as_slice(), None),
            own => (&[][..], Some(own)),
        };
        branches.iter().map(|branch| self.get(*branch)).chain(own)
    }

    /// Returns whether a type or one of its branches passes `test`.
    pub(super) fn allows(&self, id: TypeId, test: impl Fn(&ParsedType) -> bool) -> bool {
        self.branches(id).any(test)
    }

    pub(super) fn is_nullable(&self, id: TypeId) -> bool {
        self.allows(id, |it| matches!(it, ParsedType::Null))
    }
}

impl ParsedType {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
            Self::Enum(_) => "enum",
            Self::Fixed(_) => "fixed",
        }
    }

    /// Returns whether Avro's schema resolution converts this type to the different type `other`.
    pub(super) fn is_promotable_to(&self, other: &Self) -> bool {
        matches!(
            (self, other),
            (Self::Int, Self::Long)
                | (Self::Int | Self::Long, Self::Float)
                | (Self::Int | Self::Long | Self::Float, Self::Double)
                | (Self::String, Self::Bytes)
                | (Self::Bytes, Self::String)
        )
    }
}

impl ParsedRecord {
    /// Returns whether this record can read one with the name of `other`. Namespaces are ignored.
    pub(super) fn accepts_name_of(&self, other: &Self) -> bool {
        self.full_name.rsplit('.').next() == other.full_name.rsplit('.').next()
            || self.aliases.contains(&other.full_name)
    }

    /// Returns the position of the field that has the name or an alias of `field`.
    pub(super) fn position_for(&self, field: &ParsedField) -> Option<usize> {
        (field.names()).find_map(|name| self.fields.iter().position(|own| own.name == *name))
    }
}

impl ParsedField {
    /// Returns the name, and then the aliases.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.name).chain(&self.aliases)
    }
}

#[derive(Default)]
struct Parser {
    types: Vec<ParsedType>,
    logical_types: foldhash::HashMap<TypeId, Logical>,
    names: HashMap<String, TypeId>,
}

impl Parser {
    fn parse(&mut self, json: &Value, namespace: &str) -> Result<TypeId, AvroError> {
        match json {
            Value::String(name) => self.resolve(name, namespace),
            Value::Array(branches) => {
                let branches = branches.iter().map(|branch| self.parse(branch, namespace));
                let branches = branches.collect::<Result<_, _>>()?;
                Ok(self.add(ParsedType::Union(branches)))
            }
            Value::Object(object) => {
                let first_new = self.types.len();
                let id = self.parse_object(object, namespace)?;
                // A reference to a named type does not change that type.
                let base = self.types.get(id).filter(|_| id >= first_new);
                let logical = base.and_then(|base| Logical::from_attributes(object, base));
                self.logical_types.extend(logical.map(|it| (id, it)));
                Ok(id)
            }
            _ => Err(invalid("a type must be a string, an array or an object")),
        }
    }

    fn resolve(&mut self, name: &str, namespace: &str) -> Result<TypeId, AvroError> {
        let primitives = [
            ParsedType::Null,
            ParsedType::Boolean,
            ParsedType::Int,
            ParsedType::Long,
            ParsedType::Float,
            ParsedType::Double,
            ParsedType::Bytes,
            ParsedType::String,
        ];
        if let Some(primitive) = primitives.into_iter().find(|it| it.name() == name) {
            return Ok(self.add(primitive));
        }
        let known = self.names.get(&qualify(name, namespace));
        let known = known.or_else(|| self.names.get(name)).copied();
        known.ok_or_else(|| invalid(format!("the type {name:?} is not defined")))
    }

    fn parse_object(
        &mut self,
        object: &Map<String, Value>,
        namespace: &str,
    ) -> Result<TypeId, AvroError> {
        let kind = attribute(object, "type", Some)?;
        let parsed = match kind.as_str() {
            Some("array") => {
                ParsedType::Array(self.parse(attribute(object, "items", Some)?, namespace)?)
            }
            Some("map") => {
                ParsedType::Map(self.parse(attribute(object, "values", Some)?, namespace)?)
            }
            Some(kind @ ("record" | "error" | "enum" | "fixed")) => {
                return self.parse_named(kind, object, namespace);
            }
            _ => return self.parse(kind, namespace),
        };
        Ok(self.add(parsed))
    }

    fn parse_named(
        &mut self,
        kind: &str,
        object: &Map<String, Value>,
        namespace: &str,
    ) -> Result<TypeId, AvroError> {
        let namespace = (object.get("namespace").and_then(Value::as_str)).unwrap_or(namespace);
        let full_name = qualify(attribute(object, "name", Value::as_str)?, namespace);
        let namespace = full_name.rsplit_once('.').map_or("", |(start, _)| start);
        // The name is defined first, because a record's fields can refer to it.
        let id = self.add(ParsedType::Record(ParsedRecord::default()));
        self.names.insert(full_name.clone(), id);
        let parsed = match kind {
            "enum" => ParsedType::Enum(strings(object, "symbols").map(str::to_owned).collect()),
            "fixed" => ParsedType::Fixed(attribute(object, "size", |size| {
                usize::try_from(size.as_u64()?).ok()
            })?),
            _ => {
                let fields = attribute(object, "fields", Value::as_array)?.iter();
                let fields = fields.map(|field| self.parse_field(field, namespace));
                let aliases = strings(object, "aliases").map(|alias| qualify(alias, namespace));
                ParsedType::Record(ParsedRecord {
                    fields: fields.collect::<Result<_, _>>()?,
                    aliases: aliases.collect(),
                    full_name: full_name.clone(),
                })
            }
        };
        if let Some(slot) = self.types.get_mut(id) {
            *slot = parsed;
        }
        Ok(id)
    }

    fn parse_field(&mut self, json: &Value, namespace: &str) -> Result<ParsedField, AvroError> {
        let object = (json.as_object()).ok_or_else(|| invalid("a field must be an object"))?;
        Ok(ParsedField {
            name: attribute(object, "name", Value::as_str)?.to_owned(),
            aliases: strings(object, "aliases").map(str::to_owned).collect(),
            type_id: self.parse(attribute(object, "type", Some)?, namespace)?,
            default: object.get("default").cloned(),
        })
    }

    fn add(&mut self, parsed: ParsedType) -> TypeId {
        self.types.push(parsed);
        self.types.len() - 1
    }
}

fn attribute<'j, T>(
    object: &'j Map<String, Value>,
    name: &str,
    convert: impl FnOnce(&'j Value) -> Option<T>,
) -> Result<T, AvroError> {
    let value = object.get(name).and_then(convert);
    value.ok_or_else(|| invalid(format!("the attribute {name:?} is missing or invalid")))
}

fn strings<'j>(object: &'j Map<String, Value>, name: &str) -> impl Iterator<Item = &'j str> {
    let items = object.get(name).and_then(Value::as_array);
    items.into_iter().flatten().filter_map(Value::as_str)
}

fn qualify(name: &str, namespace: &str) -> String {
    match name.contains('.') || namespace.is_empty() {
        true => name.to_owned(),
        false => format!("{namespace}.{name}"),
    }
}

fn invalid(reason: impl Into<String>) -> AvroError {
    AvroError::InvalidSchema(reason.into())
}
