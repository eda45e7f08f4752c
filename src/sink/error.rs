//! Errors in opening a sink, enqueueing a record and querying the brokers.

use super::{DeliveryFailure, RetryDelay};
use crate::model::{Cause, ErrorClass};
use crate::token::TokenError;

/// An error opening a sink or enqueueing a record.
#[derive(Debug, thiserror::Error)]
pub enum SinkError {
    /// The record was not accepted because the queue is full or an earlier record failed. The
    /// record is not lost, and the next delivery reports determine how to proceed.
    #[error("the producer's queue is full")]
    Full,
    /// The sink cannot be opened with these settings.
    #[error("cannot create the Kafka client: {0}; check the Kafka producer's options")]
    Settings(String),
    /// The sender thread could not be spawned.
    #[error("cannot start the sender thread: {0}")]
    Thread(std::io::Error),
    /// No access token is available for the brokers.
    #[error("outboxd.kafka.login: {0}")]
    Token(TokenError),
    /// The broker or the client rejected the record.
    #[error(transparent)]
    Refused(#[from] DeliveryFailure),
    /// The record was not acknowledged within the timeout.
    #[error("the record was not acknowledged within {0:?}")]
    Unanswered(std::time::Duration),
    /// Writing to standard output failed.
    #[error("cannot write to standard output: {0}")]
    Output(std::io::Error),
}

// These conversions do not use `#[from]`: the message already includes the inner error, so
// reporting it as the source would print it twice.

impl From<TokenError> for SinkError {
    fn from(error: TokenError) -> Self {
        Self::Token(error)
    }
}

impl From<std::io::Error> for SinkError {
    fn from(error: std::io::Error) -> Self {
        Self::Output(error)
    }
}

impl SinkError {
    /// Returns the error class, which determines how the relay handles the error (rule R9).
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Full | Self::Thread(_) | Self::Unanswered(_) => ErrorClass::Retry,
            Self::Settings(_) | Self::Output(_) => ErrorClass::Fatal,
            Self::Token(error) => error.class(),
            Self::Refused(failure) => failure.class(),
        }
    }

    pub(crate) fn cause(&self) -> Cause {
        match self {
            Self::Refused(failure) => failure.cause(),
            Self::Token(_) => Cause::AuthenticationFailed,
            Self::Settings(_) => Cause::InvalidConfiguration,
            Self::Full | Self::Unanswered(_) => Cause::Unacknowledged,
            Self::Thread(_) | Self::Output(_) => Cause::Other,
        }
    }

    /// Returns the backoff to apply before retrying.
    pub fn pause(&self) -> RetryDelay {
        match self {
            Self::Refused(failure) => failure.pause(),
            _ => RetryDelay::Short,
        }
    }
}

/// An error querying the brokers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reasons}")]
pub struct BrokerError {
    /// The stage at which the request failed.
    pub kind: BrokerErrorKind,
    /// The client's error messages, deduplicated.
    pub reasons: String,
}

impl BrokerError {
    /// Creates an error that a later attempt may not have.
    pub(crate) fn unavailable(reason: impl std::fmt::Display) -> Self {
        Self {
            kind: BrokerErrorKind::Unreachable,
            reasons: reason.to_string(),
        }
    }

    pub(crate) fn refusal(reason: impl std::fmt::Display) -> Self {
        Self {
            kind: BrokerErrorKind::Refused,
            reasons: reason.to_string(),
        }
    }
}

/// The category of a [`BrokerError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerErrorKind {
    /// The client rejected the settings.
    Settings,
    /// A host name could not be resolved.
    Name,
    /// The TLS handshake failed.
    Tls,
    /// SASL authentication failed.
    Sasl,
    /// No broker responded.
    Unreachable,
    /// A broker rejected the request.
    Refused,
}
