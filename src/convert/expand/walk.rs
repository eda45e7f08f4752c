//! Passes a payload's values to an output, in the order of their fields.

use super::document::{ROOT, ValueId, Written, unquote};
use super::limit::Measure;
use super::names::NameMap;
use super::shape::{ROOT_SHAPE, ShapeId, ShapeKind};
use super::table::{NONE, Table};
use super::{Expanded, ExpansionError, ExpansionFailure, JsonNumber};

/// The receiver of an expanded value. Whatever it has produced must be discarded after a failure.
pub(in crate::convert) trait Output {
    /// Returns the size of what it has produced. Every value must add to that, so that a limit on
    /// the size also limits the time.
    fn size(&self) -> usize;
    fn push_null(&mut self, is_allowed: bool);
    fn push_boolean(&mut self, value: bool);
    fn push_number(&mut self, value: JsonNumber, written: &str);
    fn push_string(&mut self, text: &str);
    fn start_array(&mut self, length: usize);
    fn start_element(&mut self, _index: usize) {}
    fn end_array(&mut self) {}
    fn start_struct(&mut self, length: usize, is_optional: bool);
    fn start_field(&mut self, _index: usize, _name: &str) {}
    fn end_struct(&mut self) {}
}

/// The reason that a walk has ended early.
pub(super) enum Interruption {
    Unsuitable(ExpansionError),
    Full,
}

impl Expanded<'_> {
    /// Passes the value to an output that writes a record's bytes.
    ///
    /// # Errors
    /// Fails if a value does not have the type of its field, or the output becomes too large.
    pub(in crate::convert) fn write_to(
        &self,
        output: &mut impl Output,
    ) -> Result<(), ExpansionFailure> {
        let max_size = (output.size()).saturating_add(self.limit.bytes(Measure::Output));
        match self.walk(output, max_size) {
            Ok(()) => Ok(()),
            Err(Interruption::Unsuitable(reason)) => Err(reason.into()),
            // An unsuitable value may follow, and the payload may then fit as a string.
            Err(Interruption::Full) => {
                self.count_values()?;
                Err(self.limit.exceeded(Measure::Output).into())
            }
        }
    }

    /// Checks the values' types, and counts them. Stops at more than a record could hold.
    pub(super) fn count_values(&self) -> Result<ValueCounter, ExpansionError> {
        let mut counter = ValueCounter::default();
        match self.walk(&mut counter, self.limit.bytes(Measure::Output)) {
            Err(Interruption::Unsuitable(reason)) => Err(reason),
            Ok(()) | Err(Interruption::Full) => Ok(counter),
        }
    }

    pub(super) fn walk(
        &self,
        output: &mut impl Output,
        max_size: usize,
    ) -> Result<(), Interruption> {
        let mut walk = Walk {
            source: self,
            output,
            max_size,
            members: NameMap::new(),
            field_values: Table::new(),
        };
        walk.push_struct(ROOT_SHAPE, ROOT)
    }
}

struct Walk<'w, 't, O> {
    source: &'w Expanded<'t>,
    output: &'w mut O,
    max_size: usize,
    /// The values of one object by name, while they are being matched with its fields.
    members: NameMap,
    /// The value of each field of the structs that are open, or `NONE` if the object lacks it.
    field_values: Table<ValueId>,
}

impl<O: Output> Walk<'_, '_, O> {
    fn push_value(&mut self, shape: ShapeId, value: ValueId) -> Result<(), Interruption> {
        let kind = self.source.shapes.get(shape).kind;
        let written = match value {
            NONE => Written::Null,
            value => self.source.document.value(value),
        };

        match (kind, written) {
            (_, Written::Null) => self.output.push_null(kind != ShapeKind::MergedStruct),
            (ShapeKind::Boolean, Written::Boolean(value)) => self.output.push_boolean(value),
            (ShapeKind::String, Written::String(text)) => {
                let text = unquote(text).ok_or(ExpansionError::NoJson)?;
                self.output.push_string(&text);
            }
            (_, Written::Number(text)) => {
                let number = JsonNumber::parse(text)?;
                if ShapeKind::of_number(number) != kind {
                    return Err(ExpansionError::MixedArray.into());
                }
                self.output.push_number(number, text);
            }
            (ShapeKind::Array, Written::Array) => self.push_array(shape, value)?,
            (_, Written::Object) if kind.is_struct() => self.push_struct(shape, value)?,
            _ => return Err(ExpansionError::MixedArray.into()),
        }

        if self.output.size() > self.max_size {
            return Err(Interruption::Full);
        }
        Ok(())
    }

    fn push_array(&mut self, shape: ShapeId, array: ValueId) -> Result<(), Interruption> {
        let source = self.source;
        let element = source.shapes.get(shape).child;

        (self.output).start_array(source.document.elements(array).count());
        for (index, value) in source.document.elements(array).enumerate() {
            self.output.start_element(index);
            self.push_value(element, value)?;
        }
        self.output.end_array();
        Ok(())
    }

    fn push_struct(&mut self, shape: ShapeId, object: ValueId) -> Result<(), Interruption> {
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
        for field in shapes.children(shape) {
            (self.field_values).push(self.members.get(shapes.get(field).name));
        }
        for (name, _) in document.members(object) {
            self.members.set(name, NONE);
        }

        let length = (self.field_values.len() - first) as usize;
        (self.output).start_struct(length, shapes.get(shape).kind == ShapeKind::Struct);
        for (index, field) in shapes.children(shape).enumerate() {
            (self.output).start_field(index, names.get(shapes.get(field).name));
            self.push_value(field, self.field_values[first + index as u32])?;
        }
        self.output.end_struct();

        self.field_values.truncate(first);
        Ok(())
    }
}

impl From<ExpansionError> for Interruption {
    fn from(reason: ExpansionError) -> Self {
        Self::Unsuitable(reason)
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
    fn size(&self) -> usize {
        self.values
    }

    fn push_null(&mut self, _: bool) {
        self.values += 1;
    }

    fn push_boolean(&mut self, _: bool) {
        self.values += 1;
    }

    fn push_number(&mut self, _: JsonNumber, _: &str) {
        self.values += 1;
    }

    fn push_string(&mut self, _: &str) {
        self.values += 1;
    }

    fn start_array(&mut self, _: usize) {
        self.values += 1;
    }

    fn start_struct(&mut self, _: usize, _: bool) {
        self.values += 1;
    }

    fn start_field(&mut self, _: usize, name: &str) {
        self.name_bytes = self.name_bytes.saturating_add(name.len());
    }
}
