//! Sending of events, with dead-letter handling.
//!
//! Nearly every event is translated and enqueued at once, without a further future or an
//! allocation. An event that has to wait is translated again on a slower path, and one that is
//! rejected becomes a dead letter or an error.

use crate::config::PoisonPolicy;
use crate::model::TopicName;
use crate::ops;
use crate::relay::delivery::dead_letter::DeadLetter;
use crate::relay::delivery::{Delivery, Sent, WaitStrategy};
use crate::relay::error::{EventError, EventLocation, EventRejection, Failure};
use crate::relay::event::registry::wait_for_schema;
use crate::relay::event::trace::{report_invalid_context, start_span};
use crate::relay::event::unsent::{self, SendFailure};
use crate::relay::failpoint;
use crate::router::SelectorError;
use crate::translate::avro::UnresolvedSchema;
use crate::translate::{Event, EventTranslator, Position, SuspectedNumber};

/// A sender that passes events from any source to the sink and handles rejected events.
pub(crate) struct EventSender<'h, W> {
    pub(crate) delivery: &'h mut Delivery,
    pub(crate) translator: &'h mut EventTranslator,
    pub(crate) poison: &'h PoisonPolicy,
    pub(crate) status: &'h ops::ConnectorStatus,
    pub(crate) waiter: W,
}

/// The result of trying to send an event without waiting.
enum Attempt {
    Done(Sent),
    /// The event needs capacity, its schema's ID, or to be the only one in flight.
    MustWait,
    Failed(SendFailure),
}

