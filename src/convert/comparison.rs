//! Compares what outboxd would send with what a worker has sent, for both `init` and `adopt`.
//!
//! - `json` ignores how a document is spelled.
//! - `fresh` weighs the evidence that a time or an id is made as the record is sent.
//! - `trace` recognises the headers of a tracer.

pub(crate) mod fresh;
pub(crate) mod json;
pub(crate) mod trace;

use super::Role;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Likeness {
    Equal,
    /// The bytes differ, but a consumer that parses them sees no difference.
    EqualAsJson,
    Different,
}

impl Likeness {
    /// Compares one part of two records. `None` stands for null.
    pub(crate) fn of(role: Role, worker: Option<&[u8]>, own: Option<&[u8]>) -> Self {
        if worker == own {
            return Self::Equal;
        }

        let is_parsed = match role {
            // Partitioning and compaction compare bytes.
            Role::Key => false,
            Role::Value => true,
            Role::Header => matches!(worker, Some([b'{' | b'[', ..])),
        };
        match worker.zip(own) {
            Some((worker, own)) if is_parsed && json::is_equal(worker, own) => Self::EqualAsJson,
            _ => Self::Different,
        }
    }
}
