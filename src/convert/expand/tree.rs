//! Builds the Kafka Connect schema and value of a payload, after measuring them.

use super::limit::Measure;
use super::number::format_unrounded;
use super::shape::{ROOT_SHAPE, ShapeId, ShapeKind};
use super::{Expanded, Output, OversizedPayload, is_short};
use crate::convert::{Data, Field, Kind, Schema};

impl Expanded<'_> {
    /// Returns the schema. `name` is that of the payload's column or field, after which Debezium
    /// names the outermost struct.
    ///
    /// # Errors
    /// Fails if the schema would be too large.
    pub(crate) fn to_schema(&self, name: &str) -> Result<Schema, OversizedPayload> {
        let counts = self.count_values();
        if counts.values > self.limit.bytes(Measure::Output) {
            return Err(self.limit.exceeded(Measure::Output));
        }
        if counts.name_bytes > self.limit.bytes(Measure::Tree) {
            return Err(self.limit.exceeded(Measure::Tree));
        }
        if self.measure_schema(ROOT_SHAPE, Some(name.len())) > self.limit.bytes(Measure::Schema) {
            return Err(self.limit.exceeded(Measure::Schema));
        }
        Ok(self.build_schema(ROOT_SHAPE, Some(name)))
    }

    /// Like [`Self::to_schema`], with the value.
    pub(crate) fn to_tree(&self, name: Option<&str>) -> Result<(Schema, Data), OversizedPayload> {
        let counts = self.count_values();
        let value_bytes = counts.values.saturating_mul(size_of::<Data>());
        let value_bytes = value_bytes.saturating_add(counts.name_bytes);
        let schema_bytes = self.measure_schema(ROOT_SHAPE, name.map(str::len));
        if value_bytes.saturating_add(schema_bytes) > self.limit.bytes(Measure::Tree) {
            return Err(self.limit.exceeded(Measure::Tree));
        }

        let mut builder = DataBuilder {
            open: Vec::new(),
            current: Vec::with_capacity(1),
        };
        // Without a limit, the walk is complete.
        let _ = self.walk(&mut builder, usize::MAX);
        let data = builder.current.pop().unwrap_or(Data::Null);
        Ok((self.build_schema(ROOT_SHAPE, name), data))
    }

    /// Like [`Self::to_tree`], but a payload with too many values stays as it is written, unless
    /// the converter needs a schema.
    pub(crate) fn to_tree_for(
        &self,
        needs_schema: bool,
        name: &str,
    ) -> Result<(Schema, Data), OversizedPayload> {
        match self.to_tree(Some(name)) {
            Err(_) if !needs_schema && self.limit.fits_only_as_written(usize::MAX) => {
                let json = Data::Json(self.document.text().to_owned());
                Ok((Schema::optional(Kind::String), json))
            }
            tree => tree,
        }
    }

    /// Returns the memory that [`Self::build_schema`] needs for a path of this length.
    fn measure_schema(&self, id: ShapeId, path: Option<usize>) -> usize {
        let shape = self.shapes.get(id);
        let path = path.filter(|_| self.uses_path(id));
        if shape.kind == ShapeKind::Array {
            return Schema::FIELD_BYTES.saturating_add(self.measure_schema(shape.element, path));
        }

        let fields = self.shapes.fields(id).map(|field| {
            let name = self.names.get(self.shapes.get(field).name).len();
            let path = path.map_or(name, |path| path + 1 + name);
            self.measure_schema(field, Some(path)).saturating_add(name)
        });
        fields.fold(
            Schema::FIELD_BYTES + path.unwrap_or(0),
            usize::saturating_add,
        )
    }

    fn build_schema(&self, id: ShapeId, path: Option<&str>) -> Schema {
        let shape = self.shapes.get(id);
        let path = path.filter(|_| self.uses_path(id));
        let kind = match shape.kind {
            ShapeKind::Null => Kind::Bytes,
            ShapeKind::Boolean => Kind::Boolean,
            ShapeKind::Int32 => Kind::Int32,
            ShapeKind::Int64 | ShapeKind::LargeInt64 => Kind::Int64,
            ShapeKind::Float64 => Kind::Float64,
            ShapeKind::String | ShapeKind::Empty | ShapeKind::Untyped(_) => Kind::String,
            ShapeKind::Array => Kind::Array(self.build_schema(shape.element, path).into()),
            ShapeKind::Struct => {
                // With a known length, the fields are built in place instead of being copied.
                let fields = Vec::from_iter(self.shapes.fields(id)).into_iter();
                Kind::Struct(fields.map(|field| self.build_field(field, path)).collect())
            }
        };

        let mut schema = Schema::optional(kind);
        schema.name = path
            .filter(|_| shape.kind == ShapeKind::Struct)
            .map(Into::into);
        schema
    }

    fn build_field(&self, id: ShapeId, parent_path: Option<&str>) -> Field {
        let name = self.names.get(self.shapes.get(id).name);
        let parent_path = parent_path.filter(|_| self.uses_path(id));
        let path = parent_path.map(|parent| [parent, name].join("."));
        Field {
            name: name.into(),
            schema: self.build_schema(id, Some(path.as_deref().unwrap_or(name))),
        }
    }

    /// Returns whether a struct is named after the path to this shape. An array of arrays ends a path.
    fn uses_path(&self, id: ShapeId) -> bool {
        let shape = self.shapes.get(id);
        match shape.kind {
            ShapeKind::Array => self.shapes.get(shape.element).kind == ShapeKind::Struct,
            kind => kind == ShapeKind::Struct,
        }
    }
}

struct DataBuilder {
    /// The values so far of the arrays and structs around the current one.
    open: Vec<Vec<Data>>,
    current: Vec<Data>,
}

impl DataBuilder {
    fn start(&mut self, length: usize) {
        let outer = std::mem::replace(&mut self.current, Vec::with_capacity(length));
        self.open.push(outer);
    }

    fn end(&mut self, wrap: fn(Vec<Data>) -> Data) {
        let values = std::mem::replace(&mut self.current, self.open.pop().unwrap_or_default());
        self.current.push(wrap(values));
    }
}

impl Output for DataBuilder {
    const NEEDS_TYPES: bool = true;

    /// The size has been checked in advance.
    fn size(&self) -> usize {
        0
    }

    fn push_null(&mut self) {
        self.current.push(Data::Null);
    }

    fn push_boolean(&mut self, value: bool) {
        self.current.push(Data::Boolean(value));
    }

    fn push_integer(&mut self, value: i64, is_widened: bool) {
        if is_widened {
            // As a `Data::Float64`, it would be printed with a fraction.
            self.push_json(&value.to_string());
        } else {
            self.current.push(Data::Integer(value));
        }
    }

    fn push_decimal(&mut self, written: &str, nearest: f64) {
        if is_short(written) || format_unrounded(nearest, written).is_some() {
            self.current.push(Data::Float64(nearest));
        } else {
            self.push_json(written);
        }
    }

    fn push_json(&mut self, json: &str) {
        self.current.push(Data::Json(json.to_owned()));
    }

    fn push_string(&mut self, text: &str) {
        self.current.push(text.into());
    }

    fn start_array(&mut self, length: usize) {
        self.start(length);
    }

    fn end_array(&mut self) {
        self.end(Data::Array);
    }

    fn start_struct(&mut self, length: usize) {
        self.start(length);
    }

    fn end_struct(&mut self) {
        self.end(Data::Struct);
    }
}
