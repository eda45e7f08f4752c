//! What a connector does with the captured tables that no event router handles.

use std::fmt;
use std::sync::Arc;

use crate::model::{Operations, TableName};

type OperationsFn = dyn Fn(&TableName) -> Result<Operations, String> + Send + Sync;

/// The rules for tables that are sent as Debezium's change events.
#[derive(Clone)]
pub(crate) struct UnroutedTables {
    /// Whether the connector has an event router for its other tables.
    pub(crate) is_beside_router: bool,
    /// `publish.via.partition.root`
    pub(crate) publishes_via_root: bool,
    /// Returns a table's operations that can produce a record, or the option that keeps outboxd
    /// from sending the table as Debezium does.
    pub(crate) operations: Arc<OperationsFn>,
}

impl fmt::Debug for UnroutedTables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnroutedTables")
    }
}
