//! What can be known about a record without its row.

use std::sync::Arc;

use super::record::RecordHeader;

/// The parts of a record that predicates test, from which its way through the transforms is predicted.
#[derive(Debug, Clone)]
pub(crate) struct Outline {
    /// `None` if the topic depends on the row.
    pub(crate) topic: Option<Arc<str>>,
    /// The headers. A value that depends on the row is null.
    pub(crate) headers: Vec<RecordHeader>,
    pub(crate) value: ValueKind,
    /// Whether a transform may have read or changed the key or the value, or their schemas.
    pub(crate) needs_content: bool,
    /// Whether `headers` and `value` depend on the row, so that the record is never known to be dropped.
    pub(crate) is_uncertain: bool,
}

/// The kinds of values that transforms and predicates tell apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueKind {
    /// The envelope of an insert, an update or a snapshot's row.
    Change,
    /// The envelope of a delete.
    Delete,
    /// A logical decoding message that has not been decoded.
    Message,
    Null,
    Other,
}

impl Outline {
    /// Creates the outline of a record without headers.
    pub(crate) fn new(topic: &str, value: ValueKind) -> Self {
        Self {
            topic: Some(topic.into()),
            headers: Vec::new(),
            value,
            needs_content: false,
            is_uncertain: false,
        }
    }
}
