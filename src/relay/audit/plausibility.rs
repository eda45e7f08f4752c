//! Tells a loss from settings that are not those with which the events were sent.
//!
//! With a wrong topic every row looks missing, and a repair would send the whole table.

use super::latest::read_latest;
use super::{Audit, LogHistory};
use crate::relay::error::Failure;
use crate::relay::replay::{Selection, StoredEvents};

/// The number of recent records that are compared with the rows outside the selection.
const SAMPLE_RECORDS: usize = 100;

impl Audit {
    /// Returns whether any row, selected or not, is found to have a record in the searched topics.
    pub(crate) async fn has_any_match(&self, config: &StoredEvents<'_>) -> Result<bool, Failure> {
        if self.counts.delivered > 0 {
            return Ok(true);
        }

        let topics = Vec::from_iter(self.topics.keys().cloned());
        let decoder = Box::pin(config.id_decoder()).await?;
        let records = read_latest(config, decoder, &topics, SAMPLE_RECORDS).await?;
        if records.is_empty() {
            return Ok(false);
        }

        let selection = Selection {
            ids: records.into_iter().map(|record| record.id).collect(),
            ..Selection::default()
        };
        let sample = Box::pin(Self::perform(
            config,
            &selection,
            LogHistory::default(),
            &mut drop,
        ))
        .await?;
        Ok(sample.counts.delivered > 0)
    }
}
