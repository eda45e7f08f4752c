//! Inspection of a connector that outboxd is about to take over from Debezium.

use serde_json::Value;

use super::inspect;
use crate::config::SqlServerSettings;
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, Fix};
use crate::relay::error::Failure;
use crate::relay::offsets::{self, OffsetLookup};
use crate::source::changes::SourcePosition;
use crate::source::sqlserver::{LogPosition, ResumePoint};

/// The state of Debezium and outboxd before a takeover.
pub(crate) struct ChangesAdoption {
    /// The database server.
    pub(crate) server: String,
    /// The canonical database name, as reported by the server.
    pub(crate) database: String,
    /// Debezium's stored offset.
    pub(crate) offset: OffsetLookup<ChangeOffset>,
    /// The position up to which outboxd has delivered events, if it has run before.
    pub(crate) stored: Option<LogPosition>,
    /// The findings that prevent outboxd from running.
    pub(crate) obstacles: Vec<Finding>,
    /// The maximum number of duplicates: the events of a transaction that Debezium has partly
    /// delivered. `None` if unknown.
    pub(crate) repeats: Option<u64>,
    /// The statements that make outboxd start where Debezium stopped; `None` if none are needed.
    pub(crate) taking_over: Option<String>,
}

/// A Debezium offset (`SqlServerOffsetContext`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeOffset {
    /// The commit that Debezium has reached.
    pub commit: LogPosition,
    /// The last delivered change of that transaction; `None` if the transaction is fully delivered.
    pub change: Option<LogPosition>,
    /// Whether a snapshot is in progress.
    pub in_snapshot: bool,
}

impl ChangeOffset {
    /// Returns the last commit that Debezium has fully delivered.
    pub fn delivered(&self) -> LogPosition {
        match self.change {
            None => self.commit,
            Some(_) => self.commit.previous(),
        }
    }

    fn parse(offset: &Value) -> Option<Self> {
        let (commit, change, in_snapshot) = LogPosition::parse_offset(offset)?;
        Some(Self {
            commit,
            change,
            in_snapshot,
        })
    }
}

impl ChangesAdoption {
    /// Inspects the change tables, the stored positions and Debezium's offset, without changing them.
    /// Also returns whether outboxd's position is in the offsets topic.
    pub(crate) async fn assess_with_store(
        config: &SqlServerSettings,
    ) -> Result<(Self, bool), Failure> {
        let (session, preflight) = inspect(config).await?;
        let database = session.log().canonical_name().await?;
        let matches_database = |partition: &Value| {
            // Older versions do not store the database name.
            let partition_database = partition.get("database").and_then(Value::as_str);
            partition_database.is_none_or(|name| name.eq_ignore_ascii_case(&database))
        };
        let offset = offsets::find(config, matches_database, ChangeOffset::parse).await;
        let stored = preflight.stored.as_ref();
        let stored = stored.map(SourcePosition::get::<ResumePoint>).transpose()?;
        let mut adoption = Self {
            server: session.log().server().to_owned(),
            offset,
            stored: stored.map(|point| point.lsn),
            obstacles: Vec::new(),
            repeats: None,
            taking_over: None,
            database,
        };
        let mut findings = preflight.findings;
        if let OffsetLookup::There(offset) = adoption.offset
            && (session.uses_topic()
                || adoption.stored < Some(offset.delivered())
                || adoption.stored == Some(offset.delivered()) && !session.has_position_rows())
        {
            // With the topic, the connector continues from the offset by itself.
            if !session.uses_topic() {
                let statements = session.takeover_statements(offset.delivered());
                // A gap after an older position of outboxd no longer matters.
                findings.retain(|finding| finding.cause != Some(Cause::ChangesExpired));
                let gap = session.describe_gap_after(offset.delivered()).await?;
                findings.extend(gap.map(|gap| gap_finding(&gap, &statements)));
                adoption.taking_over = Some(statements);
            }
            adoption.repeats = Some(match offset.change {
                Some(last) => session.count_changes(offset.commit, last).await?,
                None => 0,
            });
        }
        findings.retain(|finding| finding.severity == Severity::Error);
        adoption.obstacles = findings;
        Ok((adoption, session.uses_topic()))
    }
}

/// Reports a gap after Debezium's offset. It can be skipped only once that is outboxd's position.
fn gap_finding(gap: &str, statements: &str) -> Finding {
    let message = format!(
        "{gap} To take over nevertheless, stop Debezium, set the position as follows, and skip the gap: {}",
        statements.replace('\n', " ")
    );
    Finding::error(message, Fix::Sql(statements.to_owned())).with_cause(Cause::ChangesExpired)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The inputs are in the format that Debezium's own classes produce.
    #[test]
    fn offset_yields_last_fully_delivered_commit() {
        let commit_lsn = "00000027:00000758:0005";
        for (text, delivered, in_snapshot) in [
            (
                r#"{"event_serial_no":2,"commit_lsn":"00000027:00000758:0005","change_lsn":"00000027:00000758:0003"}"#,
                "00000027:00000758:0004",
                false,
            ),
            (
                r#"{"event_serial_no":0,"commit_lsn":"00000027:00000758:0005","change_lsn":"NULL"}"#,
                commit_lsn,
                false,
            ),
            (
                r#"{"event_serial_no":1,"commit_lsn":"00000027:00000758:0005","change_lsn":"NULL","snapshot":"INITIAL","snapshot_completed":false}"#,
                commit_lsn,
                true,
            ),
        ] {
            let offset = ChangeOffset::parse(&serde_json::from_str(text).unwrap()).unwrap();
            assert_eq!(offset.delivered().to_string(), delivered);
            assert_eq!(offset.in_snapshot, in_snapshot, "{text}");
        }
        let postgres_offset = serde_json::json!({"lsn": 5, "lsn_proc": 5});
        assert_eq!(ChangeOffset::parse(&postgres_offset), None);
    }
}
