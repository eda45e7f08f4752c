//! Counts the rows of an unfinished snapshot or backfill, at a bounded cost.

use std::time::Duration;

use tokio::time::timeout;

use crate::driver::status::UnsentRows;
use crate::relay::wal::{DueStart, Survey};
use crate::source::postgres::{Database, SnapshotMode, SourceError};
use crate::source::table::OutboxFacts;

const MAX_ROWS: u64 = 1_000_000;
const MAX_TIME: Duration = Duration::from_secs(5);

/// Returns `None` if no rows are due. If an instance `is_running`, only that knows how many are left.
pub(super) async fn count(
    database: &Database,
    survey: &Survey,
    is_running: bool,
) -> Option<UnsentRows> {
    let (config, stream) = (survey.config(), &survey.facts.stream);
    let unknown = Some(None.into());

    let mut outboxes = stream.tables.clone();
    let is_starting = survey.related.holding_slot.is_some() && stream.slot.is_none();
    let is_filtered = if is_starting || survey.situation.owes_snapshot() {
        let Ok(start) = DueStart::find(database, survey).await else {
            return unknown;
        };
        let snapshot = start?.snapshot.filter(|_| survey.awaited.is_none())?;
        !snapshot.conditions(config).is_empty()
    } else {
        let names = Vec::from_iter(survey.stored.gaps.backfilled_tables());
        outboxes.retain(|outbox| names.contains(&&outbox.table.name.to_string()));
        outboxes.first()?;
        config.source.snapshot == SnapshotMode::NoData
    };

    // With a condition, even a limited count could take a whole scan.
    let has_row_filter = |outbox: &OutboxFacts| {
        let mut publication = stream.publication.iter();
        publication.any(|publication| publication.row_filter(outbox).is_some())
    };
    if is_running || is_filtered || outboxes.iter().any(has_row_filter) {
        return unknown;
    }

    match timeout(MAX_TIME, count_rows(database, &outboxes)).await {
        Ok(Ok(count)) => Some(UnsentRows {
            count,
            is_lower_bound: count == MAX_ROWS,
        }),
        _ => unknown,
    }
}

async fn count_rows(database: &Database, outboxes: &[OutboxFacts]) -> Result<u64, SourceError> {
    // The server would otherwise keep waiting for a migration after the command has ended.
    database.limit_statements(MAX_TIME).await?;

    let mut count = 0;
    for outbox in database.outboxes_with_data(outboxes).await? {
        let limit = (MAX_ROWS - count).cast_signed();
        count += database
            .count_rows(&outbox.table, limit)
            .await?
            .unsigned_abs();
    }
    Ok(count)
}
