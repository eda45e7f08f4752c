//! Errors returned by `outboxd skip`.

use crate::model::Lsn;

/// The reason nothing was skipped. Earlier events are still delivered as usual.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SkipError {
    /// The slot does not exist.
    #[error("replication slot {slot} does not exist, so no event is blocking delivery")]
    NoSlot { slot: String },
    /// The slot is already past the event.
    #[error(
        "the slot is confirmed up to {confirmed}, which is past the transaction that commits at {lsn}, so \
         that transaction's events were already delivered or skipped"
    )]
    Confirmed {
        /// The requested position.
        lsn: Lsn,
        /// The slot's confirmed position.
        confirmed: Lsn,
    },
    /// No transaction commits at the requested position.
    #[error(
        "no transaction with published rows commits at {lsn}; use the position and id from the event's \
         error message"
    )]
    NoTransaction {
        /// The requested position.
        lsn: Lsn,
    },
    /// The transaction has no such event.
    #[error(
        "the transaction that commits at {lsn} does not contain event {event} in any outbox table; use the \
         position and id from the event's error message"
    )]
    NoEvent {
        /// The requested position.
        lsn: Lsn,
        /// The requested event id.
        event: String,
    },
    /// The transaction is readable, so it cannot be skipped as a whole.
    #[error(
        "PostgreSQL can send the transaction that commits at {lsn}, so only individual events can be \
         skipped; specify one with --id"
    )]
    Readable {
        /// The requested position.
        lsn: Lsn,
    },
}