impl<W: WaitStrategy> EventSender<'_, W> {
    /// Sends an event, or a dead letter in its place.
    ///
    /// # Errors
    /// Neither is in flight. Returns [`Failure::Event`] if they were refused, in which case all
    /// earlier events have been enqueued.
    pub(crate) async fn send(
        &mut self,
        event: &Event<'_>,
        position: Position,
        location: EventLocation,
    ) -> Result<Sent, Failure> {
        if failpoint::withholds_event() || self.delivery.is_skipped(self.translator, event) {
            return Ok(Sent::Omitted);
        }
        self.delivery.name_next(self.translator, event, location);

        // Box the slow paths: they are rare, and their state would enlarge every event's future.
        if let Some(suspect) = self.translator.suspected_number(event) {
            Box::pin(self.look_up_number(suspect)).await?;
        }
        let result = match self.try_send(event, position) {
            Attempt::Done(sent) => Ok(self.account_for(event, sent)),
            Attempt::MustWait => Box::pin(self.wait_and_send(event, position, location)).await,
            Attempt::Failed(failure) => {
                Box::pin(self.handle_rejection(event, position, location, failure, None)).await
            }
        };

        // The sink has its own copy, and the next event may be hours away.
        self.translator.discard_record();
        result
    }

    /// Like [`Self::send`], for a polled row with a value that the database could not compute. A dead
    /// letter has `substitute` as its value, if there is one.
    pub(crate) async fn reject(
        &mut self,
        event: &Event<'_>,
        position: Position,
        reason: String,
        substitute: Option<Vec<u8>>,
    ) -> Result<Sent, Failure> {
        let why = EventRejection::Selector(SelectorError::uncomputable(reason));
        let failure = SendFailure::Event(why);
        self.handle_rejection(event, position, EventLocation::Table, failure, substitute)
            .await
    }

    /// Translates the event and enqueues its record, if neither has to wait.
    fn try_send(&mut self, event: &Event<'_>, position: Position) -> Attempt {
        let mut traceparent = String::new();
        let result = match self.translator.translate(event, position) {
            Ok(None) => return Attempt::Done(Sent::Omitted),
            Ok(Some(mut translated)) => {
                if translated.trace.is_some() {
                    let spans = &mut self.delivery.monitoring.spans;
                    start_span(spans, &mut translated, position, &mut traceparent);
                }
                let record = translated.record();
                self.delivery.try_send(&record).map_err(SendFailure::from)
            }
            Err(cause) => Err(cause.into()),
        };

        if self.translator.is_tracing() {
            let spans = &mut self.delivery.monitoring.spans;
            report_invalid_context(spans, self.translator, event, self.status);
        }

        match result {
            Ok(true) => Attempt::Done(Sent::Enqueued),
            Ok(false) | Err(SendFailure::Unresolved(_)) => Attempt::MustWait,
            Err(failure) => Attempt::Failed(failure),
        }
    }

    /// Sends an event that has to wait, first for each schema ID that it lacks and then for the sink.
    async fn wait_and_send(
        &mut self,
        event: &Event<'_>,
        position: Position,
        location: EventLocation,
    ) -> Result<Sent, Failure> {
        loop {
            match self.translate_and_send(event, position).await {
                Ok(sent) => return Ok(self.account_for(event, sent)),
                Err(SendFailure::Unresolved(schema)) => self.resolve_schema(*schema).await?,
                Err(failure) => {
                    return self
                        .handle_rejection(event, position, location, failure, None)
                        .await;
                }
            }
        }
    }

    /// Translates the event, and waits until the sink has taken its record.
    async fn translate_and_send(
        &mut self,
        event: &Event<'_>,
        position: Position,
    ) -> Result<Sent, SendFailure> {
        let mut traceparent = String::new();
        let Some(mut translated) = self.translator.translate(event, position)? else {
            return Ok(Sent::Omitted);
        };

        let spans = &mut self.delivery.monitoring.spans;
        start_span(spans, &mut translated, position, &mut traceparent);

        let record = translated.record();
        Ok(self.delivery.send(&record, &mut self.waiter).await?)
    }

    /// Tells the translator whether a payload is the number of a large object.
    async fn look_up_number(&mut self, suspect: SuspectedNumber) -> Result<(), Failure> {
        let answer = suspect.objects.contains(suspect.number).await;
        let is_large_object = answer.map_err(|cause| {
            Failure::NotYet(format!(
                "could not tell whether a payload is the number of a large object: {cause}"
            ))
        })?;
        self.translator.judge_number(&suspect, is_large_object);
        Ok(())
    }

    /// Gives the translator the registry's verdict on a schema.
    async fn resolve_schema(&mut self, schema: UnresolvedSchema) -> Result<(), Failure> {
        // Each connection has a new translator, and an earlier one may have requested this schema.
        if !self
            .translator
            .avro()
            .use_cache(&self.delivery.schemas.cache)
        {
            let waiter = &mut self.waiter;
            let verdict =
                wait_for_schema(&schema.request, self.delivery, waiter, self.status).await?;
            self.translator.avro().resolve(schema, verdict);
        }
        Ok(())
    }

    /// Counts an event that has no record, or the members that its Avro schema has dropped.
    fn account_for(&mut self, event: &Event<'_>, sent: Sent) -> Sent {
        match sent {
            Sent::Omitted => {
                let reason = self.translator.report_omission(event);
                self.status.record_unsent(reason, 1);
            }
            Sent::Enqueued if self.translator.avro().is_enabled() => {
                let dropped = self.translator.report_avro_deviations(event);
                if dropped > 0 {
                    self.status
                        .metrics()
                        .avro_dropped_members
                        .increment(dropped);
                }
            }
            Sent::Enqueued | Sent::Interrupted(_) => {}
        }
        sent
    }

    /// Sends a dead letter in place of the event if that is configured, and fails otherwise.
    async fn handle_rejection(
        &mut self,
        event: &Event<'_>,
        position: Position,
        location: EventLocation,
        failure: SendFailure,
        substitute: Option<Vec<u8>>,
    ) -> Result<Sent, Failure> {
        // No record refers to the span, so it is discarded.
        self.delivery.monitoring.spans.next = None;

        let error = unsent::to_event_error(self.translator, event, location, failure);
        let result = match (error, self.poison) {
            (Failure::Event(error), PoisonPolicy::DeadLetter(topic))
                if error.is_caused_by_event() =>
            {
                let mut letter =
                    unsent::build_dead_letter(self.translator, event, position, &error)?;
                letter.replace_value(substitute);
                self.delivery.name_next(self.translator, event, location);
                self.send_dead_letter(letter, error, topic).await
            }
            (error, _) => Err(error),
        };

        // A log cannot be read past the event. Rows that are read from a table have their own retries.
        if let Err(error @ Failure::Event(_)) = &result
            && location.is_in_log()
        {
            self.delivery.on_rejected(error.to_problem());
            // An operator's order to skip the event may have arrived during this attempt.
            if self.delivery.is_skipped(self.translator, event) {
                return Ok(Sent::Omitted);
            }
        }
        result
    }

    /// Sends a dead letter that explains why the event cannot be sent. Parts that make it too large
    /// for the topic are dropped.
    async fn send_dead_letter(
        &mut self,
        mut dead_letter: DeadLetter,
        mut error: Box<EventError>,
        topic: &TopicName,
    ) -> Result<Sent, Failure> {
        let sent = loop {
            let headers = dead_letter.headers();
            let record = dead_letter.record(topic, &headers);
            match self.delivery.send(&record, &mut self.waiter).await {
                // Even if the wait was interrupted, the letter can arrive in place of the event.
                Ok(sent) => break sent,
                Err(Failure::Unsendable(failure)) => {
                    if !failure.is_too_large() || !dead_letter.drop_largest() {
                        error.why = EventRejection::with_dead_letter(error.why, failure);
                        return Err(error.into());
                    }
                }
                Err(error) => return Err(error),
            }
        };

        self.status.record_dead_letter();
        let tense = if matches!(sent, Sent::Enqueued) {
            "was"
        } else {
            "is being"
        };
        tracing::warn!(
            "Event {} from {}, {}, {tense} sent to dead-letter topic {topic}{}: {}.",
            error.event,
            error.outbox,
            error.at,
            dead_letter.describe_dropped(),
            error.why
        );
        Ok(sent)
    }
}
