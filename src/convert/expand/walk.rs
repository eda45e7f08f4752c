//! Passes a payload's values to an output, in the order of their fields.

use super::document::{ROOT, ValueId, Written, unquote};
use super::json::JsonOutput;
use super::limit::Measure;
use super::names::NameMap;
use super::shape::{ROOT_SHAPE, ShapeId, ShapeKind};
use super::table::{NONE, Table};
use super::{Expanded, JsonNumber, OversizedPayload};

/// The receiver of an expanded value. Whatever it has produced must be discarded after a failure.
pub(in crate::convert) trait Output {
    /// Whether every value needs a type. If so, one that has none goes to `push_json` as a whole.
    const NEEDS_TYPES: bool;

    /// Returns the size of what it has produced. Every value must add to that, so that a limit on
    /// the size also limits the time.
    fn size(&self) -> usize;
    fn push_null(&mut self);
    fn push_boolean(&mut self, value: bool);
    /// Receives an integer. It is widened if its type is a double, which then holds it exactly.
    fn push_integer(&mut self, value: i64, is_widened: bool);
    /// Receives a number with a fraction or an exponent, and the double that is nearest to it.
    fn push_decimal(&mut self, written: &str, nearest: f64);
    fn push_string(&mut self, text: &str);
    /// Receives the JSON of a value that no type holds.
    fn push_json(&mut self, json: &str);
    fn start_array(&mut self, length: usize);
    fn start_element(&mut self, _index: usize) {}
    fn end_array(&mut self) {}
    fn start_struct(&mut self, length: usize);
    fn start_field(&mut self, _index: usize, _name: &str) {}
    fn end_struct(&mut self) {}
}

/// The error for a walk whose output has reached its maximum size.
pub(super) struct OutputFull;

impl Expanded<'_> {
    /// Passes the value to an output that writes a record's bytes.
    ///
    /// # Errors
    /// Fails if the output becomes too large.
    pub(in crate::convert) fn write_to(
        &self,
        output: &mut impl Output,
    ) -> Result<(), OversizedPayload> {
        let max_size = (output.size()).saturating_add(self.limit.bytes(Measure::Output));
        self.walk(output, max_size)
            .map_err(|OutputFull| self.limit.exceeded(Measure::Output))
    }

    /// Counts the values, and stops at more than a record could hold.
    pub(super) fn count_values(&self) -> ValueCounter {
        let mut counter = ValueCounter::default();
        let _ = self.walk(&mut counter, self.limit.bytes(Measure::Output));
        counter
    }

    pub(super) fn walk(&self, output: &mut impl Output, max_size: usize) -> Result<(), OutputFull> {
        let mut walk = Walk {
            source: self,
            output,
            max_size,
            members: &mut NameMap::new(),
            field_values: &mut Table::new(),
        };
        walk.push_value(ROOT_SHAPE, ROOT)
    }
}

struct Walk<'w, 't, O> {
    source: &'w Expanded<'t>,
    output: &'w mut O,
    max_size: usize,
    /// The values of one object by name, while they are being matched with its fields.
    members: &'w mut NameMap,
    /// The value of each field of the structs that are open, or `NONE` if the object lacks it.
    field_values: &'w mut Table<ValueId>,
}

impl<O: Output> Walk<'_, '_, O> {
    fn push_value(&mut self, id: ShapeId, value: ValueId) -> Result<(), OutputFull> {
        let shape = self.source.shapes.get(id);
        let written = match value {
            NONE => Written::Null,
            value => self.source.document.value(value),
        };

        match written {
            // A payload that is `null` as a whole must not become a tombstone.
            Written::Null if value != ROOT => self.output.push_null(),
            _ if O::NEEDS_TYPES && matches!(shape.kind, ShapeKind::Untyped(_)) => {
                self.push_untyped(id, value)?;
            }
            Written::Null => self.output.push_null(),
            Written::Boolean(value) => self.output.push_boolean(value),
            Written::Number(text) => self.push_number(shape.kind, text),
            Written::String(text) => match unquote(text) {
                Some(content) => self.output.push_string(&content),
                None => self.output.push_json(text),
            },
            // The options omit this empty array, but another object gives its field a type.
            Written::Array if shape.element == NONE => self.output.push_null(),
            Written::Array => self.push_array(shape.element, value)?,
            Written::Object => self.push_struct(id, value)?,
        }

        if self.output.size() > self.max_size {
            return Err(OutputFull);
        }
        Ok(())
    }

