//! The file and directory config providers.

use std::path::Path;

use super::error::ProviderError;
use crate::config::limits::{self, Expansions};
use crate::config::text::{decode, has_invalid_byte};
use crate::model::java_properties as properties;

/// Reads a key from a properties file (`FileConfigProvider`).
pub(super) fn read_property(
    path: &Path,
    key: &str,
    expansions: &Expansions,
) -> Result<String, ProviderError> {
    let properties = properties::parse(&read_text_file(path, expansions)?).map_err(|error| {
        ProviderError::InvalidEscape {
            path: path.to_owned(),
            line: error.line,
        }
    })?;
    let invalid = properties
        .iter()
        .find(|property| has_invalid_byte(&property.key) || has_invalid_byte(&property.value));
    if let Some(property) = invalid {
        return Err(encoding_error(path, property.line));
    }

    let last_match = properties
        .into_iter()
        .rev()
        .find(|property| property.key == key);
    last_match
        .map(|property| property.value)
        .ok_or_else(|| ProviderError::MissingKey {
            path: path.to_owned(),
            key: key.to_owned(),
        })
}

/// Reads a file from a directory (`DirectoryConfigProvider`) and strips one trailing newline.
/// Kafka keeps the newline, but it is added by `echo` or an editor and is never part of a password.
pub(super) fn read_directory_entry(
    path: &Path,
    file: &str,
    expansions: &Expansions,
) -> Result<String, ProviderError> {
    if file.contains(['/', '\\']) || file == ".." {
        return Err(ProviderError::InvalidFileName {
            path: path.to_owned(),
            key: file.to_owned(),
        });
    }

    let path = path.join(file);
    let mut content = read_text_file(&path, expansions)?;
    if let Some(index) = content.lines().position(has_invalid_byte) {
        return Err(encoding_error(&path, index + 1));
    }

    if content.ends_with('\n') {
        content.pop();
        if content.ends_with('\r') {
            content.pop();
        }
    }
    Ok(content)
}

/// Reads a text file with an optional byte order mark. Kafka reads these files as UTF-8
/// (`FileConfigProvider`, `DirectoryConfigProvider`).
fn read_text_file(path: &Path, expansions: &Expansions) -> Result<String, ProviderError> {
    expansions.check()?;
    let bytes = limits::read_file(path).map_err(|source| ProviderError::Unreadable {
        path: path.to_owned(),
        source,
    })?;
    expansions.count(bytes.len())?;
    decode(&bytes).ok_or_else(|| encoding_error(path, 1))
}

fn encoding_error(path: &Path, line: usize) -> ProviderError {
    ProviderError::InvalidEncoding {
        path: path.to_owned(),
        line,
    }
}
