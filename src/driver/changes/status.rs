//! The status that any change log can report.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::json;

use super::{ChangeDatabase, LogDetails};
use crate::config::Settings;
use crate::driver::CommandError;
use crate::driver::status::{
    Details, Field, Remark, SourceBacklog, Summary, causes_of, describe_reader,
};
use crate::model::finding::{Finding, Severity};
use crate::model::quantity;
use crate::relay::GapList;
use crate::relay::changes::{ChangeStatus, count_unsent_rows};

/// Scripts depend on the JSON form: keys may be added but never renamed. Unknown values are null.
#[derive(Serialize)]
struct LogStatus {
    /// Whether an outboxd instance is reading the log.
    active: Option<bool>,
    /// All events up to this position have been delivered.
    confirmed_position: Option<String>,
    pending_events: Option<u64>,
    /// Whether `pending_events` is only a lower bound.
    pending_events_more: bool,
    /// Whether the rows in the tables are still to be sent.
    snapshot_pending: bool,
    problems: Vec<String>,
    #[serde(flatten)]
    details: BTreeMap<&'static str, serde_json::Value>,
}

pub(super) async fn summarize(config: &dyn ChangeDatabase) -> Result<Summary, CommandError> {
    let state = ChangeStatus::read(config).await?;
    to_summary(&state, config.log_details(state.position.as_ref()).await)
}

/// Counts the rows of an unfinished snapshot or backfill. If an instance is sending them, only that
/// knows how many are left.
pub(super) async fn count_rows(summary: &mut Summary, gaps: &GapList, config: &dyn ChangeDatabase) {
    let backlog = &mut summary.backlog;
    let backfills = Vec::from_iter(gaps.open.iter().filter(|gap| gap.awaits_backfill()));
    let backfills = match backlog.unsent_rows {
        // The snapshot has their rows too.
        Some(_) => None,
        None if backfills.is_empty() => return,
        None => Some(backfills.as_slice()),
    };

    let count = match backlog.has_reader {
        Some(true) => None,
        _ => count_unsent_rows(config, backfills).await,
    };
    backlog.unsent_rows = Some(count.into());
}

/// Adds the stored gaps to a status, under the same keys as for the WAL.
pub(super) fn add_gaps(summary: &mut Summary, gaps: &GapList, settings: &Settings) {
    let open = gaps.views(settings);
    let unverified = gaps.unverified_view(settings);
    summary.is_healthy &= open.is_empty();
    summary.causes.extend(gaps.causes(settings));
    let remarks = open.iter().chain(&unverified).map(Remark::from);
    summary.details.remarks.extend(remarks);

    if let Some(fields) = summary.json.as_object_mut() {
        fields.insert("gaps".to_owned(), json!(open));
        fields.insert("unverified".to_owned(), json!(unverified));
        fields.insert("gaps_stored".to_owned(), json!(gaps.is_stored));
    }
}

fn to_summary(state: &ChangeStatus, log: LogDetails) -> Result<Summary, CommandError> {
    let status = LogStatus {
        active: state.is_claimed,
        confirmed_position: state.position.as_ref().map(ToString::to_string),
        pending_events: state.pending,
        pending_events_more: state.pending.is_some() && state.pending == log.max_count,
        snapshot_pending: state.is_snapshot_due,
        problems: state.problems.iter().map(Finding::to_string).collect(),
        details: log.json.into_iter().collect(),
    };
    let reader = describe_reader(status.active);
    let delivered = match &status.confirmed_position {
        Some(_) if status.snapshot_pending => "an unfinished snapshot".to_owned(),
        Some(position) => format!("up to {position}"),
        None => "nothing yet".to_owned(),
    };
    let pending = match status.pending_events {
        Some(count) if status.pending_events_more => format!("{count} events or more"),
        Some(count) => quantity(count, "event", "events"),
        None => "unknown".to_owned(),
    };
    let mut fields = vec![
        Field::new("read by", reader),
        Field::new("delivered", delivered),
        Field::new("pending", pending),
    ];
    fields.extend(log.fields);
    if status.snapshot_pending {
        let snapshot = "pending: all rows in the outbox tables will be sent";
        fields.push(Field::new("snapshot", snapshot));
    }
    let details = Details {
        fields,
        remarks: state.problems.iter().map(Remark::from).collect(),
        ..Details::default()
    };

    let is_healthy = state.problems.iter().all(|it| it.severity < Severity::Wait);
    let backlog = SourceBacklog {
        oldest: state.oldest,
        has_reader: state.is_claimed,
        is_in_snapshot: state.is_claimed == Some(true) && state.is_snapshot_due,
        unsent_rows: (state.is_snapshot_due && state.position.is_some()).then(|| None.into()),
    };
    Summary::new(
        &status,
        details,
        (is_healthy, causes_of(&state.problems)),
        backlog,
        None,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{OldestEvent, advice};

    #[test]
    fn unknown_count_is_not_zero_and_errors_are_unhealthy() {
        let state = ChangeStatus {
            position: None,
            pending: None,
            oldest: OldestEvent::Unknown,
            is_snapshot_due: false,
            is_claimed: Some(false),
            problems: vec![Finding::error(
                "Changes were removed.",
                advice("replay them"),
            )],
        };
        let summary = to_summary(&state, LogDetails::default()).unwrap();
        assert!(!summary.is_healthy);
        assert!(
            summary
                .details
                .to_string()
                .contains("pending         unknown")
        );
        assert_eq!(
            summary.json.get("pending_events"),
            Some(&serde_json::Value::Null)
        );
    }
}
