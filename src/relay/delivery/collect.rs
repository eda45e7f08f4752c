//! Collection of delivery reports from the sink, and the waits for them.

use super::Delivery;
use crate::clock;
use crate::model::UnsentReason;
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, CrashPoint, Stall};

impl Delivery {
    /// Applies all available delivery reports to the window, which may advance the
    /// [checkpoint](Self::checkpoint). Never blocks.
    ///
    /// # Errors
    /// Fails if the sink is unusable: a record failed permanently, or the client had a fatal error.
    pub(crate) fn collect(&mut self) -> Result<(), Failure> {
        let now = clock::now();
        self.report_wait.last_polled = now;
        self.monitoring.batches.set_time(now);

        if self.is_gathering_complete() {
            self.send_gathered();
        }

        self.share_memory();
        self.take_reports();
        self.resize_window(now);
        self.apply_reports()?;
        let has_progressed = self.track_progress();
        self.forget_acknowledged();
        self.publish_status(has_progressed);
        self.apply_replacement_rule(now);

        // This comes last, so that what was acknowledged before a failure is not sent again.
        self.connection.check()
    }

    /// Takes the reports that the window may see now.
    fn take_reports(&mut self) {
        if self.connection.take_reports() {
            self.report_wait.reset();
            self.replacement.on_reports(&self.connection.taken_reports);
            self.account_for_unsent();
        }

        if self.connection.advance_transaction() {
            self.status.metrics().kafka_transactions.increment(1);
            self.report_wait.reset();
        }
    }

    /// Accounts for the records that the sink has dropped or dead-lettered (rule R18). Must be
    /// called after their reports are taken, and before those are applied.
    fn account_for_unsent(&mut self) {
        for (sequence, reason) in self.connection.reports.take_unsent() {
            let monitoring = &mut self.monitoring;
            monitoring.spans.on_unsent(sequence);
            let exchange = monitoring.batches.on_unsent(sequence).unwrap_or_default();

            if reason == UnsentReason::Operator {
                self.on_dropped();
            } else {
                monitoring.unroutable.add(exchange, reason, &self.status);
            }
        }
    }

    /// Acknowledges or fails each reported record in the window.
    fn apply_reports(&mut self) -> Result<(), Failure> {
        let reports = &mut self.connection.taken_reports;
        if !reports.is_empty() {
            failpoint::stall_before(Stall::Acknowledgement);
        }
        self.monitoring.spans.on_reports(reports);

        for report in reports.drain(..) {
            match report.outcome {
                // A deliberate fault for tests, which releases do not have.
                Ok(()) if failpoint::acknowledges_on_enqueue() => {}
                Ok(()) => {
                    self.window.acknowledge(report.sequence)?;
                    failpoint::maybe_crash(CrashPoint::AfterAcknowledgement);
                }
                Err(_) => self.window.fail(report.sequence),
            }
        }
        Ok(())
    }

    /// Reports a higher position or a first acknowledgement, and returns whether there was one.
    fn track_progress(&mut self) -> bool {
        let oldest = self.window.oldest_unacknowledged();
        let row = self.resume.last_row_before(oldest);
        let is_first = row.is_some_and(|row| self.high_water.acknowledge(row));
        let is_higher = self.high_water.confirm(self.window.confirmed().position());

        let has_progressed = is_first || is_higher;
        if has_progressed {
            self.status.progress().on_progress();
        }
        has_progressed
    }

    /// Discards what was kept in case the records that are now acknowledged would fail.
    fn forget_acknowledged(&mut self) {
        self.resume
            .set_oldest_in_flight(self.window.oldest_unacknowledged());
        self.isolation.on_confirmed(self.checkpoint().position());
        self.update_blockers();
    }

    fn publish_status(&mut self, has_progressed: bool) {
        self.monitoring.publish(
            &self.window,
            has_progressed,
            self.deferred.as_ref(),
            &self.broker_health,
            &self.status,
        );

        if let Some(statistics) = self.connection.reports.take_statistics() {
            self.status.record_client_statistics(statistics);
        }
    }

    /// Waits until there may be something to [`collect`](Self::collect). Cancel-safe.
    pub(crate) async fn wait_for_report(&self) {
        let is_idle = self.in_flight() == 0 && !self.has_transaction();
        self.report_wait
            .until_due(is_idle, self.reports_before_commit(), self.oldest())
            .await;
    }

    /// Waits for a report when no progress is possible without one, and therefore first sends
    /// whatever is being held back for a larger batch or transaction. Cancel-safe.
    pub(crate) async fn wait_for_report_eagerly(&mut self) {
        self.hurry();
        self.send_gathered();
        self.report_wait.eagerly().await;
    }

    /// Waits until nothing is in flight.
    ///
    /// # Errors
    /// See [`Self::collect`].
    pub(crate) async fn drain(&mut self) -> Result<(), Failure> {
        self.collect()?;
        while self.in_flight() > 0 {
            self.wait_for_report_eagerly().await;
            self.collect()?;
        }
        Ok(())
    }

    /// Awaits other work, and meanwhile commits Kafka transactions, which hide their records and
    /// all later ones from consumers while they are open. Also polls a producer that holds records.
    ///
    /// # Errors
    /// See [`Self::collect`]. The work is completed first.
    pub(crate) async fn commit_during<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        let mut work = std::pin::pin!(work);
        while (self.is_transactional() && self.in_flight() > 0)
            || self.has_transaction()
            || self.connection.producer.holds_records()
        {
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
}
