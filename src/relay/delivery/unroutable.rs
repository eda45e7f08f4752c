//! Records that no queue receives, or whose route the sink holds for another reason.

use super::Delivery;
use crate::clock;
use crate::model::{Sequence, UnsentReason};
use crate::sink::RouteRefusal;

impl Delivery {
    /// Accounts for the records that the sink has dropped or dead-lettered (rule R18). Must be
    /// called after their reports are taken, and before those are applied.
    pub(super) fn collect_unsent(&mut self) {
        for (sequence, reason) in self.reports.take_unsent() {
            self.spans.on_unsent(sequence);
            let exchange = self.batches.on_unsent(sequence).unwrap_or_default();
            let outcome = match reason {
                UnsentReason::Operator => {
                    self.on_dropped();
                    continue;
                }
                UnsentReason::DeadLetter => {
                    self.status.record_dead_letter();
                    "sent to the dead-letter exchange"
                }
                _ => {
                    self.status.record_unsent(reason, 1);
                    "dropped"
                }
            };
            self.unsent_count += 1;
            if let Some(count) = self.unsent_log.check(clock::now()) {
                tracing::warn!(
                    "No queue receives an event for exchange {exchange:?}, so it was {outcome}, as \
                     outboxd.rabbitmq.unroutable specifies (occurrences: {count})."
                );
            }
        }
    }

    /// Returns the number of this producer's records that the sink has dropped or dead-lettered.
    pub(crate) fn unsent_count(&self) -> u64 {
        self.unsent_count
    }

    /// Returns whether the oldest record in flight waits on a held route.
    pub(crate) fn is_oldest_held(&self) -> bool {
        let oldest = self.window.oldest_unacknowledged();
        oldest.is_some_and(|oldest| self.reports.held(oldest).is_some())
    }

    /// Returns the records on held routes, as indexes among those in flight.
    pub(super) fn held_indexes(&self) -> Vec<(usize, RouteRefusal)> {
        let oldest = self
            .window
            .oldest_unacknowledged()
            .map_or(0, |oldest| oldest.0);
        let records = (0..self.in_flight()).zip(oldest..);
        records
            .filter_map(|(index, number)| Some((index, self.reports.held(Sequence(number))?)))
            .collect()
    }
}
