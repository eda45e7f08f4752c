//! Counts the events that a stored offset covers and the slot still retains.
//!
//! Rows within a transaction are in WAL order, and transactions are in commit order. The rows that
//! COPY writes in one WAL record share a position, so Debezium's offset cannot name one of them.

use std::ops::ControlFlow;

use serde::Deserialize;
use serde_json::Value;

use crate::model::Lsn;
use crate::model::own_offset::is_own;
use crate::relay::offsets::DebeziumOffset;

/// An offset that Debezium or outboxd has stored.
pub(super) struct StoredOffset {
    pub(super) offset: DebeziumOffset,
    /// The offset without outboxd's fields.
    pub(super) debezium_fields: Value,
    pub(super) is_own: bool,
    /// The last committed row, if the offset is a position of exactly-once delivery.
    pub(super) last_row: Option<LastRow>,
}

/// The fields of outboxd's position that locate a row.
#[derive(Clone, Copy, Deserialize)]
pub(super) struct LastRow {
    #[serde(rename = "outboxd_commit_lsn")]
    commit_lsn: u64,
    /// The start of the row's WAL record, or the last byte of a logical message's.
    #[serde(rename = "outboxd_row_lsn")]
    lsn: u64,
    /// The number of committed rows of that record.
    #[serde(rename = "outboxd_rows")]
    number: u64,
    /// The number of committed parts of the last one, or `None` for all.
    #[serde(rename = "outboxd_parts")]
    parts: Option<u8>,
}

impl StoredOffset {
    pub(super) fn parse(value: &Value) -> Option<Self> {
        let mut fields = value.as_object()?.clone();
        fields.retain(|name, _| !name.starts_with("outboxd_"));
        Some(Self {
            offset: DebeziumOffset::parse(value)?,
            debezium_fields: fields.into(),
            is_own: is_own(value),
            last_row: LastRow::deserialize(value).ok(),
        })
    }

    /// Returns whether the slot has been advanced past the offset.
    pub(super) fn is_behind(&self, confirmed: Lsn) -> bool {
        match self.last_row {
            Some(row) => Lsn::new(row.commit_lsn) < confirmed,
            None => self.offset.is_behind(confirmed),
        }
    }

    /// Returns whether the offset's position is a row's. A row can also start where a commit ends.
    fn names_row(&self) -> bool {
        self.debezium_fields
            .get("messageType")
            .is_none_or(|kind| kind != "COMMIT")
    }

    /// Returns whether the offset identifies a streamed transaction, which outboxd needs in order
    /// to resume from it.
    fn names_transaction(&self) -> bool {
        let has = |name| {
            self.debezium_fields
                .get(name)
                .is_some_and(|it| !it.is_null())
        };
        has("txId") && has("ts_usec") && !has("snapshot")
    }
}

/// The counts of the slot's events, which are added in order.
pub(super) struct Overlap<'o> {
    stored: &'o StoredOffset,
    /// The events that may have been delivered.
    pub(super) delivered: u64,
    /// The events up to the last one at the position in Debezium's fields, or 0 if there is none.
    pub(super) through_offset: u64,
    /// The events at that position that Debezium may not have delivered.
    in_doubt: u64,
    /// The events in the WAL record of outboxd's last row.
    at_last_row: u64,
    /// The commit position of the first transaction that Debezium did not complete.
    transaction: Option<Lsn>,
}

impl<'o> Overlap<'o> {
    pub(super) const fn new(stored: &'o StoredOffset) -> Self {
        Self {
            stored,
            delivered: 0,
            through_offset: 0,
            in_doubt: 0,
            at_last_row: 0,
            transaction: None,
        }
    }

    /// Adds the event at position `at` of the transaction that commits at `commit`. Returns `Break`
    /// at the first event that was not delivered.
    pub(super) fn add(&mut self, commit: Lsn, at: Lsn, part: u8) -> ControlFlow<()> {
        let offset = self.stored.offset;
        let is_delivered = match self.stored.last_row {
            Some(row) if commit.offset() != row.commit_lsn => commit.offset() < row.commit_lsn,
            Some(row) if at.offset() < row.lsn => true,
            Some(row) => {
                // A change with several parts is the only one in its WAL record.
                self.at_last_row += u64::from(part == 1);
                at.previous().offset() <= row.lsn
                    && self.at_last_row <= row.number
                    && row.parts.is_none_or(|parts| part <= parts)
            }
            None if commit < offset.commit.unwrap_or(Lsn::ZERO) => true,
            None => *self.transaction.get_or_insert(commit) == commit && at <= offset.processed,
        };
        if !is_delivered {
            return ControlFlow::Break(());
        }
        self.delivered += 1;
        if at == offset.processed && self.stored.names_row() {
            // Only the first part of the first row at this position is known to be delivered.
            self.in_doubt += u64::from(self.through_offset > 0 || part > 1);
            self.through_offset = self.delivered;
        }
        ControlFlow::Continue(())
    }

