//! Walks a schema and a datum together, and writes the body.

use std::fmt::Write as _;

use super::datum::{Datum, Document};
use super::{Deviations, Input, scalar};
use crate::convert::avro::binary::{END_OF_BLOCKS, push_block_count, push_bytes};
use crate::convert::avro::compatibility::ROOT_PATH;
use crate::convert::avro::parsed::{ParsedType, TypeId};
use crate::convert::avro::{AvroEncodingOptions, AvroError, ParsedSchema};

/// The number of values that may be written on trial per byte of input, and in addition. Trying the
/// branches of nested unions can otherwise take exponential time.
const MAX_TRIAL_VALUES_PER_BYTE: usize = 16;
const MAX_EXTRA_TRIAL_VALUES: usize = 100_000;

/// A step from a value to one that it contains. It never holds the event's content.
pub(super) enum PathStep<'s> {
    Field(&'s str),
    Index(usize),
    MapValue,
}

pub(super) struct DatumWriter<'w> {
    pub(super) schema: &'w ParsedSchema,
    options: &'w AvroEncodingOptions,
    pub(super) out: &'w mut Vec<u8>,
    path: Vec<PathStep<'w>>,
    pub(super) deviations: Deviations,
    /// The number of fields that have been given their default.
    pub(super) default_count: usize,
    /// The number of enclosing unions whose branches are being tried.
    pub(super) trial_depth: usize,
    trial_budget: usize,
}

impl<'w> DatumWriter<'w> {
    /// Appends `input` as a value of `schema`.
    pub(super) fn run(
        schema: &'w ParsedSchema,
        options: &'w AvroEncodingOptions,
        input: &Input,
        out: &'w mut Vec<u8>,
    ) -> Result<Deviations, AvroError> {
        let mut writer = Self {
            schema,
            options,
            out,
            path: Vec::new(),
            deviations: Deviations::default(),
            default_count: 0,
            trial_depth: 0,
            trial_budget: input.text_size() * MAX_TRIAL_VALUES_PER_BYTE + MAX_EXTRA_TRIAL_VALUES,
        };
        writer.write(schema.root, &input.to_datum(options))?;
        Ok(writer.deviations)
    }

    pub(super) fn write(&mut self, id: TypeId, datum: &Datum<'_>) -> Result<(), AvroError> {
        if self.trial_depth > 0 {
            self.trial_budget = self.trial_budget.saturating_sub(1);
            self.check_trial_budget()?;
        }
        let schema = self.schema;
        match (schema.get(id), datum) {
            (_, Datum::Document(document)) => self.write_document(id, document),
            (ParsedType::Union(branches), _) => self.write_union(branches, datum),
            (ParsedType::Record(record), Datum::Object(object)) => {
                self.write_record(record, object, true)
            }
            (ParsedType::Map(values), Datum::Object(object)) => {
                push_block_count(self.out, object.members.len());
                for member in &object.members {
                    push_bytes(self.out, member.name.as_bytes());
                    self.at(PathStep::MapValue, |it| it.write(*values, &member.value))?;
                }
                self.out.push(END_OF_BLOCKS);
                Ok(())
            }
            (ParsedType::Array(element), Datum::Array(items)) => {
                push_block_count(self.out, items.len());
                for (index, item) in items.iter().enumerate() {
                    self.at(PathStep::Index(index), |it| it.write(*element, item))?;
                }
                self.out.push(END_OF_BLOCKS);
                Ok(())
            }
            (target, _) => scalar::push(self.out, (target, schema.logical(id)), datum)
                .map_err(|reason| self.mismatch(reason)),
        }
    }

    /// Writes a column's text as JSON if the type has a place for its structure, and otherwise as a
    /// string.
    fn write_document(&mut self, id: TypeId, document: &Document<'_>) -> Result<(), AvroError> {
        let (schema, text) = (self.schema, document.text);
        let has_structure = match text.trim_start().as_bytes().first() {
            Some(b'{') => schema.allows(id, |it| {
                matches!(it, ParsedType::Record(_) | ParsedType::Map(_))
            }),
            Some(b'[') => schema.allows(id, |it| matches!(it, ParsedType::Array(_))),
            _ => false,
        };
        let has_text = schema.allows(id, |it| {
            matches!(it, ParsedType::String | ParsedType::Bytes)
        });
        if has_structure && (document.is_expanded || !has_text) {
            match document.parse(self.options) {
                Ok(parsed) => return self.write(id, &parsed),
                Err(reason) if !has_text => return Err(self.mismatch(reason)),
                Err(_) => {}
            }
        }
        self.write(id, &Datum::Text(text.into()))
    }

    /// Runs `action` with the path extended by `step`.
    pub(super) fn at<T>(&mut self, step: PathStep<'w>, action: impl FnOnce(&mut Self) -> T) -> T {
        self.path.push(step);
        let result = action(self);
        self.path.pop();
        result
    }

    pub(super) fn check_trial_budget(&self) -> Result<(), AvroError> {
        match self.trial_budget {
            0 => Err(self.mismatch("its nested unions have too many branches that could fit")),
            _ => Ok(()),
        }
    }

    pub(super) fn note_dropped(&mut self, count: u64) {
        (self.deviations.dropped).add(count, || format_path(&self.path));
    }

    pub(super) fn note_renamed(&mut self) {
        (self.deviations.renamed).add(1, || format_path(&self.path));
    }

    pub(super) fn mismatch(&self, reason: impl Into<String>) -> AvroError {
        AvroError::Mismatch {
            path: format_path(&self.path),
            reason: reason.into(),
        }
    }
}

fn format_path(steps: &[PathStep<'_>]) -> String {
    let mut path = ROOT_PATH.to_owned();
    for step in steps {
        // Writing to a String cannot fail.
        let _ = match step {
            PathStep::Field(name) => write!(path, ".{name}"),
            PathStep::Index(index) => write!(path, "[{index}]"),
            PathStep::MapValue => write!(path, ".*"),
        };
    }
    path
}
