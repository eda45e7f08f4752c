//! Source settings that affect records.

use crate::model::{NameFilter, TableSelection};

/// The settings of a source that affect its records.
#[derive(Clone, Copy)]
pub struct SourceOrigin<'c> {
    /// The name of the corresponding Debezium connector, as used in the context headers.
    pub(crate) connector: &'static str,
    pub(crate) tables: &'c TableSelection,
    /// The prefixes of the logical decoding messages that are events.
    pub(crate) messages: Option<&'c NameFilter>,
}

impl SourceOrigin<'_> {
    /// Returns whether a row can refer to content that is stored outside its table.
    pub(crate) fn has_large_objects(&self) -> bool {
        self.is_postgres()
    }

    pub(crate) fn is_postgres(&self) -> bool {
        self.connector == "postgresql"
    }
}
