//! The loop of a polling session, which reads, sends and marks rows until a stop or an error.
//!
//! The database marks one batch while the next is being sent. If the connection is lost, a producer
//! with rows in flight is closed, because another instance may now publish them.
//!
//! - `action` decides whether to read, mark or wait.
//! - `send` reads a batch and sends it, and `marks` marks the rows that the broker has acknowledged.
//! - `committed` skips the rows that exactly-once delivery has already sent.
//! - `rejection` handles a rejected row, and `withdrawal` a destination that accepts no events.
//! - `refresh`, `claims` and `blockers` do the periodic work between reads.

mod action;
mod blockers;
mod claims;
mod committed;
mod marks;
mod refresh;
mod rejection;
mod send;
mod withdrawal;

use std::time::Instant;

use tokio::time::sleep_until;

use super::held_topics::HeldTopics;
use super::refused_marks::RefusedMarks;
use super::table::PolledTable;
use super::table_guard::TableGuard;
use super::tables::CatalogWatch;
use super::unmarked::UnmarkedRows;
use super::upkeep::Activity;
use crate::clock;
use crate::config::{PoisonPolicy, Polling};
use crate::model::{ErrorClass, Problem};
use crate::ops;
use crate::relay::delivery::{Delivery, DeliveryHealth, Fencing};
use crate::relay::error::Failure;
use crate::relay::stop::Stop;
use crate::sink::SinkError;
use crate::source::DatabaseError;
use crate::source::poll::interface::PollSession;
use crate::translate::EventTranslator;
use action::{LoopAction, LoopState, MAX_LOCK_TIME, REORDERING_DELAY, next_action};

pub(super) use action::{Marking, Timers};

/// The reason the loop ended without an error.
pub(super) enum LoopExit {
    Stopped,
    /// The tables must be inspected again.
    CatalogChanged,
    /// The records in flight must be withdrawn from the producer, because a destination does not
    /// accept them or an operator skips an event.
    Withdrawal,
    /// This instance has claimed all tables, and must fence other producers before it reads.
    Claimed,
}

/// The loop of a running instance, which reads, sends and marks rows until it is stopped.
///
/// It borrows its state from the lifecycle, which handles a [`LoopExit`] and then starts a new loop.
pub(super) struct PollLoop<'t, 'c> {
    pub(super) session: &'t dyn PollSession,
    pub(super) tables: &'t mut Vec<PolledTable>,
    pub(super) unmarked: &'t mut UnmarkedRows,
    pub(super) guard: &'t mut TableGuard,
    pub(super) delivery: &'t mut Delivery,
    pub(super) translator: &'t mut EventTranslator,
    pub(super) poison: &'t PoisonPolicy,
    pub(super) polling: &'t Polling,
    pub(super) catalog: &'t mut CatalogWatch,
    pub(super) held_topics: &'t mut HeldTopics,
    pub(super) health: &'t mut DeliveryHealth<'c>,
    pub(super) stop: &'t Stop,
    pub(super) status: &'t ops::ConnectorStatus,
    /// An operator's order that waits for the withdrawal of its record.
    pub(super) skip: &'t mut Option<ops::SkipOrder>,
    pub(super) fencing: Fencing,
    pub(super) marking: Marking,
    pub(super) timers: Timers,
}

impl PollLoop<'_, '_> {
    /// Delivers rows until a stop is requested, or until the lifecycle has to intervene.
    pub(super) async fn run(mut self) -> Result<LoopExit, Failure> {
        while !self.stop.is_requested() {
            let started = clock::now();
            self.status.record_alive();
            self.delivery.tick();
            self.collect()?;

            if let Some(exit) = self.prepare(started).await? {
                return Ok(exit);
            }
            let now = clock::now();
            if now >= self.timers.metrics {
                self.check_peers().await?;
                self.refresh_metrics().await?;
            }

            let (should_mark, table_to_read) = match next_action(&self.state(now), now) {
                LoopAction::Mark { read } => {
                    self.timers.on_mark(now);
                    (true, read)
                }
                LoopAction::Read(table) => (false, Some(table)),
                LoopAction::Unlock => {
                    self.session.unlock_rows().await?;
                    self.marking = Marking::Unlocked;
                    // Some work is done only while no locks are held, also during a long backlog.
                    continue;
                }
                LoopAction::AbandonLocks => return Err(expired_locks()),
                LoopAction::Wait(until) => {
                    self.report_if_idle();
                    self.wait(started, until).await;
                    continue;
                }
            };

            match self.mark_and_send(should_mark, table_to_read).await {
                Err(Failure::Overdue) if self.stop.is_requested() => break,
                // The send has given up waiting for a record that can be withdrawn.
                Err(Failure::Sink(SinkError::Full)) if self.hold_topic(true) => {
                    return Ok(LoopExit::Withdrawal);
                }
                outcome => outcome?,
            }
        }

        self.finish().await?;
        Ok(LoopExit::Stopped)
    }

    /// Collects the delivery reports, which makes the acknowledged rows ready to be marked.
    fn collect(&mut self) -> Result<(), Failure> {
        let outcome = self.delivery.collect();
        // Record progress even if collecting failed.
        self.unmarked.set_in_flight(self.delivery.in_flight());
        outcome?;

        // A slow record must not delay the marks of other keys for long.
        if let Some(oldest) = self.delivery.oldest()
            && clock::now() >= self.timers.reordering.max(oldest + REORDERING_DELAY)
        {
            self.unmarked
                .set_acknowledgements(&self.delivery.acknowledgements());
            self.timers.reordering = clock::now() + REORDERING_DELAY;
        }

        self.report_health();
        Ok(())
    }

