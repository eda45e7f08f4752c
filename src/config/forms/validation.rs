//! Checks a parsed document against the limits, and for bytes that could not be decoded.

use super::document::{Diagnostic, Document, RawProperty};
use crate::config::limits::{self, Limit, MAX_ITEMS};
use crate::config::text::{ENCODING_FIX, INVALID_UTF8, has_invalid_byte};

/// Returns the document unless it has too many keys, or a property that is too large or has an
/// invalid byte.
pub(super) fn check(mut document: Document) -> Result<Document, Diagnostic> {
    for properties in document.connectors.iter().chain(&document.worker) {
        check_properties(properties.iter())?;
    }
    // A container that is not selected as the worker does not make the file unusable.
    for worker in &mut document.workers {
        if let Err(error) = check_properties(worker.settings.values()) {
            worker.error.get_or_insert(error);
        }
    }
    Ok(document)
}

fn check_properties<'p>(
    properties: impl Iterator<Item = &'p RawProperty> + Clone,
) -> Result<(), Diagnostic> {
    if let Some(surplus) = properties.clone().nth(MAX_ITEMS) {
        return Err(Diagnostic::limit(surplus.line, Limit::Keys));
    }
    for property in properties {
        let value = property.value.text().unwrap_or_default();
        limits::check_property(&property.key, value)
            .map_err(|limit| Diagnostic::limit(property.line, limit))?;
        if has_invalid_byte(&property.key) || has_invalid_byte(value) {
            return Err(describe_invalid_byte(property));
        }
    }
    Ok(())
}

fn describe_invalid_byte(property: &RawProperty) -> Diagnostic {
    let Some(file) = &property.file else {
        return Diagnostic::invalid_byte(property.line);
    };
    let message = format!("{file}, line {}: {INVALID_UTF8}", property.line);
    Diagnostic::new(0, message, ENCODING_FIX)
}