    fn push_untyped(&mut self, shape: ShapeId, value: ValueId) -> Result<(), OutputFull> {
        let mut json = Vec::new();
        let mut walk = Walk {
            source: self.source,
            output: &mut JsonOutput(&mut json),
            max_size: self.max_size,
            members: &mut *self.members,
            field_values: &mut *self.field_values,
        };
        walk.push_value(shape, value)?;

        self.output.push_json(&String::from_utf8_lossy(&json));
        Ok(())
    }

    fn push_number(&mut self, kind: ShapeKind, written: &str) {
        match JsonNumber::parse(written) {
            Ok(JsonNumber::Int32(value) | JsonNumber::Int64(value)) => {
                self.output.push_integer(value, kind == ShapeKind::Float64);
            }
            Ok(JsonNumber::Float64(nearest)) => self.output.push_decimal(written, nearest),
            Err(_) => self.output.push_json(written),
        }
    }

    fn push_array(&mut self, element: ShapeId, array: ValueId) -> Result<(), OutputFull> {
        let document = &self.source.document;

        self.output.start_array(document.elements(array).count());
        for (index, value) in document.elements(array).enumerate() {
            self.output.start_element(index);
            self.push_value(element, value)?;
        }
        self.output.end_array();
        Ok(())
    }

    fn push_struct(&mut self, shape: ShapeId, object: ValueId) -> Result<(), OutputFull> {
        let Expanded {
            document,
            names,
            shapes,
            ..
        } = self.source;

        let first = self.field_values.len();
        for (name, value) in document.members(object) {
            self.members.set(name, value);
        }
        for field in shapes.fields(shape) {
            (self.field_values).push(self.members.get(shapes.get(field).member));
        }
        for (name, _) in document.members(object) {
            self.members.set(name, NONE);
        }

        let length = (self.field_values.len() - first) as usize;
        self.output.start_struct(length);
        for (index, field) in shapes.fields(shape).enumerate() {
            (self.output).start_field(index, names.get(shapes.get(field).name));
            self.push_value(field, self.field_values[first + index as u32])?;
        }
        self.output.end_struct();

        self.field_values.truncate(first);
        Ok(())
    }
}

/// The size of an expanded value.
#[derive(Default)]
pub(super) struct ValueCounter {
    pub(super) values: usize,
    /// The length of each field's name, once for every value. JSON, and Avro when it is read back for
    /// an audit, repeat the names like that.
    pub(super) name_bytes: usize,
}

impl Output for ValueCounter {
    const NEEDS_TYPES: bool = false;

    fn size(&self) -> usize {
        self.values
    }

    fn push_null(&mut self) {
        self.values += 1;
    }

    fn push_boolean(&mut self, _: bool) {
        self.values += 1;
    }

    fn push_integer(&mut self, _: i64, _: bool) {
        self.values += 1;
    }

    fn push_decimal(&mut self, _: &str, _: f64) {
        self.values += 1;
    }

    fn push_string(&mut self, _: &str) {
        self.values += 1;
    }

    fn push_json(&mut self, _: &str) {
        self.values += 1;
    }

    fn start_array(&mut self, _: usize) {
        self.values += 1;
    }

    fn start_struct(&mut self, _: usize) {
        self.values += 1;
    }

    fn start_field(&mut self, _: usize, name: &str) {
        self.name_bytes = self.name_bytes.saturating_add(name.len());
    }
}
