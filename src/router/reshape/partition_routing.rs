//! Debezium's `PartitionRouting`, which derives the partition from fields of the change envelope.

mod hash;

use std::num::NonZeroU32;
use std::sync::Arc;

use super::error::ReshapeError;
use super::fields::{NullFields, find_field};
use crate::convert::{Data, Kind, Schema};
use crate::router::outline::{Outline, ValueKind};
use crate::router::record::ConnectRecord;
pub(crate) use hash::HashFunction;

/// The name in a path that stands for `before` in a delete, and otherwise for `after`.
const CHANGED_ROW: &str = "change";

/// A value with its schema.
type TypedValue<'v> = (&'v Schema, &'v Data);

#[derive(Debug, Clone)]
pub(crate) struct PartitionRouting {
    /// The paths of the fields, as names that are separated by dots.
    pub(crate) paths: Vec<Arc<str>>,
    pub(crate) partition_count: NonZeroU32,
    pub(crate) function: HashFunction,
}

impl PartitionRouting {
    pub(super) fn apply(&self, record: &mut ConnectRecord) -> Result<(), ReshapeError> {
        let value = &record.value;
        let is_change = value.is_envelope() && !value.data.is_null();
        let Some(schema) = value.schema.as_deref().filter(|_| is_change) else {
            return Ok(());
        };

        let mut sum: Option<i32> = None;
        for path in &self.paths {
            if let Some((schema, data)) = find_value((schema, &value.data), path)? {
                let hash = self.function.hash(schema, data);
                let hash = hash.ok_or_else(|| ReshapeError::Unhashable(Arc::clone(path)))?;
                sum = Some(sum.unwrap_or(0).wrapping_add(hash));
            }
        }

        if let Some(sum) = sum {
            // Debezium removes the sign, and takes the highest remaining value for 0.
            let number = ((sum & i32::MAX) % i32::MAX).cast_unsigned();
            record.partition = Some((number % self.partition_count).cast_signed());
        }
        Ok(())
    }

    pub(super) fn predict(&self, outline: &mut Outline) {
        let reads_new_row = self.paths.iter().any(|path| path.starts_with("after"));
        outline.is_uncertain |= outline.value == ValueKind::Delete && reads_new_row;
    }
}

/// Returns the value at a path, or `None` if it is null or the envelope has no such field.
fn find_value<'v>(
    envelope: TypedValue<'v>,
    path: &str,
) -> Result<Option<TypedValue<'v>>, ReshapeError> {
    let mut names = path.split('.').map(str::trim);
    let last_name = names.next_back().unwrap_or_default();

    let mut parent = envelope;
    for name in names {
        let name = match name {
            CHANGED_ROW if is_delete(envelope) => "before",
            CHANGED_ROW => "after",
            name => name,
        };
        parent = match read_field(parent, name) {
            Some((schema, Data::Null)) if matches!(schema.kind, Kind::Struct(_)) => {
                return Err(ReshapeError::NullStruct(name.into()));
            }
            Some(field) => field,
            None => return Ok(None),
        };
    }
    Ok(read_field(parent, last_name).filter(|(_, data)| !data.is_null()))
}

fn is_delete(envelope: TypedValue<'_>) -> bool {
    matches!(read_field(envelope, "op"), Some((_, Data::Text(operation))) if operation == "d")
}

fn read_field<'v>((schema, data): TypedValue<'v>, name: &str) -> Option<TypedValue<'v>> {
    let Data::Struct(values) = data else {
        return None;
    };
    let (index, field) = find_field(schema, name)?;
    Some((field, NullFields::Default.read(field, values.get(index))))
}
