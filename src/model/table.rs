//! Table metadata and the selection of tables to capture.

mod facts;
mod filter;
mod later_columns;
mod mapping;
mod narrowing;
mod selection;
mod source_topics;
mod unrouted;
mod work_table;

pub use facts::{ColumnFacts, TableFacts};
pub(crate) use facts::{TypeName, TypeNames, TypeVariant, UserType};
pub use filter::{TableFilter, UnmatchedEntry};
pub(crate) use later_columns::{ColumnMigrations, LaterColumns};
pub(crate) use mapping::{MappingOptions, StateOptions};
pub(crate) use narrowing::{SnapshotNarrowing, SnapshotQuery};
pub use selection::{Disposition, DispositionResolver, IgnoreReason, TableKind, TableSelection};
pub(crate) use source_topics::SourceTopics;
pub(crate) use unrouted::UnroutedTables;
pub(crate) use work_table::WorkTable;
