//! Sends the rows of a scan, for a snapshot or a replay.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::time::sleep;

use super::markers::SnapshotMarkers;
use super::{RowScan, ScannedRow};
use crate::clock;
use crate::config::DeliveryOptions;
use crate::model::{Begin, Blocker, ErrorClass, Lsn, Problem, RelationId, UnsentReason, quantity};
use crate::ops::SkippedRow;
use crate::relay::backoff::Backoff;
use crate::relay::delivery::{BrokerWait, Checkpoint, Sent, WaitStrategy};
use crate::relay::error::{EventError, EventLocation, Failure};
use crate::relay::event::EventSender;
use crate::sink::{RetryDelay, SinkError};
use crate::source::table::Extent;
use crate::translate::{Event, Position};

/// What becomes of a row that cannot be sent, and that no dead letter replaces.
pub(crate) enum RejectedRows<'r> {
    /// It is reported to the user who replays it, and the other rows are still sent.
    Report(&'r mut dyn FnMut(&EventError)),
    /// It is a blocker. It is retried in place until it is sent or skipped, so that no other row has to
    /// be sent again.
    Block,
    /// It ends the scan if it is itself at fault, and is otherwise a blocker.
    Fail,
}

/// What another task can see of a scan.
#[derive(Default)]
pub(crate) struct ScanActivity {
    /// Includes the skipped rows.
    rows_acknowledged: AtomicU64,
    rows_skipped: AtomicU64,
    is_reading: AtomicBool,
}

impl ScanActivity {
    pub(crate) fn rows_acknowledged(&self) -> u64 {
        self.rows_acknowledged.load(Ordering::Relaxed)
    }

    pub(crate) fn rows_sent(&self) -> u64 {
        let skipped = self.rows_skipped.load(Ordering::Relaxed);
        self.rows_acknowledged().saturating_sub(skipped)
    }

    /// Says how many rows were sent, and how many an operator has skipped.
    pub(crate) fn describe(&self) -> String {
        let rows = quantity(self.rows_sent(), "row", "rows");
        match self.rows_skipped.load(Ordering::Relaxed) {
            0 => format!("{rows} sent and acknowledged"),
            skipped => format!("{rows} sent and acknowledged, and {skipped} skipped"),
        }
    }

    /// Returns whether the scan is waiting for the database, and not for a broker or a person.
    pub(crate) fn is_reading(&self) -> bool {
        self.is_reading.load(Ordering::Relaxed)
    }
}

/// A sender that delivers scanned rows in order, as a single transaction.
pub(crate) struct ScanSender<'s, 'c, 'r> {
    sender: EventSender<'s, BrokerWait<'s, 'c>>,
    rejected: RejectedRows<'r>,
    activity: &'r ScanActivity,
    /// The WAL position of the snapshot that the rows come from, if any.
    snapshot: Option<Lsn>,
    /// The transaction and the markers of an initial snapshot, if its records can show them.
    initial: Option<(Begin, SnapshotMarkers)>,
    /// Rows whose records are unacknowledged, oldest first.
    in_flight: VecDeque<ScannedRow>,
    /// The total size of those rows.
    in_flight_bytes: usize,
    /// Rows that were in flight when a producer failed, or had to wait. They are sent first.
    retry_queue: VecDeque<ScannedRow>,
    backoff: Backoff,
    /// The number of the row that is a blocker.
    blocker: Option<u64>,
    /// The number of rows that were reported as rejected.
    reported_rows: u64,
}

/// The progress of a scan.
#[derive(Default)]
pub(crate) struct ScanProgress {
    /// The number of rows read.
    pub(crate) rows_read: u64,
    /// The number of rows acknowledged.
    pub(crate) rows_acknowledged: u64,
}

impl<'s, 'c, 'r> ScanSender<'s, 'c, 'r> {
    pub(crate) fn new(
        sender: EventSender<'s, BrokerWait<'s, 'c>>,
        rejected: RejectedRows<'r>,
        snapshot: Option<Lsn>,
        activity: &'r ScanActivity,
    ) -> Self {
        Self {
            sender,
            rejected,
            activity,
            snapshot,
            initial: None,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            retry_queue: VecDeque::new(),
            backoff: Backoff::new(),
            blocker: None,
            reported_rows: 0,
        }
    }

    /// Sends the rows as those of an initial snapshot, instead of as inserts.
    pub(crate) fn mark_as_initial(&mut self, transaction: Begin, first_table: RelationId) {
        self.initial = Some((transaction, SnapshotMarkers::new(first_table)));
    }

