//! Waiting for the broker when there is no replication stream to keep alive.

use std::time::{Duration, Instant};

use super::{Checkpoint, Delivery, DeliveryHealth, WaitStrategy};
use crate::clock;
use crate::ops;
use crate::relay::error::Failure;
use crate::relay::stop::Stop;

/// A wait strategy that collects delivery reports until a stop is requested. A transaction that is
/// partly sent may be completed first, because a restart would send all of it again (rule R4).
pub(crate) struct BrokerWait<'w, 'c> {
    pub(crate) health: &'w mut DeliveryHealth<'c>,
    pub(crate) stop: &'w Stop,
    pub(crate) status: &'w ops::ConnectorStatus,
}

impl WaitStrategy for BrokerWait<'_, '_> {
    async fn wait(&mut self, delivery: &mut Delivery) -> Result<(), Failure> {
        let can_stop = !delivery.is_inside_source_transaction();
        tokio::select! {
            biased;
            () = self.stop.requested(), if can_stop => return Err(Failure::Overdue),
            () = self.stop.overdue(), if !can_stop => return Err(Failure::Overdue),
            () = delivery.wait_for_report_eagerly() => {}
        }
        self.status.record_alive();
        delivery.collect()?;
        self.health.report(delivery.stall_reason());
        Ok(())
    }
}

impl Delivery {
    /// Returns whether a transaction of a log is partly sent. Rows from a table belong to none.
    fn is_inside_source_transaction(&self) -> bool {
        let commit = self.row_position().map(|row| row.transaction.commit);
        commit.is_some_and(|it| it != Checkpoint::None) && self.is_inside_sent_transaction()
    }
}

/// A wait strategy that also queries the database periodically, so that a lost claim is detected
/// while the broker is unavailable.
pub(crate) struct CheckedWait<'w, 'c, F> {
    pub(crate) wait: BrokerWait<'w, 'c>,
    /// The time of the next check.
    pub(crate) next_check: &'w mut Instant,
    pub(crate) interval: Duration,
    /// The check. It receives the time at which the oldest record in flight was sent.
    pub(crate) check: F,
}

impl<F> WaitStrategy for CheckedWait<'_, '_, F>
where
    F: AsyncFn(Option<Instant>) -> Result<(), Failure>,
{
    async fn wait(&mut self, delivery: &mut Delivery) -> Result<(), Failure> {
        if clock::now() >= *self.next_check {
            Box::pin((self.check)(delivery.oldest())).await?;
            *self.next_check = clock::now() + self.interval;
        }
        self.wait.wait(delivery).await
    }
}
