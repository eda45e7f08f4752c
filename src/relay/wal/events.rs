//! Extracts events from pgoutput messages.

use crate::relay::error::Failure;
use crate::source::postgres::pgoutput::{Message, OldRow};
use crate::translate::{Event, EventMessage, EventRow, EventTranslator};

/// The placeholder for an unchanged TOASTed value (`unavailable.value.placeholder`).
const UNAVAILABLE_VALUE: &[u8] = b"__debezium_unavailable_value";

/// Converts a message to a candidate event. Deletes and truncates are housekeeping and yield no
/// event; publications that outboxd creates do not even publish them.
pub(crate) fn event_from_message(message: Message<'_>) -> Option<Event<'_>> {
    match message {
        Message::Insert { relation, row } => Some(Event::Row(EventRow::inserted(relation, row))),
        // An update that changes the key is a new event, as if the old row had been deleted.
        Message::Update { relation, old, new } => match old.map(|old| *old) {
            Some(OldRow::Key(before)) => Some(Event::Row(EventRow::updated(
                relation,
                Some(before),
                new.with_placeholder(UNAVAILABLE_VALUE),
            ))),
            Some(OldRow::Full(_)) | None => None,
        },
        Message::Logical(message) => Some(Event::Message(EventMessage {
            prefix: message.prefix,
            content: message.content,
        })),
        _ => None,
    }
}

/// Returns whether the message takes a number among the events of its transaction, from which
/// their positions are derived. Events that are not sent count too.
pub(crate) fn is_counted(
    translator: &EventTranslator,
    message: &Message<'_>,
) -> Result<bool, Failure> {
    Ok(match message {
        Message::Logical(message) => translator.accepts_prefix(message.prefix)?,
        Message::Insert { relation, .. } => translator.should_count_rows(*relation),
        Message::Update {
            relation,
            old: Some(old),
            ..
        } => matches!(**old, OldRow::Key(_)) && translator.should_count_rows(*relation),
        _ => false,
    })
}
