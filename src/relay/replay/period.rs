//! Decides whether the tables still have the rows of the whole period that is replayed.
//!
//! Rows are deleted oldest first, so a delivered row from before the period shows that the period's
//! own rows remain. Without such a row, the database must know that it has never deleted any.

use std::time::Duration;

use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use super::{Replay, SelectedRows, Selection, StoredEvents};
use crate::clock;
use crate::model::{TableName, Xid, format_millis};
use crate::relay::error::Failure;
use crate::source::poll::Keep;
use crate::source::postgres::written_before;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

impl StoredEvents<'_> {
    /// Returns the age at which outboxd itself deletes delivered rows, and the option that sets it.
    fn retention(&self) -> Option<(Duration, &'static str)> {
        const KEEP_OPTION: &str = "outboxd.poll.keep.days";
        match self {
            Self::Wal(config) => Some((config.capture.cleanup_after?, "outboxd.cleanup.after")),
            Self::Changes(_) => None,
            Self::Polled(config) => match config.polling.queue.keep {
                Keep::Forever => None,
                Keep::Days(days) => Some((DAY * days, KEEP_OPTION)),
                Keep::NotAtAll => Some((Duration::ZERO, KEEP_OPTION)),
            },
        }
    }
}

impl Replay {
    /// Returns why events of the selected period may be missing, and what to do. Returns `None` if the
    /// rows are complete, or the selection has no period.
    ///
    /// # Errors
    /// Fails if the database cannot be read.
    pub(crate) async fn find_shortfall(
        &self,
        config: &StoredEvents<'_>,
        selection: &Selection,
    ) -> Result<Option<String>, Failure> {
        // Without a start, the period is that of the remaining rows, unless outboxd itself deletes them.
        let has_start = selection.since.is_some() || selection.since_xid.is_some();
        let has_period = has_start || selection.until.is_some() && config.retention().is_some();
        if !has_period || !selection.ids.is_empty() {
            return Ok(None);
        }

        let complete = if has_start {
            Box::pin(self.find_tables_with_earlier_rows(config, selection)).await?
        } else {
            Vec::new()
        };
        for SelectedRows { table, .. } in &self.tables {
            if !complete.contains(table.name()) && !self.reader.has_kept_every_row(table).await? {
                return Ok(Some(describe_shortfall(config, table.name())));
            }
        }
        Ok(None)
    }

    /// Returns the tables that have a delivered row from before the period.
    async fn find_tables_with_earlier_rows(
        &self,
        config: &StoredEvents<'_>,
        selection: &Selection,
    ) -> Result<Vec<TableName>, Failure> {
        // Cleanup keeps some rows for ever, such as those that it could not match with a record. A row
        // that is past the retention therefore says nothing about the rows after it.
        let has_timestamps = |rows: &SelectedRows| rows.created_since(0).is_some();
        let retention = config
            .retention()
            .filter(|_| self.tables.iter().all(has_timestamps));
        let kept_since = retention.and_then(|(age, _)| {
            let millis = clock::unix_time().saturating_sub(age).as_millis();
            format_millis(i64::try_from(millis).ok()?)
        });
        let earlier = Selection {
            since: kept_since,
            until: selection.since.clone(),
            time_column: selection.time_column.clone(),
            ..Selection::default()
        };
        let first_xid = selection.since_xid.filter(|_| selection.since.is_none());

        // The reader's transaction may have taken a pool's only connection.
        self.reader.release_locks().await?;
        // The warnings about the tables have been logged already.
        let open = Self::open(config, &earlier).with_subscriber(NoSubscriber::new());
        let Self { reader, tables, .. } = open.await?;

        let mut complete = Vec::new();
        for mut rows in tables {
            let conditions = &mut rows.selection.conditions;
            conditions.extend(rows.delivered_condition);
            conditions.extend(first_xid.map(Xid).map(written_before));
            if reader.has_rows(&rows.table, &rows.selection).await? {
                complete.push(rows.table.name().clone());
            }
        }
        Ok(complete)
    }
}

fn describe_shortfall(config: &StoredEvents<'_>, table: &TableName) -> String {
    let limit = match config.retention() {
        Some((_, option)) => format!(" within {option}"),
        None => String::new(),
    };
    format!(
        "the period begins before the oldest row that remains in {table}{limit}, so events of the period may be \
         missing. Deleted rows cannot be sent again; to get their events, rewind the consumer if the broker still \
         has them. If no row has been deleted, nothing is missing. To ask only for the rows that remain, use --all \
         or a later --since"
    )
}
