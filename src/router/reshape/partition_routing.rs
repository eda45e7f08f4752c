//! Debezium's `PartitionRouting`, which derives the partition from fields of the change envelope or the key.

mod hash;

use std::num::NonZeroU32;
use std::sync::Arc;

use super::error::ReshapeError;
use super::fields::{NullFields, find_field};
use crate::convert::{Data, Schema};
use crate::router::record::{ConnectRecord, Part};
pub(crate) use hash::HashFunction;

/// The name in a path that stands for `before` in a delete, and otherwise for `after`.
const CHANGED_ROW: &str = "change";

/// A value with its schema.
type TypedValue<'v> = (&'v Schema, &'v Data);

#[derive(Debug, Clone)]
pub(crate) struct PartitionRouting {
    /// The paths of the envelope's fields, as names that are separated by dots.
    pub(crate) value_paths: Vec<Arc<str>>,
    /// The paths of the key's fields.
    pub(crate) key_paths: Vec<Arc<str>>,
    pub(crate) partition_count: NonZeroU32,
    pub(crate) function: HashFunction,
}

impl PartitionRouting {
    pub(super) fn apply(&self, record: &mut ConnectRecord) -> Result<(), ReshapeError> {
        if !record.value.is_envelope() && !record.value.data.is_null() {
            return Ok(());
        }

        let mut sum: Option<i32> = None;
        for (part, paths) in [
            (&record.key, &self.key_paths),
            (&record.value, &self.value_paths),
        ] {
            for path in paths {
                if let Some((schema, data)) = find_value(part, path) {
                    let hash = self.function.hash(schema, data);
                    let hash = hash.ok_or_else(|| ReshapeError::Unhashable(Arc::clone(path)))?;
                    sum = Some(sum.unwrap_or(0).wrapping_add(hash));
                }
            }
        }

        if let Some(sum) = sum {
            // Debezium removes the sign, and takes the highest remaining value for 0.
            let number = ((sum & i32::MAX) % i32::MAX).cast_unsigned();
            record.partition = Some((number % self.partition_count).cast_signed());
        }
        Ok(())
    }
}

/// Returns the value at a path, unless the part lacks that field or the path meets a null.
fn find_value<'p>(part: &'p Part, path: &str) -> Option<TypedValue<'p>> {
    let root = (part.schema.as_deref()?, &part.data);
    let mut names = path.split('.').map(str::trim);
    let last_name = names.next_back()?;

    let mut parent = root;
    for name in names {
        let name = match name {
            CHANGED_ROW if is_delete(root) => "before",
            CHANGED_ROW => "after",
            name => name,
        };
        parent = read_field(parent, name)?;
    }
    read_field(parent, last_name).filter(|(_, data)| !data.is_null())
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
