//! How a command reports its output and its failure.

use std::fmt::Display;

use crate::relay::{Failure, RunFailure};

/// The destination of the text that a command produces while it runs.
pub(crate) trait Output: Sync {
    /// Adds a line to the command's result.
    fn line(&self, text: &dyn Display);

    /// Reports something that is no part of the result, such as a warning or a wait.
    fn notice(&self, text: &dyn Display);
}

/// The message with which a command fails. The variant selects the exit code.
#[derive(Debug)]
pub(crate) enum CommandError {
    /// The command or an argument does not apply to the source.
    Usage(String),
    /// An external problem must be fixed first.
    Preflight(String),
    Failed(String),
}

impl CommandError {
    pub(super) fn usage(message: impl Display) -> Self {
        Self::Usage(message.to_string())
    }

    pub(super) fn failed(message: impl Display) -> Self {
        Self::Failed(message.to_string())
    }

    pub(crate) fn message(&self) -> &str {
        match self {
            Self::Usage(message) | Self::Preflight(message) | Self::Failed(message) => message,
        }
    }
}

impl From<Failure> for CommandError {
    fn from(error: Failure) -> Self {
        Self::Failed(with_causes(error))
    }
}

impl From<RunFailure> for CommandError {
    fn from(error: RunFailure) -> Self {
        match error {
            RunFailure::Preflight(error @ Failure::Skip(_)) | RunFailure::Stopped(error) => {
                error.into()
            }
            RunFailure::Preflight(error) => Self::Preflight(with_causes(error)),
        }
    }
}

fn with_causes(error: Failure) -> String {
    format!("{:#}", anyhow::Error::from(error))
}
