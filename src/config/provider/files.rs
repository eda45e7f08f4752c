//! The file and directory config providers.

use std::path::Path;

use super::error::ProviderError;
use crate::config::limits::{self, Expansions};
use crate::config::text;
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
    let mut content = read_text_file(&path.join(file), expansions)?;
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
    let encoding_error = |line| ProviderError::InvalidEncoding {
        path: path.to_owned(),
        line,
    };
    let text = text::decode(bytes).ok_or_else(|| encoding_error(1))?;
    match text.first_non_utf8_line {
        Some(line) => Err(encoding_error(line)),
        None => Ok(text.content),
    }
}
