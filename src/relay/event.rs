//! Conversion of rows to events and sending of those events, independent of the source.
//!
//! - `translation` builds the translator.
//! - `sender` sends an event.
//! - `hold` keeps a transaction's events until its commit, and applies its updates to them.
//! - `trace` starts its span.
//! - `unsent` handles a rejected event.
//! - `registry` waits for an event's schema ID, and `decoder` reads Avro records back.
//! - `change_reader` recognises the records of unrouted tables, which `fields` takes apart.
//! - `selected` requests the Avro schemas that a comparison of rows with records needs.
//! - `ids` holds compact sets of event IDs.
//! - `preview` shows an event without sending it, and `follower` queues new ones for that.
//! - `scan` reads whole tables.

mod change_reader;
mod decoder;
mod fields;
mod follower;
mod hold;
pub(super) mod ids;
mod preview;
mod registry;
pub(super) mod scan;
pub(super) mod selected;
mod sender;
mod trace;
pub(super) mod translation;
pub(super) mod unsent;

pub(crate) use change_reader::{ChangeReader, ChangeRecord};
pub(crate) use decoder::{RecordComparison, RecordDecoder, ValueForm};
pub(crate) use follower::{FollowQueue, FollowUpdate};
pub(super) use hold::{HeldChange, Release, TransactionHold};
pub(crate) use preview::{OwnedRecord, PeekVisitor};
pub(super) use sender::EventSender;

use crate::model::RelationId;
use crate::source::table::{InvalidRow, StoredRow};
use crate::translate::{Event, EventRow};

/// Converts a stored row to an event, as if the row had just been inserted.
///
/// # Errors
/// Fails if a value is not valid UTF-8.
pub(crate) fn event_from_row(
    relation: RelationId,
    row: &StoredRow,
) -> Result<Event<'_>, InvalidRow> {
    Ok(Event::Row(match row.old_key()? {
        None => EventRow::inserted(relation, row.to_row()?),
        old_key => EventRow::updated(relation, old_key, row.to_row()?),
    }))
}