    fn report_health(&mut self) {
        let shared = [self.held_topics.reason(), self.catalog.problem()];
        let tables = self.tables.iter().map(|table| table.problem(self.unmarked));
        let blockage = Problem::most_urgent(shared.into_iter().chain(tables));
        self.health.set_blockage(blockage);
        self.health.report(self.delivery.stall_reason());
    }

    /// Reports that this instance has no row left to read or to mark, if that is so.
    fn report_if_idle(&mut self) {
        let is_idle = |table: &PolledTable| {
            table.share.is_empty()
                || (table.has_nothing_to_read() && !self.unmarked.has_rows(table.id()))
        };

        if self.tables.iter().all(is_idle) {
            self.status.progress().on_idle();
            self.report_health();
        }
    }

    /// Does the work that precedes each read or mark. Returns the reason if the loop must end.
    async fn prepare(&mut self, started: Instant) -> Result<Option<LoopExit>, Failure> {
        if self.hold_topic(self.is_out_of_capacity()) || self.accept_skip() {
            return Ok(Some(LoopExit::Withdrawal));
        }
        self.apply_skip().await;

        if self.is_catalog_outdated(started).await? {
            return Ok(Some(LoopExit::CatalogChanged));
        }
        self.refresh().await?;

        let must_fence = self.fencing == Fencing::Pending
            && self.tables.iter().all(|table| !table.share.is_empty());
        Ok(must_fence.then_some(LoopExit::Claimed))
    }

    fn state(&self, now: Instant) -> LoopState {
        LoopState {
            marking: self.marking,
            timers: self.timers,
            due_table: self.next_table(now),
            has_rows_to_mark: self.has_rows_to_mark(),
            in_flight: self.delivery.in_flight(),
            oldest: self.delivery.oldest(),
        }
    }

    /// Returns the index of the readable table that has been due for longest, if any.
    fn next_table(&self, now: Instant) -> Option<usize> {
        let tables = self.tables.iter().enumerate();
        let due = tables.filter(|(_, table)| table.backoff.next() <= now && self.can_read(table));
        let longest_waiting = due.min_by_key(|(_, table)| table.backoff.next());
        longest_waiting.map(|(index, _)| index)
    }

    /// Returns whether another batch of this table may be sent now.
    fn can_read(&self, table: &PolledTable) -> bool {
        let refused = self.unmarked.refused(table.id());
        self.fencing != Fencing::Pending
            && table.is_readable()
            && !refused.is_some_and(RefusedMarks::is_full)
            && self.delivery.capacity_for(table.fetch_size.rows()) > 0
            && (!table.share.locks_rows() || !self.unmarked.has_rows(table.id()))
    }

    /// Waits for new rows, a delivery report, a stop or the next deadline, at most until `until`.
    async fn wait(&mut self, started: Instant, until: Instant) {
        let awaits_capacity = |table: &PolledTable| {
            table.backoff.next() <= started
                && self.delivery.capacity_for(table.fetch_size.rows()) == 0
        };
        if self.tables.iter().any(awaits_capacity) {
            self.delivery.hurry();
        }

        // A deadline that had passed when the iteration started is ignored, because its work is
        // waiting for something else, such as capacity.
        let table_deadlines = self.tables.iter().flat_map(PolledTable::deadlines);
        let catalog_check = self.catalog.next_check(Activity::of(self.tables, started));
        let mark_retries = self
            .tables
            .iter()
            .filter_map(|table| self.unmarked.refused(table.id())?.next_retry());
        let until = table_deadlines
            .chain(mark_retries)
            .chain([catalog_check, self.timers.claim])
            .filter(|deadline| *deadline > started)
            .fold(until, Instant::min);

        tokio::select! {
            biased;
            () = self.session.notified() => self.on_notified(),
            () = self.delivery.wait_for_report() => {}
            () = self.stop.requested() => {}
            () = sleep_until(until.into()) => {}
        }
    }

    /// Handles the database's signal that it has new rows, or that the connection is closed.
    fn on_notified(&mut self) {
        let now = clock::now();
        for table in self.tables.iter_mut() {
            table.backoff.on_notified(now);
        }

        if self.session.is_closed() {
            // Force a query, which fails with the reason for the disconnect. In-flight rows are then
            // withdrawn before another instance takes them over.
            self.timers.metrics = now;
        }
    }

    /// Waits for the rows in flight, marks them, and removes them from the stored position.
    async fn finish(mut self) -> Result<(), Failure> {
        self.delivery.on_disconnected();
        loop {
            self.collect()?;
            self.mark_and_send(true, None).await?;

            // An idle session would be taken for that of a frozen instance.
            if self.delivery.in_flight() > 0 && clock::now() >= self.timers.metrics {
                self.refresh_metrics().await?;
            }

            if self.delivery.in_flight() == 0
                && !self.has_rows_to_mark()
                && !self.delivery.has_transaction()
            {
                break;
            }
            tokio::select! {
                biased;
                () = self.stop.overdue() => return Err(Failure::Overdue),
                () = self.delivery.wait_for_report_eagerly() => {}
            }
        }

        if self.marking.holds_locks() {
            self.session.unlock_rows().await?;
        }
        Ok(self.session.deregister().await?)
    }
}

fn expired_locks() -> Failure {
    let message = format!(
        "the broker has not acknowledged rows for {} s, so their locks are being released",
        MAX_LOCK_TIME.as_secs()
    );
    DatabaseError::new(ErrorClass::Retry, message).into()
}
