//! The names of an outbox's columns at each point of the binlog (rule R6).
//!
//! With the default `binlog_row_metadata=MINIMAL`, a table map has only types, and equal types prove
//! nothing. There are two independent sources of names. A list that is stored with the position is
//! carried forward through the statements before a row. The catalog is carried backward through the
//! statements after it. Either is enough, and if both exist, they must agree.
//!
//! - `edits` applies an ALTER TABLE to a list of columns, in either direction.
//! - `known` is the stored lists.
//! - `lineage` follows a table from a row to the end of the log.
//! - `resolution` combines the evidence.
//! - `selection` decides which tables matter.
//! - `setting` is the operator's answer where the evidence is not enough.

mod edits;
mod known;
mod lineage;
mod resolution;
mod selection;
mod setting;
#[cfg(test)]
pub(super) mod tests;

pub(super) use edits::KnownColumn;
pub(crate) use known::KnownDefinitions;
pub(super) use known::describe_settled;
pub(super) use lineage::ColumnLineage;
pub(super) use resolution::{ColumnDoubt, ColumnEvidence};
pub(super) use selection::Outboxes;
pub(crate) use setting::ColumnNames;
