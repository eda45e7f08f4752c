//! Status of SQL Server change tables.

use serde::Serialize;

use crate::config::SqlServerSettings;
use crate::driver::CommandError;
use crate::driver::status::{
    Details, Field, Remark, SourceBacklog, Summary, causes_of, describe_reader,
};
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
    problems: Vec<Remark>,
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
        unsent_rows: None,
    };
    Summary::new(&status, status.to_details(), verdict, backlog, None)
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
        problems: state.problems.iter().map(Remark::from).collect(),
    })
}

impl ChangesStatus {
    fn to_details(&self) -> Details {
        let tables = self.change_tables.iter().map(|item| {
            let table = item.table.as_deref().unwrap_or("unknown");
            let (instance, start) = (&item.capture_instance, &item.start_lsn);
            let value = format!("{instance} for {table}, starting at {start}");
            Field::new("change table", value)
        });
        let captured = match (&self.captured_lsn, self.captured_seconds_ago) {
            (Some(lsn), Some(age)) => format!("up to {lsn}, committed {age} s ago"),
            _ => "nothing yet".to_owned(),
        };
        let delivered = match &self.confirmed_lsn {
            Some(lsn) => format!("up to {lsn}"),
            None => "nothing yet".to_owned(),
        };

        let mut fields = Vec::from_iter(tables);
        fields.extend([
            Field::new("read by", describe_reader(self.active)),
            Field::new("captured", captured),
            Field::new("delivered", delivered),
            Field::new("pending", self.format_pending()),
        ]);
        if let Some(seconds) = self.retention_seconds {
            fields.push(Field::new("retention", format!("{} h", seconds / 3600)));
        }
        Details {
            fields,
            remarks: self.problems.clone(),
            ..Details::default()
        }
    }

    fn format_pending(&self) -> String {
        let mut text = match self.pending_events {
            Some(count) => quantity(count, "event", "events"),
            None => "unknown".to_owned(),
        };
        if self.pending_events_more {
            text += " or more";
        }
        if let Some(age) = self.oldest.delay()
            && self.pending_events != Some(0)
        {
            text += &format!(", oldest is {} s old", age.as_secs());
        }
        text
    }
}
