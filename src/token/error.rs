//! Token errors and their classification.

use crate::model::ErrorClass;

/// A failure to obtain a token. Identifies the token source and never contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The token source is unavailable.
    #[error("cannot obtain a token from {place}: {why}")]
    Unreachable {
        /// The token source.
        place: String,
        /// The reason for the failure.
        why: String,
    },
    /// The token source returned an error response.
    #[error("{place} rejected the token request: {said} (HTTP status {status})")]
    Refused {
        /// The token source.
        place: String,
        /// The HTTP status of the response.
        status: u16,
        /// Whether the error is transient.
        passes: bool,
        /// The parts of the server's message that are known to contain no secret.
        said: String,
    },
    /// The token source has denied the identity.
    #[error("{place} rejected the token request: {why}")]
    Denied { place: String, why: String },
    /// The response does not contain a valid token.
    #[error("invalid token response from {place}: {why}")]
    Malformed {
        /// The token source.
        place: String,
        /// A description of the problem.
        why: String,
    },
    /// A prerequisite for obtaining a token is missing.
    #[error("cannot obtain a token: {what}")]
    Missing { what: String },
}

impl TokenError {
    /// Returns the error's class. Only a permanent rejection is fatal.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Refused { passes: false, .. } | Self::Denied { .. } => ErrorClass::Fatal,
            _ => ErrorClass::Retry,
        }
    }
}
