//! Resolves the settings for auditing gaps.

use super::ConfigReader;
use crate::model::GapAuditOptions;

/// Resolves the settings. An invalid value is reported and left out.
pub(super) fn audit_options(reader: &mut ConfigReader<'_>) -> GapAuditOptions {
    let key = GapAuditOptions::MAX_BYTES;
    let max_bytes = reader
        .is_applicable(key)
        .then(|| reader.number(key, 0..=u64::MAX));
    let options = max_bytes
        .flatten()
        .map(|max_bytes| GapAuditOptions { max_bytes });
    options.unwrap_or_default()
}
