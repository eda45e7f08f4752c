//! The stored position in PostgreSQL's WAL: Debezium's offset, with fields of outboxd's added.
//!
//! The key is Debezium's, `["NAME",{"server":"TOPIC_PREFIX"}]`. The value is a flat JSON object with
//! `outboxd_format`, the [`DebeziumFields`] of the last WAL record whose rows are all committed, the
//! [`OwnFields`] of the last committed event, and optionally `outboxd_writer`.

use serde::{Deserialize, Serialize};

use super::{FORMAT, is_exactly_once_position, parse_own_position};
use crate::model::own_offset::is_own_text;
use crate::relay::error::Failure;

/// The fields that Debezium reads (`PostgresOffsetContext`). They name a WAL record, all of whose
/// rows Debezium skips when it resumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DebeziumFields {
    pub(super) lsn: u64,
    pub(super) lsn_proc: Option<u64>,
    /// The end of the preceding transaction.
    pub(super) lsn_commit: Option<u64>,
    #[serde(rename = "messageType")]
    pub(super) message_type: Option<MessageType>,
    #[serde(rename = "txId", skip_serializing_if = "Option::is_none")]
    pub(super) xid: Option<u64>,
    /// The commit time in microseconds since the Unix epoch.
    pub(super) ts_usec: Option<i64>,
}

/// The kind of message at Debezium's position (`ReplicationMessage.Operation`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum MessageType {
    Insert,
    Update,
    Delete,
    Message,
    Commit,
    #[serde(other)]
    Other,
}

/// The last row that outboxd has sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OwnFields {
    #[serde(rename = "outboxd_system")]
    pub(super) system_id: String,
    #[serde(rename = "outboxd_timeline")]
    pub(super) timeline: u32,
    #[serde(rename = "outboxd_database", skip_serializing_if = "Option::is_none")]
    pub(super) database: Option<String>,
    #[serde(rename = "outboxd_slot")]
    pub(super) slot: String,
    #[serde(rename = "outboxd_commit_lsn")]
    pub(super) commit_lsn: u64,
    /// The transaction's ID, or 0 for a non-transactional message.
    #[serde(rename = "outboxd_xid")]
    pub(super) xid: u32,
    /// The commit time in microseconds since the Unix epoch.
    #[serde(rename = "outboxd_commit_time")]
    pub(super) commit_time: i64,
    /// A checksum that identifies a non-transactional message, or 0.
    #[serde(rename = "outboxd_checksum")]
    pub(super) checksum: u32,
    #[serde(rename = "outboxd_row_lsn")]
    pub(super) row_lsn: u64,
    /// The number of rows sent from the WAL record at `row_lsn`.
    #[serde(rename = "outboxd_rows")]
    pub(super) rows: u64,
    /// The number of parts handled of the last of those rows. `None` stands for all.
    #[serde(rename = "outboxd_parts", skip_serializing_if = "Option::is_none")]
    pub(super) parts: Option<u8>,
    /// The position from which the stream was delivered without interruption.
    #[serde(rename = "outboxd_start_lsn")]
    pub(super) start_lsn: Option<u64>,
}

/// A position that was read from the topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum CommittedPosition {
    Own(OwnFields),
    Debezium(DebeziumFields),
}

/// Serialises a position as one flat object, which is all that Kafka Connect accepts.
pub(super) fn serialize(debezium: DebeziumFields, own: OwnFields) -> Option<Vec<u8>> {
    #[derive(Serialize)]
    struct Position {
        #[serde(flatten)]
        debezium: DebeziumFields,
        outboxd_format: u64,
        #[serde(flatten)]
        own: OwnFields,
    }
    let position = Position {
        debezium,
        outboxd_format: FORMAT,
        own,
    };
    serde_json::to_vec(&position).ok()
}

/// Parses a position. Returns `None` for a worker's offset, and for one of Debezium's that names no
/// streamed row.
///
/// # Errors
/// Fails if the position is outboxd's, but its format is unknown.
pub(super) fn parse(value: &[u8]) -> Result<Option<CommittedPosition>, Failure> {
    #[derive(Deserialize)]
    struct SnapshotFields {
        snapshot: Option<serde::de::IgnoredAny>,
    }
    if is_exactly_once_position(value) {
        return Ok(Some(CommittedPosition::Own(parse_own_position(value)?)));
    }
    if is_own_text(value) {
        return Ok(None);
    }

    let snapshot = serde_json::from_slice::<SnapshotFields>(value);
    let is_streamed = snapshot.is_ok_and(|fields| fields.snapshot.is_none());
    let fields = serde_json::from_slice(value).ok().filter(|_| is_streamed);
    Ok(fields.map(CommittedPosition::Debezium))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::stored_formats::{assert_preserved, read_sample};

    #[test]
    fn position_of_format_6_opens_whole() {
        let text = read_sample("format-6-position.json");
        let Some(CommittedPosition::Own(own)) = parse(text.as_bytes()).unwrap() else {
            panic!("the position is not outboxd's");
        };

        let debezium = serde_json::from_str(&text).unwrap();
        let rewritten = serialize(debezium, own).unwrap();
        assert_preserved(&text, std::str::from_utf8(&rewritten).unwrap());
    }
}
