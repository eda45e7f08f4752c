//! Sending of events, with dead-letter handling.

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
use crate::translate::{Event, EventTranslator, Position};

/// A sender that passes events from any source to the sink and handles rejected events.
pub(crate) struct EventSender<'h, M> {
    pub(crate) delivery: &'h mut Delivery,
    pub(crate) translator: &'h mut EventTranslator,
    pub(crate) poison: &'h PoisonPolicy,
    pub(crate) status: &'h ops::ConnectorStatus,
    pub(crate) waiter: M,
}

impl<M: WaitStrategy> EventSender<'_, M> {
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

        let mut traceparent = String::new();
        let result = match self.translator.translate(event, position) {
            Ok(None) => None,
            Ok(Some(mut translated)) => {
                if translated.trace.is_some() {
                    let spans = &mut self.delivery.spans;
                    start_span(spans, &mut translated, position, &mut traceparent);
                }
                let result = self.delivery.try_send(&translated.record());
                Some(result.map_err(SendFailure::from))
            }
            Err(cause) => Some(Err(cause.into())),
        };
        let Some(result) = result else {
            self.on_omitted(event);
            return Ok(Sent::Omitted);
        };
        if self.translator.is_tracing() {
            report_invalid_context(
                &mut self.delivery.spans,
                self.translator,
                event,
                self.status,
            );
        }
        // Box the slow paths: they are rare, and their state would enlarge every event's future.
        match result {
            Ok(true) => {
                self.on_sent(event);
                Ok(Sent::Enqueued)
            }
            Ok(false) | Err(SendFailure::Unresolved(_)) => {
                Box::pin(self.wait_and_send(event, position, location)).await
            }
            Err(failure) => {
                Box::pin(self.handle_rejection(event, position, location, failure, None)).await
            }
        }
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

    async fn wait_and_send(
        &mut self,
        event: &Event<'_>,
        position: Position,
        location: EventLocation,
    ) -> Result<Sent, Failure> {
        loop {
            let mut traceparent = String::new();
            let result = match self.translator.translate(event, position) {
                Ok(None) => break,
                Ok(Some(mut translated)) => {
                    let spans = &mut self.delivery.spans;
                    start_span(spans, &mut translated, position, &mut traceparent);
                    let record = translated.record();
                    let result = self.delivery.send(&record, &mut self.waiter).await;
                    result.map_err(SendFailure::from)
                }
                Err(cause) => Err(cause.into()),
            };
            match result {
                Ok(Sent::Enqueued) => {
                    self.on_sent(event);
                    return Ok(Sent::Enqueued);
                }
                Ok(sent) => return Ok(sent),
                Err(SendFailure::Unresolved(schema)) => {
                    // Each connection has a new translator, and an earlier one may have asked.
                    if self.translator.avro().use_cache(&self.delivery.schemas) {
                        continue;
                    }
                    let (request, waiter) = (&schema.request, &mut self.waiter);
                    let response = wait_for_schema(request, self.delivery, waiter, self.status);
                    let response = response.await?;
                    self.translator.avro().resolve(*schema, response);
                }
                Err(failure) => {
                    let rejection = self.handle_rejection(event, position, location, failure, None);
                    return rejection.await;
                }
            }
        }
        self.on_omitted(event);
        Ok(Sent::Omitted)
    }

    fn on_omitted(&mut self, event: &Event<'_>) {
        let reason = self.translator.report_omission(event);
        self.status.record_unsent(reason, 1);
    }

    fn on_sent(&mut self, event: &Event<'_>) {
        if self.translator.avro().is_enabled()
            && let count @ 1.. = self.translator.report_avro_deviations(event)
        {
            self.status.metrics().avro_dropped_members.increment(count);
        }
    }

    /// Sends a dead letter in place of the event, if configured.
    async fn handle_rejection(
        &mut self,
        event: &Event<'_>,
        position: Position,
        location: EventLocation,
        failure: SendFailure,
        substitute: Option<Vec<u8>>,
    ) -> Result<Sent, Failure> {
        // No record refers to the span, so it is discarded.
        self.delivery.spans.next = None;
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
        // A stream cannot pass the event. Rows that are read from a table have their own retries.
        if let Err(error @ Failure::Event(_)) = &result
            && location.is_in_log()
        {
            self.delivery.on_rejected(error.to_problem());
            // The order may have arrived during this attempt.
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
            let result = self.delivery.send(&record, &mut self.waiter).await;
            match result {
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
