//! Errors for events that block delivery, including their location and cause.

use crate::model::{Blocker, Lsn, Outbox, SchemaRejection, shell_word};
use crate::router::SelectorError;
use crate::sink::DeliveryFailure;
use crate::translate::{EventProblem, Position};

/// An error for an event that cannot be sent in its current form.
#[derive(Debug, thiserror::Error)]
#[error("event {event} from {outbox}, {at}, cannot be sent: {why}; {}", self.suggested_fix())]
pub struct EventError {
    /// The event's id as text.
    pub event: String,
    /// The outbox that the event was written to.
    pub outbox: Outbox,
    /// The location of the event.
    pub at: EventLocation,
    pub why: EventRejection,
}

impl EventError {
    fn suggested_fix(&self) -> String {
        // A dead letter cannot replace an event for which the options are at fault.
        let allows_dead_letter = !matches!(self.why, EventRejection::Predating(_));
        self.at.describe_fix(&self.event, allows_dead_letter)
    }

    pub(crate) fn to_blocker(&self) -> Blocker {
        let destination = match &self.why {
            EventRejection::Record(failure) => failure.destination.as_deref(),
            _ => None,
        };
        Blocker::new(
            &self.event,
            &self.outbox,
            destination,
            &self.why.to_string(),
        )
    }

    /// Returns whether the event itself is at fault, so that a dead letter can replace it.
    /// Otherwise delivery waits until the external cause, such as the topic, is fixed.
    pub(crate) fn is_caused_by_event(&self) -> bool {
        match &self.why {
            EventRejection::Event(_)
            | EventRejection::Selector(_)
            | EventRejection::Transform(_)
            | EventRejection::MissingPayload(_) => true,
            EventRejection::Predating(_) => false,
            EventRejection::Schema(rejection) => rejection.is_event_specific,
            EventRejection::Record(failure) => failure.is_event_specific(),
            EventRejection::DeadLetter { letter, .. } => letter.is_event_specific(),
        }
    }
}

/// The location at which an event was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventLocation {
    /// In the stream, in the transaction that commits at this position.
    Transaction(Lsn),
    /// In the stream, as a non-transactional message at this position.
    Message(Lsn),
    /// In the snapshot of rows that predate the slot.
    Snapshot,
    /// In the rows being replayed.
    Replay,
    /// In a polled table.
    Table,
    /// In a change log: SQL Server's change tables, or MySQL's binlog.
    ChangeTable,
}

impl EventLocation {
    /// Returns whether the event is in a log, whose position cannot pass it.
    pub(crate) const fn is_in_log(self) -> bool {
        !matches!(self, Self::Table | Self::Snapshot | Self::Replay)
    }

    /// Returns whether the event holds up a log, so that only `outboxd skip` gives it up.
    pub(crate) const fn is_skippable(self) -> bool {
        self.is_in_log() || matches!(self, Self::Snapshot)
    }

    /// Returns the location of a streamed event.
    pub(crate) fn from_position(position: Position) -> Self {
        match position.is_in_transaction() {
            true => Self::Transaction(position.commit_lsn()),
            false => Self::Message(position.commit_lsn()),
        }
    }

    pub(crate) fn suggested_fix(self, event: &str) -> String {
        self.describe_fix(event, true)
    }

    fn describe_fix(self, event: &str, allows_dead_letter: bool) -> String {
        // A separate argument must not look like a flag.
        let separator = if event.starts_with('-') { '=' } else { ' ' };
        let arguments = format!(
            "--id{separator}{} --reason 'cannot be sent'",
            shell_word(event)
        );
        match self {
            Self::Transaction(lsn) | Self::Message(lsn) => format!(
                "fix the cause, or skip the event with `outboxd skip FILE --lsn {lsn} {arguments}`"
            ),
            Self::Snapshot => format!(
                "fix the cause, skip the event with `outboxd skip FILE {arguments}`, or correct the row \
                 and restart the connector"
            ),
            Self::Replay => "fix the cause, or select different events".to_owned(),
            Self::Table => format!(
                "fix the cause, or discard the row with `outboxd dead discard FILE {arguments}`"
            ),
            Self::ChangeTable if !allows_dead_letter => {
                format!("fix the cause, or skip the event with `outboxd skip FILE {arguments}`")
            }
            Self::ChangeTable => format!(
                "fix the cause, skip the event with `outboxd skip FILE {arguments}`, or set \
                 outboxd.poison.policy=dead-letter to dead-letter such events"
            ),
        }
    }
}

impl std::fmt::Display for EventLocation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Transaction(lsn) => write!(f, "in the transaction that commits at {lsn}"),
            Self::Message(lsn) => write!(f, "emitted outside a transaction at {lsn}"),
            Self::Snapshot => f.write_str("read by the snapshot"),
            Self::Replay => f.write_str("selected for replay"),
            Self::Table => f.write_str("pending in its table"),
            Self::ChangeTable => f.write_str("pending in the change log"),
        }
    }
}

/// The reason an event cannot be sent.
#[derive(Debug, thiserror::Error)]
pub enum EventRejection {
    /// The event cannot be converted to a record.
    #[error(transparent)]
    Event(#[from] EventProblem),
    /// The event's JSON does not match a message option.
    #[error(transparent)]
    Selector(SelectorError),
    /// The event's document lacks this payload property.
    #[error(
        "the document has no property '{0}' for the payload; name the right one in outboxd.cosmos.payload, or write it as null to send an empty message"
    )]
    MissingPayload(String),
    /// The record does not suit a transform.
    #[error("{0}")]
    Transform(String),
    /// The event predates a column that its record needs.
    #[error("{0}")]
    Predating(String),
    /// The key or value has no usable Avro schema.
    #[error(transparent)]
    Schema(SchemaRejection),
    /// The broker or the client library rejected this event's record specifically.
    #[error(transparent)]
    Record(DeliveryFailure),
    /// Neither the event nor its dead letter can be sent.
    #[error("{why}; the dead letter could not be sent either: {letter}")]
    DeadLetter {
        /// The reason the event cannot be sent.
        why: Box<EventRejection>,
        /// The reason the dead letter was rejected.
        letter: DeliveryFailure,
    },
}

impl EventRejection {
    /// Adds the failure of the event's dead letter.
    pub(crate) fn with_dead_letter(self, failure: DeliveryFailure) -> Self {
        let reason = Box::new(self);
        Self::DeadLetter {
            why: reason,
            letter: failure,
        }
    }
}
