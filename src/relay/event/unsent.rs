//! Errors and dead letters for events that cannot be sent.

use crate::model::{MessageProperty, Properties};
use crate::relay::delivery::dead_letter::DeadLetter;
use crate::relay::error::{EventError, EventLocation, EventRejection, Failure};
use crate::translate::avro::UnresolvedSchema;
use crate::translate::{Event, EventTranslator, Position, TranslationFailure};

/// The reason an event was not sent.
pub(crate) enum SendFailure {
    /// The event itself cannot be sent. [`to_event_error`] builds the error that identifies it.
    Event(EventRejection),
    /// The event can be sent once its schema's ID is known.
    Unresolved(Box<UnresolvedSchema>),
    /// The failure is unrelated to the event.
    Other(Failure),
}

impl From<TranslationFailure> for SendFailure {
    fn from(cause: TranslationFailure) -> Self {
        match cause {
            TranslationFailure::Event(cause) => Self::Event(cause.into()),
            TranslationFailure::Other(error) => Self::Other(error.into()),
            TranslationFailure::Selector(cause) => Self::Event(EventRejection::Selector(cause)),
            TranslationFailure::MissingPayload(property) => {
                Self::Event(EventRejection::MissingPayload(property))
            }
            TranslationFailure::Transform(cause) => Self::Event(EventRejection::Transform(cause)),
            TranslationFailure::Predating(cause) => Self::Event(EventRejection::Predating(cause)),
            TranslationFailure::Schema(cause) => Self::Event(EventRejection::Schema(cause)),
            TranslationFailure::Unresolved(schema) => Self::Unresolved(schema),
        }
    }
}

impl From<Failure> for SendFailure {
    fn from(error: Failure) -> Self {
        match error {
            Failure::Unsendable(failure) => Self::Event(EventRejection::Record(failure)),
            error => Self::Other(error),
        }
    }
}

/// Builds the error for an event that was not sent.
pub(crate) fn to_event_error(
    translator: &EventTranslator,
    event: &Event<'_>,
    location: EventLocation,
    failure: SendFailure,
) -> Failure {
    let cause = match failure {
        SendFailure::Event(cause) => cause,
        SendFailure::Unresolved(schema) => {
            let message = format!("the schema ID for {} is not known", schema.request.subject);
            return Failure::NotYet(message);
        }
        SendFailure::Other(error) => return error,
    };

    match translator.try_identify(event) {
        Ok((event, outbox)) => Box::new(EventError {
            event,
            outbox,
            at: location,
            why: cause,
        })
        .into(),
        Err(error) => error.into(),
    }
}

/// Builds the dead letter for a failed event from its record, or from the raw key, payload and trace
/// context if no record can be built.
///
/// # Errors
/// Fails if the stream has not described the table.
pub(crate) fn build_dead_letter(
    translator: &mut EventTranslator,
    event: &Event<'_>,
    position: Position,
    error: &EventError,
) -> Result<DeadLetter, Failure> {
    let (key, value) = translator.raw_key_and_payload(event);
    let from_record = match translator.translate(event, position) {
        Ok(Some(translated)) => Some(DeadLetter::from_record(&translated.record())),
        Err(TranslationFailure::Other(error)) => return Err(error.into()),
        Ok(None) | Err(_) => None,
    };

    let mut dead_letter = from_record.unwrap_or_else(|| {
        let routing_key = translator.raw_routing_key(event);
        let properties = Properties::only(MessageProperty::RoutingKey, routing_key.as_deref());
        DeadLetter::from_raw(
            key.as_deref(),
            value.as_deref(),
            translator.trace_headers(),
            &properties,
        )
    });

    dead_letter.add_error_details(position.commit_lsn(), error);
    if let Event::Row(change) = event
        && translator.is_change(event)
    {
        dead_letter.add_change(change.operation, translator.dead_letter_checksum(event));
    }
    Ok(dead_letter)
}
