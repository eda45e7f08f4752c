//! The event that has stopped a connector, until it is delivered or skipped.

use super::WalRelay;
use crate::model::UnsentReason;
use crate::relay::error::{EventLocation, Failure};
use crate::relay::gaps::ledger::Skipped;
use crate::relay::wal::prepare::PreparedStream;
use crate::relay::wal::recovery_slot::look_up_slot;

impl WalRelay<'_> {
    /// Records the event that stopped the connector.
    pub(super) fn record_stop_cause(&mut self, error: &Failure) {
        if let Failure::Event(event) = error {
            self.gaps.on_poison_event(&event.event);
        }

        self.stopped_at = match error {
            Failure::Event(event) => match event.at {
                EventLocation::Transaction(lsn) | EventLocation::Message(lsn) => Some(lsn),
                EventLocation::Snapshot
                | EventLocation::Replay
                | EventLocation::Table
                | EventLocation::ChangeTable => None,
            },
            Failure::Unreadable { lsn, .. } => Some(*lsn),
            _ => None,
        };
    }

    /// Returns what this process has skipped, if it runs for `outboxd skip` and has finished.
    pub(in crate::relay::wal) fn skipped(&self) -> Option<Skipped> {
        self.skip_state.as_ref()?.skipped()
    }

    /// Counts the event that stopped the connector as skipped if another process (`outboxd skip`)
    /// has advanced the slot past it.
    pub(super) async fn detect_skipped_event(&mut self, prepared: &PreparedStream) {
        let Some(lsn) = self.stopped_at else {
            return;
        };
        // The skip may have ended since the preflight. Delivery does not depend on the answer.
        let server = Some(&prepared.server);
        let confirmed = match look_up_slot(&self.gaps, &self.config.source, server).await {
            Ok(Ok(Some(slot))) => slot.confirmed_flush_lsn,
            _ => prepared.confirmed,
        };
        if confirmed.is_none_or(|confirmed| confirmed <= lsn) {
            return;
        }
        self.stopped_at = None;

        // If this process has confirmed the transaction itself, the event was not skipped elsewhere.
        if self.producer.confirmed().lsn() <= lsn {
            self.status.record_unsent(UnsentReason::Operator, 1);
            tracing::warn!(
                "The event that stopped the connector, in the transaction that commits at {lsn}, was skipped: \
                 the slot has advanced past that transaction."
            );
        }
    }
}
