//! The journal for PostgreSQL's WAL, which skips the rows up to the stored position.
//!
//! The slot lags behind the stored position, so the server sends some rows again. They may be
//! skipped only if this is the WAL from which they were sent, which a restored database's is not,
//! even with the same system identifier and timeline. They are therefore skipped tentatively, and
//! nothing is confirmed until the stored transaction itself appears. If it does not, the stream
//! restarts, and skips nothing. Neither the timeline history nor the commit times would be proof,
//! because a copy can diverge on the old timeline, and its clock can be behind.

mod skip;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;

use openssl::sha::sha256;

use super::wal_position::{self, CommittedPosition, DebeziumFields, MessageType, OwnFields};
use super::{Journal, restart};
use crate::model::{Begin, Lsn, UnsentReason, Xid};
use crate::relay::error::Failure;
use crate::sink::SinkError;
use crate::source::postgres::SystemIdentity;
use skip::{LastDeliveredRow, Skip};

/// The stream that a journal follows.
#[derive(Debug, Clone)]
pub(crate) struct WalOrigin {
    pub(crate) system: SystemIdentity,
    pub(crate) database: String,
    pub(crate) slot: String,
    /// The slots from whose position it has continued.
    pub(crate) former_slots: Vec<String>,
    /// The slot's confirmed position.
    pub(crate) start: Lsn,
}

/// A stored position that an earlier stream did not find in the server's WAL.
#[derive(Debug, Clone)]
pub(crate) struct Divergence {
    position: Vec<u8>,
    /// Whether the stream passed the position. Otherwise it was beyond the end of the WAL, which
    /// can also mean that the end was out of date.
    is_certain: bool,
}

/// The place of a row in its transaction. Unlike a count of rows, it does not depend on which other
/// tables and messages the stream contains.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct RowMark {
    /// A position within the row's WAL record.
    lsn: Lsn,
    /// The row's number in that record, from 1. Only COPY writes several rows in one record.
    number: u64,
    /// The part of the row's change, from 1, or [`WHOLE_ROW`].
    part: u8,
}

/// The part that stands for all of a row's records.
const WHOLE_ROW: u8 = u8::MAX;

#[derive(Debug, Clone, Copy)]
struct Transaction {
    begin: Begin,
    /// The identity of a non-transactional message, which has no ID and no stable time.
    checksum: u32,
}

/// The progress of a stream, relative to the stored position.
#[derive(Debug)]
pub(crate) struct WalJournal {
    origin: WalOrigin,
    skip: Skip,
    /// What shows that the skipped rows were delivered.
    pub(crate) proof: UnsentReason,
    /// The position from which the stream resumes.
    resumed_from: Vec<u8>,
    /// The position from which every row has been sent, or skipped because it was delivered.
    delivered_from: Lsn,
    /// Whether the stream has passed the stored position without finding its transaction.
    has_diverged: bool,
    /// The open transaction, and its current row.
    transaction: Option<Transaction>,
    row: RowMark,
    /// The current row's WAL record, as Debezium would store it.
    record: Option<DebeziumFields>,
    /// The last WAL record whose rows have all been handled.
    complete: DebeziumFields,
    /// The end of the last complete transaction.
    previous_end: Lsn,
    /// The row of the last record that was sent.
    sent: Option<(Transaction, RowMark)>,
}

