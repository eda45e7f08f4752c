//! Decides whether the server's statistics include the deletions that have been committed.
//!
//! A session reports its counts only between transactions, and at most once a second. A long
//! transaction can therefore hide what the same session committed just before it.

use std::time::Duration;

use tokio::time::sleep;

use crate::model::{Operations, RelationId, scale_interval};
use crate::source::postgres::{Database, SourceError};

/// The time that an idle session takes to report its statistics (`PGSTAT_IDLE_INTERVAL`).
pub(super) const STATISTICS_DELAY: Duration = Duration::from_secs(11);

/// How often, and how many times, an open transaction is looked for again.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAX_POLLS: u32 = 10;

/// Returns a reason if this server's statistics can never show that no event lacks its row.
pub(super) async fn find_blind_spot(
    database: &Database,
    wanted: Operations,
) -> Result<Option<String>, SourceError> {
    let settings = database.statistics_settings().await?;
    if !settings.counts_rows {
        let reason = "track_counts is off, so nothing shows whether rows have been deleted";
        return Ok(Some(reason.to_owned()));
    }

    let unseen = wanted.describe_others();
    let unseen = unseen.filter(|_| !settings.includes_idle_sessions);
    Ok(unseen.map(|operations| {
        format!(
            "the period may contain {operations}, which PostgreSQL 14 does not count while their session is idle"
        )
    }))
}

/// Waits briefly for the open transactions that may hide deletions from these tables. Returns a
/// reason if one of them does not end.
pub(super) async fn find_delay(
    database: &Database,
    tables: &[RelationId],
    wants_updates: bool,
) -> Result<Option<String>, SourceError> {
    let mut open = database
        .transactions_of_deleters(tables, wants_updates)
        .await?;
    for _ in 0..MAX_POLLS {
        if open.is_empty() {
            break;
        }
        sleep(scale_interval(POLL_INTERVAL)).await;
        let current = database
            .transactions_of_deleters(tables, wants_updates)
            .await?;
        open.retain(|transaction| current.contains(transaction));
    }

    let action = if wants_updates {
        "updated or deleted"
    } else {
        "deleted"
    };
    Ok(open.first().map(|(process, _)| {
        format!(
            "server process {process} may have {action} rows, which the statistics show only after its \
             open transaction ends"
        )
    }))
}
