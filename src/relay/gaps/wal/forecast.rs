//! Rehearses a start for a command, on a tracker that is then discarded.

use std::sync::Arc;

use tokio::time::timeout;

use super::check::is_held_by_relay;
use super::{Gaps, Occasion, WalStore};
use crate::model::TableName;
use crate::ops::{ConnectorInfo, Monitor};
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::Gap;
use crate::relay::state::topic::FORMER_TIMEOUT;
use crate::source::postgres::{NetworkServer, Observation, SlotServer, SlotSession};

impl Gaps {
    /// Returns a handle that belongs to no running connector.
    pub(in crate::relay) fn detached(store: &WalStore) -> Self {
        Self::detached_on(store, Arc::new(NetworkServer))
    }

    pub(in crate::relay) fn detached_on(store: &WalStore, servers: Arc<dyn SlotServer>) -> Self {
        let status = Monitor::new("").connector(ConnectorInfo::named(&store.config().name));
        Self::with_store(store, servers, &status)
    }

    /// Returns the gaps that a start would open or audit, apart from those that are reported already.
    /// The handle must be [detached](Self::detached), and know the [facts](Self::set_facts).
    pub(in crate::relay) async fn rehearse_start(
        &self,
        database: &dyn SlotSession,
    ) -> Result<Vec<Gap>, Failure> {
        // A running relay has judged the slot, and has since moved it without recording each step.
        let (_, now) = self.judge(database, Occasion::Check).await?;
        if is_held_by_relay(&now) {
            return Ok(Vec::new());
        }
        if self.slot_position().is_none() {
            return self.rehearse_first_start(database, &now).await;
        }
        // A start resumes from the recovery slot, whose gap is stored.
        let is_held = self.tracker().is_held;
        let recovery_slot = self.source().slot.recovery();
        if is_held && database.slot_facts(&recovery_slot).await?.is_some() {
            return Ok(Vec::new());
        }
        if self.retains_wal() == Some(false) {
            return Ok(Vec::from_iter(self.tracker().gap_without_slot(&now)));
        }

        let start = Occasion::Start { is_takeover: false };
        let (mut gaps, now) = self.judge(database, start).await?;
        if is_held_by_relay(&now) {
            return Ok(Vec::new());
        }

        // The last process may have stopped before it had audited its own precautions.
        gaps.retain(|gap| !gap.is_precaution());
        gaps.extend(
            self.tracker()
                .gaps()
                .filter(|gap| gap.is_precaution())
                .cloned(),
        );
        Ok(gaps)
    }

    async fn rehearse_first_start(
        &self,
        database: &dyn SlotSession,
        now: &Observation,
    ) -> Result<Vec<Gap>, Failure> {
        let recall = timeout(FORMER_TIMEOUT, self.recall_own_offset(database));
        recall.await.unwrap_or_else(|_| {
            let topic = self.0.config.offsets.position_topic();
            Err(Failure::NotYet(format!(
                "topic {topic} is unavailable or slow"
            )))
        })?;

        let tracker = self.tracker();
        let mut gaps = Vec::from_iter(tracker.gap_after_own_offset(now));
        gaps.extend(tracker.early_interruption_gap(now, &gaps));
        Ok(gaps)
    }

    /// Returns whether a stored or rehearsed gap says that this table's events still bypass the stream.
    pub(in crate::relay) fn has_ongoing_gap(&self, table: &TableName) -> bool {
        self.tracker().has_ongoing_gap(table)
    }
}