    /// Sends all rows and waits until they are acknowledged.
    ///
    /// # Errors
    /// Returns the error that aborted the scan, or [`Failure::Overdue`] if a stop was requested.
    pub(crate) async fn send_all(
        mut self,
        mut rows: RowScan<'_>,
        on_progress: &mut dyn FnMut(ScanProgress),
    ) -> Result<(), Failure> {
        self.sender.delivery.begin_rows(clock::wall_time().into())?;
        rows.extent = Extent::All;

        loop {
            rows.limits = self.sender.delivery.limits();
            self.sender.delivery.gather(rows.has_rows_at_hand());
            let outcome = match self.next(&mut rows).await? {
                Some(row) if !self.has_capacity(&row, rows.limits) => {
                    self.retry_queue.push_front(row);
                    self.wait().await
                }
                Some(row) => self.send_row(row).await,
                None if self.sender.delivery.in_flight() > 0 => self.wait().await,
                None => break,
            };

            let outcome = match outcome {
                Err(Failure::Event(error)) => Box::pin(self.handle_rejection(error)).await,
                outcome => outcome,
            };
            if let Err(error) = outcome {
                self.retry(error).await?;
            }
            self.release_acknowledged();

            let ahead = self
                .initial
                .as_ref()
                .map_or(0, |(_, markers)| markers.rows_ahead());
            let pending = self.in_flight.len() + self.retry_queue.len() + ahead;
            let rows_acknowledged = rows.rows_read - pending as u64 - self.reported_rows;
            let shared = &self.activity.rows_acknowledged;
            shared.store(rows_acknowledged, Ordering::Relaxed);
            if self
                .blocker
                .take_if(|row| *row < rows_acknowledged)
                .is_some()
            {
                self.end_blockage();
            }
            self.sender.status.progress().on_scanned(rows_acknowledged);
            on_progress(ScanProgress {
                rows_read: rows.rows_read,
                rows_acknowledged,
            });
        }

        self.sender.status.progress().on_scan_complete();
        self.sender.delivery.commit(Checkpoint::None)
    }

    /// The ack window bounds the records, but not their rows, which are kept beside them and can be far
    /// larger. Both therefore get only a part of its limits, also because the driver reads rows ahead.
    fn has_capacity(&self, row: &ScannedRow, limits: DeliveryOptions) -> bool {
        const MIN_ROWS: usize = 1024;

        let has_place = self.in_flight.len() < (limits.max_queue_size / 3).max(MIN_ROWS);
        let has_bytes = self.in_flight_bytes + row.row.size() <= limits.max_queue_bytes / 4;
        self.in_flight.is_empty() || (has_place && has_bytes)
    }

    /// Returns the next row to send, which is one that must be retried if there is any.
    async fn next(&mut self, rows: &mut RowScan<'_>) -> Result<Option<ScannedRow>, Failure> {
        if let Some(row) = self.retry_queue.pop_front() {
            return Ok(Some(row));
        }

        let sender = &mut self.sender;
        let translator = &mut *sender.translator;
        let initial = &mut self.initial;
        let read = async move {
            match initial {
                Some((_, markers)) => markers.next(rows, translator).await,
                None => rows.next(translator).await,
            }
        };

        self.activity.is_reading.store(true, Ordering::Relaxed);
        let row = tokio::select! {
            biased;
            row = sender.status.alive_during(read) => row,
            () = sender.waiter.stop.requested() => Err(Failure::Overdue),
        };
        self.activity.is_reading.store(false, Ordering::Relaxed);
        row
    }

    /// Sends a row and keeps it until it is acknowledged. A row that fails is kept too, as the last,
    /// so that the caller can retry or skip it.
    async fn send_row(&mut self, row: ScannedRow) -> Result<(), Failure> {
        self.sender.delivery.tick();
        let outcome = self.send_event(&row).await;
        let is_omitted = matches!(outcome, Ok(Sent::Omitted));
        let outcome = outcome.and_then(Sent::check);

        // This counts rows against records, so it must precede a row that may have no record.
        if outcome.is_err() {
            self.release_acknowledged();
        }
        if !is_omitted {
            self.in_flight_bytes += row.row.size();
            self.in_flight.push_back(row);
        }

        self.sender.delivery.mark_handled();
        outcome
    }

    async fn send_event(&mut self, row: &ScannedRow) -> Result<Sent, Failure> {
        let position = match (&self.initial, self.snapshot) {
            (Some((transaction, _)), _) => Position {
                sequence: row.number,
                snapshot: row.marker,
                ..Position::at_begin(*transaction)
            },
            (None, Some(lsn)) => Position::in_snapshot(lsn, row.number),
            (None, None) => Position::outside_wal(),
        };
        let event = row.event()?;
        if matches!(self.rejected, RejectedRows::Report(_)) {
            return self
                .sender
                .send(&event, position, EventLocation::Replay)
                .await;
        }

        let status = self.sender.status;
        if status.skips().has_row(|| self.identify(&event)) {
            status.record_unsent(UnsentReason::Operator, 1);
            self.activity.rows_skipped.fetch_add(1, Ordering::Relaxed);
            return Ok(Sent::Omitted);
        }
        let location = EventLocation::Snapshot;
        self.sender.send(&event, position, location).await
    }

