//! The part of `outboxd status` that describes the change tables and their capture job.

use serde::Serialize;
use serde_json::json;

use super::change_tables::inspect;
use crate::config::SqlServerSettings;
use crate::driver::changes::LogReport;
use crate::driver::status::Field;
use crate::model::OldestEvent;
use crate::relay::Failure;
use crate::relay::changes::ChangeStatus;
use crate::source::advisory::Advisory;
use crate::source::sqlserver::{CaptureProgress, ChangeLog, ResumePoint};

/// Scripts depend on the JSON form: keys may be added but never renamed. A value that the server
/// refuses is null, and has a finding.
#[derive(Debug, Serialize)]
struct CaptureStatus {
    change_tables: Vec<ChangeTable>,
    /// All events up to this commit have been delivered.
    confirmed_lsn: Option<String>,
    /// The newest commit that SQL Server's capture job has seen.
    captured_lsn: Option<String>,
    captured_seconds_ago: Option<i64>,
    /// Time between the oldest undelivered commit and the newest captured commit.
    lag_seconds: Option<u64>,
    /// Retention period of the CDC cleanup job.
    retention_seconds: Option<u64>,
}

#[derive(Debug, Serialize)]
struct ChangeTable {
    table: Option<String>,
    capture_instance: String,
    /// The earliest LSN available in the change table.
    start_lsn: String,
}

pub(super) async fn read(config: &SqlServerSettings) -> Result<LogReport, Failure> {
    let (mut session, mut preflight) = inspect(config).await?;
    let log = session.log();
    let captured = if preflight.is_disabled {
        None
    } else {
        log.capture_progress().await?
    };

    let findings = &mut preflight.findings;
    let lag = match (&preflight.start, captured) {
        (Some(start), Some(_)) => log.lag(start.get::<ResumePoint>()?.lsn).await,
        _ => Ok(0),
    };
    let lag_seconds = lag.or_unknown("the connector's lag", findings)?;
    let retention = log.retention().await;
    let retention = retention.or_unknown("the retention of the change tables", findings)?;

    let has_start = preflight.start.is_some();
    let mut state = ChangeStatus::of_session(&mut session, preflight).await?;
    if !has_start {
        state.pending = Some(0);
    }
    if captured.is_some_and(CaptureProgress::is_stale) {
        state.oldest = state.oldest.max(OldestEvent::Unknown);
    }

    let tables = session.instances().iter().map(|instance| ChangeTable {
        table: instance.table.as_ref().map(ToString::to_string),
        capture_instance: instance.name.clone(),
        start_lsn: instance.start.to_string(),
    });
    let capture = CaptureStatus {
        change_tables: tables.collect(),
        confirmed_lsn: state.position.as_ref().map(ToString::to_string),
        captured_lsn: captured.map(|progress| progress.position.to_string()),
        captured_seconds_ago: captured.map(|progress| progress.age),
        lag_seconds,
        retention_seconds: retention.flatten(),
    };

    let mut report = LogReport::new(state, ChangeLog::MAX_COUNT, json!(capture));
    report.fields = capture.to_fields(&report);
    Ok(report)
}

impl CaptureStatus {
    fn to_fields(&self, report: &LogReport) -> Vec<Field> {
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
        let mut pending = report.pending.to_field();
        if let Some(age) = report.state.oldest.delay()
            && report.state.pending != Some(0)
        {
            pending.value += &format!(", oldest is {} s old", age.as_secs());
        }

        let mut fields = Vec::from_iter(tables);
        fields.extend([
            report.reader_field(),
            Field::new("captured", captured),
            report.delivered_field(),
            pending,
        ]);
        if let Some(seconds) = self.retention_seconds {
            fields.push(Field::new("retention", format!("{} h", seconds / 3600)));
        }
        fields
    }
}