impl WalJournal {
    /// Creates a journal that resumes from `stored`. `divergence` is kept between streams.
    ///
    /// # Errors
    /// Fails if the position cannot be parsed, or the stream must restart to judge it.
    pub(crate) fn resume(
        origin: WalOrigin,
        stored: Option<&[u8]>,
        divergence: &mut Option<Divergence>,
    ) -> Result<Self, Failure> {
        let resumed_from = stored.unwrap_or_default().to_vec();
        divergence.take_if(|divergence| divergence.position != resumed_from);

        let mut delivered_from = origin.start;
        let skip = match stored.map(wal_position::parse).transpose()?.flatten() {
            None => Skip::Nothing,
            Some(CommittedPosition::Debezium(_)) if divergence.is_some() => Skip::Nothing,
            Some(CommittedPosition::Debezium(fields)) => {
                Skip::until(LastDeliveredRow::of_debezium(fields))
            }
            Some(CommittedPosition::Own(own)) => {
                let skip = Skip::for_own_position(&own, &origin, &resumed_from, divergence)?;
                // A database crash can move the slot back, to rows that the earlier stream never saw.
                if !matches!(skip, Skip::Nothing) {
                    delivered_from = own.start_lsn.map_or(Lsn::ZERO, Lsn::new).max(origin.start);
                }
                skip
            }
        };

        let start = origin.start.offset();
        Ok(Self {
            proof: match &skip {
                Skip::Until { anchor, .. } if anchor.commit_lsn.is_none() => {
                    UnsentReason::DebeziumOffset
                }
                _ => UnsentReason::KafkaPosition,
            },
            skip,
            resumed_from,
            delivered_from,
            has_diverged: false,
            transaction: None,
            row: RowMark::default(),
            record: None,
            complete: DebeziumFields {
                lsn: start,
                lsn_proc: Some(start),
                lsn_commit: Some(start),
                message_type: Some(MessageType::Commit),
                xid: None,
                ts_usec: Some(0),
            },
            previous_end: origin.start,
            sent: None,
            origin,
        })
    }

    /// Starts a transaction, or a non-transactional message with this content.
    pub(crate) fn begin(&mut self, begin: Begin, content: &[u8]) {
        let checksum = match begin.xid {
            Xid::NONE => sha256(content)
                .first_chunk()
                .map_or(0, |prefix| u32::from_be_bytes(*prefix)),
            _ => 0,
        };
        let transaction = Transaction { begin, checksum };

        if let Skip::Until { anchor, .. } = &self.skip
            && anchor.is_in(transaction)
        {
            let LastDeliveredRow { row, start_lsn, .. } = *anchor;
            self.skip = Skip::Through { row, start_lsn };
        }

        self.transaction = Some(transaction);
        self.row = RowMark::default();
    }

    /// If this transaction is that of the stored position, which shows that the WAL is the same,
    /// returns the positions between which an earlier stream has delivered everything.
    pub(crate) fn proven_range(&self) -> Option<RangeInclusive<Lsn>> {
        match self.skip {
            Skip::Through { start_lsn, .. } => Some(start_lsn?..=self.transaction?.begin.final_lsn),
            _ => None,
        }
    }

    /// Moves to the next row message, and returns whether it was delivered before. `lsn` is the start
    /// of its WAL record, or the end for a logical message.
    ///
    /// # Errors
    /// Fails if rows were skipped that may not have been delivered.
    pub(crate) fn on_row(&mut self, lsn: Lsn, is_message: bool) -> Result<bool, Failure> {
        let Some(Transaction { begin, .. }) = self.transaction else {
            return Ok(false);
        };

        self.move_to_row(begin, lsn, is_message);
        self.is_delivered(begin)
    }

    /// Like [`Self::on_row`], for each part of a change in turn. They are numbered from 1.
    pub(crate) fn on_part(&mut self, lsn: Lsn, part: u8) -> Result<bool, Failure> {
        let Some(Transaction { begin, .. }) = self.transaction else {
            return Ok(false);
        };

        if part == 1 {
            self.move_to_row(begin, lsn, false);
        }
        self.row.part = part;
        self.is_delivered(begin)
    }

    fn is_delivered(&mut self, begin: Begin) -> Result<bool, Failure> {
        match &mut self.skip {
            Skip::Nothing => Ok(false),
            Skip::Through { row, .. } => Ok(self.row <= *row),
            Skip::Until {
                anchor,
                has_skipped,
            } if begin.final_lsn < anchor.bound => {
                *has_skipped = true;
                Ok(true)
            }
            Skip::Until { .. } => self.on_anchor_passed().map(|()| false),
        }
    }

