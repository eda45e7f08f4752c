//! SQL statements for polled tables.
//!
//! Modules used for delivery:
//!
//! - `columns` reads the catalog data for a table's mapping.
//! - `time_zones` resolves the zones of `timestamp` columns.
//! - `dialect` and `shared` connect `source::sql`, which has the conditions, counts and dead rows.
//! - `assignment` assigns rows to instances with advisory locks, and `lease` with a table.
//! - `rows` and `ordered_rows` read pending rows, and `byte_limit` bounds their size.
//! - `targets` selects the row versions that were sent.
//! - `row_status` marks or deletes delivered rows and records rejections.
//! - `sequence_guard` detects reused row numbers, and `catalog_version` migrations.
//! - `cleanup` deletes expired rows, and `stranded` counts those in no known state.
//!
//! Modules used by commands:
//!
//! - `inspect` reads a table's privileges, indexes and triggers.
//! - `validation` checks the mapping's SQL, and `indexes` the indexes that it needs.
//! - `open_transactions` finds what slows the reading of pending rows.
//! - `instances` lists the instances that poll a table, and `lease_table` inspects their leases.
//! - `peers` finds the connectors of those instances.
//! - `schema_plan` and `schema_fixes` describe the required schema changes.

mod assignment;
mod byte_limit;
mod catalog_version;
mod cleanup;
mod columns;
mod dialect;
mod indexes;
mod inspect;
mod instances;
mod lease;
mod lease_table;
mod listed_rows;
mod open_transactions;
mod ordered_rows;
mod peers;
mod row_status;
mod rows;
mod schema_fixes;
mod schema_plan;
mod sequence_guard;
mod shared;
mod stranded;
mod targets;
#[cfg(test)]
mod tests;
mod time_zones;
mod validation;

pub(super) use assignment::AdvisoryLocks;
pub(super) use catalog_version::MatchedTables;
pub(super) use columns::{map_table, read_defaults};
pub(super) use lease::Lease;
pub(crate) use lease_table::LeaseTable;
pub(super) use open_transactions::open_transactions;
pub(crate) use peers::polling_peers;
pub(crate) use row_status::unlock_rows;
pub use schema_plan::PlannedQueue;
