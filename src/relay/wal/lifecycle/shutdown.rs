//! The shutdown of a connector.

use super::WalRelay;
use crate::relay::wal::shutdown_summary::ShutdownSummary;

impl WalRelay<'_> {
    /// Logs the final state, closes the producer, and records or drops the slot.
    pub(super) async fn shut_down(&mut self) {
        self.first_start.holding_slot.shut_down().await;
        if let Some(name) = self.status.recovery_slot() {
            tracing::warn!(
                "Replication slot {name} holds a position in place of the lost slot, and retains WAL until delivery \
                 resumes. If it never will, see `outboxd runbook decommission`."
            );
        }

        let has_other_slot = self.has_other_slot();
        let Some(delivery) = self.producer.current() else {
            return self.gaps.save_final_position().await;
        };

        let in_flight = delivery.in_flight();
        let summary = ShutdownSummary {
            slot: &self.config.source.slot,
            // A holding or recovery slot that is in use was reported above, in a message of its own.
            retains_wal: self.gaps.retains_wal().filter(|_| !has_other_slot),
            has_streamed: self.has_streamed,
            confirmed: delivery.confirmed(),
            in_flight,
            // Skipping one event does not count as stopping the connector.
            drops_slot: self.config.source.drop_on_stop
                && self.skip_state.is_none()
                && self.has_streamed
                && in_flight == 0,
        };
        if summary.is_complete() {
            tracing::info!("{summary}");
        } else {
            tracing::warn!("{summary}");
        }

        let drops_slot = summary.drops_slot;
        self.producer.close().await;
        if drops_slot {
            self.drop_slot().await;
        } else {
            self.gaps.save_final_position().await;
        }
    }

    /// Returns whether another slot retains WAL in place of the configured one.
    pub(super) fn has_other_slot(&self) -> bool {
        self.first_start.holding_slot.is_in_use() || self.status.recovery_slot().is_some()
    }

    /// Drops the slot after a clean shutdown, as Debezium does with `slot.drop.on.stop`.
    async fn drop_slot(&self) {
        let source = &self.config.source;
        let slot = &source.slot;
        let drop_slot = async {
            let database = self.gaps.servers().connect(source, None).await?;
            database.drop_slot(slot).await
        };

        match drop_slot.await {
            Ok(()) => tracing::warn!(
                "Dropped replication slot {slot} because slot.drop.on.stop=true. Events written before the next \
                 start will not be streamed."
            ),
            Err(error) => tracing::error!(
                "Could not drop replication slot {slot}, so the server will keep retaining WAL for it: {error}. If \
                 outboxd will not run again, drop the slot: SELECT pg_drop_replication_slot('{slot}')"
            ),
        }
    }
}
