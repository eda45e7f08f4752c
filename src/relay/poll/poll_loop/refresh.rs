//! The periodic work that the polling loop does between reads.

use std::time::{Duration, Instant};

use super::PollLoop;
use crate::clock;
use crate::model::scale_interval;
use crate::relay::delivery::exactly_once::RowJournal;
use crate::relay::error::Failure;
use crate::relay::poll::table::PolledTable;
use crate::relay::poll::upkeep::Activity;
use crate::source::advisory::QueryError;

/// The shortest interval between refreshes of the backlog metrics.
pub(super) const METRICS_INTERVAL: Duration = Duration::from_secs(10);

impl PollLoop<'_, '_> {
    /// Returns whether the tables must be inspected again. The database is asked only if that is due
    /// and no rows are locked.
    pub(super) async fn is_catalog_outdated(&mut self, now: Instant) -> Result<bool, Failure> {
        let activity = Activity::of(self.tables, now);
        if now < self.catalog.next_check(activity) || self.marking.holds_locks() {
            return Ok(false);
        }

        let check = self.catalog.is_outdated(self.session);
        let timeout = self.session.stall_timeout();
        self.health.watch_stall(timeout, check).await
    }

    /// Brings up to date what the next read depends on: the claims, and the rows that are held back.
    pub(super) async fn refresh(&mut self) -> Result<(), Failure> {
        if clock::now() >= self.timers.claim {
            self.claim().await?;
        }
        self.trim_journal();
        self.refresh_held_topics();

        let timeout = self.session.stall_timeout();
        for table in self.tables.iter_mut() {
            let has_unmarked_rows = self.unmarked.has_rows(table.id());
            let refresh = table.refresh(self.session, has_unmarked_rows);
            self.health.watch_stall(timeout, refresh).await?;

            // An error would abort the transaction that holds the locks.
            if table.is_readable() && !self.marking.holds_locks() {
                let maintenance = table.maintain(self.session);
                self.health.watch_stall(timeout, maintenance).await?;
            }
        }
        Ok(())
    }

    /// Tells the journal of exactly-once delivery when every pending row has been read. The rows
    /// that it has inherited and that were not among them are no longer pending.
    fn trim_journal(&mut self) {
        let has_read_every_row = |table: &PolledTable| {
            table.has_read_every_row() && self.unmarked.refused(table.id()).is_none()
        };
        if let Some(journal) = self.delivery.journal::<RowJournal>()
            && self.held_topics.is_empty()
            && self.tables.iter().all(has_read_every_row)
        {
            journal.on_caught_up();
        }
    }

    async fn measure_round_trip(&mut self) -> Result<(), Failure> {
        let timeout = self.session.stall_timeout();
        let started = clock::now();
        let round_trip = match self.health.watch_stall(timeout, self.session.ping()).await {
            Err(error) if !error.is_refusal() => return Err(error.into()),
            Ok(false) => Duration::MAX,
            // A refusal takes a round trip too.
            _ => clock::elapsed(started),
        };

        for table in self.tables.iter_mut() {
            table.round_trip = round_trip;
        }
        Ok(())
    }

    /// Refreshes the backlog and request charge metrics, and the problems that need a query.
    pub(super) async fn refresh_metrics(&mut self) -> Result<(), Failure> {
        let timeout = self.session.stall_timeout();
        // A refusal would abort the transaction that holds the locks.
        let holds_locks = self.marking.holds_locks();
        if !holds_locks {
            self.measure_round_trip().await?;
        }

        for table in self.tables.iter_mut() {
            let report = Box::pin(table.report(self.session, self.polling, holds_locks));
            self.health.watch_stall(timeout, report).await?;
        }
        self.report_blocking_rows();

        // The interval starts now, so that a slow count leaves time for delivery.
        self.timers.metrics = clock::now() + scale_interval(METRICS_INTERVAL);

        if let Some(charge) = self.session.take_request_charge() {
            let metrics = self.status.metrics();
            metrics.request_units.increment(charge.units);
            metrics
                .throttled_requests
                .increment(charge.throttled_requests);
        }
        Ok(())
    }
}
