//! The position in Kafka Connect's offsets topic, for a connector that has no position table.
//!
//! The fields are Debezium's (`SqlServerOffsetContext`), and two of outboxd's own. `outboxd_tables`
//! lists the tables whose changes have been read. `outboxd_position` has the rest of the position,
//! and no longer applies once an operator has changed the LSN. Both are text, because Kafka Connect
//! accepts only scalar fields.
//!
//! Debezium's key has the server's spelling of the database. If `database.names` differs from it in
//! case, the offset is stored under both spellings.

use serde_json::{Value, json};

use super::{ChangeTableSession, LogPosition, ResumePoint};
use crate::model::{ErrorClass, RelationId};
use crate::source::DatabaseError;
use crate::source::changes::Result;

const TABLES: &str = "outboxd_tables";
const DETAILS: &str = "outboxd_position";
/// The change position that sorts after every change of a commit.
const LAST_CHANGE: &str = "ffffffff:ffffffff:ffff";

impl LogPosition {
    /// Returns the offset from which Debezium resumes after this commit.
    pub(crate) fn to_offset(self) -> Value {
        json!({"commit_lsn": self.to_string(), "change_lsn": LAST_CHANGE, "event_serial_no": 0})
    }

    /// Returns an offset's commit, its last delivered change unless that is the commit's last, and
    /// whether a snapshot is in progress.
    pub(crate) fn parse_offset(offset: &Value) -> Option<(Self, Option<Self>, bool)> {
        let text = |key: &str| offset.get(key)?.as_str();
        // Debezium stores "NULL" if there is no change position.
        let change = text("change_lsn").filter(|it| *it != LAST_CHANGE);
        let has_snapshot = offset.get("snapshot").is_some_and(|value| !value.is_null());
        Some((
            text("commit_lsn")?.parse().ok()?,
            change.and_then(|it| it.parse().ok()),
            has_snapshot && offset.get("snapshot_completed") != Some(&Value::Bool(true)),
        ))
    }
}

impl ResumePoint {
    pub(super) fn to_offset(&self) -> Value {
        let ids = Vec::from_iter(self.tables.iter().map(|table| table.id.0.to_string()));
        let mut offset = self.lsn.to_offset();
        if let Some(fields) = offset.as_object_mut() {
            fields.insert(TABLES.to_owned(), ids.join(",").into());
            fields.insert(DETAILS.to_owned(), self.to_details().into());
        }
        offset
    }
}

impl ChangeTableSession {
    /// Returns the position of an offset. Debezium is assumed to have read all outboxes.
    pub(super) fn parse_offset(&self, offset: &Value) -> Result<ResumePoint> {
        let unusable = |reason: &str| {
            let connector = &self.source.connector;
            let message = format!("the stored offset of connector {connector} {reason}");
            DatabaseError::new(ErrorClass::Fatal, message)
        };
        let (commit, change, is_in_snapshot) =
            LogPosition::parse_offset(offset).ok_or_else(|| {
                unusable("was not written for SQL Server; give this connector its own name")
            })?;
        if is_in_snapshot {
            return Err(unusable(
                "belongs to an unfinished snapshot; let Debezium complete it",
            ));
        }

        let lsn = change.map_or(commit, |_| commit.previous());
        let text = |field: &str| offset.get(field)?.as_str();
        if let Some(point) = text(DETAILS).and_then(|text| ResumePoint::from_details(text, lsn)) {
            return Ok(point);
        }
        let Some(ids) = text(TABLES) else {
            return Ok(self.tables.assume_read_until(lsn));
        };

        let ids = ids.split_terminator(',');
        let ids: Option<Vec<_>> = ids.map(|id| id.parse().ok().map(RelationId)).collect();
        let ids = ids.ok_or_else(|| unusable("has an invalid list of tables"))?;
        Ok(ResumePoint::of_tables(lsn, ids))
    }
}
