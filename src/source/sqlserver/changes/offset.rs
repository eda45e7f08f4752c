//! The position in Kafka Connect's offsets topic, for a connector that has no position table.
//!
//! The fields are Debezium's (`SqlServerOffsetContext`). `outboxd_tables` takes the place of the
//! table's rows: it lists the tables whose changes have been read, as text, because Kafka Connect
//! accepts only scalar fields.

use serde_json::{Value, json};

use super::{ChangeTableSession, LogPosition, StoredPosition};
use crate::model::{ErrorClass, RelationId};
use crate::source::DatabaseError;
use crate::source::changes::Result;

const TABLES: &str = "outboxd_tables";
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

impl ChangeTableSession {
    /// Records that the position is being stored, and returns its offset.
    pub(super) fn store_offset(&mut self, position: LogPosition) -> Value {
        let left_behind = Vec::from_iter(self.instances_left_behind().map(|it| it.source));
        self.positions.retain(|it| !left_behind.contains(&it.table));
        let added = self.unregistered_tables(position);
        self.positions.extend(added);
        (self.positions.iter_mut()).for_each(|it| it.position = position);
        let mut offset = position.to_offset();
        if let Some(fields) = offset.as_object_mut() {
            let tables = Vec::from_iter(self.positions.iter().map(|it| it.table.0.to_string()));
            fields.insert(TABLES.to_owned(), tables.join(",").into());
        }
        offset
    }

    /// Continues from an offset. Debezium is assumed to have read all outboxes.
    pub(super) fn load_offset(&mut self, offset: &Value) -> Result<LogPosition> {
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
                "belongs to an unfinished snapshot; let Debezium complete it, or give this connector its own name",
            ));
        }
        let position = change.map_or(commit, |_| commit.previous());
        let tables: Vec<RelationId> = match offset.get(TABLES).and_then(Value::as_str) {
            Some(ids) => {
                let ids = ids
                    .split_terminator(',')
                    .map(|id| id.parse().ok().map(RelationId));
                let ids: Option<_> = ids.collect();
                ids.ok_or_else(|| unusable("has an invalid list of tables"))?
            }
            None => self.tables.oldest().map(|it| it.source).collect(),
        };
        let rows = tables.into_iter();
        self.positions = Vec::from_iter(rows.map(|table| StoredPosition { table, position }));
        self.is_from_offset = true;
        Ok(position)
    }
}
