//! The status that any change log can report.

use serde::Serialize;

use crate::driver::CommandError;
use crate::driver::status::{Summary, causes_of};
use crate::model::{Finding, Severity, quantity};
use crate::relay::changes::{ChangeConfig, ChangeStatus};

/// Scripts depend on the JSON form: keys may be added but never renamed. Unknown values are null.
#[derive(Serialize)]
struct LogStatus {
    /// Whether an outboxd instance is reading the log.
    active: bool,
    /// All events up to this position have been delivered.
    confirmed_position: Option<String>,
    pending_events: Option<u64>,
    problems: Vec<String>,
}

pub(super) async fn summarize(config: &dyn ChangeConfig) -> Result<Summary, CommandError> {
    to_summary(&ChangeStatus::read(config).await?)
}

fn to_summary(state: &ChangeStatus) -> Result<Summary, CommandError> {
    let status = LogStatus {
        active: state.is_claimed,
        confirmed_position: state.position.as_ref().map(ToString::to_string),
        pending_events: state.pending,
        problems: state.problems.iter().map(Finding::to_string).collect(),
    };
    let reader = if status.active {
        "an outboxd instance"
    } else {
        "none"
    };
    let delivered = match &status.confirmed_position {
        Some(position) => format!("up to {position}"),
        None => "nothing yet".to_owned(),
    };
    let pending = match status.pending_events {
        Some(count) => quantity(count, "event", "events"),
        None => "unknown".to_owned(),
    };
    let mut lines = vec![
        format!("read by         {reader}"),
        format!("delivered       {delivered}"),
        format!("pending         {pending}"),
    ];
    lines.extend(status.problems.iter().map(|problem| format!("\n{problem}")));
    let is_healthy = state.problems.iter().all(|it| it.severity < Severity::Wait);
    Summary::new(
        &status,
        lines.join("\n"),
        (is_healthy, causes_of(&state.problems)),
        None,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::advice;

    #[test]
    fn unknown_count_is_not_zero_and_errors_are_unhealthy() {
        let summary = to_summary(&ChangeStatus {
            position: None,
            pending: None,
            is_claimed: false,
            problems: vec![Finding::error(
                "Changes were removed.",
                advice("replay them"),
            )],
        });
        let summary = summary.unwrap();
        assert!(!summary.is_healthy);
        assert!(summary.text.contains("pending         unknown"));
        assert_eq!(
            summary.json.get("pending_events"),
            Some(&serde_json::Value::Null)
        );
    }
}
