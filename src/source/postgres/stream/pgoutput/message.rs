//! Message types of version 1 of the `pgoutput` protocol.
//!
//! Rows, names and contents borrow from the receive buffer. See the PostgreSQL documentation,
//! "Logical Replication Message Formats".

use std::fmt;

pub use crate::model::{Begin, Timestamp, Xid};
use crate::model::{Lsn, Relation, RelationId, Row, TypeOid};

/// The end of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Commit {
    /// The start LSN of the commit record.
    pub commit_lsn: Lsn,
    /// The end LSN of the commit record. Only this position of a transaction can be confirmed (R2).
    pub end_lsn: Lsn,
    /// The commit time.
    pub commit_time: Timestamp,
}

/// A message written by `pg_logical_emit_message`. Sent only if the `messages` option is on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct LogicalMessage<'a> {
    /// Whether the message is part of the enclosing transaction. Non-transactional messages arrive
    /// between transactions, as soon as the server decodes them.
    pub transactional: bool,
    /// The end LSN of the WAL record (`logicalmsg_decode`), which is also the start of the next
    /// one.
    pub end_lsn: Lsn,
    /// The prefix that the writer chose to identify the consumer.
    pub prefix: &'a str,
    /// The content, in an encoding chosen by the writer.
    pub content: &'a [u8],
}

/// The previous contents of an updated or deleted row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OldRow<'a> {
    /// Only the columns of the replica identity; the others are
    /// [`Value::Null`](crate::model::Value::Null).
    Key(Row<'a>),
    /// All columns: the table has `REPLICA IDENTITY FULL`.
    Full(Row<'a>),
}

/// One message of the stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message<'a> {
    /// A transaction starts.
    Begin(Begin),
    /// The transaction is complete.
    Commit(Commit),
    /// A logical decoding message from an application.
    Logical(LogicalMessage<'a>),
    /// The transaction was first committed on another server.
    Origin {
        /// The commit LSN on the origin server.
        commit_lsn: Lsn,
        /// The name of the replication origin.
        name: &'a str,
    },
    /// A table's schema, sent before its first row and after each schema change.
    Relation {
        /// The table and its columns.
        relation: Relation,
        /// `pg_class.relreplident`: `d` default, `n` nothing, `f` full, `i` index.
        replica_identity: u8,
    },
    /// A user-defined data type, sent before a [`Message::Relation`] that uses it.
    Type {
        /// The type's OID.
        oid: TypeOid,
        schema: &'a str,
        name: &'a str,
    },
    /// A row was inserted.
    Insert {
        /// The target table.
        relation: RelationId,
        /// The row, with one value per column of the table's latest [`Message::Relation`].
        row: Row<'a>,
    },
    /// A row was updated.
    Update {
        /// The target table.
        relation: RelationId,
        /// The old row, sent if the key changed or the replica identity is full.
        old: Option<Box<OldRow<'a>>>,
        /// The new row.
        new: Row<'a>,
    },
    /// A row was deleted.
    Delete {
        /// The target table.
        relation: RelationId,
        /// The old row.
        old: OldRow<'a>,
    },
    /// Tables were emptied by one TRUNCATE.
    Truncate {
        /// The truncated tables.
        relations: Vec<RelationId>,
        /// Whether `CASCADE` was specified.
        cascade: bool,
        /// Whether `RESTART IDENTITY` was specified.
        restart_identity: bool,
    },
}

/// Prints only the content's length, because payloads must not be logged.
impl fmt::Debug for LogicalMessage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogicalMessage")
            .field("transactional", &self.transactional)
            .field("end_lsn", &self.end_lsn)
            .field("prefix", &self.prefix)
            .field("content_bytes", &self.content.len())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_hides_content() {
        let message = LogicalMessage {
            transactional: true,
            end_lsn: Lsn::ZERO,
            prefix: "app",
            content: b"secret",
        };
        let output = format!("{message:?}");
        assert!(
            output.contains("app") && output.contains("content_bytes: 6"),
            "{output}"
        );
        assert!(!output.contains("secret"), "{output}");
    }
}
