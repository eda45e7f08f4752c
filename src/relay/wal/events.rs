//! Extracts events from pgoutput messages.

use super::cursor::StreamCursor;
use crate::model::{Relation, RelationId, Row};
use crate::relay::error::Failure;
use crate::source::postgres::pgoutput::{Message, OldRow};
use crate::translate::{ChangePart, Event, EventMessage, EventRow, EventTranslator};

/// Returns the records that a row message can have. They depend on the message alone, so that a
/// position within it means the same under every configuration.
pub(super) const fn parts(message: &Message<'_>) -> &'static [ChangePart] {
    use ChangePart::{Delete, NewRow, Tombstone};
    match message {
        Message::Update { old: Some(_), .. } => &[Delete, Tombstone, NewRow],
        Message::Delete { .. } => &[Delete, Tombstone],
        _ => &[NewRow],
    }
}

/// Returns whether the message changes a row of a table that is sent without the router.
pub(super) fn is_unrouted(translator: &EventTranslator, message: &Message<'_>) -> bool {
    match message {
        Message::Insert { relation, .. }
        | Message::Update { relation, .. }
        | Message::Delete { relation, .. } => translator.sends_changes(*relation),
        _ => false,
    }
}

/// Converts such a message to an event, of which [`select_part`] chooses the record.
pub(super) fn change_from_message<'m>(
    message: Message<'m>,
    cursor: &StreamCursor,
) -> Option<Event<'m>> {
    let mut change = match message {
        Message::Insert { relation, row } => EventRow::inserted(relation, row),
        Message::Update { relation, old, new } => {
            EventRow::updated(relation, old.map(|old| into_row(*old)), new)
        }
        Message::Delete { relation, old } => EventRow::deleted(relation, into_row(old)),
        _ => return None,
    };
    change.origin = cursor.origin();
    Some(Event::Row(change))
}

fn into_row(old: OldRow<'_>) -> Row<'_> {
    let (OldRow::Key(row) | OldRow::Full(row)) = old;
    row
}

/// Makes the event stand for one part of its change, and returns whether that has a record.
pub(super) fn select_part(
    event: &mut Event<'_>,
    part: ChangePart,
    translator: &EventTranslator,
) -> bool {
    let Event::Row(change) = event else {
        return false;
    };
    change.part = part;
    translator.has_record(change)
}

/// Returns the description of a table that must be registered again, with its catalog metadata,
/// before [`event_from_message`] can compare this message's keys.
pub(super) fn request_key(
    translator: &mut EventTranslator,
    message: &Message<'_>,
) -> Option<Relation> {
    translator.request_facts(relation_with_old_key(message)?)
}

/// Returns the table of an update for which the server has sent the old replica identity.
fn relation_with_old_key(message: &Message<'_>) -> Option<RelationId> {
    match message {
        Message::Update {
            relation,
            old: Some(old),
            ..
        } if matches!(**old, OldRow::Key(_)) => Some(*relation),
        _ => None,
    }
}

/// Converts any other message to a candidate event for the router. To the router, deletes and
/// truncates are housekeeping.
pub(super) fn event_from_message<'m>(
    message: Message<'m>,
    cursor: &StreamCursor,
    translator: &EventTranslator,
) -> Option<Event<'m>> {
    let mut change = match message {
        Message::Insert { relation, row } => EventRow::inserted(relation, row),
        // An update that changes the key is a new event, as if the old row had been deleted.
        Message::Update { relation, old, new } => {
            // Under `REPLICA IDENTITY FULL` it is none, because `is_counted` gives it no number.
            let OldRow::Key(before) = *old? else {
                return None;
            };

            let new = new.with_values_from(&before);
            let update = EventRow::updated(relation, Some(before), new);
            if translator.keeps_key(&update) {
                return None;
            }
            update
        }
        Message::Logical(message) => {
            return Some(Event::Message(EventMessage {
                prefix: message.prefix,
                content: message.content,
                origin: cursor.origin(),
            }));
        }
        _ => return None,
    };
    change.origin = cursor.origin();
    Some(Event::Row(change))
}

/// Returns whether such a message takes a number among the events of its transaction, from which
/// their positions are derived. Events that are not sent count too, and so does an update that turns
/// out to keep the key. The rule must not change, because positions and message IDs outlive a release.
pub(crate) fn is_counted(
    translator: &EventTranslator,
    message: &Message<'_>,
) -> Result<bool, Failure> {
    Ok(match message {
        Message::Logical(message) => translator.accepts_prefix(message.prefix)?,
        Message::Insert { relation, .. } => translator.should_count_rows(*relation),
        _ => relation_with_old_key(message).is_some_and(|id| translator.should_count_rows(id)),
    })
}
