//! The loop of a polling session, which reads, sends and marks rows until a stop or an error.

use std::time::{Duration, Instant};

use tokio::time::sleep_until;
use tracing::Level;

use super::table::PolledTable;
use super::unmarked::UnmarkedRows;
use crate::config::PoisonPolicy;
use crate::model::{ErrorClass, Lsn, scale_interval};
use crate::ops;
use crate::relay::delivery::{BrokerWait, CheckedWait, Delivery, DeliveryHealth};
use crate::relay::error::{EventError, EventLocation, RelayError};
use crate::relay::event::{EventSender, event_from_row};
use crate::relay::stop::Stop;
use crate::source::DatabaseError;
use crate::source::poll::{PollSession, PolledRow, RowHandle};
use crate::translate::{EventTranslator, Position};

/// The loop of a running instance, which reads, sends and marks rows until it is stopped.
pub(super) struct PollLoop<'t, 'c> {
    pub(super) session: &'t dyn PollSession,
    pub(super) tables: &'t mut Vec<PolledTable>,
    pub(super) unmarked: &'t mut UnmarkedRows,
    pub(super) delivery: &'t mut Delivery,
    pub(super) translator: &'t mut EventTranslator,
    pub(super) poison: &'t PoisonPolicy,
    pub(super) max_attempts: i32,
    pub(super) health: DeliveryHealth<'c>,
    pub(super) stop: &'t Stop,
    pub(super) status: &'t ops::ConnectorStatus,
    pub(super) has_marked: &'t mut bool,
    /// Whether rows are locked (`outboxd.poll.instances=any`).
    pub(super) holds_locks: bool,
    /// The time of the next refresh of the backlog metrics.
    pub(super) next_metrics_refresh: Instant,
}

/// The maximum delay before a delivered row is marked, so that marks are batched at low volume.
const MARK_DELAY: Duration = Duration::from_millis(20);
/// The log target under which each sent event is logged at debug level.
const SENT_LOG_TARGET: &str = "outboxd::sent";
/// The interval between refreshes of the backlog metrics.
const METRICS_INTERVAL: Duration = Duration::from_secs(10);

impl PollLoop<'_, '_> {
    pub(super) async fn run(mut self) -> Result<(), RelayError> {
        let mut next_mark = Instant::now();
        while !self.stop.is_requested() {
            let started = Instant::now();
            self.status.record_alive();
            self.delivery.tick();
            self.collect()?;
            self.refresh().await?;
            let now = Instant::now();
            if now >= self.next_metrics_refresh {
                self.refresh_metrics().await?;
                self.next_metrics_refresh = now + scale_interval(METRICS_INTERVAL);
            }
            let next = self.next_table(now);
            let all_delivered = self.delivery.in_flight() == 0;
            // Locks are kept until everything is marked.
            let is_due = (next.is_some() || now >= next_mark) && !self.holds_locks;
            let should_mark = (is_due || all_delivered) && self.unmarked.has_delivered();
            if self.holds_locks && all_delivered && !should_mark {
                self.session.unlock_rows().await?;
                self.holds_locks = false;
            }
            check_lock_time(self.holds_locks, self.delivery.oldest())?;
            if should_mark {
                next_mark = now + MARK_DELAY;
            }
            if !should_mark && next.is_none() {
                let until = if self.unmarked.has_delivered() && !self.holds_locks {
                    next_mark
                } else {
                    self.next_metrics_refresh
                };
                self.wait(started, until).await;
                continue;
            }
            let mut next = next.map(|index| self.tables.swap_remove(index));
            let outcome = match (self.mark_and_read(should_mark, &mut next).await, &mut next) {
                (Ok(rows), Some(table)) => self.send_all(table, rows).await,
                (read, _) => read.map(drop),
            };
            self.tables.extend(next);
            match outcome {
                Err(RelayError::Overdue) if self.stop.is_requested() => break,
                outcome => outcome?,
            }
        }
        self.finish().await
    }

    /// Collects delivery reports and updates the unmarked rows.
    fn collect(&mut self) -> Result<(), RelayError> {
        let outcome = self.delivery.collect();
        // Record progress even if collecting failed.
        self.unmarked.set_in_flight(self.delivery.in_flight());
        outcome?;
        self.health.report(self.delivery.stall_reason());
        Ok(())
    }