    /// Updates the current row, and the current WAL record if the row starts a new one.
    fn move_to_row(&mut self, begin: Begin, lsn: Lsn, is_message: bool) {
        let (mark, message_type) = if is_message {
            (lsn.previous(), MessageType::Message)
        } else {
            (lsn, MessageType::Insert)
        };

        if mark != self.row.lsn {
            // Debezium cannot tell a message from a row that starts at its end.
            let completed = self.record.filter(|record| record.lsn != lsn.offset());
            self.complete = completed.unwrap_or(self.complete);
            self.record = Some(DebeziumFields {
                lsn: lsn.offset(),
                lsn_proc: Some(lsn.offset()),
                lsn_commit: Some(self.previous_end.offset()),
                message_type: Some(message_type),
                xid: (begin.xid != Xid::NONE).then_some(begin.xid.0.into()),
                ts_usec: Some(begin.commit_time.unix_micros()),
            });
            self.row.number = 0;
        }
        self.row = RowMark {
            lsn: mark,
            number: self.row.number + 1,
            part: WHOLE_ROW,
        };
    }

    /// Ends the transaction.
    pub(crate) fn commit(&mut self, end: Lsn) {
        self.complete = self.record.take().unwrap_or(self.complete);
        self.transaction = None;
        self.previous_end = end;

        if let Skip::Through { .. } = self.skip {
            self.skip = Skip::Nothing;
        }
    }

    /// Records that the server has sent every transaction that commits before `position`.
    ///
    /// # Errors
    /// Fails if rows were skipped that may not have been delivered.
    pub(crate) fn on_keepalive(&mut self, position: Lsn) -> Result<(), Failure> {
        let Skip::Until { anchor, .. } = &self.skip else {
            return Ok(());
        };

        let end = anchor
            .commit_lsn
            .map_or(self.origin.system.wal_end, Lsn::next);
        if self.is_tentative() && position >= end {
            self.on_anchor_passed()?;
        }
        Ok(())
    }

    /// Handles a stream that has passed the stored position without finding its transaction.
    fn on_anchor_passed(&mut self) -> Result<(), Failure> {
        if self.is_tentative() {
            self.has_diverged = true;
            return Err(not_in_wal());
        }

        // The slot was at or past the stored position.
        self.skip = Skip::Nothing;
        Ok(())
    }

    /// Returns what the next stream must know if this one did not find the stored position.
    pub(crate) fn divergence(&self) -> Option<Divergence> {
        self.has_diverged.then(|| Divergence {
            position: self.resumed_from.clone(),
            is_certain: true,
        })
    }
}

impl Journal for WalJournal {
    fn on_sent(&mut self, _: &str) {
        self.sent = self.transaction.map(|transaction| (transaction, self.row));
    }

    fn is_tentative(&self) -> bool {
        matches!(self.skip, Skip::Until { has_skipped, .. } if has_skipped)
    }

    fn has_stable_positions(&self) -> bool {
        true
    }

    fn capture_position(&mut self) -> Option<Vec<u8>> {
        let (Transaction { begin, checksum }, row) = self.sent?;
        let own = OwnFields {
            system_id: self.origin.system.system_id.clone(),
            timeline: self.origin.system.timeline,
            database: Some(self.origin.database.clone()),
            slot: self.origin.slot.clone(),
            commit_lsn: begin.final_lsn.offset(),
            xid: begin.xid.0,
            commit_time: begin.commit_time.unix_micros(),
            checksum,
            row_lsn: row.lsn.offset(),
            rows: row.number,
            parts: (row.part != WHOLE_ROW).then_some(row.part),
            start_lsn: Some(self.delivered_from.offset()),
        };
        wal_position::serialize(self.complete, own)
    }
}

fn not_in_wal() -> Failure {
    let reason = "the position in Kafka is not in the server's WAL".to_owned();
    SinkError::Refused(restart(reason)).into()
}
