//! Collection of delivery reports from the sink.

use std::time::{Duration, Instant};

use tokio::time::{sleep, sleep_until};

use super::Delivery;
use crate::clock;
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, CrashPoint};
use crate::sink::SinkError;

impl Delivery {
    /// The interval between polls for delivery reports if no further event arrives.
    const POLL_INTERVAL: Duration = Duration::from_millis(5);
    /// The interval while a commit waits for reports, and consumers therefore wait too.
    const COMMIT_POLL_INTERVAL: Duration = Duration::from_micros(500);
    /// The number of outstanding reports that can arrive within one tick of the timer.
    const LAST_REPORTS: usize = 4;
    /// The age of the oldest record after which short intervals no longer help.
    const MAX_COMMIT_POLL_TIME: Duration = Duration::from_millis(200);
    /// The interval between polls for client events while nothing is in flight.
    const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(250);
    /// The initial wait when progress depends on a delivery report.
    const SHORT_WAIT: Duration = Duration::from_micros(200);
    const MAX_SHORT_WAITS: u32 = 100;
    /// The wait when reports are slow because a broker is unavailable or overloaded.
    const LONG_WAIT: Duration = Duration::from_millis(20);

    /// Waits until there may be something to [`collect`](Self::collect). Cancel-safe.
    ///
    /// On a low-volume stream, waking up for every delivery is not worthwhile: a delivery report
    /// only triggers a status update to the server, which is sent at most every few milliseconds.
    pub(crate) async fn wait_for_report(&self) {
        let delay = match (self.in_flight(), self.reports_before_commit()) {
            (0, _) if !self.has_transaction() => Self::IDLE_POLL_INTERVAL,
            (_, None) => Self::POLL_INTERVAL,
            (_, Some(..=Self::LAST_REPORTS)) => {
                return clock::sleep_briefly(Self::SHORT_WAIT).await;
            }
            (_, Some(_)) => Self::COMMIT_POLL_INTERVAL,
        };
        self.wait_for_report_or(sleep_until((self.last_polled + delay).into()))
            .await;
    }

    /// Returns the number of reports that a commit waits for, unless they are slow to arrive.
    fn reports_before_commit(&self) -> Option<usize> {
        let is_recent = |since: Instant| self.last_polled < since + Self::MAX_COMMIT_POLL_TIME;
        let awaited = self.exactly_once.as_ref()?.awaited_reports();
        awaited.filter(|_| self.oldest().is_some_and(is_recent))
    }

    /// Waits for a report when no progress is possible without one.
    pub(crate) async fn wait_for_report_eagerly(&mut self) {
        self.hurry();
        self.send_gathered();
        self.empty_waits = self.empty_waits.saturating_add(1);
        if self.empty_waits > Self::MAX_SHORT_WAITS {
            self.wait_for_report_or(sleep(Self::LONG_WAIT)).await;
            return;
        }
        clock::sleep_briefly(Self::SHORT_WAIT).await;
    }

    /// Waits until the sink signals a report, the stall reason changes, or the delay elapses.
    async fn wait_for_report_or(&self, delay: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = self.reports.notified() => {}
            () = self.stall_reason.changed() => {}
            () = delay => {}
        }
    }

    /// Awaits other work, and meanwhile commits Kafka transactions, which hide their records and
    /// all later ones from consumers while they are open.
    ///
    /// # Errors
    /// See [`Self::collect`]. The work is completed first.
    pub(crate) async fn commit_during<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        let mut work = std::pin::pin!(work);
        while self.is_transactional() && self.in_flight() > 0 || self.has_transaction() {
            tokio::select! {
                biased;
                output = &mut work => return Ok(output),
                () = self.wait_for_report() => {}
            }
            if let Err(error) = self.collect() {
                work.await;
                return Err(error);
            }
        }
        Ok(work.await)
    }

    /// Applies all available delivery reports to the window.
    ///
    /// # Errors
    /// Fails if the sink is unusable: a record failed permanently, or the client had a fatal error.
    pub(crate) fn collect(&mut self) -> Result<(), Failure> {
        self.last_polled = clock::now();
        self.batches.set_time(self.last_polled);
        if self.is_gathering_complete() {
            self.send_gathered();
        }
        self.sink.poll();
        self.reports.take(&mut self.report_buffer);
        if !self.report_buffer.is_empty() {
            self.empty_waits = 0;
            self.collect_unsent();
        }
        if let Some(exactly_once) = &mut self.exactly_once
            && exactly_once.advance((&mut *self.sink, &self.reports), &mut self.report_buffer)
        {
            self.status.metrics().kafka_transactions.increment(1);
            self.empty_waits = 0;
        }
        self.spans.on_reports(&self.report_buffer);
        for report in self.report_buffer.drain(..) {
            match report.outcome {
                Ok(()) if failpoint::acknowledges_on_enqueue() => {}
                Ok(()) => {
                    self.window.acknowledge(report.sequence)?;
                    failpoint::maybe_crash(CrashPoint::AfterAcknowledgement);
                }
                Err(_) => self.window.fail(report.sequence),
            }
        }
        self.resume
            .set_oldest_in_flight(self.window.oldest_unacknowledged());
        self.isolation.on_confirmed(self.checkpoint().position());
        self.update_blockers();
        self.publish_status();
        let failure = match (self.sink.terminal_failure(), &self.exactly_once) {
            (None, _) => return Ok(()),
            (Some(failure), None) => failure,
            (Some(failure), Some(exactly_once)) => exactly_once.attribute(failure),
        };
        Err(SinkError::Refused(failure).into())
    }

    /// Updates the metrics and the broker health status from the acknowledgement state.
    fn publish_status(&mut self) {
        let oldest = self.window.oldest_unacknowledged();
        let now = clock::wall_time();
        let has_acknowledged = self
            .batches
            .on_acknowledged(oldest, now.into(), &self.status);
        let pending = self.pending.as_ref();
        let pending_event = || pending.map(|record| (&record.topic, record.since));
        let oldest_in_flight = self.batches.oldest().or_else(pending_event);
        self.stall_reason
            .update_oldest(oldest_in_flight, has_acknowledged);
        if has_acknowledged || self.checkpoint() != self.last_reported {
            self.last_reported = self.checkpoint();
            self.status
                .record_progress(now, has_acknowledged, self.confirmed());
        }
        self.status.set_in_flight(
            self.window.in_flight(),
            self.window.in_flight_bytes(),
            oldest_in_flight.map(|(_, since)| since),
        );
        if let Some(statistics) = self.reports.take_statistics() {
            self.status.record_client_statistics(statistics);
        }
    }
}
