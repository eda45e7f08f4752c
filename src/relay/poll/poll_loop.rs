//! The loop of a polling session, which reads, sends and marks rows until a stop or an error.
//!
//! The database marks one batch while the next is being sent. If the connection is lost, a producer
//! with rows in flight is closed, because another instance may now publish them.

mod action;
mod blockers;
mod claims;
mod committed;
mod marks;
mod send;

use std::time::{Duration, Instant};

use tokio::time::sleep_until;

use super::first_delivery::FirstDelivery;
use super::held_topics::HeldTopics;
use super::refused_marks::RefusedMarks;
use super::table::PolledTable;
use super::table_guard::TableGuard;
use super::tables::CatalogWatch;
use super::unmarked::UnmarkedRows;
use super::upkeep::Activity;
use crate::clock;
use crate::config::{PoisonPolicy, Polling};
use crate::model::{ErrorClass, Problem, scale_interval};
use crate::ops;
use crate::relay::delivery::exactly_once::RowJournal;
use crate::relay::delivery::{Delivery, DeliveryHealth, Fencing};
use crate::relay::error::Failure;
use crate::relay::stop::Stop;
use crate::sink::SinkError;
use crate::source::DatabaseError;
use crate::source::poll::interface::PollSession;
use crate::translate::EventTranslator;
use action::{LoopAction, LoopState, MAX_LOCK_TIME, REORDERING_DELAY, next_action};
use send::{must_withdraw_held, topic_to_hold};

pub(super) use action::{Marking, Timers};

/// The reason the loop ended without an error.
pub(super) enum LoopExit {
    Stopped,
    /// The tables must be inspected again.
    CatalogChanged,
    /// The records for a held topic or route, or one that is to be skipped, must be withdrawn from the producer.
    Withdrawal,
    /// This instance has claimed all tables, and must fence other producers before it reads.
    Claimed,
}

/// The loop of a running instance, which reads, sends and marks rows until it is stopped.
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
    pub(super) has_marked: &'t mut bool,
    pub(super) first_delivery: &'t mut FirstDelivery,
    /// An operator's order that waits for the withdrawal of its record.
    pub(super) skip: &'t mut Option<ops::SkipOrder>,
    pub(super) fencing: Fencing,
    pub(super) marking: Marking,
    pub(super) timers: Timers,
}

/// The interval between refreshes of the backlog metrics.
const METRICS_INTERVAL: Duration = Duration::from_secs(10);

impl PollLoop<'_, '_> {
    pub(super) async fn run(mut self) -> Result<LoopExit, Failure> {
        while !self.stop.is_requested() {
            let started = clock::now();
            self.status.record_alive();
            self.delivery.tick();
            self.collect()?;
            if self.hold_topic(self.is_out_of_capacity()) || self.accept_skip() {
                return Ok(LoopExit::Withdrawal);
            }
            self.apply_skip().await;

            let activity = Activity::of(self.tables, started);
            if started >= self.catalog.next_check(activity) && !self.marking.holds_locks() {
                let check = self.catalog.is_outdated(self.session);
                if self
                    .health
                    .watch_stall(self.session.stall_timeout(), check)
                    .await?
                {
                    return Ok(LoopExit::CatalogChanged);
                }
            }
            self.refresh().await?;
            if self.fencing == Fencing::Pending && self.tables.iter().all(|it| !it.share.is_empty())
            {
                return Ok(LoopExit::Claimed);
            }
            let now = clock::now();
            if now >= self.timers.metrics {
                self.check_peers().await?;
                self.refresh_metrics().await?;
            }
            let (should_mark, next) = match next_action(&self.state(now), now) {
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
                    self.wait(started, until).await;
                    continue;
                }
            };
            match self.mark_and_send(should_mark, next).await {
                Err(Failure::Overdue) if self.stop.is_requested() => break,
                Err(Failure::Sink(SinkError::Full)) if self.hold_topic(true) => {
                    return Ok(LoopExit::Withdrawal);
                }
                outcome => outcome?,
            }
        }
        self.finish().await.map(|()| LoopExit::Stopped)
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

    /// Returns whether the records in flight keep a table from being read.
    fn is_out_of_capacity(&self) -> bool {
        let lacks_capacity = |table: &PolledTable| {
            !table.is_readable() && self.unmarked.has_rows(table.id())
                || self.delivery.capacity_for(table.fetch_size.rows()) == 0
        };
        (!self.held_topics.is_empty() || self.delivery.is_oldest_held())
            && (self.marking.holds_locks() || self.tables.iter().any(lacks_capacity))
    }

    /// Holds the topic of the oldest record if it does not accept events. Returns whether the
    /// records in flight must be withdrawn, for that reason or because its route is held.
    fn hold_topic(&mut self, is_in_the_way: bool) -> bool {
        let Some(topic) = topic_to_hold(self.delivery, self.held_topics, is_in_the_way) else {
            return must_withdraw_held(self.delivery, is_in_the_way);
        };
        let is_bypassed = self.delivery.sink().is_topic_bypassed(&topic);
        self.held_topics.hold(
            &topic,
            self.delivery.stall_reason(),
            is_bypassed,
            clock::now(),
        );
        true
    }

    /// Collects delivery reports and updates the unmarked rows.
    fn collect(&mut self) -> Result<(), Failure> {
        let outcome = self.delivery.collect();
        // Record progress even if collecting failed.
        self.unmarked.set_in_flight(self.delivery.in_flight());
        outcome?;
        if let Some(oldest) = self.delivery.oldest()
            && clock::now() >= self.timers.reordering.max(oldest + REORDERING_DELAY)
        {
            self.unmarked
                .set_acknowledgements(&self.delivery.acknowledgements());
            self.timers.reordering = clock::now() + REORDERING_DELAY;
        }
        let reports = [self.held_topics.reason(), self.catalog.problem()];
        let tables = self.tables.iter().map(|table| table.problem(self.unmarked));
        let blockage = Problem::most_urgent(reports.into_iter().chain(tables));
        self.health.set_blockage(blockage);
        self.health.report(self.delivery.stall_reason());
        Ok(())
    }

