//! Event positions and the headers that expose them.

use std::fmt::Write;

use crate::clock;
use crate::model::{Begin, Header, Lsn, Timestamp, Xid};

/// An event's position in the WAL: its transaction and its index within that transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) begin: Begin,
    pub(crate) sequence: u64,
    /// The position of the row's own WAL record, or of its snapshot.
    pub(crate) lsn: Lsn,
    /// The end of the previous transaction on this connection.
    pub(crate) previous_end: Option<Lsn>,
    /// Present for a row of the initial snapshot.
    pub(crate) snapshot: Option<SnapshotMarker>,
}

/// A row's place in the initial snapshot (Debezium's `SnapshotRecord`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SnapshotMarker {
    First,
    FirstInTable,
    Within,
    LastInTable,
    Last,
}

impl SnapshotMarker {
    /// Returns the value of `source.snapshot`.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::FirstInTable => "first_in_data_collection",
            Self::Within => "true",
            Self::LastInTable => "last_in_data_collection",
            Self::Last => "last",
        }
    }
}

impl Position {
    /// Returns the position before a transaction's first event.
    pub(crate) const fn at_begin(begin: Begin) -> Self {
        Self {
            begin,
            sequence: 0,
            lsn: begin.final_lsn,
            previous_end: None,
            snapshot: None,
        }
    }

    /// Returns the transaction's commit LSN, as shown in messages.
    pub(crate) const fn commit_lsn(self) -> Lsn {
        self.begin.final_lsn
    }

    /// Returns the position of a non-transactional message, given its end LSN and send time. The
    /// LSN of the message's last byte is used, because another transaction's commit record can
    /// start at the end LSN.
    pub(crate) fn from_non_transactional_message(end: Lsn, sent_at: Timestamp) -> Self {
        Self::at_begin(Begin {
            final_lsn: end.previous(),
            commit_time: sent_at,
            xid: Xid::NONE,
        })
    }

    /// Returns the position of a row in the snapshot that was taken at `lsn`.
    pub(crate) fn in_snapshot(lsn: Lsn, number: u64) -> Self {
        Self {
            sequence: number,
            ..Self::at_begin(Begin {
                final_lsn: lsn,
                commit_time: clock::wall_time().into(),
                xid: Xid::NONE,
            })
        }
    }

    /// Returns the position of an event that has no place in the WAL, as of now.
    pub(crate) fn outside_wal() -> Self {
        Self::outside_wal_at(clock::wall_time().into())
    }

    /// Like [`Self::outside_wal`], for an event that was written at a known time.
    pub(crate) const fn outside_wal_at(written: Timestamp) -> Self {
        Self::at_begin(Begin {
            final_lsn: Lsn::ZERO,
            commit_time: written,
            xid: Xid::NONE,
        })
    }

    /// Returns whether the event belongs to a transaction.
    pub(crate) fn is_in_transaction(self) -> bool {
        self.begin.xid != Xid::NONE
    }
}

/// The position headers (`outboxd.position.headers`), which let a consumer or tool reliably detect
/// gaps and duplicates.
#[derive(Debug, Default)]
pub(crate) struct PositionHeaders {
    values: [String; 3],
}

impl PositionHeaders {
    /// The header names for the commit LSN, the zero-based index within the transaction, and the
    /// commit time by the database's clock in microseconds since the Unix epoch.
    const NAMES: [&str; 3] = [
        "__outboxd.position.lsn",
        "__outboxd.position.sequence",
        "__outboxd.position.commit.time",
    ];

    /// Sets the header values for the current event.
    pub(crate) fn set(&mut self, position: Position) {
        let [lsn, sequence, time] = &mut self.values;
        let micros = position.begin.commit_time.unix_micros();
        for (text, value) in [
            (lsn, &position.commit_lsn() as &dyn std::fmt::Display),
            (sequence, &position.sequence),
            (time, &micros),
        ] {
            text.clear();
            // Writing to a String never fails.
            let _ = write!(text, "{value}");
        }
    }

    pub(crate) fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        let bytes = self.values.iter().map(|text| Some(text.as_bytes()));
        Self::NAMES
            .into_iter()
            .zip(bytes)
            .map(|(name, value)| Header { name, value })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_reflect_the_most_recent_position() {
        let position = |lsn, sequence| Position {
            sequence,
            ..Position::at_begin(Begin {
                final_lsn: Lsn::new(lsn),
                commit_time: Timestamp(-946_684_800_000_000 + 7),
                xid: Xid(1),
            })
        };
        let mut headers = PositionHeaders::default();
        headers.set(position(0x1_0000_0000_1234, 12_345));
        headers.set(position(0x1_0000_00AB, 1));
        let values: Vec<&str> = headers
            .headers()
            .map(|header| std::str::from_utf8(header.value.unwrap()).unwrap())
            .collect();
        assert_eq!(values, ["1/AB", "1", "7"]);
    }
}
