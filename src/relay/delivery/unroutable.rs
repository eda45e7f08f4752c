//! Accounts for the records that no queue receives (rule R18).

use crate::clock;
use crate::model::{RateLimit, UnsentReason};
use crate::ops::ConnectorStatus;

/// The records that the sink has dropped or dead-lettered because no queue receives them.
#[derive(Default)]
pub(super) struct UnroutableRecords {
    pub(super) count: u64,
    log_limit: RateLimit,
}

impl UnroutableRecords {
    /// Counts and logs one such record.
    pub(super) fn add(&mut self, exchange: &str, reason: UnsentReason, status: &ConnectorStatus) {
        let outcome = if reason == UnsentReason::DeadLetter {
            status.record_dead_letter();
            "sent to the dead-letter exchange"
        } else {
            status.record_unsent(reason, 1);
            "dropped"
        };
        self.count += 1;

        if let Some(count) = self.log_limit.check(clock::now()) {
            tracing::warn!(
                "No queue receives an event for exchange {exchange:?}, so it was {outcome}, as \
                 outboxd.rabbitmq.unroutable specifies (occurrences: {count})."
            );
        }
    }
}
