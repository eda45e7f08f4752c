//! Reads the text of a configuration file, or says why it has none.

use std::io::ErrorKind;
use std::path::Path;

use super::document::Diagnostic;
use crate::config::limits::{self, Limit, check_lines};
use crate::config::text::{decode, normalise_line_endings};

/// The path that selects standard input.
const STANDARD_INPUT: &str = "-";

/// Reads and decodes a file.
///
/// # Errors
/// Fails if the path is a directory, or the file is unreadable, too large or not text.
pub(super) fn read_file(path: &Path) -> Result<String, Diagnostic> {
    if path.is_dir() {
        let fix = "specify a file in the directory";
        return Err(Diagnostic::new(0, "this is a directory", fix));
    }
    let bytes = match path == STANDARD_INPUT {
        true => limits::read_all(std::io::stdin()),
        false => limits::read_file(path),
    };
    let bytes = bytes.map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => Diagnostic::limit(0, Limit::FileSize),
        kind => {
            let message = format!("could not read the file: {kind}");
            Diagnostic::new(0, message, "check the path and the file permissions")
        }
    })?;
    from_bytes(&bytes)
}

/// Decodes bytes and normalises line endings.
///
/// # Errors
/// Fails if the bytes are not text, or have too many lines.
pub(super) fn from_bytes(bytes: &[u8]) -> Result<String, Diagnostic> {
    let text = decode(bytes).ok_or_else(|| {
        let message = "this is a binary file, or UTF-16 without a byte order mark";
        Diagnostic::new(
            0,
            message,
            "specify a configuration file that is saved as UTF-8",
        )
    })?;
    let text = normalise_line_endings(text);
    check_lines(&text).map_err(|limit| Diagnostic::limit(0, limit))?;
    Ok(text)
}
