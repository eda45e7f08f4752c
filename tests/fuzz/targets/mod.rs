//! Fuzz targets for the parsers of external input.
//!
//! Each target panics if one of its invariants is violated.

mod binlog;
mod binlog_position;
mod binlog_rows;
mod binlog_statement;
mod document;
mod pgoutput;
mod placement;
mod properties;
mod replication;
mod topic;

/// A function that accepts arbitrary input.
pub type Target = fn(&[u8]);

/// The targets by name. Each has a corpus directory of the same name in `tests/fuzz/corpus`.
pub const TARGETS: [(&str, Target); 10] = [
    ("binlog", binlog::target),
    ("binlog_position", binlog_position::target),
    ("binlog_rows", binlog_rows::target),
    ("binlog_statement", binlog_statement::target),
    ("document", document::target),
    ("pgoutput", pgoutput::target),
    ("placement", placement::target),
    ("properties", properties::target),
    ("replication", replication::target),
    ("topic", topic::target),
];
