//! The effect of `SetSchemaMetadata` transforms on a record.

use std::sync::Arc;

/// A name and a version that replace those of a schema, where they are set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SchemaMetadata {
    pub(crate) name: Option<Arc<str>>,
    pub(crate) version: Option<i32>,
}
