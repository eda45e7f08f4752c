//! Config provider errors and their fixes.

use std::io;
use std::path::PathBuf;

use super::secret_store::SecretStore;

/// An error resolving a variable. Includes the location but never the content.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProviderError {
    #[error("config provider {provider:?}{} is not supported", .store.description())]
    UnknownProvider {
        provider: String,
        store: SecretStore,
    },
    #[error("missing key in ${{{provider}:…}} reference")]
    EmptyKey { provider: String },
    #[error("could not read file {}: {}", .path.display(), .source.kind())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error("invalid \\u escape on line {line} of {}", .path.display())]
    InvalidEscape { path: PathBuf, line: usize },
    #[error("invalid UTF-8 on line {line} of {}", .path.display())]
    InvalidEncoding { path: PathBuf, line: usize },
    #[error("key {key:?} does not exist in {}", .path.display())]
    MissingKey { path: PathBuf, key: String },
    #[error("{key:?} is not a valid file name in directory {}", .path.display())]
    InvalidFileName { path: PathBuf, key: String },
    #[error("environment variable {name} is not set")]
    MissingVariable { name: String },
}

impl ProviderError {
    pub(super) fn remedy(&self) -> &'static str {
        match self {
            Self::UnknownProvider { store, .. } => store.remedy(),
            Self::EmptyKey { .. } => "specify the key to look up after the last colon",
            Self::Unreadable { .. } => {
                "create the file, or make it readable by the user that runs outboxd"
            }
            Self::InvalidEscape { .. } => "escape a backslash as \\\\",
            Self::InvalidEncoding { .. } => "save the file as UTF-8",
            Self::MissingKey { .. } => {
                "add the key to the file, or correct the key name in the reference"
            }
            Self::InvalidFileName { .. } => "specify a file name without a directory",
            Self::MissingVariable { .. } => {
                "set the variable, or correct its name in the reference"
            }
        }
    }
}
