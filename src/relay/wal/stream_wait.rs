//! Waits for the broker while keeping the replication stream alive.

use tokio::time::sleep_until;

use super::disconnect::DisconnectSignal;
use super::upstream::Upstream;
use crate::relay::delivery::{Delivery, DeliveryHealth, WaitStrategy};
use crate::relay::error::Failure;
use crate::relay::stop::Stop;

/// A strategy for waiting on the broker during streaming. The socket is not read, which applies
/// backpressure to the server, but positions are still reported (rule R5).
pub(super) struct StreamWait<'w, 'c> {
    pub(super) upstream: &'w mut Upstream,
    pub(super) health: &'w mut DeliveryHealth<'c>,
    pub(super) stop: &'w Stop,
    pub(super) disconnect: &'w DisconnectSignal,
}

impl WaitStrategy for StreamWait<'_, '_> {
    async fn wait(&mut self, delivery: &mut Delivery) -> Result<(), Failure> {
        // The event has not been sent, so a stop need not wait for the registry.
        if delivery.is_waiting_for_schema()
            && self.stop.is_requested()
            && !delivery.is_inside_sent_transaction()
        {
            return Err(Failure::Overdue);
        }
        wait_for_reports(self.upstream, delivery, self.stop, self.disconnect).await?;
        self.upstream.reset_idle_timer();
        self.health.report(delivery.stall_reason());
        Ok(())
    }
}

/// Waits until delivery reports arrive or a status update to the server is due.
pub(crate) async fn wait_for_reports(
    upstream: &mut Upstream,
    delivery: &mut Delivery,
    stop: &Stop,
    disconnect: &DisconnectSignal,
) -> Result<(), Failure> {
    tokio::select! {
        biased;
        () = stop.overdue() => return Err(Failure::Overdue),
        error = disconnect.wait(delivery.oldest()) => return Err(error),
        () = sleep_until(upstream.due_at(delivery.confirmed())) => {}
        () = delivery.wait_for_report_eagerly() => {}
    }
    delivery.collect()?;
    Ok(upstream.report_if_due(delivery.confirmed()).await?)
}
