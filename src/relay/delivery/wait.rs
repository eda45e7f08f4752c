//! What a loop does while it waits for the broker, and the strategies that several loops share.

use std::time::{Duration, Instant};

use super::{Delivery, DeliveryHealth};
use crate::clock;
use crate::ops;
use crate::relay::error::Failure;
use crate::relay::stop::Stop;

/// The work that a loop does while an event waits for the broker or the schema registry.
///
/// The source is not read during such a wait, which can last for a whole outage. Callers call
/// [`wait`](Self::wait) repeatedly until their condition holds, and have no timeout of their own.
pub(crate) trait WaitStrategy {
    /// Waits until delivery reports have been collected or other work is due.
    ///
    /// An implementation must:
    ///
    /// - Await [`Delivery::wait_for_report_eagerly`], alone or in a `select!`. It sends the records
    ///   that are held back, lets other tasks run, and ends soon even if no report arrives, which
    ///   a caller that waits for the registry relies on.
    /// - Call [`Delivery::collect`] before it returns `Ok`. Nothing else frees capacity.
    /// - Return the error of `collect` unchanged, because the caller recognises a rejected record
    ///   by it.
    /// - Send no record, and neither begin nor commit a transaction. The caller's record may
    ///   already have the last place in the window.
    /// - Do what the loop cannot do meanwhile: keep the source's connection alive, report
    ///   [`Delivery::stall_reason`], and notice a request to stop.
    ///
    /// # Errors
    /// Any error ends the caller's wait. Records that are in flight remain so.
    async fn wait(&mut self, delivery: &mut Delivery) -> Result<(), Failure>;
}

/// A wait strategy for a source that has no replication stream to keep alive. It collects delivery
/// reports until a stop is requested. A transaction that is partly sent may be completed first,
/// because a restart would send all of it again (rule R4).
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

/// A wait strategy that also queries the database periodically, so that the loss of this instance's
/// lock or lease is detected while the broker is unavailable.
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
