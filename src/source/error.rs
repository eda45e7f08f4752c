//! A database-independent error type.

use std::error::Error;

use crate::model::ErrorClass;

/// A source-specific error, with the class that determines how it is handled (rule R9).
#[derive(Debug)]
pub struct DatabaseError {
    class: ErrorClass,
    cause: Box<dyn Error + Send + Sync>,
}

impl DatabaseError {
    pub(crate) fn new(class: ErrorClass, cause: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        let cause = cause.into();
        Self { class, cause }
    }

    pub(crate) const fn class(&self) -> ErrorClass {
        self.class
    }

    /// Returns the source-specific error if it has type `E`.
    pub(crate) fn downcast<E: Error + 'static>(self) -> Result<E, Self> {
        let class = self.class;
        match self.cause.downcast() {
            Ok(cause) => Ok(*cause),
            Err(cause) => Err(Self { class, cause }),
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
