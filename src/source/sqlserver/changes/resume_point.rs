//! A connector's position in the change tables, with the facts that show later whether they still
//! continue from it.
//!
//! An LSN alone cannot show that: a restored database reuses LSNs, and a change table does not say
//! what it has lost. The facts are collected when the changes are read, never when the position is
//! stored, because an instance can store a position after it has reconnected to another database.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::commit_time::CommitTime;
use super::{CaptureInstance, LogPosition};
use crate::model::{RelationId, TableName, Timestamp};
use crate::source::changes::LogOrder;

/// The position after which a connector resumes.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ResumePoint {
    pub(crate) lsn: LogPosition,
    /// The commit time of the newest transaction at or before `lsn`, unless it is unknown.
    pub(super) last_commit: Option<CommitTime>,
    /// A time before every commit that follows `lsn`, if one is known.
    pub(super) since: Option<Timestamp>,
    /// The outboxes at `lsn`, followed by those that are absent, with the most recent first.
    pub(super) tables: Arc<[ReadTable]>,
    /// The number of gaps that have been skipped. A skip need not change `lsn`, so this tells a
    /// waiting instance that its own position has been replaced.
    pub(super) skipped_gaps: u32,
}

/// An outbox whose changes a connector reads.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct ReadTable {
    /// The object ID of the outbox table.
    pub(super) id: RelationId,
    /// The table's name, which earlier releases and Debezium do not store.
    pub(super) name: Option<TableName>,
    /// The start of its change table when it was last checked. Nothing before that is expected.
    pub(super) start: LogPosition,
    /// Whether the position has advanced while the table was not captured.
    pub(super) is_absent: bool,
}

impl ReadTable {
    /// Returns the outbox of its oldest capture instance.
    pub(super) fn of(instance: &CaptureInstance) -> Self {
        Self {
            id: instance.source,
            name: instance.table.clone(),
            start: instance.start,
            is_absent: false,
        }
    }

    pub(super) fn has_name_of(&self, instance: &CaptureInstance) -> bool {
        self.name.as_ref().is_some_and(|name| instance.is_of(name))
    }
}

/// The stored form of a [`ResumePoint`]. It repeats the LSN, because an operator can move the
/// position without it.
#[derive(Serialize, Deserialize)]
struct Details {
    lsn: String,
    last_commit: Option<CommitTime>,
    /// In microseconds since 1970.
    since: Option<i64>,
    skipped_gaps: u32,
    tables: Vec<TableDetails>,
}

#[derive(Serialize, Deserialize)]
struct TableDetails {
    id: u32,
    /// The schema and the name.
    name: Option<(String, String)>,
    start: String,
    is_absent: bool,
}

impl ResumePoint {
    /// Returns a position that serves only for comparisons.
    pub(super) fn at(lsn: LogPosition) -> Self {
        Self {
            lsn,
            ..Self::default()
        }
    }

    /// Returns a position of which only the LSN and the IDs of the tables are known.
    pub(super) fn of_tables(lsn: LogPosition, ids: impl IntoIterator<Item = RelationId>) -> Self {
        let tables = ids.into_iter().map(|id| ReadTable {
            id,
            name: None,
            start: LogPosition::NONE,
            is_absent: false,
        });
        Self {
            tables: tables.collect(),
            ..Self::at(lsn)
        }
    }

    pub(super) fn table(&self, id: RelationId) -> Option<&ReadTable> {
        self.tables.iter().find(|table| table.id == id)
    }

    /// Returns the JSON text that is stored with the LSN.
    pub(super) fn to_details(&self) -> String {
        let to_entry = |table: &ReadTable| TableDetails {
            id: table.id.0,
            name: table.name.clone().map(|name| (name.schema, name.name)),
            start: table.start.to_string(),
            is_absent: table.is_absent,
        };
        let details = Details {
            lsn: self.lsn.to_string(),
            last_commit: self.last_commit,
            since: self.since.map(Timestamp::unix_micros),
            skipped_gaps: self.skipped_gaps,
            tables: self.tables.iter().map(to_entry).collect(),
        };
        serde_json::json!(details).to_string()
    }

    /// Reads the result of [`Self::to_details`], unless it describes another LSN.
    pub(super) fn from_details(text: &str, lsn: LogPosition) -> Option<Self> {
        let details: Details = serde_json::from_str(text).ok()?;
        if details.lsn.parse() != Ok(lsn) {
            return None;
        }

        let tables = details.tables.into_iter().map(|table| {
            Some(ReadTable {
                id: RelationId(table.id),
                name: table.name.map(|(schema, name)| TableName { schema, name }),
                start: table.start.parse().ok()?,
                is_absent: table.is_absent,
            })
        });
        Some(Self {
            lsn,
            last_commit: details.last_commit,
            since: details.since.map(Timestamp::from_unix_micros),
            tables: tables.collect::<Option<_>>()?,
            skipped_gaps: details.skipped_gaps,
        })
    }
}

impl LogOrder for ResumePoint {
    fn covers(&self, other: &Self) -> bool {
        (self.lsn, self.skipped_gaps) >= (other.lsn, other.skipped_gaps)
    }

    fn time(&self) -> Option<Timestamp> {
        self.since
    }
}

impl fmt::Display for ResumePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lsn.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::stored_formats::{assert_preserved, read_sample};

    #[test]
    fn details_apply_only_to_their_own_lsn() {
        let lsn: LogPosition = "00000027:00000758:0005".parse().unwrap();
        let table = ReadTable {
            id: RelationId(7),
            name: Some(TableName {
                schema: "dbo".to_owned(),
                name: "Outbox, \"new\"".to_owned(),
            }),
            is_absent: true,
            start: lsn.previous(),
        };
        let point = ResumePoint {
            lsn,
            last_commit: Some(CommitTime(5)),
            since: Some(Timestamp(3)),
            tables: Arc::new([table]),
            skipped_gaps: 2,
        };

        let details = point.to_details();
        assert_eq!(ResumePoint::from_details(&details, lsn), Some(point));
        assert_eq!(ResumePoint::from_details(&details, lsn.next()), None);
    }

    #[test]
    fn details_of_format_5_open_whole() {
        let lsn: LogPosition = "00000027:00000758:0005".parse().unwrap();
        let details = read_sample("120707b8-sqlserver-position.json");

        let point = ResumePoint::from_details(&details, lsn).unwrap();

        assert_preserved(&details, &point.to_details());
    }
}
