//! Source settings that affect records.

use crate::model::{LargeObjects, NameFilter, TableSelection};

/// The settings of a source that affect its records.
#[derive(Clone, Copy)]
pub struct SourceOrigin<'c> {
    /// The name of the corresponding Debezium connector, as used in the context headers.
    pub(crate) connector: &'static str,
    pub(crate) tables: &'c TableSelection,
    /// The prefixes of the logical decoding messages that are events.
    pub(crate) messages: Option<&'c NameFilter>,
    /// The content that a row can refer to by number, if the database has any such.
    pub(crate) large_objects: Option<&'c dyn LargeObjects>,
}

impl SourceOrigin<'_> {
    pub(crate) fn is_postgres(&self) -> bool {
        self.connector == "postgresql"
    }
}
