//! Catalog information about an outbox table in a SQL database.

use super::Table;
use crate::model::{Column, Relation, RelationId, TableFacts, TableName};

/// A table selected by the filters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CapturedTable {
    /// Its object identifier.
    pub id: RelationId,
    /// Schema and name.
    pub name: TableName,
    /// Whether updates can be published without causing the application's own updates to fail: the
    /// table has a primary key, a replica identity index, or replica identity full.
    pub usable_identity: bool,
    /// Whether it is a partitioned table.
    pub partitioned: bool,
    /// Whether writes to the table are WAL-logged; false for an UNLOGGED table.
    pub logged: bool,
}

/// A table selected by the filters, with the role's privileges on it.
#[derive(Debug, Clone)]
pub struct OutboxFacts {
    pub table: CapturedTable,
    /// Whether it has a primary key.
    pub primary_key: bool,
    /// The partitions that hold its rows; empty if it is not partitioned.
    pub partitions: Vec<Partition>,
    /// The partitioned tables that it is a partition of.
    pub roots: Vec<TableName>,
    /// The tables that inherit from it without being partitions. The stream reports their rows
    /// under their own names.
    pub children: Vec<TableName>,
    /// The columns that identify an updated or deleted row in the WAL; `None` if all columns are
    /// logged (`REPLICA IDENTITY FULL`).
    pub identity: Option<Vec<String>>,
    /// Its columns in order.
    pub columns: Vec<OutboxColumn>,
    /// Column properties that the stream does not report.
    pub facts: TableFacts,
    /// Whether the role has the USAGE privilege on the schema.
    pub may_use_schema: bool,
    /// Whether the role has the SELECT privilege on the table.
    pub may_select: bool,
    /// The effect of row-level security on the role.
    pub row_security: RowSecurity,
    /// Whether the role owns the table.
    pub owned: bool,
}

/// A column as the stream would describe it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboxColumn {
    /// Name and type.
    pub column: Column,
    /// The kind of generated column, if it is one.
    pub generated: Option<Generated>,
    /// Whether the column is included in the stream.
    pub published: bool,
}

/// The kind of a generated column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Generated {
    /// Stored, and published if the publication enables it (PostgreSQL 18 and later).
    Publishable,
    /// Stored, on a server that cannot publish generated columns.
    Unpublishable,
    /// Computed when read, and therefore never in the WAL.
    Virtual {
        /// The SQL definition of an equivalent stored column.
        stored: String,
    },
}

/// A partition that holds rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partition {
    pub name: TableName,
    /// The storage of the partition's rows.
    pub storage: Storage,
}

/// The storage of a partition, which determines whether its rows are in the WAL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Storage {
    /// The partition is WAL-logged.
    Logged,
    /// The partition is UNLOGGED.
    Unlogged,
    /// The partition is a foreign table, with its rows on another server.
    Foreign,
}

/// The effect of row-level security on the rows that a role can see (PostgreSQL documentation, "Row
/// Security Policies"). It does not apply to reading the WAL.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum RowSecurity {
    /// All rows are visible: row-level security is disabled or does not apply to this role.
    #[default]
    Off,
    /// All rows are visible because a policy allows it.
    Open,
    /// Some rows are hidden.
    Hides(HiddenRows),
}

/// The policies that hide rows of a table, and the affected role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HiddenRows {
    /// The role from which rows are hidden.
    pub role: String,
    /// The policies that apply to the role. If there are none, no row is visible.
    pub policies: Vec<String>,
    /// Whether any policy is restrictive, hiding rows regardless of what the others permit.
    pub restrictive: bool,
}

impl OutboxFacts {
    /// Returns the table's columns as the WAL would describe them.
    pub fn relation(&self) -> Relation {
        let published = self.columns.iter().filter(|column| column.published);
        Relation {
            id: self.table.id,
            table: self.table.name.clone(),
            columns: published.map(|column| column.column.clone()).collect(),
        }
    }

    pub(crate) fn to_table(&self) -> Table {
        Table {
            relation: self.relation(),
            facts: self.facts.clone(),
            is_partitioned: self.table.partitioned,
        }
    }
}
