//! Decides whether the tables still have the rows of the whole period that is replayed.
//!
//! Rows are deleted oldest first, so a delivered row from before the period shows that the period's
//! own rows remain. Without such a row, the database must know that it has never deleted any.

use std::time::Duration;

use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use super::{Replay, SelectedRows, Selection, StoredEvents};
use crate::clock;
use crate::model::{Xid, format_millis, list_names};
use crate::relay::error::Failure;
use crate::source::poll::Keep;
use crate::source::postgres::written_before;
use crate::source::table::{Deletions, Table};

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
        let has_start = selection.since.is_some() || selection.since_xid.is_some();
        if !selection.ids.is_empty() || !has_start && selection.until.is_none() {
            return Ok(None);
        }

        let mut tables = Vec::from_iter(self.tables.iter().map(|rows| &rows.table));
        if has_start {
            let complete = self.find_tables_with_earlier_rows(config, selection);
            let complete = Box::pin(complete).await?;
            tables.retain(|table| !complete.iter().any(|other| other.name() == table.name()));
        }

        let deletions = self.reader.deletions(&tables).await?;
        Ok(describe(&tables, &deletions, config.retention()))
    }

    /// Returns the tables that have a delivered row from before the period.
    async fn find_tables_with_earlier_rows(
        &self,
        config: &StoredEvents<'_>,
        selection: &Selection,
    ) -> Result<Vec<Table>, Failure> {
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
                complete.push(rows.table);
            }
        }
        Ok(complete)
    }
}

/// Describes the tables that have no row from before the period, unless none has lost a row.
fn describe(
    tables: &[&Table],
    deletions: &[Deletions],
    retention: Option<(Duration, &str)>,
) -> Option<String> {
    let names_with = |wanted: Deletions| {
        let matching = tables
            .iter()
            .zip(deletions)
            .filter(|(_, it)| **it == wanted);
        let names = list_names(matching.map(|(table, _)| table.name()));
        (!names.is_empty()).then_some(names)
    };
    let limit = match retention {
        Some((_, option)) => format!(" within {option}"),
        None => String::new(),
    };
    let start =
        |names| format!("the period begins before the oldest row that remains in {names}{limit}");

    let deleted = names_with(Deletions::Some).map(|names| {
        format!(
            "{}. Rows have been deleted there, so events of the period may be missing",
            start(names)
        )
    });
    let unknown = names_with(Deletions::Unknown).map(|names| {
        format!(
            "{}. It is unknown whether rows have been deleted there, so events of the period may be missing",
            start(names)
        )
    });
    let reasons = Vec::from_iter(deleted.into_iter().chain(unknown));
    if reasons.is_empty() {
        return None;
    }

    Some(format!(
        "{}. Deleted rows cannot be sent again. To get their events, rewind the consumer if the broker still \
         has them; to replay only what is complete, choose a later --since",
        reasons.join("; ")
    ))
}
