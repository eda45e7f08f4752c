//! Names the event that a delivery waits for, and skips it on an operator's order.
//!
//! Such an event is a blocker, and there are two kinds. A rejected event is not in flight, and is
//! left out when the log is read again. An event that the sink keeps retrying is dropped from the
//! sink, so that no other has to be sent again.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Delivery, RowPosition};
use crate::model::{Blocker, Cause, InlineText, Outbox, Problem, RowChecksum, Sequence};
use crate::ops::SkipOrder;
use crate::relay::error::EventLocation;
use crate::translate::{Event, EventTranslator};

/// The identities of the events that can become blockers, and the state of their skips.
#[derive(Default)]
pub(super) struct Blockers {
    /// The event whose record will be enqueued next.
    next: Option<NamedEvent>,
    in_flight: VecDeque<(Sequence, NamedEvent)>,
    /// The record that the sink has been asked to drop.
    dropping: Option<(Sequence, SkipOrder)>,
    /// The skipped events whose transactions are unconfirmed, and can therefore be read again.
    pub(super) skipped: Vec<(RowPosition, Blocker)>,
}

/// What an operator needs to recognise an event and to skip it.
struct NamedEvent {
    id: InlineText,
    outbox: Arc<Outbox>,
    location: EventLocation,
    /// Present for a row in a log or its snapshot, whose skip is stored with it.
    checksum: Option<RowChecksum>,
}

impl Blockers {
    pub(super) fn new(skipped: Vec<(RowPosition, Blocker)>) -> Self {
        Self {
            skipped,
            ..Self::default()
        }
    }

    /// Lets consecutive records share the name of their outbox.
    fn share(&self, outbox: Outbox) -> Arc<Outbox> {
        match self.in_flight.back() {
            Some((_, last)) if *last.outbox == outbox => Arc::clone(&last.outbox),
            _ => Arc::new(outbox),
        }
    }

    pub(super) fn on_enqueued(&mut self, sequence: Sequence) {
        self.in_flight
            .extend(self.next.take().map(|event| (sequence, event)));
    }
}

impl Delivery {
    /// Remembers the identity of the next record, if it could stay in flight as a blocker. On the
    /// way from a log to Kafka it would be rejected instead, so that path allocates nothing.
    pub(crate) fn name_next(
        &mut self,
        translator: &EventTranslator,
        event: &Event<'_>,
        location: EventLocation,
    ) {
        let is_skippable = location.is_skippable();
        let can_block =
            location == EventLocation::Table || (is_skippable && self.sink().can_drop_records());

        let identity = can_block.then(|| translator.identify(event)).flatten();
        self.blockers.next = identity.map(|(id, outbox)| NamedEvent {
            id: id.as_str().into(),
            outbox: self.blockers.share(outbox),
            location,
            checksum: is_skippable
                .then(|| translator.row_checksum(event))
                .flatten(),
        });
    }

    /// Returns the oldest event in flight and its destination, if that does not accept it.
    fn waiting_event(&self) -> Option<(&NamedEvent, &str)> {
        let (sequence, event) = self.blockers.in_flight.front()?;
        let (topic, _) = self.oldest_record()?;

        let is_waiting = Some(*sequence) == self.window.oldest_unacknowledged()
            && (self.is_oldest_held() || self.is_topic_unavailable(topic));
        is_waiting.then_some((event, topic))
    }

    /// Adds the waiting event to a problem of its destination.
    pub(super) fn name_blocker(&self, problem: Problem) -> Problem {
        let is_refusal = matches!(
            problem.cause,
            Cause::Unroutable | Cause::DestinationUnavailable
        );
        let Some((event, topic)) = self.waiting_event().filter(|_| is_refusal) else {
            return problem;
        };

        let NamedEvent { id, outbox, .. } = event;
        let blocker = Blocker::new(id, outbox, Some(topic), &problem.detail);
        let detail = format!(
            "{problem}. Event {} from {outbox} is waiting; to give it up, run `{}`",
            blocker.id,
            blocker.skip_command()
        );
        Problem {
            since: problem.since,
            ..Problem::new(problem.cause, detail).with_blocker(blocker)
        }
    }

    /// Forgets what has been acknowledged, and asks the sink to drop a record that is to be skipped.
    pub(super) fn update_blockers(&mut self) {
        let oldest = self.window.oldest_unacknowledged();
        let is_done = |sequence: Sequence| oldest.is_none_or(|oldest| sequence < oldest);
        let confirmed = self.checkpoint().position();

        let Blockers {
            in_flight,
            dropping,
            skipped,
            ..
        } = &mut self.blockers;
        in_flight.drain(..in_flight.partition_point(|(sequence, _)| is_done(*sequence)));
        dropping.take_if(|(sequence, _)| is_done(*sequence));
        skipped.retain(|(row, _)| confirmed <= row.transaction.commit);

        // A polled row is not dropped here, but discarded in its table.
        if let Some((sequence, event)) = in_flight.front()
            && event.location.is_skippable()
            && Some(*sequence) == oldest
            && let Some(mut order) = self
                .status
                .skips()
                .take(|blocker| blocker.is_event(&event.id, &event.outbox.name()))
        {
            order.checksum = event.checksum;
            self.connection.reports.request_drop(*sequence);
            *dropping = Some((*sequence, order));
        }
    }

    /// Completes the skip once the sink has dropped the record.
    pub(super) fn on_dropped(&mut self) {
        if let Some((_, order)) = self.blockers.dropping.take() {
            self.status.finish_skip(order);
        }
    }

    /// Returns whether the current row has been rejected, and an operator has skipped it.
    pub(crate) fn is_skipped(&mut self, translator: &EventTranslator, event: &Event<'_>) -> bool {
        let Some(row) = self.resume.row_position() else {
            return false;
        };
        let is_current = |blocker: &Blocker| {
            let identity = translator.identify(event);
            identity.is_some_and(|(id, outbox)| blocker.is_event(&id, &outbox.name()))
        };

        if self.isolation.is_blocked_at(row)
            && let Some(mut order) = self.status.skips().take(is_current)
        {
            order.checksum = translator.row_checksum(event);
            self.isolation.end_blockage();
            self.blockers.skipped.push((row, order.event.clone()));
            self.status.finish_skip(order);
        }

        let mut skipped = self.blockers.skipped.iter();
        skipped.any(|(position, blocker)| *position == row && is_current(blocker))
    }
}
