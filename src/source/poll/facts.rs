//! Catalog information about a polled SQL table, other than its columns.

/// The privileges, indexes and other catalog properties of a polled table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueFacts {
    /// The role whose privileges were checked.
    pub role: String,
    /// The columns on which the role lacks the required UPDATE privilege, quoted for SQL.
    pub not_updatable: Vec<String>,
    /// Whether the role has the DELETE privilege.
    pub may_delete: bool,
    /// Whether an index covers exactly the pending rows, in delivery order.
    pub has_pending_index: bool,
    /// The source of the values in the order column.
    pub numbers: NumberSource,
    /// Whether a trigger sends notifications of new rows.
    pub notifies: bool,
}

/// The source of a new row's number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NumberSource {
    /// A sequence, from which each session caches `cached` values at a time.
    Sequence { name: String, cached: i64 },
    /// The application.
    Application,
    /// Another mechanism in the database.
    Database,
}
