//! The status of any change log, from the facts that its database reports.

use serde::Serialize;
use serde_json::{Value, json};

use super::ChangeDatabase;
use crate::driver::status::{
    Details, Field, GapStatus, Remark, SourceBacklog, Summary, UnsentRows, causes_of,
};
use crate::relay::changes::{ChangeStatus, count_unsent_rows};
use crate::relay::{Failure, GapList, StoredGaps};

/// Scripts depend on the JSON form: keys may be added but never renamed. Unknown values are null.
#[derive(Serialize)]
struct LogStatus {
    /// Whether an outboxd instance is reading the log.
    active: Option<bool>,
    /// All events up to this position have been delivered.
    confirmed_position: Option<String>,
    /// Whether the rows in the tables are still to be sent.
    snapshot_pending: bool,
    problems: Vec<Remark>,
    #[serde(flatten)]
    log: Value,
    /// `None` if the store cannot be read.
    #[serde(flatten)]
    gaps: Option<GapStatus>,
}

pub(super) async fn summarize(config: &dyn ChangeDatabase) -> Result<Summary, Failure> {
    let report = config.read_status().await?;
    let state = &report.state;
    let mut causes = causes_of(&state.problems);
    let mut is_healthy = causes.is_empty();
    let mut unsent_rows = (state.is_snapshot_due && state.position.is_some()).then(|| None.into());

    let gaps = match StoredGaps::Changes(config).list().await {
        Ok(list) => {
            let gaps = GapStatus::new(&list, config.settings());
            is_healthy &= gaps.open.is_empty();
            causes.extend(list.causes(config.settings()));
            unsent_rows = count_rows(config, state, &list).await;
            Some(gaps)
        }
        // The status has the reason, such as a missing position table.
        Err(_) if !is_healthy => None,
        Err(error) => return Err(error),
    };

    let status = LogStatus {
        active: state.is_claimed,
        confirmed_position: state.position.as_ref().map(ToString::to_string),
        snapshot_pending: state.is_snapshot_due,
        problems: state.problems.iter().map(Remark::from).collect(),
        log: report.json,
        gaps,
    };
    Ok(Summary {
        details: status.to_details(report.fields),
        json: json!(status),
        pending: report.pending,
        causes,
        blockers: Vec::new(),
        backlog: SourceBacklog {
            oldest: state.oldest,
            has_reader: state.is_claimed,
            is_in_snapshot: state.is_claimed == Some(true) && state.is_snapshot_due,
            unsent_rows,
        },
        is_healthy,
        upgrade: None,
    })
}

/// Counts the rows of an unfinished snapshot or backfill. Returns `None` if there is neither.
async fn count_rows(
    config: &dyn ChangeDatabase,
    state: &ChangeStatus,
    gaps: &GapList,
) -> Option<UnsentRows> {
    let backfills = Vec::from_iter(gaps.open.iter().filter(|gap| gap.awaits_backfill()));
    let backfills = if state.is_snapshot_due && state.position.is_some() {
        // The snapshot has their rows too.
        None
    } else if backfills.is_empty() {
        return None;
    } else {
        Some(backfills.as_slice())
    };

    // If an instance is sending the rows, only that knows how many are left.
    if state.is_claimed == Some(true) {
        return Some(None.into());
    }
    Some(count_unsent_rows(config, backfills).await.into())
}

impl LogStatus {
    fn to_details(&self, mut fields: Vec<Field>) -> Details {
        if self.snapshot_pending {
            let snapshot = "pending: all rows in the outbox tables will be sent";
            fields.push(Field::new("snapshot", snapshot));
        }

        let mut remarks = self.problems.clone();
        remarks.extend(self.gaps.iter().flat_map(GapStatus::remarks));
        Details {
            fields,
            remarks,
            ..Details::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::changes::LogReport;
    use crate::model::OldestEvent;

    #[test]
    fn unknown_count_is_not_zero_and_the_limit_is_a_lower_bound() {
        for (pending, text) in [
            (None, "unknown"),
            (Some(9), "9 events"),
            (Some(10), "10 events or more"),
        ] {
            let state = ChangeStatus {
                position: None,
                pending,
                oldest: OldestEvent::Unknown,
                is_snapshot_due: false,
                is_claimed: Some(false),
                problems: Vec::new(),
            };
            let report = LogReport::new(state, 10, json!({}));

            assert_eq!(report.pending.to_string(), text);
            assert_eq!(json!(report.pending)["pending_events"], json!(pending));
        }
    }

    #[test]
    fn keys_of_the_database_and_the_gaps_are_at_the_top_level() {
        let status = LogStatus {
            active: None,
            confirmed_position: None,
            snapshot_pending: false,
            problems: Vec::new(),
            log: json!({"retention_seconds": 60}),
            gaps: Some(GapStatus {
                open: Vec::new(),
                unverified: None,
                is_stored: true,
            }),
        };

        let expected = json!({
            "active": null,
            "confirmed_position": null,
            "snapshot_pending": false,
            "problems": [],
            "retention_seconds": 60,
            "gaps": [],
            "unverified": null,
            "gaps_stored": true,
        });
        assert_eq!(json!(status), expected);
    }
}