    async fn refresh(&mut self) -> Result<(), RelayError> {
        for table in self.tables.iter_mut() {
            let has_rows = self.unmarked.has_rows(table.id());
            let refresh = table.refresh(self.session, has_rows);
            self.health
                .watch_stall(self.session.stall_timeout(), refresh)
                .await?;
            // An error would abort the transaction that holds the locks.
            if table.is_readable() && !self.holds_locks {
                self.health
                    .watch_stall(self.session.stall_timeout(), table.purge(self.session))
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns the index of the table to read next, if any is due.
    fn next_table(&self, now: Instant) -> Option<usize> {
        let is_ready = |(_, table): &(usize, &PolledTable)| {
            table.backoff.next() <= now
                && table.is_readable()
                && self.delivery.capacity_for(table.fetch_size.rows()) > 0
                && (!table.share.locks_rows() || !self.unmarked.has_rows(table.id()))
        };
        let tables = self.tables.iter().enumerate().filter(is_ready);
        let longest_waiting = tables.min_by_key(|(_, table)| table.backoff.next());
        longest_waiting.map(|(index, _)| index)
    }

    /// Marks the delivered rows and reads the next rows of this table, in one round trip.
    async fn mark_and_read(
        &mut self,
        should_mark: bool,
        next: &mut Option<PolledTable>,
    ) -> Result<Vec<PolledRow>, RelayError> {
        let Self {
            tables,
            unmarked,
            delivery,
            ..
        } = self;
        let session = self.session;
        let mut cursor = next.as_mut().map(|table| std::mem::take(&mut table.cursor));
        let all_tables = || tables.iter().chain(&*next);
        let delivered: Vec<Vec<RowHandle>> = match should_mark {
            true => all_tables()
                .map(|table| unmarked.take_delivered(table.id()))
                .collect(),
            false => Vec::new(),
        };
        let mark = async {
            let mut counts = Vec::with_capacity(delivered.len());
            for (table, rows) in all_tables().zip(&delivered) {
                counts.push(table.mark(session, rows).await?);
            }
            Ok::<_, RelayError>(counts)
        };
        // Rows that are being marked count as in flight, since the read may not see their mark.
        let read = async {
            let (table, cursor) = next.as_ref().zip(cursor.as_mut())?;
            let limit = delivery.capacity_for(table.fetch_size.rows());
            Some(
                table
                    .read(session, cursor, limit, unmarked.rows(table.id()))
                    .await,
            )
        };
        let mark_and_read = Box::pin(async { tokio::join!(mark, read) });
        let (mark_result, read) = self
            .health
            .watch_stall(session.stall_timeout(), mark_and_read)
            .await;
        let mut rows = Ok(Vec::new());
        if let (Some(table), Some(cursor), Some(read)) = (&mut *next, cursor, read) {
            table.cursor = cursor;
            rows = read.map(|batch| {
                self.holds_locks = table.share.locks_rows();
                table.on_read(batch)
            });
        }
        for (index, (table, rows)) in tables.iter_mut().chain(next).zip(delivered).enumerate() {
            match mark_result
                .as_ref()
                .ok()
                .and_then(|counts| counts.get(index))
            {
                Some(count) => {
                    *self.has_marked |= !rows.is_empty();
                    table.on_marked(&rows, *count);
                    unmarked.on_marked(table.id(), &rows);
                }
                None => unmarked.restore_delivered(table.id(), rows),
            }
        }
        mark_result?;
        rows
    }

    /// Sends the rows in order.
    async fn send_all(
        &mut self,
        table: &mut PolledTable,
        rows: Vec<PolledRow>,
    ) -> Result<(), RelayError> {
        let Some(first) = rows.first() else {
            return Ok(());
        };
        let Position { mut begin, .. } = Position::from_table_row(Lsn::ZERO, 0);
        // Use the creation time of the first (oldest) row for the whole batch.
        if let Some(created_at) = table.created_at(first)? {
            begin.commit_time = created_at;
        }
        self.delivery.begin(begin)?;
        for row in rows {
            self.send(table, &row).await?;
        }
        self.delivery.commit(Lsn::ZERO)
    }

    async fn send(&mut self, table: &mut PolledTable, row: &PolledRow) -> Result<(), RelayError> {
        if table.is_blocked(row)? {
            return Ok(());
        }
        match self.unmarked.take_suspect(table.id(), row.id())
            || table.blocked.was_rejected(row.id())
        {
            true => self.delivery.isolate_next(1),
            false => self.delivery.end_isolation(),
        }
        let event = event_from_row(table.id(), &row.values)?;
        let mut sender = EventSender {
            delivery: &mut *self.delivery,
            translator: &mut *self.translator,
            poison: self.poison,
            status: self.status,
            waiter: CheckedWait {
                wait: BrokerWait {
                    health: &mut self.health,
                    stop: self.stop,
                    status: self.status,
                },
                next_check: &mut self.next_metrics_refresh,
                interval: scale_interval(METRICS_INTERVAL),
                check: async |oldest| {
                    for table in self.tables.iter().chain([&*table]) {
                        self.status
                            .alive_during(table.measure_backlog(self.session))
                            .await?;
                    }
                    check_lock_time(self.holds_locks, oldest)
                },
            },
        };
        let position = Position::from_table_row(Lsn::ZERO, 0);
        let outcome = sender.send(&event, position, EventLocation::Table).await;
        match &outcome {
            _ if self.delivery.is_sent() => self.unmarked.on_sent(table.id(), row.handle.clone()),
            Ok(()) => self.unmarked.on_skipped(table.id(), row.handle.clone()),
            Err(_) => {}
        }
        if self.delivery.is_sent() && tracing::enabled!(target: SENT_LOG_TARGET, Level::DEBUG) {
            let id = self.translator.identify(&event).map(|(id, _)| id);
            tracing::debug!(target: SENT_LOG_TARGET, "Sent {}", id.unwrap_or_default());
        }
        self.delivery.mark_handled();
        match outcome {
            Err(RelayError::Event(error)) => self.handle_rejection(table, row, &error).await,
            outcome => outcome,
        }
    }

    /// Handles a rejected row by blocking it, so that other rows can proceed.
    async fn handle_rejection(
        &mut self,
        table: &mut PolledTable,
        row: &PolledRow,
        error: &EventError,
    ) -> Result<(), RelayError> {
        let key = table.key(row)?;
        let reason = error.why.to_string();
        self.status
            .record_error(ErrorClass::Poison, &error.to_string());
        // A failure that is not caused by the row does not count as an attempt.
        let attempts = match error.is_caused_by_event() {
            true => {
                table
                    .record_rejection(self.session, &row.handle, &reason)
                    .await?
            }
            false => None,
        };
        let (event, outbox) = (&error.event, &error.outbox);
        match attempts {
            Some(attempts) if attempts >= self.max_attempts => {
                table.blocked.mark_dead(row.id(), key);
                self.status.record_poison_event();
                tracing::error!(
                    "Event {event} from {outbox} was marked as dead after {attempts} attempts: {reason}. To inspect it, run outboxd dead list."
                );
            }
            attempts => {
                table.blocked.on_rejected(row.id(), key, Instant::now());
                let attempt_note = attempts.map_or(String::new(), |attempts| {
                    format!(" (attempt {attempts} of {})", self.max_attempts)
                });
                tracing::warn!(
                    "Event {event} from {outbox} was rejected{attempt_note}: {reason}. It will be retried."
                );
            }
        }
        Ok(())
    }

    /// Refreshes the backlog and request charge metrics.
    async fn refresh_metrics(&mut self) -> Result<(), RelayError> {
        for table in self.tables.iter() {
            self.health
                .watch_stall(
                    self.session.stall_timeout(),
                    table.measure_backlog(self.session),
                )
                .await?;
        }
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
        let deadlines = self.tables.iter().flat_map(PolledTable::deadlines);
        let until = deadlines
            .filter(|at| *at > started)
            .fold(until, Instant::min);
        tokio::select! {
            () = self.delivery.wait_for_report() => {}
            () = self.stop.requested() => {}
            () = sleep_until(until.into()) => {}
            () = self.session.notified() => {
                let now = Instant::now();
                self.tables.iter_mut().for_each(|table| table.backoff.on_notified(now));
                if self.session.is_closed() {
                    // Force a query, which fails with the reason for the disconnect. In-flight rows
                    // are then withdrawn before another instance takes them over.
                    self.next_metrics_refresh = now;
                }
            }
        }
    }

    /// Waits for the rows in flight and marks them.
    async fn finish(mut self) -> Result<(), RelayError> {
        self.delivery.on_disconnected();
        loop {
            self.collect()?;
            self.mark_and_read(true, &mut None).await?;
            if self.delivery.in_flight() == 0 && !self.unmarked.has_delivered() {
                if self.holds_locks {
                    self.session.unlock_rows().await?;
                }
                return Ok(self.session.deregister().await?);
            }
            tokio::select! {
                () = self.delivery.wait_for_report_eagerly() => {}
                () = self.stop.overdue() => return Err(RelayError::Overdue),
            }
        }
    }
}

/// Fails if row locks have been held for too long, because they block other sessions and vacuum.
/// `oldest` is the time at which the oldest row in flight was sent.
fn check_lock_time(holds_locks: bool, oldest: Option<Instant>) -> Result<(), RelayError> {
    const MAX_LOCK_TIME: Duration = Duration::from_secs(30);
    match oldest {
        Some(since) if holds_locks && since.elapsed() > MAX_LOCK_TIME => Err(DatabaseError::new(
            ErrorClass::Retry,
            format!(
                "the broker has not acknowledged rows for {} s, so their locks are being released",
                MAX_LOCK_TIME.as_secs()
            ),
        )
        .into()),
        _ => Ok(()),
    }
}
