//! Checks that one schema can read the data of another (`org.apache.avro.SchemaCompatibility`).

use super::parsed::{ParsedRecord, ParsedType, TypeId};
use super::{AvroError, ParsedSchema};

/// The path of a whole key or value in messages.
pub(super) const ROOT_PATH: &str = "$";

/// Checks that `reader` can read every value of `writer`, which is derived and therefore has no
/// recursive, enum or fixed types.
pub(super) fn check(reader: &ParsedSchema, writer: &ParsedSchema) -> Result<(), AvroError> {
    Pair { reader, writer }.check(reader.root, writer.root, ROOT_PATH)
}

#[derive(Clone, Copy)]
struct Pair<'s> {
    reader: &'s ParsedSchema,
    writer: &'s ParsedSchema,
}

impl Pair<'_> {
    fn check(self, reader: TypeId, writer: TypeId, path: &str) -> Result<(), AvroError> {
        match (self.reader.get(reader), self.writer.get(writer)) {
            (_, ParsedType::Union(branches)) => {
                (branches.iter()).try_for_each(|branch| self.check(reader, *branch, path))
            }
            (ParsedType::Union(branches), written) => {
                let reason = format!("its union has no branch for {}", written.name());
                let mut error = incompatible(path, reason);
                for branch in branches {
                    match self.check(*branch, writer, path) {
                        Ok(()) => return Ok(()),
                        Err(cause) if self.reader.get(*branch).name() == written.name() => {
                            error = cause;
                        }
                        Err(_) => {}
                    }
                }
                Err(error)
            }
            (ParsedType::Array(reader), ParsedType::Array(writer))
            | (ParsedType::Map(reader), ParsedType::Map(writer)) => {
                self.check(*reader, *writer, path)
            }
            (ParsedType::Record(reader), ParsedType::Record(writer)) => {
                self.check_record(reader, writer, path)
            }
            (read, written) if read.name() == written.name() => Ok(()),
            (read, written) if written.is_promotable_to(read) => Ok(()),
            (read, written) => {
                let reason = format!("it expects {}, not {}", read.name(), written.name());
                Err(incompatible(path, reason))
            }
        }
    }

    fn check_record(
        self,
        reader: &ParsedRecord,
        writer: &ParsedRecord,
        path: &str,
    ) -> Result<(), AvroError> {
        if !reader.accepts_name_of(writer) {
            let reason = format!("it expects a record named {}", reader.full_name);
            return Err(incompatible(path, reason));
        }
        reader.fields.iter().try_for_each(|field| {
            let path = format!("{path}.{}", field.name);
            let position = writer.position_for(field);
            match position.and_then(|position| writer.fields.get(position)) {
                Some(written) => self.check(field.type_id, written.type_id, &path),
                None if field.default.is_some() => Ok(()),
                None => {
                    let reason = "the event lacks this field, which has no default";
                    Err(incompatible(&path, reason.to_owned()))
                }
            }
        })
    }
}

fn incompatible(path: &str, reason: String) -> AvroError {
    AvroError::Incompatible {
        path: path.to_owned(),
        reason,
    }
}
