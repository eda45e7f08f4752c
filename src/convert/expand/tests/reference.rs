//! A literal port of Debezium's `JsonSchemaData` on value trees, as the oracle for the expansion.

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::convert::expand::JsonNumber;
use crate::convert::expand::document::is_too_deep;
use crate::convert::{
    Data, EmptyArrays, Expansion, ExpansionError, Field, Kind, NullMembers, Schema,
};

impl Expansion {
    pub(super) fn expand_by_tree(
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
            Value::Number(number) => Some(Schema::optional(kind_of(JsonNumber::parse(
                number.as_str(),
            )?))),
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
fn type_tag(value: &Value) -> Option<(u8, Option<Kind>)> {
    Some(match value {
        Value::Null => (0, None),
        Value::Bool(_) => (1, None),
        Value::Number(number) => (2, Some(kind_of(JsonNumber::parse(number.as_str()).ok()?))),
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
            if kind_of(parsed) != *kind {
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

fn kind_of(number: JsonNumber) -> Kind {
    match number {
        JsonNumber::Int32(_) => Kind::Int32,
        JsonNumber::Int64(_) => Kind::Int64,
        JsonNumber::Float64(_) => Kind::Float64,
    }
}
