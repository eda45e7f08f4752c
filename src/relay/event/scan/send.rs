//! Sends the rows of a scan, for a snapshot or a replay.

use std::collections::VecDeque;

use super::markers::SnapshotMarkers;
use super::{RowScan, ScannedRow};
use crate::clock;
use crate::model::{Begin, ErrorClass, Lsn, Problem, RelationId};
use crate::relay::backoff::Backoff;
use crate::relay::delivery::{BrokerWait, Checkpoint, Sent, WaitStrategy};
use crate::relay::error::{EventError, EventLocation, Failure, cause};
use crate::relay::event::EventSender;
use crate::sink::{RetryDelay, SinkError};
use crate::translate::Position;

/// A sender that delivers scanned rows in order, as a single transaction.
pub(crate) struct ScanSender<'s, 'c> {
    sender: EventSender<'s, BrokerWait<'s, 'c>>,
    location: EventLocation,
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
    /// Whether an event is retried, and not reported as rejected, if its destination is at fault.
    waits_for_destination: bool,
}

/// The progress of a scan.
pub(crate) struct ScanProgress {
    /// The number of rows read.
    pub(crate) rows_read: u64,
    /// The number of rows acknowledged.
    pub(crate) rows_acknowledged: u64,
}

impl<'s, 'c> ScanSender<'s, 'c> {
    /// Creates a sender. Errors report the given event location.
    pub(crate) fn new(
        sender: EventSender<'s, BrokerWait<'s, 'c>>,
        location: EventLocation,
        snapshot: Option<Lsn>,
    ) -> Self {
        Self {
            sender,
            location,
            snapshot,
            initial: None,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            retry_queue: VecDeque::new(),
            backoff: Backoff::new(),
            waits_for_destination: false,
        }
    }

    /// Sends the rows as those of an initial snapshot, instead of as inserts.
    pub(crate) fn mark_as_initial(&mut self, transaction: Begin, first_table: RelationId) {
        self.initial = Some((transaction, SnapshotMarkers::new(first_table)));
    }

    /// Waits for a missing or forbidden destination even if rejected events are skipped.
    pub(crate) fn wait_for_destination(mut self) -> Self {
        self.waits_for_destination = true;
        self
    }

    /// Sends all rows and waits until they are acknowledged. An event that cannot be sent aborts
    /// the scan, unless a callback for rejected events is given.
    ///
    /// # Errors
    /// Returns the error that aborted the scan, or [`Failure::Overdue`] if a stop was requested.
    pub(crate) async fn send_all(
        mut self,
        mut rows: RowScan<'_>,
        on_progress: &mut dyn FnMut(ScanProgress),
        mut on_rejected: Option<&mut dyn FnMut(&EventError)>,
    ) -> Result<(), Failure> {
        let mut skipped = 0;
        self.sender.delivery.begin_rows(clock::wall_time().into())?;

        loop {
            rows.limits = self.sender.delivery.limits();
            // The ack window bounds the records, but not their rows, which can be far larger. Rows
            // and records together get half the limit, because the driver also reads rows ahead.
            let max_bytes = rows.limits.max_queue_bytes / 4;

            let outcome = match self.next(&mut rows).await? {
                Some(row) if !self.has_capacity(&row, max_bytes) => {
                    self.retry_queue.push_front(row);
                    self.wait().await
                }
                Some(row) => self.send_row(row).await,
                None if self.sender.delivery.in_flight() > 0 => self.wait().await,
                None => break,
            };

            match (outcome, &mut on_rejected) {
                (Ok(()), _) => {}
                (Err(Failure::Event(error)), Some(on_rejected))
                    if error.is_caused_by_event() || !self.waits_for_destination =>
                {
                    // The rejected row was pushed last and is not in flight.
                    let rejected = self.in_flight.pop_back();
                    self.release(rejected);
                    skipped += 1;
                    on_rejected(&error);
                }
                (Err(error), _) => self.retry(error).await?,
            }
            self.release_acknowledged();

            let ahead = self
                .initial
                .as_ref()
                .map_or(0, |(_, markers)| markers.rows_ahead());
            let pending = self.in_flight.len() + self.retry_queue.len() + ahead;
            let rows_acknowledged = rows.rows_read - pending as u64 - skipped;
            self.sender.status.progress().on_scanned(rows_acknowledged);
            on_progress(ScanProgress {
                rows_read: rows.rows_read,
                rows_acknowledged,
            });
        }

        self.sender.status.progress().on_scan_complete();
        self.sender.delivery.commit(Checkpoint::None)
    }

    fn has_capacity(&self, row: &ScannedRow, max_bytes: usize) -> bool {
        self.in_flight.is_empty() || self.in_flight_bytes + row.row.size() <= max_bytes
    }

    /// Frees a row that is no longer in flight.
    fn release(&mut self, row: Option<ScannedRow>) {
        self.in_flight_bytes -= row.map_or(0, |row| row.row.size());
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
        tokio::select! {
            biased;
            row = sender.status.alive_during(read) => row,
            () = sender.waiter.stop.requested() => Err(Failure::Overdue),
        }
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
        self.sender.send(&event, position, self.location).await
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
            self.release(acknowledged);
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
            Failure::Event(error) if !error.is_caused_by_event() => {
                // Otherwise each retry would report the producer's reason, which names no event.
                let problem = Problem::new(cause::of_event(&error), error.to_string());
                self.sender.delivery.set_stall_reason(problem.clone());
                self.back_off(problem, RetryDelay::Long).await?;
                self.sender.delivery.isolate_next(self.in_flight.len());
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
            () = status.alive_during(tokio::time::sleep(self.backoff.next(delay))) => Ok(()),
            () = stop.requested() => Err(Failure::Overdue),
        }
    }
}
