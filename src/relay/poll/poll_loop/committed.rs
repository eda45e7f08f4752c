//! The part of the polling loop that skips the rows which exactly-once delivery has committed.
//!
//! A row stays pending if an instance fails between the commit in Kafka and the mark. The *journal*,
//! which is committed with the records, lists such rows, so that they are only marked (rule R4).

use super::PollLoop;
use crate::config::PoisonPolicy;
use crate::model::{TopicName, UnsentReason, quantity};
use crate::relay::delivery::exactly_once::{RowHistory, RowJournal};
use crate::relay::error::Failure;
use crate::relay::poll::table::PolledTable;
use crate::source::poll::{PolledRow, RowHasher};

/// The search for committed rows in one batch.
pub(super) struct CommittedRows {
    hasher: RowHasher,
    /// The row versions that migrations have written, once a row has needed them.
    migrations: Option<Vec<u32>>,
    count: usize,
}

impl CommittedRows {
    pub(super) fn new(table: &PolledTable) -> Self {
        Self {
            hasher: RowHasher::new(&table.mapping),
            migrations: None,
            count: 0,
        }
    }
}

impl PollLoop<'_, '_> {
    /// Moves the journal to this row. Returns whether it only needs its mark, because its event is in
    /// the topic to which it would be sent now, or in the dead-letter topic.
    pub(super) async fn skip_if_committed(
        &mut self,
        batch: &mut CommittedRows,
        table: &PolledTable,
        row: &PolledRow,
        key: Option<&str>,
    ) -> Result<bool, Failure> {
        if let Some(key) = key.filter(|_| table.blocked.blocks_keys()) {
            self.unmarked.remember_key(table.id(), row.id(), key);
        }

        let digest = batch.hasher.digest(row)?;
        let journal = self.delivery.journal::<RowJournal>();
        let history = journal.map(|journal| journal.on_row(table.id(), &row.handle, digest));
        let is_committed = match history {
            None | Some(RowHistory::Unlisted) => false,
            Some(RowHistory::Committed) => true,
            Some(RowHistory::Rewritten) => Box::pin(self.is_migrated(batch, table, row)).await?,
        };
        if !is_committed {
            return Ok(false);
        }

        // The settings may have changed since the commit, so that the event now has another topic.
        let topic = self.topic_of(table, row)?;
        let dead_letter_topic = match self.poison {
            PoisonPolicy::DeadLetter(topic) => Some(topic),
            PoisonPolicy::Stop => None,
        };
        let topics = topic.as_deref().into_iter().chain(dead_letter_topic);
        let journal = self.delivery.journal::<RowJournal>();
        let is_skipped =
            journal.is_some_and(|journal| journal.skip_if_sent_to(topics.map(TopicName::as_str)));

        if is_skipped {
            batch.count += 1;
            self.status.record_unsent(UnsentReason::RowDigest, 1);
            self.unmarked
                .on_skipped(table.id(), table.sent_row(row, key));
        }
        Ok(is_skipped)
    }

    /// Returns whether a migration has written this version, as opposed to a plain update.
    async fn is_migrated(
        &mut self,
        batch: &mut CommittedRows,
        table: &PolledTable,
        row: &PolledRow,
    ) -> Result<bool, Failure> {
        if batch.migrations.is_none() {
            let query = self.session.migration_versions(&table.mapping);
            let query = self.health.watch_stall(self.session.stall_timeout(), query);
            batch.migrations = Some(self.delivery.commit_during(query).await??);
        }

        let mut versions = batch.migrations.iter().flatten();
        Ok(versions.any(|version| *version == row.handle.short_version()))
    }

    /// Logs the skipped rows of a batch, or tells the journal that it had none.
    pub(super) fn on_batch_sent(&mut self, batch: &CommittedRows, table: &PolledTable) {
        if batch.count > 0 {
            tracing::info!(
                "Marking {} of {} without sending, because the position in Kafka shows that their events \
                 are committed.",
                quantity(batch.count, "row", "rows"),
                table.mapping.name()
            );
        } else if let Some(journal) = self.delivery.journal::<RowJournal>() {
            journal.on_read_without_skip(table.id());
        }
    }
}
