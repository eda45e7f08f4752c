//! Reports updates of outbox rows, which are application errors.

use super::TransactionTracker;
use crate::clock;
use crate::model::{RateLimit, TableName, UnsentReason};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::Delivery;
use crate::relay::error::Failure;
use crate::router::OnUpdate;

/// The response to an update (`table.op.invalid.behavior` in Debezium's `EventRouterDelegate`).
pub(crate) struct UpdatePolicy<'c> {
    on_update: OnUpdate,
    log_limit: RateLimit,
    status: &'c ConnectorStatus,
}

impl<'c> UpdatePolicy<'c> {
    pub(crate) fn new(on_update: OnUpdate, status: &'c ConnectorStatus) -> Self {
        Self {
            on_update,
            log_limit: RateLimit::default(),
            status,
        }
    }

    /// Counts and logs an update of this outbox, or fails if updates are fatal.
    pub(super) fn handle(
        &mut self,
        table: &TableName,
        transactions: &TransactionTracker<'_>,
        delivery: &mut Delivery,
    ) -> Result<(), Failure> {
        if self.on_update == OnUpdate::Fatal {
            let error = Failure::Updated {
                table: table.clone(),
                lsn: transactions.position()?.commit_lsn(),
            };
            delivery.on_rejected(error.to_problem());
            return Err(error);
        }

        self.status.record_unsent(UnsentReason::Update, 1);
        if let Some(count) = self.log_limit.check(clock::now()) {
            let message = format!(
                "Rows in outbox table {table} were updated ({count} since the last report). Outbox tables \
                 must be insert-only; the updates will not be sent."
            );
            match self.on_update {
                OnUpdate::Error => tracing::error!("{message}"),
                OnUpdate::Warn | OnUpdate::Fatal => tracing::warn!("{message}"),
            }
        }
        Ok(())
    }
}
