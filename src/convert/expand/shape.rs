//! Infers the types of a JSON object's values, as Debezium does.

use std::iter::successors;

use super::document::{Document, ROOT, ValueId, Written};
use super::names::{NameId, NameMap, Names};
use super::table::{NONE, Table, count_step};
use super::{EmptyArrays, Expansion, ExpansionError, JsonNumber, NullMembers};
use crate::convert::FieldNames;

pub(super) type ShapeId = u32;
pub(super) const ROOT_SHAPE: ShapeId = 0;

/// A payload's schema in a compact form, without the names of its structs.
pub(super) struct Shapes(Table<Shape>);

/// The type of a field, of an array's elements, or of the payload.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) kind: ShapeKind,
    /// The name, if this is a field.
    pub(super) name: NameId,
    /// The shape of an array's elements, or a struct's first field.
    pub(super) child: ShapeId,
    /// The next field of the same struct.
    next: ShapeId,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ShapeKind {
    /// The type of a null.
    Bytes,
    Boolean,
    Int32,
    Int64,
    Float64,
    String,
    Array,
    Struct,
    /// The union of an array's differing objects. It is the only type that is not optional.
    MergedStruct,
}

impl Shapes {
    /// Infers the types of a document that is an object. Adjusted names are added to `names`.
    pub(super) fn infer(
        expansion: Expansion,
        document: &Document<'_>,
        names: &mut Names,
    ) -> Result<Self, ExpansionError> {
        let mut inference = Inference {
            expansion,
            document,
            names,
            shapes: Self(Table::new()),
            used_names: None,
        };
        inference.infer_object(ROOT)?;
        Ok(inference.shapes)
    }

    pub(super) fn get(&self, id: ShapeId) -> Shape {
        self.0[id]
    }

    /// Returns a struct's fields, or the one shape of an array's elements.
    pub(super) fn children(&self, parent: ShapeId) -> impl Iterator<Item = ShapeId> {
        let if_any = |id: ShapeId| (id != NONE).then_some(id);
        successors(if_any(self.0[parent].child), move |field| {
            count_step();
            if_any(self.0[*field].next)
        })
    }

    fn add(&mut self, kind: ShapeKind, child: ShapeId) -> ShapeId {
        self.0.push(Shape {
            kind,
            name: NONE,
            child,
            next: NONE,
        })
    }

    /// Makes `field` the last field of a struct. `last` is the one that it follows, if any.
    fn append(&mut self, parent: ShapeId, last: &mut ShapeId, field: ShapeId) {
        match *last {
            NONE => self.0[parent].child = field,
            last => self.0[last].next = field,
        }
        self.0[field].next = NONE;
        *last = field;
    }

    fn is_same(&self, left: ShapeId, right: ShapeId) -> bool {
        if self.0[left].kind != self.0[right].kind || self.0[left].name != self.0[right].name {
            return false;
        }

        let mut others = self.children(right);
        let has_all = (self.children(left)).all(|child| {
            others
                .next()
                .is_some_and(|other| self.is_same(child, other))
        });
        has_all && others.next().is_none()
    }
}

impl ShapeKind {
    pub(super) const fn of_number(number: JsonNumber) -> Self {
        match number {
            JsonNumber::Int32(_) => Self::Int32,
            JsonNumber::Int64(_) => Self::Int64,
            JsonNumber::Float64(_) => Self::Float64,
        }
    }

    pub(super) const fn is_struct(self) -> bool {
        matches!(self, Self::Struct | Self::MergedStruct)
    }

    fn of_value(value: Written<'_>) -> Result<Self, ExpansionError> {
        Ok(match value {
            Written::Null => Self::Bytes,
            Written::Boolean(_) => Self::Boolean,
            Written::Number(text) => Self::of_number(JsonNumber::parse(text)?),
            Written::String(_) => Self::String,
            Written::Array => Self::Array,
            Written::Object => Self::Struct,
        })
    }
}

struct Inference<'i, 't> {
    expansion: Expansion,
    document: &'i Document<'t>,
    names: &'i mut Names,
    shapes: Shapes,
    /// Needed only if names are adjusted, which can make them equal.
    used_names: Option<NameMap>,
}

impl Inference<'_, '_> {
    /// Returns `None` if the value is omitted.
    fn infer_value(&mut self, value: ValueId) -> Result<Option<ShapeId>, ExpansionError> {
        match ShapeKind::of_value(self.document.value(value))? {
            ShapeKind::Bytes => Ok(self.infer_null()),
            ShapeKind::Array => self.infer_array(value),
            ShapeKind::Struct => self.infer_object(value).map(Some),
            kind => Ok(Some(self.shapes.add(kind, NONE))),
        }
    }

    fn infer_null(&mut self) -> Option<ShapeId> {
        let is_kept = self.expansion.null_members == NullMembers::OptionalBytes;
        is_kept.then(|| self.shapes.add(ShapeKind::Bytes, NONE))
    }

