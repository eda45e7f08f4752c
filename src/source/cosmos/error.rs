//! Cosmos DB errors and their classification.

use crate::model::ErrorClass;
use crate::source::advisory::QueryError;
use crate::source::{DatabaseError, DatabaseErrorKind, RowFailure};
use crate::token::TokenError;

/// A Cosmos DB error. Never contains an account key or document content.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CosmosError {
    /// The request did not receive a response.
    #[error("Cosmos DB at {endpoint} is unreachable: {why}")]
    Unreachable { endpoint: String, why: String },
    /// The request was throttled.
    #[error(
        "Cosmos DB throttled the request while {doing} (out of request units); increase the container's throughput if this persists"
    )]
    Busy { doing: &'static str },
    /// The server reported a transient failure.
    #[error("Cosmos DB was unavailable while {doing} (status {status}): {said}")]
    Unavailable {
        doing: &'static str,
        status: u16,
        said: String,
    },
    /// The partition key ranges have changed and must be reloaded.
    #[error("the container's partition key ranges changed while {doing}")]
    Moved { doing: &'static str },
    /// Authentication failed.
    #[error(
        "authentication with Cosmos DB failed: {said}; check azure.cosmos.account.key, which must be a read-write key, and the system clock"
    )]
    Login { said: String },
    /// The identity lacks a permission, or the firewall blocked the request.
    #[error(
        "Cosmos DB denied access while {doing}: {said}; the identity needs the Cosmos DB Built-in Data Contributor \
         role on the container, and the account's firewall must allow this host"
    )]
    Forbidden { doing: &'static str, said: String },
    /// The database or container does not exist.
    #[error(
        "the database or container does not exist: {said}; check azure.cosmos.source.database.name and \
         azure.cosmos.source.containers.includedList"
    )]
    NoContainer { said: String },
    /// The server rejected the request for another reason.
    #[error(
        "Cosmos DB rejected a request while {doing} (status {status}/{substatus}, activity {activity}): {said}"
    )]
    Refused {
        doing: &'static str,
        status: u16,
        substatus: u32,
        said: String,
        activity: String,
    },
    /// The response could not be parsed.
    #[error("invalid response from Cosmos DB while {doing}: {why}")]
    Malformed { doing: &'static str, why: String },
    /// The lease was lost.
    #[error("another instance may have taken over the container: {0}")]
    TakenOver(String),
    /// The container cannot be polled in its current state.
    #[error("the container cannot be polled: {0}")]
    Unusable(String),
    /// A command's selection arguments do not apply to Cosmos DB.
    #[error("invalid event selection for Cosmos DB: {0}")]
    Choice(String),
    /// The account key is invalid or unavailable.
    #[error("could not sign the request: {0}")]
    Key(String),
    /// An access token could not be obtained.
    #[error(transparent)]
    Token(#[from] TokenError),
}

impl CosmosError {
    /// Returns the error's class, which determines whether it is retried.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Unreachable { .. }
            | Self::Busy { .. }
            | Self::Unavailable { .. }
            | Self::Moved { .. }
            | Self::TakenOver(_)
            | Self::Malformed { .. } => ErrorClass::Retry,
            Self::Login { .. }
            | Self::Forbidden { .. }
            | Self::NoContainer { .. }
            | Self::Refused { .. }
            | Self::Unusable(_)
            | Self::Choice(_)
            | Self::Key(_) => ErrorClass::Fatal,
            Self::Token(error) => error.class(),
        }
    }
}

impl CosmosError {
    pub(crate) fn kind(&self) -> DatabaseErrorKind {
        match self {
            Self::Login { .. } => DatabaseErrorKind::Login,
            Self::Unreachable { .. } | Self::Unavailable { .. } => DatabaseErrorKind::Unavailable,
            Self::Busy { .. } => DatabaseErrorKind::Throttled,
            _ => DatabaseErrorKind::Other,
        }
    }
}

impl QueryError for CosmosError {
    /// Status 500 has been retried by now, so it is the answer to this query.
    fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Refused { .. } | Self::Forbidden { .. } | Self::Unavailable { status: 500, .. }
        )
    }

    /// A query that does not fit a document is undefined for it, instead of failing.
    fn to_row_failure(&self) -> Option<RowFailure> {
        None
    }
}

impl From<CosmosError> for DatabaseError {
    fn from(error: CosmosError) -> Self {
        let kind = error.kind();
        let is_refusal = error.is_refusal();
        Self::new(error.class(), error)
            .with_kind(kind)
            .with_refusal(is_refusal)
    }
}
