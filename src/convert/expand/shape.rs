//! Infers the types of a JSON document's values.
//!
//! A shape stands for all values that have the same path, apart from their positions in arrays. The
//! types of those values are merged in the order of the document, as in Debezium 3.8.

use std::iter::successors;

use super::document::{Document, ROOT, ValueId, Written};
use super::names::{NameId, Names};
use super::table::{NONE, Table, count_step};
use super::{EmptyArrays, Expansion, ExpansionError, JsonNumber, NullMembers};
use crate::convert::FieldNames;

pub(super) type ShapeId = u32;
pub(super) const ROOT_SHAPE: ShapeId = 0;

/// A double holds every integer up to this magnitude.
const MAX_EXACT_INTEGER: u64 = 1 << f64::MANTISSA_DIGITS;

/// A payload's schema in a compact form, without the names of its structs.
pub(super) struct Shapes(Table<Shape>);

/// The type of a field, of an array's elements, or of the payload.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) kind: ShapeKind,
    /// The name of the members, if this is a field.
    pub(super) member: NameId,
    /// The field's name, which is that of the members after any adjustment.
    pub(super) name: NameId,
    /// The shape of the elements, if any of the values is an array that is not omitted.
    pub(super) element: ShapeId,
    /// The first field, if any of the values is an object with members.
    first_field: ShapeId,
    /// The next field of the same struct.
    next: ShapeId,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ShapeKind {
    /// There are no values, as in an empty array.
    Empty,
    /// All values are null.
    Null,
    Boolean,
    Int32,
    Int64,
    /// 64-bit integers, of which one is too large to be widened to a double.
    LargeInt64,
    Float64,
    String,
    Array,
    Struct,
    /// No schema fits the values, for this reason. They can still be written as JSON.
    Untyped(ExpansionError),
}

impl Shapes {
    /// Infers the types of a document. Adjusted names are added to `names`.
    pub(super) fn infer(expansion: Expansion, document: &Document<'_>, names: &mut Names) -> Self {
        let mut inference = Inference {
            expansion,
            document,
            shapes: Self(Table::new()),
            indexes: Default::default(),
        };
        let root = inference.shapes.add(NONE);
        inference.add_value(root, ROOT);

        let mut shapes = inference.shapes;
        for id in 0..shapes.0.len() {
            shapes.0[id].kind = shapes.0[id].kind.resolve(expansion);
            if expansion.field_names != FieldNames::AsTheyAre {
                shapes.adjust_field_names(id, expansion.field_names, names);
            }
        }

        // Debezium gives a schema to objects only.
        match document.value(ROOT) {
            Written::Object => {}
            Written::Array => shapes.set_untyped(root, ExpansionError::TopLevelArray),
            _ => shapes.set_untyped(root, ExpansionError::NoStructure),
        }
        shapes
    }

    pub(super) fn get(&self, id: ShapeId) -> Shape {
        self.0[id]
    }

    pub(super) fn fields(&self, parent: ShapeId) -> impl Iterator<Item = ShapeId> {
        let if_any = |id: ShapeId| (id != NONE).then_some(id);
        successors(if_any(self.0[parent].first_field), move |field| {
            count_step();
            if_any(self.0[*field].next)
        })
    }

    /// Returns the reason that no schema fits a shape or one within it, if there is one.
    pub(super) fn find_misfit(&self, id: ShapeId, names: &Names) -> Option<ExpansionError> {
        let shape = self.0[id];
        match shape.kind {
            ShapeKind::Untyped(reason) => Some(reason),
            ShapeKind::Array => self.find_misfit(shape.element, names),
            _ => self.fields(id).find_map(|field| {
                if names.get(self.0[field].name).is_empty() {
                    return Some(ExpansionError::NamelessMember);
                }
                self.find_misfit(field, names)
            }),
        }
    }

    pub(super) fn set_untyped(&mut self, id: ShapeId, reason: ExpansionError) {
        self.0[id].kind = ShapeKind::Untyped(reason);
    }

    fn add(&mut self, member: NameId) -> ShapeId {
        self.0.push(Shape {
            kind: ShapeKind::Empty,
            member,
            name: member,
            element: NONE,
            first_field: NONE,
            next: NONE,
        })
    }

    /// Adds a field to a struct. `last` is the one that it follows, if any.
    fn append_field(&mut self, parent: ShapeId, last: ShapeId, member: NameId) -> ShapeId {
        let field = self.add(member);
        match last {
            NONE => self.0[parent].first_field = field,
            last => self.0[last].next = field,
        }
        field
    }

    /// Adjusts the names of a struct's fields. One whose new name is taken keeps its own, because
    /// one of the two values would be lost.
    fn adjust_field_names(&mut self, parent: ShapeId, adjustment: FieldNames, names: &mut Names) {
        let fields = Vec::from_iter(self.fields(parent));
        let members = fields.iter().map(|field| self.0[*field].member);
        let mut taken = foldhash::HashSet::from_iter(members);

        for field in fields {
            let member = names.get(self.0[field].member);
            let adjusted = adjustment.adjust(member).into_owned();
            let name = names.insert(&adjusted);
            if taken.insert(name) {
                self.0[field].name = name;
            }
        }
    }
}

