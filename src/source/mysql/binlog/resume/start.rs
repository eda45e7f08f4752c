//! Decides how a connector starts, from its stored offset and `snapshot.mode`.

use serde_json::Value;

use crate::source::mysql::binlog::position::BinlogPosition;
use crate::source::mysql::binlog::source::BinlogStart;

/// What must be checked or reported before a connector starts.
pub(in crate::source::mysql::binlog) enum Start<'p> {
    /// A snapshot is due, and would omit the outboxes that the account cannot see.
    IncompleteSnapshot,
    /// There is no position, and the mode needs one.
    Refused,
    /// This is the first start, and it leaves out the rows that the outboxes have.
    WithoutRows,
    /// This is any other first start.
    First,
    /// The binlog must continue from this position.
    Stored(&'p BinlogPosition),
}

impl<'p> Start<'p> {
    pub(in crate::source::mysql::binlog) fn select(
        stored: Option<&'p BinlogPosition>,
        mode: BinlogStart,
        has_invisible_outboxes: bool,
    ) -> Self {
        let is_snapshot_due = stored.map_or(mode.takes_snapshot(), |stored| stored.is_snapshot_due);
        if is_snapshot_due && has_invisible_outboxes {
            return Self::IncompleteSnapshot;
        }

        match (stored, mode) {
            (Some(stored), _) => Self::Stored(stored),
            (None, BinlogStart::Refused) => Self::Refused,
            (None, BinlogStart::End) => Self::WithoutRows,
            (None, _) => Self::First,
        }
    }
}

/// Returns the position that a stored offset has in this mode, or `None` if the offset is invalid.
pub(in crate::source::mysql::binlog) fn decode_offset(
    offset: &Value,
    mode: BinlogStart,
) -> Option<BinlogPosition> {
    let mut position = BinlogPosition::from_offset(offset)?;

    // Debezium also marks the time in which it reads only the tables' definitions.
    position.is_snapshot_due &= position.server.is_some() || mode.takes_snapshot();
    Some(position)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use BinlogStart::{End, Oldest, Refused, Snapshot, SnapshotWhenNeeded};

    #[test]
    fn first_start_depends_on_the_mode_and_on_invisible_outboxes() {
        let select = |mode, has_invisible| Start::select(None, mode, has_invisible);
        for mode in [Snapshot, SnapshotWhenNeeded] {
            assert!(matches!(select(mode, true), Start::IncompleteSnapshot));
            assert!(matches!(select(mode, false), Start::First));
        }
        assert!(matches!(select(Oldest, true), Start::First));
        assert!(matches!(select(End, true), Start::WithoutRows));
        assert!(matches!(select(Refused, true), Start::Refused));
    }

    #[test]
    fn own_unfinished_snapshot_is_due_in_any_mode_and_needs_every_outbox() {
        let mut offset = json!({"file": "b.1", "pos": 4, "snapshot": true});
        let debezium = decode_offset(&offset, End).unwrap();
        let start = Start::select(Some(&debezium), Snapshot, true);
        assert!(matches!(start, Start::Stored(_)));

        offset["outboxd_server_uuid"] = "a".into();
        let own = decode_offset(&offset, End).unwrap();
        let start = Start::select(Some(&own), End, true);
        assert!(matches!(start, Start::IncompleteSnapshot));
    }
}
