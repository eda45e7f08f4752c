//! The released detection of a moved slot, which `relay::gaps` has replaced.

use tokio::time::sleep;

use super::config::Config;
use super::finding::Finding;
use crate::model::{advice, finding};
use crate::relay::wal::findings::younger_slot_warning;
use crate::source::postgres::{
    Database, RecordedPosition, STATS_DELAY, SourceError, SourceOptions, StreamFacts,
};

/// The inferred history of a slot since outboxd last read it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlotHistory {
    /// There is no sign that the slot was moved or recreated.
    Unbroken,
    /// The slot was left at this position and has not been read since.
    LeftAt(RecordedPosition),
    /// The slot appears to be newer than its marker and has never been read.
    Younger,
}

impl Database {
    /// Checks whether the slot has been moved or recreated since outboxd last read it.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn slot_history(
        &self,
        options: &SourceOptions,
        stream: &StreamFacts,
    ) -> Result<SlotHistory, SourceError> {
        // A role that cannot alter the publication cannot have kept the record up to date.
        let record = stream
            .publication
            .as_ref()
            .filter(|publication| publication.marks(&options.slot) && publication.may_alter)
            .and_then(|publication| publication.slot_record(&options.slot));
        let Some(record) = record else {
            let is_marked = stream.publication.iter().any(|it| it.marks(&options.slot));
            if is_marked && self.is_slot_younger(options).await? {
                return Ok(SlotHistory::Younger);
            }
            return Ok(SlotHistory::Unbroken);
        };

        let mut left_at = record.left_at(&self.observe(options, &[]).await?.reads);
        let position = stream
            .slot
            .as_ref()
            .and_then(|slot| slot.confirmed_flush_lsn);
        if left_at.is_some() && position > Some(record.confirmed) {
            // The statistics may not yet reflect the consumer that advanced the slot.
            sleep(STATS_DELAY).await;
            left_at = record.left_at(&self.observe(options, &[]).await?.reads);
        }
        Ok(left_at.map_or(SlotHistory::Unbroken, SlotHistory::LeftAt))
    }
}

/// Checks whether the slot has lost or skipped part of its history.
pub fn check_slot_history(
    history: SlotHistory,
    stream: &StreamFacts,
    config: &Config,
) -> Option<Finding> {
    let position = match history {
        SlotHistory::Unbroken => return None,
        SlotHistory::Younger => {
            return younger_slot_warning(stream, &config.into()).map(Finding::from);
        }
        SlotHistory::LeftAt(recorded) => recorded.position,
    };

    let confirmed = stream.slot.as_ref()?.confirmed_flush_lsn?;
    let message = format!(
        "Replication slot {} was left at {position} and is now at {confirmed}, but no client has read \
         from it in between, so it was advanced or recreated. Events between these positions will not be \
         streamed.",
        config.source.slot
    );
    let fix =
        "`run` will search the outbox tables for these events and print a command to send them";
    (confirmed > position).then(|| finding::Finding::warning(message, advice(fix)).into())
}