    fn infer_object(&mut self, object: ValueId) -> Result<ShapeId, ExpansionError> {
        let document = self.document;
        let adjustment = self.expansion.field_names;
        let parent = self.shapes.add(ShapeKind::Struct, NONE);

        let mut last = NONE;
        for (mut name, value) in document.members(object) {
            let Some(field) = self.infer_value(value)? else {
                continue;
            };
            if self.names.get(name).is_empty() {
                return Err(ExpansionError::NamelessMember);
            }
            if adjustment != FieldNames::AsTheyAre {
                let adjusted = adjustment.adjust(self.names.get(name)).into_owned();
                name = self.names.insert(&adjusted);
            }
            self.shapes.0[field].name = name;
            self.shapes.append(parent, &mut last, field);
        }

        if adjustment != FieldNames::AsTheyAre {
            self.remove_repeated_fields(parent);
        }
        Ok(parent)
    }

    /// Keeps the first field of each name.
    fn remove_repeated_fields(&mut self, parent: ShapeId) {
        let used_names = self.used_names.get_or_insert_with(NameMap::new);
        let shapes = &mut self.shapes;

        let mut last = NONE;
        let mut field = shapes.get(parent).child;
        while field != NONE {
            count_step();
            let Shape { name, next, .. } = shapes.get(field);
            if used_names.get(name) == NONE {
                used_names.set(name, field);
                shapes.append(parent, &mut last, field);
            }
            field = next;
        }

        for field in shapes.children(parent) {
            used_names.set(shapes.get(field).name, NONE);
        }
    }

    fn infer_array(&mut self, array: ValueId) -> Result<Option<ShapeId>, ExpansionError> {
        let element = if self.document.elements(array).next().is_some() {
            self.infer_elements(array)?
        } else if self.expansion.empty_arrays == EmptyArrays::OptionalString {
            self.shapes.add(ShapeKind::String, NONE)
        } else {
            return Ok(None);
        };
        Ok(Some(self.shapes.add(ShapeKind::Array, element)))
    }

    /// Infers the common type of an array's elements. Unless they are objects, it is the first one's.
    fn infer_elements(&mut self, array: ValueId) -> Result<ShapeId, ExpansionError> {
        let document = self.document;
        let kind_of = |value| ShapeKind::of_value(document.value(value)).ok();
        let is_present = |value: &ValueId| !matches!(document.value(*value), Written::Null);
        let present = || document.elements(array).filter(is_present);

        let Some(first) = present().next() else {
            return self.infer_null().ok_or(ExpansionError::MixedArray);
        };
        let kind = kind_of(first);
        if present().skip(1).any(|value| kind_of(value) != kind) {
            return Err(ExpansionError::MixedArray);
        }

        let shape = self.infer_value(first)?.ok_or(ExpansionError::MixedArray)?;
        if kind == Some(ShapeKind::Struct) {
            self.merge_objects(shape, present().skip(1))?;
        }
        Ok(shape)
    }

    /// Adds the fields of further objects to the struct of an array's first. Debezium merges them in
    /// hash order, which varies between runs; this function merges them in array order.
    fn merge_objects(
        &mut self,
        first: ShapeId,
        objects: impl Iterator<Item = ValueId>,
    ) -> Result<(), ExpansionError> {
        let mut merger: Option<Merger> = None;
        for object in objects {
            let shape = self.infer_object(object)?;
            let shapes = &mut self.shapes;

            let is_repeated = merger.is_none() && shapes.is_same(first, shape);
            let is_used = !is_repeated && {
                let merger = merger.get_or_insert_with(|| Merger::new(shapes, first));
                merger.merge(shapes, shape)
            };
            // An object's shape precedes those of its contents, and nothing follows them yet.
            if !is_used {
                shapes.0.truncate(shape);
            }
        }
        Ok(())
    }
}

/// A struct that takes the fields of others (`JsonSchemaData.mergeSchema`).
struct Merger {
    target: ShapeId,
    fields: foldhash::HashMap<NameId, ShapeId>,
    last: ShapeId,
}

impl Merger {
    fn new(shapes: &mut Shapes, target: ShapeId) -> Self {
        shapes.0[target].kind = ShapeKind::MergedStruct;
        let fields = shapes.children(target);
        Self {
            target,
            fields: fields
                .map(|field| (shapes.get(field).name, field))
                .collect(),
            last: shapes.children(target).last().unwrap_or(NONE),
        }
    }

    /// Takes the new fields of `source`, and the types of those that were only null so far. Returns
    /// whether there were any.
    fn merge(&mut self, shapes: &mut Shapes, source: ShapeId) -> bool {
        let mut is_changed = false;
        let mut id = shapes.get(source).child;
        while id != NONE {
            count_step();
            let field = shapes.get(id);
            let known = *self.fields.entry(field.name).or_insert(id);

            if known == id {
                shapes.append(self.target, &mut self.last, id);
                is_changed = true;
            } else if shapes.get(known).kind == ShapeKind::Bytes && field.kind != ShapeKind::Bytes {
                shapes.0[known].kind = field.kind;
                shapes.0[known].child = field.child;
                is_changed = true;
            }
            id = field.next;
        }
        is_changed
    }
}
