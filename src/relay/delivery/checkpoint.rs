//! The marks by which a delivery tracks its source's transactions.

use crate::model::{Begin, Lsn, Timestamp, Xid};

/// A point between two transactions. A delivery only compares checkpoints and hands them back, and
/// all of its checkpoints are of one kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Checkpoint {
    /// No point. It precedes all others, and ends the rows that were read from a table.
    #[default]
    None,
    /// A position in PostgreSQL's WAL.
    Wal(Lsn),
    /// The end of the transaction with this number, which the loop maps to its source's position.
    Numbered(u64),
}

impl Checkpoint {
    /// Returns the WAL position, or the invalid LSN if this is not a point in the WAL.
    pub(super) const fn lsn(self) -> Lsn {
        match self {
            Self::Wal(lsn) => lsn,
            Self::None | Self::Numbered(_) => Lsn::ZERO,
        }
    }
}

/// The identity of a transaction, which is the same when the source sends it again (rule R4).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Transaction {
    /// Its commit, which orders it among the others.
    pub(super) commit: Checkpoint,
    pub(super) commit_time: Timestamp,
    /// Its ID, if the source has any.
    pub(super) xid: Xid,
    /// A checksum of a non-transactional message, or 0.
    pub(super) checksum: u32,
}

impl Transaction {
    /// The commit time of a non-transactional message, which has none.
    pub(super) const NO_TIME: Timestamp = Timestamp(0);

    pub(crate) const fn new(commit: Checkpoint, commit_time: Timestamp) -> Self {
        Self {
            commit,
            commit_time,
            xid: Xid::NONE,
            checksum: 0,
        }
    }
}

impl From<Begin> for Transaction {
    fn from(begin: Begin) -> Self {
        Self {
            commit: Checkpoint::Wal(begin.final_lsn),
            commit_time: begin.commit_time,
            xid: begin.xid,
            checksum: 0,
        }
    }
}
