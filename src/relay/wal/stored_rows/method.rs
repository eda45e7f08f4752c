//! Decides whether the server sorts and holds a copy of the rows, for which it needs temporary space.
//!
//! By default, PostgreSQL does not limit that space, so the decision is made beforehand.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::model::scale_limit;
use crate::source::postgres::{SourceError, StoredSize};

/// The most that is held: the size of the tables, and their number. All are locked at once, and each
/// has a cursor with a buffer.
const MAX_HELD_BYTES: usize = 1 << 30;
const MAX_HELD_TABLES: u64 = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay) enum ReadMethod {
    /// The server copies the rows in order, and the transaction ends before any is sent.
    Held,
    /// The transaction lasts while the rows are sent, and the server sorts only their locations.
    OneTransaction,
}

/// The size up to which a connector has rows held. It outlives an attempt.
pub(in crate::relay::wal) struct SpaceLimit(AtomicU64);

impl Default for SpaceLimit {
    fn default() -> Self {
        Self(AtomicU64::new(scale_limit(MAX_HELD_BYTES) as u64))
    }
}

impl SpaceLimit {
    pub(in crate::relay::wal) fn choose(&self, size: StoredSize) -> ReadMethod {
        if size.tables <= MAX_HELD_TABLES && size.bytes <= self.0.load(Ordering::Relaxed) {
            ReadMethod::Held
        } else {
            ReadMethod::OneTransaction
        }
    }

    pub(super) fn is_exceeded_only_by_bytes(&self, size: StoredSize) -> bool {
        size.tables <= MAX_HELD_TABLES && self.choose(size) != ReadMethod::Held
    }

    /// Lowers the limit if the error is the server's refusal to hold tables of this size.
    pub(super) fn learn(&self, error: SourceError, bytes: u64) -> SourceError {
        if !error.is_lack_of_space() {
            return error;
        }

        self.0.store(bytes / 2, Ordering::Relaxed);
        SourceError::NotYet(format!(
            "the server has no temporary space for a sorted copy of the existing rows ({error}), so they will \
             be read in one transaction"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::ReadMethod::{Held, OneTransaction};
    use super::*;

    fn size(tables: u64, bytes: u64) -> StoredSize {
        StoredSize { tables, bytes }
    }

    fn server_error(code: &str) -> SourceError {
        SourceError::Server {
            doing: "holding",
            message: String::new(),
            code: code.to_owned(),
            routine: String::new(),
            hint: String::new(),
        }
    }

    #[test]
    fn rows_are_held_only_within_both_limits() {
        let limit = SpaceLimit::default();
        let bytes = scale_limit(MAX_HELD_BYTES) as u64;

        assert_eq!(limit.choose(size(MAX_HELD_TABLES, bytes)), Held);
        assert_eq!(limit.choose(size(MAX_HELD_TABLES + 1, 1)), OneTransaction);
        assert_eq!(limit.choose(size(1, bytes + 1)), OneTransaction);
    }

    #[test]
    fn refused_size_is_not_tried_again_but_a_small_table_is() {
        for (code, expected) in [
            ("53400", OneTransaction),
            ("53100", OneTransaction),
            ("55P03", Held),
        ] {
            let limit = SpaceLimit::default();
            assert!(limit.learn(server_error(code), 1000).class().is_transient());

            assert_eq!(limit.choose(size(1, 900)), expected, "{code}");
            assert_eq!(limit.choose(size(1, 100)), Held, "{code}");
        }
    }
}
