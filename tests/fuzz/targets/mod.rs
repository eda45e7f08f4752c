//! Fuzz targets for the parsers of external input.
//!
//! Each target panics if one of its invariants is violated.

mod document;
mod pgoutput;
mod placement;
mod properties;
mod replication;
mod topic;

/// A function that accepts arbitrary input.
pub type Target = fn(&[u8]);

/// The targets by name. Each has a corpus directory of the same name in `tests/fuzz/corpus`.
pub const TARGETS: [(&str, Target); 6] = [
    ("document", document::target),
    ("pgoutput", pgoutput::target),
    ("placement", placement::target),
    ("properties", properties::target),
    ("replication", replication::target),
    ("topic", topic::target),
];
