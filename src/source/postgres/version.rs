//! Refuses a server that is too old, before a catalog query fails on it.

use super::{Database, SourceError};

/// The oldest major version that has the catalog columns which the WAL and polling both need.
pub(super) const MIN_SUPPORTED_VERSION: u32 = 14;

/// Fails if the server is too old. `announced` is the major version that it gave at the login.
pub(super) async fn require_supported_version(
    database: &Database,
    announced: u32,
) -> Result<(), SourceError> {
    if announced >= MIN_SUPPORTED_VERSION {
        return Ok(());
    }

    // A pooler can announce its own version, or the one from before an upgrade.
    let rows = database
        .query_text_rows("querying the server version", "SHOW server_version_num")
        .await?;
    let number = rows.first().and_then(|row| row.get(0)?.parse::<u32>().ok());
    match number.map(|number| number / 10_000) {
        Some(major) if major < MIN_SUPPORTED_VERSION => Err(SourceError::TooOld {
            major,
            server: database.server().to_string(),
        }),
        _ => Ok(()),
    }
}
