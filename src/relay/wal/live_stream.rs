//! Waits for the server or the broker, while keeping the replication stream alive.

use std::time::Duration;

use tokio::time::{sleep, sleep_until};

use super::disconnect::DisconnectSignal;
use super::monitor::ServerMonitor;
use super::upstream::Upstream;
use crate::model::{Cause, Lsn, Problem};
use crate::relay::delivery::{Delivery, DeliveryHealth, WaitStrategy};
use crate::relay::error::Failure;
use crate::relay::stop::Stop;
use crate::source::postgres::Inbound;

/// An open replication stream, together with the signals that can end a wait on it.
///
/// The server disconnects a silent client, so each wait also ends when a status update is due.
pub(super) struct LiveStream<'c> {
    pub(super) upstream: Upstream,
    /// The slot's confirmed position at the start. Nothing before it is sent.
    pub(super) start_lsn: Lsn,
    /// The time without a response after which the server is considered unreachable: at least the
    /// session's `wal_sender_timeout`. A reply is requested every few seconds.
    pub(super) response_timeout: Duration,
    pub(super) stop: &'c Stop,
    pub(super) disconnect: DisconnectSignal,
    pub(super) monitor: &'c ServerMonitor,
    pub(super) health: DeliveryHealth<'c>,
}

impl LiveStream<'_> {
    /// Returns the position before which the broker has every event.
    pub(super) fn delivered(&self, delivery: &Delivery) -> Lsn {
        delivery.confirmed().lsn().max(self.start_lsn)
    }

    /// Reads from the server, unless something else needs the loop's attention first: a stop, a
    /// delivery report, or a status update that is due.
    pub(super) async fn read_or_wake(
        &mut self,
        inbound: &mut Inbound,
        delivery: &mut Delivery,
    ) -> Result<(), Failure> {
        let is_stopping = self.stop.is_requested();
        let report_due = self.upstream.due_at(delivery.confirmed());

        // Every branch is cancel-safe. The loop's next iteration acts on whatever has happened.
        tokio::select! {
            biased;
            () = self.stop.requested(), if !is_stopping => Ok(()),
            () = self.stop.overdue(), if is_stopping => Err(Failure::Overdue),
            error = self.disconnect.wait(delivery.oldest()) => Err(error),
            error = self.monitor.preflight_error() => Err(error.into()),
            () = delivery.wait_for_report() => Ok(()),
            // Polled before the timer, so that data that arrived while the process was suspended
            // counts as a response.
            result = self.upstream.receive(inbound) => Ok(result?),
            () = sleep_until(report_due) => Ok(()),
        }
    }

    /// Collects the broker's acknowledgements, and confirms the position that they have reached if a
    /// status update is due (rule R1).
    pub(super) async fn confirm_acknowledged(
        &mut self,
        delivery: &mut Delivery,
    ) -> Result<(), Failure> {
        delivery.collect()?;
        Ok(self
            .upstream
            .send_status_if_due(delivery.confirmed())
            .await?)
    }

    /// Reports any delivery problem, and fails if the server has been unresponsive for too long.
    pub(super) fn check_health(&mut self, delivery: &Delivery) -> Result<(), Failure> {
        let idle_time = self.upstream.idle_time();
        if idle_time >= self.response_timeout {
            let seconds = idle_time.as_secs();
            return Err(Failure::Silent { seconds });
        }

        let is_silent = self.upstream.is_response_overdue();
        let silence = || Problem::new(Cause::DatabaseUnavailable, "PostgreSQL is not responding");
        self.health.report(Problem::most_urgent([
            is_silent.then(silence),
            delivery.stall_reason(),
            self.monitor.stall_reason(),
        ]));
        Ok(())
    }

    /// Waits until no events are in flight. A round of batches ends here.
    pub(super) async fn drain(&mut self, delivery: &mut Delivery) -> Result<(), Failure> {
        self.upstream.drop_batches();
        while delivery.in_flight() > 0 && !delivery.is_finished() {
            self.wait_for_reports(delivery).await?;
        }
        Ok(())
    }

    /// Drains in-flight events, confirms the final position and closes the stream.
    pub(super) async fn finish(
        mut self,
        inbound: Inbound,
        delivery: &mut Delivery,
    ) -> Result<(), Failure> {
        self.drain(delivery).await?;

        let close_stream = self.upstream.finish(inbound, delivery.confirmed());
        tokio::select! {
            biased;
            outcome = close_stream => Ok(outcome?),
            () = self.stop.overdue() => Err(Failure::Overdue),
            () = sleep(self.response_timeout) => Err(Failure::Silent {
                seconds: self.response_timeout.as_secs(),
            }),
        }
    }

    /// Waits until delivery reports arrive or a status update is due, and handles both.
    async fn wait_for_reports(&mut self, delivery: &mut Delivery) -> Result<(), Failure> {
        tokio::select! {
            biased;
            () = self.stop.overdue() => return Err(Failure::Overdue),
            error = self.disconnect.wait(delivery.oldest()) => return Err(error),
            () = sleep_until(self.upstream.due_at(delivery.confirmed())) => {}
            () = delivery.wait_for_report_eagerly() => {}
        }

        self.confirm_acknowledged(delivery).await
    }
}

/// The wait of an event that cannot be enqueued yet. The socket is not read, which applies
/// backpressure to the server, but positions are still confirmed (rule R5).
impl WaitStrategy for &mut LiveStream<'_> {
    async fn wait(&mut self, delivery: &mut Delivery) -> Result<(), Failure> {
        // The event has not been sent, so a stop need not wait for the registry.
        if delivery.is_waiting_for_schema()
            && self.stop.is_requested()
            && !delivery.is_inside_sent_transaction()
        {
            return Err(Failure::Overdue);
        }

        self.wait_for_reports(delivery).await?;

        self.upstream.on_broker_wait();
        self.health.report(delivery.stall_reason());
        Ok(())
    }
}
