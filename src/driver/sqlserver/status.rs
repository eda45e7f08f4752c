//! Status of SQL Server change tables.

use serde::Serialize;

use crate::config::SqlServerSettings;
use crate::driver::CommandError;
use crate::driver::status::{SourceBacklog, Summary, causes_of, describe_reader};
use crate::model::finding::Finding;
use crate::model::{Cause, OldestEvent, quantity};
use crate::relay::Failure;
use crate::relay::change_tables::ChangeTableStatus;
use crate::source::sqlserver::ChangeLog;

/// Status of a connector that reads change tables.
///
/// Scripts depend on the JSON form: keys may be added but never renamed. Unknown values are null.
#[derive(Debug, Serialize)]
struct ChangesStatus {
    change_tables: Vec<ChangeTable>,
    /// Whether an outboxd instance is reading the change tables.
    active: Option<bool>,
    /// All events up to this commit have been delivered.
    confirmed_lsn: Option<String>,
    /// The newest commit that SQL Server's capture job has seen.
    captured_lsn: Option<String>,
    captured_seconds_ago: Option<i64>,
    pending_events: Option<u64>,
    /// Whether `pending_events` is only a lower bound.
    pending_events_more: bool,
    /// Time between the oldest undelivered commit and the newest captured commit.
    lag_seconds: Option<u64>,
    /// Retention period of the CDC cleanup job.
    retention_seconds: Option<u64>,
    /// Problems found while inspecting the change tables.
    problems: Vec<String>,
    /// The causes of the problems that prevent delivery.
    #[serde(skip)]
    causes: Vec<Cause>,
    #[serde(skip)]
    oldest: OldestEvent,
}

#[derive(Debug, Serialize)]
struct ChangeTable {
    table: Option<String>,
    capture_instance: String,
    /// The earliest LSN available in the change table.
    start_lsn: String,
}

pub(super) async fn summarize(config: &SqlServerSettings) -> Result<Summary, CommandError> {
    let status = fetch_status(config).await.map_err(CommandError::failed)?;
    let verdict = (status.causes.is_empty(), status.causes.clone());
    let backlog = SourceBacklog {
        oldest: status.oldest,
        has_reader: status.active,
        is_in_snapshot: false,
    };
    Summary::new(&status, status.to_text(), verdict, backlog, None)
}

async fn fetch_status(config: &SqlServerSettings) -> Result<ChangesStatus, Failure> {
    let state = ChangeTableStatus::read(config).await?;
    let tables = state.instances.into_iter().map(|instance| ChangeTable {
        table: instance.table.map(|table| table.to_string()),
        capture_instance: instance.name,
        start_lsn: instance.start.to_string(),
    });
    Ok(ChangesStatus {
        change_tables: tables.collect(),
        active: state.is_read,
        confirmed_lsn: state.position.map(|item| item.to_string()),
        captured_lsn: state.captured.map(|item| item.position.to_string()),
        captured_seconds_ago: state.captured.map(|item| item.age),
        pending_events: state.pending,
        pending_events_more: state.pending >= Some(ChangeLog::MAX_COUNT),
        lag_seconds: state.lag,
        oldest: state.oldest,
        retention_seconds: state.retention,
        causes: causes_of(&state.problems),
        problems: state.problems.iter().map(Finding::to_string).collect(),
    })
}

impl ChangesStatus {
    fn to_text(&self) -> String {
        let tables = self.change_tables.iter().map(|item| {
            let table = item.table.as_deref().unwrap_or("unknown");
            format!(
                "change table    {} for {table}, starting at {}",
                item.capture_instance, item.start_lsn
            )
        });
        let mut lines: Vec<String> = tables.collect();
        lines.push(format!("read by         {}", describe_reader(self.active)));
        lines.push(match (&self.captured_lsn, self.captured_seconds_ago) {
            (Some(lsn), Some(age)) => {
                format!("captured        up to {lsn}, committed {age} s ago")
            }
            _ => "captured        nothing yet".to_owned(),
        });
        lines.push(match &self.confirmed_lsn {
            Some(lsn) => format!("delivered       up to {lsn}"),
            None => "delivered       nothing yet".to_owned(),
        });
        let lower_bound_suffix = match self.pending_events_more {
            true => " or more",
            false => "",
        };
        let age_suffix = match self.oldest.delay() {
            Some(age) if self.pending_events != Some(0) => {
                format!(", oldest is {} s old", age.as_secs())
            }
            _ => String::new(),
        };
        lines.push(format!(
            "pending         {}{lower_bound_suffix}{age_suffix}",
            self.pending_events
                .map_or("unknown".to_owned(), |count| quantity(
                    count, "event", "events"
                ))
        ));
        if let Some(seconds) = self.retention_seconds {
            lines.push(format!("retention       {} h", seconds / 3600));
        }
        lines.extend(self.problems.iter().map(|problem| format!("\n{problem}")));
        lines.join("\n")
    }
}
