//! Writes a value with a schema that was selected in the registry (`use.latest.version`,
//! `use.schema.id`, `find-latest`).
//!
//! The converters infer a schema for the value and then match fields by position, which can corrupt
//! it. Here the selected schema directs the encoding, and a value is written exactly or not at all.
//!
//! - `input` holds a key or value until its topic is known, and `datum` is its parsed form.
//! - `writer` walks the schema and the datum, with `record` and `union` for those types.
//! - `scalar` and `temporal` convert single values.

mod datum;
mod input;
mod record;
mod scalar;
mod temporal;
mod union;
mod writer;

use serde_json::Value;

use super::binary::Reader;
use super::{AvroEncodingOptions, AvroError, AvroSchema, ParsedSchema, compatibility};
pub(crate) use input::Input;
use writer::DatumWriter;

/// A schema from the registry, with which values are written.
#[derive(Debug)]
pub(crate) struct SelectedSchema {
    schema: ParsedSchema,
    /// The failure of the strict check against the values' own schema.
    incompatibility: Option<AvroError>,
}

/// The members of a value that were not written to a field of their name.
#[derive(Debug, Default)]
pub(crate) struct Deviations {
    /// The members that have no field, by the path of their record.
    pub(crate) dropped: Occurrences,
    /// The members that were matched by position, by the path of their field.
    pub(crate) renamed: Occurrences,
    /// Whether a dropped member was not null.
    has_lost_values: bool,
}

/// A count, and the path in the schema at which it started.
#[derive(Debug, Default)]
pub(crate) struct Occurrences {
    pub(crate) count: u64,
    pub(crate) first_path: String,
}

impl SelectedSchema {
    /// Prepares a schema. `own` is the values' own schema if `schema` must be able to read it, as
    /// with Confluent's `latest.compatibility.strict` or `id.compatibility.strict`.
    pub(crate) fn new(schema: ParsedSchema, own: Option<&AvroSchema>) -> Self {
        let check = |own: &AvroSchema| {
            let own = ParsedSchema::parse(own.standalone_text(), &[]);
            let own = own.map_err(|_| AvroError::Mismatch {
                path: compatibility::ROOT_PATH.to_owned(),
                reason: datum::TOO_DEEP.to_owned(),
            })?;
            compatibility::check(&schema, &own)
        };
        Self {
            incompatibility: own.and_then(|own| check(own).err()),
            schema,
        }
    }

    /// Appends the body of a key or value.
    ///
    /// # Errors
    /// Returns an error if the value does not fit. Any partial output must be discarded.
    pub(crate) fn write(
        &self,
        input: &Input,
        options: &AvroEncodingOptions,
        out: &mut Vec<u8>,
    ) -> Result<Deviations, AvroError> {
        match &self.incompatibility {
            Some(error) if input.is_schema_exact() => Err(error.clone()),
            _ => self.write_unchecked(input, options, out),
        }
    }

    /// Returns what the value's record decodes to for a comparison, or `None` if no record of this
    /// schema holds the whole value.
    pub(crate) fn read_back(&self, input: &Input, options: &AvroEncodingOptions) -> Option<Value> {
        let mut body = Vec::new();
        let deviations = self.write_unchecked(input, options, &mut body).ok()?;
        let value = self.schema.decode_comparable(&body, options.flavour).ok()?;
        (!deviations.has_lost_values).then_some(value)
    }

    fn write_unchecked(
        &self,
        input: &Input,
        options: &AvroEncodingOptions,
        out: &mut Vec<u8>,
    ) -> Result<Deviations, AvroError> {
        let start = out.len();
        let deviations = DatumWriter::run(&self.schema, options, input, out)?;
        if self.schema.has_raw_bytes(options.flavour) {
            let rest = out.get(start..).unwrap_or_default();
            let length = Reader { rest }.read_bytes()?.len();
            out.drain(start..out.len() - length);
        }
        Ok(deviations)
    }
}

impl Deviations {
    /// Returns the number of members that were dropped or renamed.
    pub(crate) fn count(&self) -> u64 {
        self.dropped.count + self.renamed.count
    }

    fn add(&mut self, other: Self) {
        (self.dropped).add(other.dropped.count, || other.dropped.first_path);
        (self.renamed).add(other.renamed.count, || other.renamed.first_path);
        self.has_lost_values |= other.has_lost_values;
    }
}

impl Occurrences {
    fn add(&mut self, count: u64, path: impl FnOnce() -> String) {
        if self.count == 0 && count > 0 {
            self.first_path = path();
        }
        self.count += count;
    }
}