impl ShapeKind {
    fn of_number(text: &str) -> Self {
        match JsonNumber::parse(text) {
            Ok(JsonNumber::Int32(_)) => Self::Int32,
            Ok(JsonNumber::Int64(value)) if value.unsigned_abs() > MAX_EXACT_INTEGER => {
                Self::LargeInt64
            }
            Ok(JsonNumber::Int64(_)) => Self::Int64,
            Ok(JsonNumber::Float64(_)) => Self::Float64,
            Err(reason) => Self::Untyped(reason),
        }
    }

    /// Returns the narrowest type that holds the values of both.
    fn merge(self, other: Self) -> Self {
        if self == other {
            return self;
        }
        match (self, other) {
            (Self::Empty, kind) | (Self::Null, kind) | (kind, Self::Null) => kind,
            (Self::Untyped(reason), _) | (_, Self::Untyped(reason)) => Self::Untyped(reason),
            (Self::Int32, Self::Int64) | (Self::Int64, Self::Int32) => Self::Int64,
            (Self::Int32 | Self::Int64, wider @ (Self::LargeInt64 | Self::Float64))
            | (wider @ (Self::LargeInt64 | Self::Float64), Self::Int32 | Self::Int64) => wider,
            _ => Self::Untyped(ExpansionError::MixedArray),
        }
    }

    /// Applies the options to the elements of arrays that are empty or have only nulls.
    fn resolve(self, expansion: Expansion) -> Self {
        match self {
            Self::Empty if expansion.empty_arrays == EmptyArrays::OptionalString => Self::String,
            Self::Null if expansion.null_members == NullMembers::OptionalBytes => Self::Null,
            Self::Empty | Self::Null => Self::Untyped(ExpansionError::MixedArray),
            kind => kind,
        }
    }
}

struct Inference<'i, 't> {
    expansion: Expansion,
    document: &'i Document<'t>,
    shapes: Shapes,
    /// The indexes of the structs whose objects differ in their members.
    indexes: foldhash::HashMap<ShapeId, FieldIndex>,
}

/// The fields of one struct.
struct FieldIndex {
    by_member: foldhash::HashMap<NameId, ShapeId>,
    last: ShapeId,
}

impl Inference<'_, '_> {
    /// Widens a shape until it holds a value.
    fn add_value(&mut self, shape: ShapeId, value: ValueId) {
        let kind = match self.document.value(value) {
            Written::Null => ShapeKind::Null,
            Written::Boolean(_) => ShapeKind::Boolean,
            Written::Number(text) => ShapeKind::of_number(text),
            Written::String(text) if self.document.is_unicode(text) => ShapeKind::String,
            Written::String(_) => ShapeKind::Untyped(ExpansionError::NoJson),
            Written::Array => {
                self.add_elements(shape, value);
                ShapeKind::Array
            }
            Written::Object => {
                self.add_members(shape, value);
                ShapeKind::Struct
            }
        };
        self.shapes.0[shape].kind = self.shapes.0[shape].kind.merge(kind);
    }

    fn add_elements(&mut self, shape: ShapeId, array: ValueId) {
        if self.shapes.get(shape).element == NONE {
            let element = self.shapes.add(NONE);
            self.shapes.0[shape].element = element;
        }

        let document = self.document;
        let element = self.shapes.get(shape).element;
        for value in document.elements(array) {
            self.add_value(element, value);
        }
    }

    fn add_members(&mut self, parent: ShapeId, object: ValueId) {
        let document = self.document;
        let has_fields = self.shapes.get(parent).first_field != NONE;

        let mut field = NONE;
        for (member, value) in document.members(object) {
            if self.is_omitted(value) {
                continue;
            }
            field = if has_fields {
                self.find_or_append_field(parent, field, member)
            } else {
                self.shapes.append_field(parent, field, member)
            };
            self.add_value(field, value);
        }
    }

    /// Returns whether the options give no field to a member with this value.
    fn is_omitted(&self, value: ValueId) -> bool {
        match self.document.value(value) {
            Written::Null => self.expansion.null_members == NullMembers::Ignore,
            Written::Array => {
                self.expansion.empty_arrays == EmptyArrays::Ignore
                    && self.document.elements(value).next().is_none()
            }
            _ => false,
        }
    }

    /// Returns a member's field. `previous` is the field of the member before it, if any.
    fn find_or_append_field(
        &mut self,
        parent: ShapeId,
        previous: ShapeId,
        member: NameId,
    ) -> ShapeId {
        let shapes = &mut self.shapes;

        // The objects of most arrays have the same members in the same order, and need no index.
        let expected = match previous {
            NONE => shapes.get(parent).first_field,
            previous => shapes.get(previous).next,
        };
        if expected != NONE && shapes.get(expected).member == member {
            return expected;
        }

        let index = self.indexes.entry(parent).or_insert_with(|| FieldIndex {
            by_member: (shapes.fields(parent))
                .map(|field| (shapes.get(field).member, field))
                .collect(),
            last: shapes.fields(parent).last().unwrap_or(NONE),
        });
        *index.by_member.entry(member).or_insert_with(|| {
            index.last = shapes.append_field(parent, index.last, member);
            index.last
        })
    }
}
