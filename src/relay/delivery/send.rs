//! Sending of records to the sink, with backpressure and poison event isolation.

use std::sync::Arc;
use std::time::Instant;

use super::{Delivery, RowPosition, WaitStrategy};
use crate::clock;
use crate::model::{ErrorClass, Record, Sequence};
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, CrashPoint};
use crate::sink::SinkError;

/// What became of an event that was not rejected.
#[must_use]
pub(crate) enum Sent {
    /// It has no record.
    Omitted,
    /// Its record has been passed to the sink.
    Enqueued,
    /// Its record is in flight, but the wait for the acknowledgement has failed.
    Interrupted(Failure),
}

impl Sent {
    /// Fails if the caller must not send further events.
    pub(crate) fn check(self) -> Result<(), Failure> {
        match self {
            Self::Omitted | Self::Enqueued => Ok(()),
            Self::Interrupted(error) => Err(error),
        }
    }
}

/// A record that has its place in the window, but for which the sink's queue was full. It keeps
/// its sequence number when it is offered again.
pub(super) struct DeferredRecord {
    sequence: Sequence,
    pub(super) topic: Arc<str>,
    pub(super) since: Instant,
}

impl Delivery {
    /// Passes a record to the sink if that is possible without waiting. If this returns false, the
    /// caller must continue with [`Self::send`].
    ///
    /// # Errors
    /// See [`Self::send`].
    pub(crate) fn try_send(&mut self, record: &Record<'_>) -> Result<bool, Failure> {
        let is_enqueued = !self.is_isolating() && self.try_enqueue(record.size(), record)?;
        if is_enqueued {
            self.on_sent();
        }
        Ok(is_enqueued)
    }

    /// Passes a record to the sink, waiting for capacity as long as necessary. An isolated record
    /// is the only one in flight: this waits for the earlier records, and then for its own report.
    ///
    /// # Errors
    /// The record is not in flight. Returns [`Failure::Unsendable`] if it is rejected: earlier
    /// records are then unaffected, and another record can be sent in place of this one.
    pub(crate) async fn send(
        &mut self,
        record: &Record<'_>,
        waiter: &mut impl WaitStrategy,
    ) -> Result<Sent, Failure> {
        let size = record.size();
        let is_isolated = self.is_isolating();

        while (is_isolated && self.in_sink() > 0) || !self.try_enqueue(size, record)? {
            waiter.wait(self).await?;
        }

        while is_isolated && self.in_flight() > 0 {
            if let Err(error) = waiter.wait(self).await {
                return self.handle_isolated_failure(record, error).await;
            }
        }

        self.on_sent();
        Ok(Sent::Enqueued)
    }

    /// Enqueues the record if both the window and the sink have capacity for it.
    pub(super) fn try_enqueue(
        &mut self,
        size: usize,
        record: &Record<'_>,
    ) -> Result<bool, Failure> {
        if self.deferred.is_none()
            && let Some(failure) = self.connection.size_limits.check(record)
        {
            self.monitoring.spans.on_rejected();
            return Err(self.connection.unsendable(record, failure));
        }

        let deferred = self.deferred.take();
        let sequence = match &deferred {
            Some(deferred) => deferred.sequence,
            None if self.window.has_room(size) => self.window.enqueue(size)?,
            None => {
                self.on_window_full();
                return Ok(false);
            }
        };

        let is_isolated = self.is_isolating();
        let outcome = if self.replacement.is_draining() {
            Err(SinkError::Full)
        } else {
            self.connection.enqueue(sequence, record, is_isolated)
        };

        match outcome {
            Ok(()) => {
                self.on_enqueued(sequence, record.topic, size)?;
                Ok(true)
            }
            Err(SinkError::Full) => {
                self.deferred = deferred.or_else(|| {
                    Some(DeferredRecord {
                        sequence,
                        topic: record.topic.into(),
                        since: clock::now(),
                    })
                });
                Ok(false)
            }
            Err(SinkError::Refused(failure)) if failure.class() == ErrorClass::Poison => {
                // The record never reached the client, so another may take its place.
                self.window.withdraw_last();
                self.monitoring.spans.on_rejected();
                Err(self.connection.unsendable(record, failure))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Tells each part that tracks the records in flight about a new one.
    fn on_enqueued(&mut self, sequence: Sequence, topic: &str, size: usize) -> Result<(), Failure> {
        if let Some(gathering) = &mut self.gathering {
            gathering.records += 1;
            gathering.bytes += size;
        }
        self.monitoring.batches.on_enqueued(sequence, topic);
        self.resume.on_enqueued(sequence);
        self.monitoring.spans.on_enqueued(sequence);
        self.blockers.on_enqueued(sequence);

        // Tests use these faults to prove that their oracle notices a loss. Releases have neither.
        failpoint::maybe_crash(CrashPoint::AfterEnqueue);
        if failpoint::acknowledges_on_enqueue() {
            self.window.acknowledge(sequence)?;
        }
        Ok(())
    }

    /// Handles a failed wait for the only record in flight, and returns the result of sending it.
    async fn handle_isolated_failure(
        &mut self,
        record: &Record<'_>,
        error: Failure,
    ) -> Result<Sent, Failure> {
        match error {
            // No other record can have been rejected. The rejection has ended the producer, so a
            // dead letter or the next event needs a new one.
            Failure::Sink(SinkError::Refused(failure)) if failure.class() == ErrorClass::Poison => {
                self.isolation.on_rejected();
                match self.replace_producer(&failure).await {
                    Ok(()) => Err(self.connection.unsendable(record, failure)),
                    Err(error) => Ok(Sent::Interrupted(error)),
                }
            }
            error => {
                // The record is in flight, so the next connection must not send it again.
                self.resume.mark_handled();
                Ok(Sent::Interrupted(error))
            }
        }
    }

    /// Returns whether each record must be acknowledged before the next is sent, so that a rejected
    /// record can be identified.
    fn is_isolating(&self) -> bool {
        let row = self.resume.row_position();
        row.is_some_and(|row| self.isolation.is_suspect(row))
    }

    fn on_sent(&mut self) {
        if let Some(row) = self.resume.row_position() {
            self.isolation.on_sent(row);
        }
    }

    /// Sends the next `rows` rows one at a time, so that a rejected row can be identified.
    pub(crate) fn isolate_next(&mut self, rows: usize) {
        let suspects = self.resume.row_position().map(|first| {
            let row = first.row + rows as u64;
            (first, RowPosition { row, ..first })
        });
        self.isolation.search(suspects);
    }

    /// Stops sending records one at a time.
    pub(crate) fn end_isolation(&mut self) {
        self.isolation.search(None);
    }
}
