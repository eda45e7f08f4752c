//! Errors for input that the ack window rejects.

use crate::model::Sequence;

/// An error for a stream that is not a valid sequence of transactions. The window and its position
/// are unchanged, and the caller must stop reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolViolation {
    /// BEGIN while a transaction is open.
    #[error(
        "received BEGIN inside an open transaction; report this error and include the server version"
    )]
    NestedBegin,
    /// COMMIT with no open transaction.
    #[error(
        "received COMMIT without a matching BEGIN; report this error and include the server version"
    )]
    CommitWithoutBegin,
    /// An event with no open transaction.
    #[error(
        "received a row outside a transaction; report this error and include the server version"
    )]
    EventOutsideTransaction,
}

/// An error for an acknowledgement that does not match any in-flight event.
///
/// The broker client's reports can no longer be trusted, so the window confirms nothing further.
/// The caller must restart with a new producer and a new window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the broker client reported an unexpected acknowledgement for event {}", .0.0)]
pub struct AckError(pub(in crate::relay) Sequence);