    fn identify(&self, event: &Event<'_>) -> Option<SkippedRow> {
        let translator = &*self.sender.translator;
        let (id, outbox) = translator.identify(event)?;
        Some(SkippedRow {
            id,
            table: outbox.name(),
            checksum: translator.row_checksum(event)?,
        })
    }

    /// Deals with the rejected row, which was pushed last and is not in flight.
    async fn handle_rejection(&mut self, error: Box<EventError>) -> Result<(), Failure> {
        let Some(row) = self.in_flight.pop_back() else {
            return Err(error.into());
        };
        self.in_flight_bytes -= row.row.size();
        if let RejectedRows::Report(report) = &mut self.rejected {
            self.reported_rows += 1;
            report(&error);
            return Ok(());
        }

        // As in a log, it becomes a blocker only once all earlier rows are delivered.
        let number = row.number;
        self.retry_queue.push_front(row);
        while !self.in_flight.is_empty() {
            self.wait().await?;
        }
        if matches!(self.rejected, RejectedRows::Fail) && error.is_caused_by_event() {
            return Err(error.into());
        }

        let problem = Failure::from(error).to_problem();
        if self.blocker.replace(number) != Some(number) {
            self.sender.status.record_poison_event();
            self.sender.waiter.health.renew_log_limit(problem.cause);
        }
        self.sender.waiter.health.set_blockage(Some(problem));
        self.sender.waiter.health.report(None);
        self.wait_behind_blocker().await
    }

    /// Waits until the blocker is to be sent again, or is skipped.
    async fn wait_behind_blocker(&mut self) -> Result<(), Failure> {
        let BrokerWait { stop, status, .. } = self.sender.waiter;
        tokio::select! {
            biased;
            () = stop.requested() => return Err(Failure::Overdue),
            () = status.skips().wait_for_request() => {}
            () = status.alive_during(sleep(self.backoff.next(RetryDelay::Long))) => {}
        }

        let Some(row) = self.retry_queue.front() else {
            return Ok(());
        };
        let identity = self.identify(&row.event()?);
        let is_blocker = |it: &Blocker| identity.iter().any(|row| it.is_event(&row.id, &row.table));
        match status.skips().take(is_blocker) {
            Some(mut order) => {
                order.checksum = identity.map(|row| row.checksum);
                self.retry_queue.pop_front();
                self.activity.rows_skipped.fetch_add(1, Ordering::Relaxed);
                self.backoff.reset();
                self.end_blockage();
                status.finish_skip(order);
            }
            None => self.sender.delivery.isolate_next(0),
        }
        Ok(())
    }

    fn end_blockage(&mut self) {
        let health = &mut *self.sender.waiter.health;
        health.set_blockage(None);
        health.report(self.sender.delivery.stall_reason());
    }

    async fn wait(&mut self) -> Result<(), Failure> {
        let outcome = self.sender.waiter.wait(self.sender.delivery).await;
        self.release_acknowledged();
        outcome
    }

    /// Drops the rows that the broker has acknowledged, so that a retry does not resend them.
    fn release_acknowledged(&mut self) {
        while self.in_flight.len() > self.sender.delivery.in_flight() {
            let acknowledged = self.in_flight.pop_front();
            self.in_flight_bytes -= acknowledged.map_or(0, |row| row.row.size());
            self.backoff.reset();
        }
    }

    /// Requeues undelivered rows ahead of unread ones if `error` is recoverable. A new producer
    /// resends them. If one of them was rejected, they are sent one at a time to identify it.
    async fn retry(&mut self, error: Failure) -> Result<(), Failure> {
        match error {
            Failure::Sink(SinkError::Refused(failure)) if failure.class() != ErrorClass::Fatal => {
                if failure.class() != ErrorClass::Poison {
                    self.back_off(failure.to_problem(), failure.pause()).await?;
                }

                let delivery = &mut *self.sender.delivery;
                delivery.replace_producer(&failure).await?;
                if failure.class() == ErrorClass::Poison {
                    delivery.isolate_next(self.in_flight.len());
                }
            }
            error => return Err(error),
        }

        self.in_flight.append(&mut self.retry_queue);
        std::mem::swap(&mut self.in_flight, &mut self.retry_queue);
        self.in_flight_bytes = 0;
        Ok(())
    }

    /// Reports a transient problem and backs off.
    async fn back_off(&mut self, reason: Problem, delay: RetryDelay) -> Result<(), Failure> {
        let BrokerWait {
            health,
            stop,
            status,
        } = &mut self.sender.waiter;
        health.report(Some(reason));
        tokio::select! {
            biased;
            () = status.alive_during(sleep(self.backoff.next(delay))) => Ok(()),
            () = stop.requested() => Err(Failure::Overdue),
        }
    }
}
