//! Rewrites a body for a schema from the registry (`use.latest.version`, `find-latest`).
//!
//! Both converters write the event's value with the registry's schema (`GenericDatumWriter`), which
//! matches fields by position, drops the event's surplus fields, and casts numbers. The result is
//! the same here, except where the converters corrupt a value or fail without need:
//!
//! - A field that both schemas have keeps its value, whatever its position.
//! - A number that an `int` or `long` cannot hold is an error.
//! - A field that the event lacks gets its default.
//! - A union's branch may have a wider type, or be a record with another name.

mod default;
mod plan;

use smallvec::SmallVec;

use super::binary::{END_OF_BLOCKS, Reader, insert_length, push_bytes, push_length, push_long};
use super::parsed::{Type, TypeId};
use super::{AvroError, AvroSchema, Flavour, ParsedSchema, compatibility};
use plan::{FieldStep, Numeric, Planner, Step};

/// Converts bodies from a derived schema to one from the registry.
#[derive(Debug)]
pub(crate) struct Transcoder {
    source: ParsedSchema,
    step: Step,
    /// Whether the source's and the target's bodies are bytes without a length.
    has_raw_source: bool,
    has_raw_target: bool,
}

impl Transcoder {
    /// Creates a transcoder from `derived` to `target`. `is_strict` is Confluent's
    /// `latest.compatibility.strict` or `id.compatibility.strict`; Apicurio has no such check.
    ///
    /// # Errors
    /// Returns an error if the check is strict and `target` cannot read every value of `derived`.
    pub(crate) fn new(
        derived: &AvroSchema,
        target: &ParsedSchema,
        flavour: Flavour,
        is_strict: bool,
    ) -> Result<Self, AvroError> {
        let source = ParsedSchema::parse(derived.standalone_text(), &[]).map_err(|_| {
            AvroError::Mismatch {
                path: compatibility::ROOT_PATH.to_owned(),
                reason: "its objects and arrays are nested too deeply".to_owned(),
            }
        })?;
        if is_strict {
            compatibility::check(target, &source)?;
        }
        let planner = Planner {
            source: &source,
            target,
        };
        Ok(Self {
            step: planner.plan(source.root, target.root, compatibility::ROOT_PATH),
            has_raw_source: source.has_raw_bytes(flavour),
            has_raw_target: target.has_raw_bytes(flavour),
            source,
        })
    }

    /// Appends the body for the target schema.
    ///
    /// # Errors
    /// Returns an error if the value does not fit the target. Any partial output must be discarded.
    pub(crate) fn transcode(&self, body: &[u8], out: &mut Vec<u8>) -> Result<(), AvroError> {
        let mut prefixed = Vec::new();
        if self.has_raw_source {
            prefixed.extend_from_slice(body);
            insert_length(&mut prefixed, 0, body.len());
        }
        let rest = if self.has_raw_source { &prefixed } else { body };
        let start = out.len();
        self.run(&self.step, &mut Reader { rest }, out)?;
        if self.has_raw_target {
            let rest = out.get(start..).unwrap_or_default();
            let length = Reader { rest }.read_bytes()?.len();
            out.drain(start..out.len() - length);
        }
        Ok(())
    }

    fn run(&self, step: &Step, input: &mut Reader<'_>, out: &mut Vec<u8>) -> Result<(), AvroError> {
        match step {
            Step::Copy(id) => out.extend_from_slice(self.take(*id, input)?),
            Step::Cast { from, to, lossy } => {
                cast(*from, *to, input, out)?.ok_or_else(|| AvroError::clone(lossy))?;
            }
            Step::FromUnion(branches) => self.run(input.read_choice(branches)?, input, out)?,
            Step::IntoUnion(index, step) => {
                push_length(out, *index);
                self.run(step, input, out)?;
            }
            Step::Blocks { has_keys, item } => {
                while let count @ 1.. = input.read_block_count()? {
                    push_long(out, count.cast_signed());
                    for _ in 0..count {
                        if *has_keys {
                            push_bytes(out, input.read_bytes()?);
                        }
                        self.run(item, input, out)?;
                    }
                }
                out.push(END_OF_BLOCKS);
            }
            Step::Record { source, fields } => {
                let values = source.iter().map(|id| self.take(*id, input));
                let values: SmallVec<[&[u8]; 32]> = values.collect::<Result<_, _>>()?;
                for field in fields {
                    match field {
                        FieldStep::Default(bytes) => out.extend_from_slice(bytes),
                        FieldStep::Value(position, step) => {
                            let rest = values.get(*position).ok_or(AvroError::Malformed)?;
                            self.run(step, &mut Reader { rest }, out)?;
                        }
                    }
                }
            }
            Step::Fail(error) => return Err(AvroError::clone(error)),
        }
        Ok(())
    }

    /// Consumes a value of the source schema, and returns its encoding.
    fn take<'b>(&self, id: TypeId, input: &mut Reader<'b>) -> Result<&'b [u8], AvroError> {
        let mut start = *input;
        match self.source.get(id) {
            Type::Null => {}
            Type::Boolean | Type::Int | Type::Long | Type::Enum(_) => _ = input.read_long()?,
            Type::Float => _ = input.read_fixed(size_of::<f32>())?,
            Type::Double => _ = input.read_fixed(size_of::<f64>())?,
            Type::Fixed(size) => _ = input.read_fixed(*size)?,
            Type::Bytes | Type::String => _ = input.read_bytes()?,
            Type::Union(branches) => _ = self.take(*input.read_choice(branches)?, input)?,
            container @ (Type::Array(item) | Type::Map(item)) => {
                while let count @ 1.. = input.read_block_count()? {
                    for _ in 0..count {
                        if matches!(container, Type::Map(_)) {
                            input.read_bytes()?;
                        }
                        self.take(*item, input)?;
                    }
                }
            }
            Type::Record(record) => {
                for field in &record.fields {
                    self.take(field.type_id, input)?;
                }
            }
        }
        start.read_fixed(start.rest.len() - input.rest.len())
    }
}

/// Converts a number. Returns `None` if an integer type cannot hold it.
fn cast(
    from: Numeric,
    to: Numeric,
    input: &mut Reader<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<()>, AvroError> {
    let (integer, float, double) = match from {
        Numeric::Int | Numeric::Long => {
            let number = input.read_long()?;
            (Some(number), number as f32, number as f64)
        }
        Numeric::Float | Numeric::Double => {
            let number = match from {
                Numeric::Float => f32::from_le_bytes(input.read_array()?).into(),
                _ => f64::from_le_bytes(input.read_array()?),
            };
            let integer = i64::try_from(number as i128).ok();
            (
                integer.filter(|_| number.fract() == 0.0),
                number as f32,
                number,
            )
        }
    };
    match (to, integer) {
        (Numeric::Float, _) => out.extend_from_slice(&float.to_le_bytes()),
        (Numeric::Double, _) => out.extend_from_slice(&double.to_le_bytes()),
        (Numeric::Long, Some(number)) => push_long(out, number),
        (Numeric::Int, Some(number)) if i32::try_from(number).is_ok() => push_long(out, number),
        (Numeric::Int | Numeric::Long, _) => return Ok(None),
    }
    Ok(Some(()))
}
