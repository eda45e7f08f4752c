//! The choice of the rows that a stored position shows to be delivered.

use super::{Divergence, RowMark, Transaction, WHOLE_ROW, WalOrigin, not_in_wal};
use crate::model::{Lsn, Xid};
use crate::relay::delivery::exactly_once::wal_position::{DebeziumFields, MessageType, OwnFields};
use crate::relay::error::Failure;

/// The transaction of the stored position, and its last row that was delivered.
#[derive(Debug, Clone)]
pub(super) struct LastDeliveredRow {
    xid: u64,
    commit_time: i64,
    checksum: u32,
    /// The commit position, which Debezium does not store.
    pub(super) commit_lsn: Option<Lsn>,
    /// The start of the stream that delivered it, which Debezium does not store either.
    pub(super) start_lsn: Option<Lsn>,
    /// The position before which all other delivered transactions commit.
    pub(super) bound: Lsn,
    pub(super) row: RowMark,
}

/// The rows that a stream does not send, because they were delivered before.
#[derive(Debug, Clone)]
pub(super) enum Skip {
    Nothing,
    /// The rows before the anchor, which is the last row that was delivered. They are skipped
    /// tentatively, until the anchor's transaction appears and shows that the WAL is the same.
    Until {
        anchor: LastDeliveredRow,
        has_skipped: bool,
    },
    /// The rows of the current transaction, which is the anchor's, up to this one.
    Through {
        row: RowMark,
        start_lsn: Option<Lsn>,
    },
}

impl Skip {
    pub(super) fn until(anchor: Option<LastDeliveredRow>) -> Self {
        anchor.map_or(Self::Nothing, |anchor| Self::Until {
            anchor,
            has_skipped: false,
        })
    }

    /// Decides what a position that outboxd has stored allows to be skipped.
    ///
    /// # Errors
    /// Fails if the position is beyond the end of the WAL for the first time. `divergence` then
    /// makes the next stream give it up, unless that end was only out of date.
    pub(super) fn for_own_position(
        own: &OwnFields,
        origin: &WalOrigin,
        position: &[u8],
        divergence: &mut Option<Divergence>,
    ) -> Result<Self, Failure> {
        let is_same_slot = own.slot == origin.slot || origin.former_slots.contains(&own.slot);
        if own.system_id != origin.system.system_id || !is_same_slot {
            tracing::warn!(
                "The position in Kafka belongs to another database system or slot, and is ignored. Delivery \
                 starts at the slot's position. Connectors that share an offsets topic need different names."
            );
            return Ok(Self::Nothing);
        }

        let commit_lsn = Lsn::new(own.commit_lsn);
        let is_beyond_wal = commit_lsn >= origin.system.wal_end;
        match divergence {
            Some(divergence) if divergence.is_certain || is_beyond_wal => {
                tracing::warn!(
                    "The last delivered transaction, which committed at {commit_lsn}, is not in the server's WAL, \
                     so it was lost in a failover or restore. Delivery starts at the slot's position, and events \
                     after it that were delivered before may be duplicated."
                );
                Ok(Self::Nothing)
            }
            _ if !is_beyond_wal => Ok(Self::until(Some(LastDeliveredRow::of_own(own)))),
            _ => {
                *divergence = Some(Divergence {
                    position: position.to_vec(),
                    is_certain: false,
                });
                Err(not_in_wal())
            }
        }
    }
}

impl LastDeliveredRow {
    fn of_own(own: &OwnFields) -> Self {
        let commit_lsn = Lsn::new(own.commit_lsn);
        Self {
            xid: own.xid.into(),
            commit_time: own.commit_time,
            checksum: own.checksum,
            commit_lsn: Some(commit_lsn),
            start_lsn: own.start_lsn.map(Lsn::new),
            bound: commit_lsn,
            row: RowMark {
                lsn: Lsn::new(own.row_lsn),
                number: own.rows,
                part: own.parts.unwrap_or(WHOLE_ROW),
            },
        }
    }

    /// Interprets Debezium's offset. Of the rows that share its position, only the first is known to
    /// be delivered, and only its first part, because all records of a change have the same offset.
    pub(super) fn of_debezium(fields: DebeziumFields) -> Option<Self> {
        let lsn = Lsn::new(fields.lsn.min(fields.lsn_proc.unwrap_or(fields.lsn)));
        let (lsn, number, part) = match fields.message_type {
            Some(MessageType::Insert) => (lsn, 1, WHOLE_ROW),
            Some(MessageType::Update | MessageType::Delete) => (lsn, 1, 1),
            Some(MessageType::Message) => (lsn.previous(), 1, WHOLE_ROW),
            Some(MessageType::Commit | MessageType::Other) | None => (lsn, 0, 0),
        };
        Some(Self {
            xid: fields.xid?,
            commit_time: fields.ts_usec?,
            checksum: 0,
            commit_lsn: None,
            start_lsn: None,
            bound: Lsn::new(fields.lsn_commit.unwrap_or_default()),
            row: RowMark { lsn, number, part },
        })
    }

    /// Returns whether this row belongs to the transaction.
    pub(super) fn is_in(&self, Transaction { begin, checksum }: Transaction) -> bool {
        let has_same_identity = match begin.xid {
            Xid::NONE => checksum == self.checksum && self.commit_lsn.is_some(),
            _ => begin.commit_time.unix_micros() == self.commit_time,
        };

        // Debezium may store the ID with its epoch.
        has_same_identity
            && u64::from(begin.xid.0) == self.xid & u64::from(u32::MAX)
            && self.commit_lsn.is_none_or(|lsn| lsn == begin.final_lsn)
    }
}