    async fn refresh(&mut self) -> Result<(), Failure> {
        if clock::now() >= self.timers.claim {
            self.claim().await?;
        }
        let has_read_every_row = |table: &PolledTable| {
            table.has_read_every_row() && self.unmarked.refused(table.id()).is_none()
        };
        if let Some(journal) = self.delivery.journal::<RowJournal>()
            && self.held_topics.is_empty()
            && self.tables.iter().all(has_read_every_row)
        {
            journal.on_caught_up();
        }
        if !self.held_topics.is_empty() {
            if self.tables.iter().all(PolledTable::has_nothing_to_read) {
                let awaited = self.delivery.oldest_record().map(|(topic, _)| topic);
                self.held_topics.on_caught_up(awaited);
            }
            let now = clock::now();
            // Without a share, this instance will never mark its trial.
            let has_share = |id| {
                self.tables
                    .iter()
                    .any(|it| it.id() == id && !it.share.is_empty())
            };
            let is_unmarked = |id, row: &_| has_share(id) && self.unmarked.rows(id).contains(row);
            if self.held_topics.schedule_trials(now, is_unmarked) {
                self.tables.iter_mut().for_each(|table| table.restart(now));
            }
        }
        for table in self.tables.iter_mut() {
            let has_rows = self.unmarked.has_rows(table.id());
            let refresh = table.refresh(self.session, has_rows);
            self.health
                .watch_stall(self.session.stall_timeout(), refresh)
                .await?;
            // An error would abort the transaction that holds the locks.
            if table.is_readable() && !self.marking.holds_locks() {
                self.health
                    .watch_stall(self.session.stall_timeout(), table.maintain(self.session))
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns the index of the table to read next, if any is due.
    fn next_table(&self, now: Instant) -> Option<usize> {
        let is_ready = |(_, table): &(usize, &PolledTable)| {
            table.backoff.next() <= now
                && self.fencing != Fencing::Pending
                && table.is_readable()
                && !(self.unmarked.refused(table.id())).is_some_and(RefusedMarks::is_full)
                && self.delivery.capacity_for(table.fetch_size.rows()) > 0
                && (!table.share.locks_rows() || !self.unmarked.has_rows(table.id()))
        };
        let tables = self.tables.iter().enumerate().filter(is_ready);
        let longest_waiting = tables.min_by_key(|(_, table)| table.backoff.next());
        longest_waiting.map(|(index, _)| index)
    }

    /// Refreshes the backlog and request charge metrics.
    async fn refresh_metrics(&mut self) -> Result<(), Failure> {
        for table in self.tables.iter_mut() {
            let measure = async {
                table.report_rows(self.session, self.polling).await?;
                table.check_default_mark(self.session).await?;
                table.check_other_instances(self.session).await
            };
            self.health
                .watch_stall(self.session.stall_timeout(), measure)
                .await?;
        }
        self.report_blocking_rows();

        // The interval starts now, so that a slow count leaves time for delivery.
        self.timers.metrics = clock::now() + scale_interval(METRICS_INTERVAL);
        if let Some(charge) = self.session.take_request_charge() {
            self.status.metrics().request_units.increment(charge.units);
            self.status
                .metrics()
                .throttled_requests
                .increment(charge.throttled_requests);
        }
        Ok(())
    }

    /// Waits for an event or the next deadline. Deadlines that had passed when the iteration
    /// started are ignored, because that work is waiting for something else, such as capacity.
    async fn wait(&mut self, started: Instant, until: Instant) {
        let is_held_up = |table: &PolledTable| {
            table.backoff.next() <= started
                && self.delivery.capacity_for(table.fetch_size.rows()) == 0
        };
        if self.tables.iter().any(is_held_up) {
            self.delivery.hurry();
        }
        let deadlines = self.tables.iter().flat_map(PolledTable::deadlines);
        let next_check = self.catalog.next_check(Activity::of(self.tables, started));
        let refused = self
            .tables
            .iter()
            .filter_map(|table| self.unmarked.refused(table.id()));
        let until = deadlines
            .chain(refused.filter_map(RefusedMarks::next_retry))
            .chain([next_check, self.timers.claim])
            .filter(|at| *at > started)
            .fold(until, Instant::min);
        tokio::select! {
            biased;
            () = self.session.notified() => {
                let now = clock::now();
                self.tables.iter_mut().for_each(|table| table.backoff.on_notified(now));
                if self.session.is_closed() {
                    // Force a query, which fails with the reason for the disconnect. In-flight rows
                    // are then withdrawn before another instance takes them over.
                    self.timers.metrics = now;
                }
            }
            () = self.delivery.wait_for_report() => {}
            () = self.stop.requested() => {}
            () = sleep_until(until.into()) => {}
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
                if self.marking.holds_locks() {
                    self.session.unlock_rows().await?;
                }
                return Ok(self.session.deregister().await?);
            }
            tokio::select! {
                biased;
                () = self.stop.overdue() => return Err(Failure::Overdue),
                () = self.delivery.wait_for_report_eagerly() => {}
            }
        }
    }
}

fn expired_locks() -> Failure {
    let message = format!(
        "the broker has not acknowledged rows for {} s, so their locks are being released",
        MAX_LOCK_TIME.as_secs()
    );
    DatabaseError::new(ErrorClass::Retry, message).into()
}
