//! A change to a row, and the records that it can have.

use std::sync::Arc;

use crate::model::{Lsn, RelationId, Row};

/// A change to a row, which is an event if its table is an outbox.
pub(crate) struct EventRow<'a> {
    pub(crate) relation: RelationId,
    pub(crate) operation: Operation,
    /// The new row, or what the source has sent of a deleted one.
    pub(crate) row: Row<'a>,
    /// What the source has sent of the row before an update. The router gets only the updates that
    /// change the key, which are new events (`RelationalChangeRecordEmitter`).
    pub(crate) old_row: Option<Box<Row<'a>>>,
    /// The record to build.
    pub(crate) part: ChangePart,
    /// The node on which the change was first made, if it was replicated to this one.
    pub(crate) origin: Option<Arc<ReplicationOrigin>>,
}

/// What has happened to a row. A row that is read from its table counts as inserted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Insert,
    Update,
    Delete,
}

/// The records that a change can have, in the order in which they are sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangePart {
    /// The deletion of a row, or of its old key if an update has changed the key.
    Delete,
    /// The tombstone that follows the deletion.
    Tombstone,
    /// The inserted or updated row.
    NewRow,
}

/// The name of a replication origin, and the position at which a transaction committed there.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ReplicationOrigin {
    pub(crate) name: String,
    pub(crate) lsn: Lsn,
}

impl<'a> EventRow<'a> {
    pub(crate) const fn inserted(relation: RelationId, row: Row<'a>) -> Self {
        Self {
            relation,
            operation: Operation::Insert,
            row,
            old_row: None,
            part: ChangePart::NewRow,
            origin: None,
        }
    }

    pub(crate) fn updated(relation: RelationId, old_row: Option<Row<'a>>, row: Row<'a>) -> Self {
        Self {
            operation: Operation::Update,
            old_row: old_row.map(Box::new),
            ..Self::inserted(relation, row)
        }
    }

    pub(crate) fn deleted(relation: RelationId, row: Row<'a>) -> Self {
        Self {
            operation: Operation::Delete,
            part: ChangePart::Delete,
            ..Self::inserted(relation, row)
        }
    }
}