    /// Returns the maximum number of duplicates if outboxd resumes from the offset.
    pub(super) fn exactly_once_repeats(&self) -> u64 {
        match self.stored.last_row {
            Some(_) => 0,
            None if self.stored.names_transaction() => self.in_doubt,
            None => self.delivered,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The commit and row positions of a transaction, a COPY that began before it, and another one.
    const EVENTS: [(u64, u64); 8] = [
        (200, 110),
        (200, 150),
        (400, 100),
        (400, 100),
        (400, 300),
        (400, 300),
        (400, 300),
        (500, 50),
    ];

    /// Returns the delivered events, those that Debezium skips, and those that outboxd duplicates.
    fn count(offset: &Value) -> [u64; 3] {
        let stored = StoredOffset::parse(offset).unwrap();
        let mut overlap = Overlap::new(&stored);
        let add = |(commit, at)| overlap.add(Lsn::new(commit), Lsn::new(at), 1);
        let _ = EVENTS.into_iter().try_for_each(add);
        let repeats = overlap.exactly_once_repeats();
        [overlap.delivered, overlap.through_offset, repeats]
    }

    fn own(lsn: u64, row_lsn: u64, rows: u64) -> Value {
        json!({"lsn": lsn, "outboxd_commit_lsn": 400, "outboxd_row_lsn": row_lsn, "outboxd_rows": rows})
    }

    #[test]
    fn only_rows_that_share_debeziums_offset_can_be_duplicated() {
        let offset =
            |lsn, commit| json!({"lsn": lsn, "lsn_commit": commit, "txId": 7, "ts_usec": 1});
        assert_eq!(count(&offset(150, 90)), [2, 2, 0]);
        assert_eq!(count(&offset(100, 210)), [4, 4, 1]);
        assert_eq!(count(&offset(300, 210)), [7, 7, 2]);
        assert_eq!(count(&json!({"lsn": 300, "lsn_commit": 210})), [7, 7, 7]);
    }

    #[test]
    fn own_position_covers_a_part_of_a_wal_record() {
        assert_eq!(count(&own(150, 100, 1)), [3, 2, 0]);
        assert_eq!(count(&own(100, 300, 2)), [6, 4, 0]);
        assert_eq!(count(&own(300, 300, 3)), [7, 7, 0]);
        assert_eq!(count(&own(20, 100, 2)), [4, 0, 0]);
        let mut after_commit = own(110, 100, 2);
        after_commit["messageType"] = "COMMIT".into();
        assert_eq!(count(&after_commit), [4, 0, 0]);
    }

    #[test]
    fn offset_within_a_change_covers_only_some_of_its_records() {
        let mut own = own(150, 300, 1);
        own["outboxd_parts"] = 2.into();
        let debezium = json!({"lsn": 300, "lsn_commit": 210, "txId": 7, "ts_usec": 1});

        for (offset, expected) in [(own, [2, 0]), (debezium, [3, 2])] {
            let stored = StoredOffset::parse(&offset).unwrap();
            let mut overlap = Overlap::new(&stored);
            let _ = (1..=3).try_for_each(|part| overlap.add(Lsn::new(400), Lsn::new(300), part));
            assert_eq!(
                [overlap.delivered, overlap.exactly_once_repeats()],
                expected
            );
        }
    }

    #[test]
    fn own_position_is_behind_only_once_its_transaction_is_confirmed() {
        let stored = StoredOffset::parse(&own(100, 300, 2)).unwrap();
        assert!(!stored.is_behind(Lsn::new(400)));
        assert!(stored.is_behind(Lsn::new(401)));
        assert_eq!(stored.debezium_fields, json!({"lsn": 100}));
    }
}
