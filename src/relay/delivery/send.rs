//! Sending of records to the sink, with backpressure and poison event isolation.

use super::{DeferredRecord, Delivery, RowPosition};
use crate::clock;
use crate::model::{ErrorClass, Record};
use crate::relay::error::Failure;
use crate::relay::failpoint::{self, CrashPoint};
use crate::sink::{DeliveryFailure, SinkError};

/// The work to perform while a record is waiting for the brokers.
pub(crate) trait WaitStrategy {
    /// Waits until delivery reports have been collected or other work is due.
    async fn wait(&mut self, delivery: &mut Delivery) -> Result<(), Failure>;
}

/// What became of an event that was not refused.
#[must_use]
pub(crate) enum Sent {
    /// It has no record.
    Omitted,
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

    /// Passes a record to the sink, waiting for capacity as long as necessary.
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
        while is_isolated && self.has_earlier_in_flight() || !self.try_enqueue(size, record)? {
            waiter.wait(self).await?;
        }
        while is_isolated && self.in_flight() > 0 {
            match waiter.wait(self).await {
                Ok(()) => {}
                Err(Failure::Sink(SinkError::Refused(failure)))
                    if failure.class() == ErrorClass::Poison =>
                {
                    self.isolation.on_rejected();
                    return match self.replace_producer(&failure).await {
                        Ok(()) => Err(self.unsendable(record, failure)),
                        Err(error) => Ok(Sent::Interrupted(error)),
                    };
                }
                Err(error) => {
                    // The record is in flight, so the next connection must not send it again.
                    self.resume.mark_handled();
                    return Ok(Sent::Interrupted(error));
                }
            }
        }
        self.on_sent();
        Ok(Sent::Enqueued)
    }

    /// Enqueues the record if there is capacity for it.
    pub(super) fn try_enqueue(
        &mut self,
        size: usize,
        record: &Record<'_>,
    ) -> Result<bool, Failure> {
        if self.pending.is_none()
            && let Some(failure) = self.size_limits.check(record)
        {
            self.spans.on_rejected();
            return Err(self.unsendable(record, failure));
        }
        let pending = self.pending.take();
        let sequence = match &pending {
            Some(pending) => pending.sequence,
            None if self.window.has_room(size) => self.window.enqueue(size)?,
            None => return Ok(false),
        };
        let is_suspect = self.is_isolating();
        let outcome = match &mut self.exactly_once {
            None => self.sink.enqueue(sequence, record),
            Some(exactly_once) => exactly_once.enqueue(
                (&mut *self.sink, &self.reports),
                sequence,
                record,
                is_suspect,
            ),
        };
        match outcome {
            Ok(()) => {
                if let Some(gathering) = &mut self.gathering {
                    gathering.records += 1;
                }
                self.batches.on_enqueued(sequence, record.topic);
                self.resume.on_enqueued(sequence);
                self.spans.on_enqueued(sequence);
                self.blockers.on_enqueued(sequence);
                failpoint::maybe_crash(CrashPoint::AfterEnqueue);
                if failpoint::acknowledges_on_enqueue() {
                    self.window.acknowledge(sequence)?;
                }
                Ok(true)
            }
            Err(SinkError::Full) => {
                self.pending = pending.or_else(|| {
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
                self.spans.on_rejected();
                Err(self.unsendable(record, failure))
            }
            Err(error) => Err(error.into()),
        }
    }

    #[cold]
    fn unsendable(&self, record: &Record<'_>, failure: DeliveryFailure) -> Failure {
        let mut failure = self.size_limits.explain(&*self.options, record, failure);
        failure.destination.get_or_insert(record.topic.to_owned());
        Failure::Unsendable(failure)
    }

    /// Returns whether each record must be acknowledged before the next is sent, so that a rejected
    /// record can be identified.
    fn is_isolating(&self) -> bool {
        self.row_position()
            .is_some_and(|row| self.isolation.is_suspect(row))
    }

    /// Returns whether any record before the current one is unacknowledged.
    fn has_earlier_in_flight(&self) -> bool {
        // The current record is already in the window if the sink did not accept it immediately.
        self.window.in_flight() > usize::from(self.pending.is_some())
    }

    fn on_sent(&mut self) {
        if let Some(row) = self.row_position() {
            self.isolation.on_sent(row);
        }
    }

    /// Sends the next `rows` rows one at a time, so that a rejected row can be identified.
    pub(crate) fn isolate_next(&mut self, rows: usize) {
        let suspects = self.row_position().map(|first| {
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
