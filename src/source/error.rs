//! A database-independent error type.

use std::error::Error;

use crate::model::ErrorClass;

/// A source-specific error, with the class that determines how it is handled (rule R9).
#[derive(Debug)]
pub struct DatabaseError {
    class: ErrorClass,
    kind: DatabaseErrorKind,
    row_failure: Option<RowFailure>,
    /// Whether the server has refused one statement, and the session is still usable.
    pub(super) is_refusal: bool,
    cause: Box<dyn Error + Send + Sync>,
}

/// The way in which one row can have made a statement fail. Unlike the server's message, its text
/// never quotes a value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RowFailure {
    #[error("another session has locked it")]
    Locked,
    /// A constraint, a trigger or an expression has raised this error.
    #[error("{0}")]
    Refused(String),
    #[error("it is still pending after it is marked")]
    StillPending,
}

/// The kinds of error that the relay handles alike for every database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DatabaseErrorKind {
    /// Authentication or certificate verification failed.
    Login,
    /// The server is unreachable, starting or shutting down.
    Unavailable,
    /// The server rejects requests because a throughput limit is exhausted.
    Throttled,
    Other,
}

impl DatabaseError {
    pub(crate) fn new(class: ErrorClass, cause: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self {
            class,
            kind: DatabaseErrorKind::Other,
            row_failure: None,
            is_refusal: false,
            cause: cause.into(),
        }
    }

    pub(crate) fn with_refusal(self, is_refusal: bool) -> Self {
        Self { is_refusal, ..self }
    }

    pub(crate) fn with_row_failure(self, row_failure: Option<RowFailure>) -> Self {
        Self {
            row_failure,
            ..self
        }
    }

    /// Returns the failure if a statement on other rows could succeed. The session is then still
    /// usable, but an open transaction may have been aborted.
    pub(crate) const fn row_failure(&self) -> Option<&RowFailure> {
        self.row_failure.as_ref()
    }

    pub(crate) fn with_kind(self, kind: DatabaseErrorKind) -> Self {
        Self { kind, ..self }
    }

    pub(crate) const fn kind(&self) -> DatabaseErrorKind {
        self.kind
    }

    /// Returns the source-specific error.
    pub(crate) fn specific(&self) -> &(dyn Error + 'static) {
        &*self.cause
    }

    pub(crate) const fn class(&self) -> ErrorClass {
        self.class
    }

    /// Returns the source-specific error if it has type `E`.
    pub(crate) fn downcast<E: Error + 'static>(self) -> Result<E, Self> {
        match self.cause.downcast() {
            Ok(cause) => Ok(*cause),
            Err(cause) => Err(Self { cause, ..self }),
        }
    }
}

impl std::fmt::Display for DatabaseError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.cause.fmt(f)
    }
}

impl Error for DatabaseError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.cause.source()
    }
}
