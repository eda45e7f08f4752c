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
pub enum RowFailure {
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
    pub const fn row_failure(&self) -> Option<&RowFailure> {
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

/// Returns the text of an unfamiliar error without the parts in which MySQL and SQL Server put a row's
/// data: whatever is between quotes, and whatever follows the word "value".
pub(super) fn omit_values(message: &str) -> String {
    let mut text = omit_quoted(message);
    if let Some(start) = text.to_ascii_lowercase().find("value") {
        text.truncate(start + "value".len());
        text.push_str(" ...");
    }
    text
}

/// Removes everything from the first opening quote to the last quote, because the servers do not
/// escape the quotes within a value.
fn omit_quoted(message: &str) -> String {
    const QUOTES: [char; 2] = ['\'', '"'];
    /// MySQL cuts a longer message off, so its last quote may be within the value.
    const MAX_WHOLE_BYTES: usize = 500;
    let is_opening = |(before, rest): &(&str, &str)| {
        let may_be_apostrophe = rest.starts_with("'t ") || rest.starts_with("'s ");
        !(may_be_apostrophe && before.ends_with(char::is_alphabetic))
    };

    let mut splits = message
        .match_indices(QUOTES)
        .map(|(index, _)| message.split_at(index));
    let Some((before, quoted)) = splits.find(is_opening) else {
        return message.to_owned();
    };

    let closed = quoted
        .rsplit_once(QUOTES)
        .filter(|(inner, _)| !inner.is_empty() && message.len() <= MAX_WHOLE_BYTES);
    format!("{before}'...'{}", closed.map_or("", |(_, after)| after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfamiliar_message_keeps_only_the_servers_words() {
        let cut_off = format!(r#"Bad '{{"name":"{}"#, "secret".repeat(90));
        for (message, expected) in [
            ("Can't do that", "Can't do that"),
            ("'it's secret' is no zone", "'...' is no zone"),
            ("The key value is (secret)", "The key value ..."),
            (cut_off.as_str(), "Bad '...'"),
        ] {
            assert_eq!(omit_values(message), expected);
        }
    }
}
