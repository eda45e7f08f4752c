//! Takeover from a Debezium connector that reads SQL Server change tables.

use serde_json::{Value, json};

use super::change_tables::inspect;
use crate::config::{FirstChange, SqlServerSettings};
use crate::driver::changes::{LogTakeover, OffsetReturn};
use crate::driver::takeover::{common_blockers, describe_duplicates, describe_offset};
use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, Fix};
use crate::relay::{Failure, OffsetLookup, find_offset};
use crate::source::sqlserver::{ChangeTableSession, LogPosition, ResumePoint};

/// A Debezium offset (`SqlServerOffsetContext`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ChangeOffset {
    /// The commit that Debezium has reached.
    commit: LogPosition,
    /// The last delivered change of that transaction; `None` if the transaction is fully delivered.
    change: Option<LogPosition>,
    /// Whether a snapshot is in progress.
    in_snapshot: bool,
}

impl ChangeOffset {
    /// Returns the last commit that Debezium has fully delivered.
    fn delivered(&self) -> LogPosition {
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

/// What it takes to continue from Debezium's offset.
#[derive(Default)]
struct Continuation {
    /// The maximum number of duplicates: the events of a transaction that Debezium has partly
    /// delivered. `None` if unknown.
    repeats: Option<u64>,
    /// The statements that make outboxd start where Debezium stopped; `None` if none are needed.
    statements: Option<String>,
}

/// Inspects the change tables, the stored position and Debezium's offset, without changing them.
pub(super) async fn adopt(config: &SqlServerSettings) -> Result<LogTakeover, Failure> {
    let (session, preflight) = inspect(config).await?;
    let database = session.log().canonical_name().await?;
    let matches_database = |partition: &Value| {
        // Older versions do not store the database name.
        let partition_database = partition.get("database").and_then(Value::as_str);
        partition_database.is_none_or(|name| name.eq_ignore_ascii_case(&database))
    };
    let offset = find_offset(config, matches_database, ChangeOffset::parse).await;
    let stored = match &preflight.stored {
        Some(position) => Some(position.get::<ResumePoint>()?.lsn),
        None => None,
    };

    let mut findings = preflight.findings;
    let continuation = match offset {
        OffsetLookup::There(offset) => {
            plan_continuation(&session, offset, stored, &mut findings).await?
        }
        _ => Continuation::default(),
    };
    findings.retain(|finding| finding.severity == Severity::Error);

    let mut blockers = common_blockers(&offset, |offset| offset.in_snapshot, &findings);
    let is_offset_unknown = !matches!(offset, OffsetLookup::There(_)) && stored.is_none();
    if is_offset_unknown && config.capture.first == FirstChange::Next {
        blockers.push(
            "Debezium's offset is unknown. With the current snapshot.mode, outboxd starts at the next change, so \
             events that Debezium has not delivered would be lost. Set snapshot.mode=initial to start at the \
             oldest available change."
                .to_owned(),
        );
    }

    let uses_topic = session.uses_topic();
    let store = if uses_topic {
        "the offsets topic".to_owned()
    } else {
        config.capture.kept_in.to_string()
    };
    let position = match stored {
        None => format!("none in {store}"),
        Some(stored) => format!("{stored}, in {store}"),
    };
    let duplicates = match (&continuation.statements, stored) {
        (None, Some(_)) if !uses_topic => {
            "none: outboxd has already advanced past Debezium's offset".to_owned()
        }
        (None, None) => {
            "all events in the change tables will be sent again, with the same ids".to_owned()
        }
        _ => describe_duplicates(continuation.repeats),
    };
    let offset_return = match stored {
        _ if uses_topic => OffsetReturn::Shared,
        None => OffsetReturn::NoPosition,
        Some(stored) => OffsetReturn::Copy {
            position: stored.to_string(),
            partition: json!({"server": config.topic_prefix, "database": database}),
            offset: stored.to_offset(),
        },
    };
    Ok(LogTakeover {
        location: format!("database {database} at {}", session.log().server()),
        offset: describe_offset(config, &offset, |offset| offset.commit.to_string()),
        position,
        duplicates,
        blockers,
        warning: "Never run both at the same time: every event would be delivered twice.",
        preparation: continuation.statements.map(|statements| {
            let statements = statements.replace('\n', "\n    ");
            format!("Set outboxd's position to Debezium's offset:\n\n    {statements}\n")
        }),
        offset_return,
        before_resuming: None,
        restart_risk: None,
    })
}

/// Compares the offset with outboxd's position. If it is to replace that, it also replaces the finding about a gap.
async fn plan_continuation(
    session: &ChangeTableSession,
    offset: ChangeOffset,
    stored: Option<LogPosition>,
    findings: &mut Vec<Finding>,
) -> Result<Continuation, Failure> {
    let mut continuation = Continuation::default();
    let delivered = offset.delivered();

    // With the topic, the connector continues from the offset by itself.
    if !session.uses_topic() {
        if stored > Some(delivered) || stored == Some(delivered) && session.has_position_rows() {
            return Ok(continuation);
        }

        let statements = session.takeover_statements(delivered);
        // A gap after an older position of outboxd no longer matters.
        findings.retain(|finding| finding.cause != Some(Cause::ChangesExpired));
        let gap = session.describe_gap_after(delivered).await?;
        findings.extend(gap.map(|gap| gap_finding(&gap, &statements)));
        continuation.statements = Some(statements);
    }

    continuation.repeats = Some(match offset.change {
        Some(last) => session.count_changes(offset.commit, last).await?,
        None => 0,
    });
    Ok(continuation)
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
