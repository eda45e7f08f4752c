//! Applies `slot.failover` to a slot that was copied, because a copy does not inherit that option.

use crate::model::SlotName;
use crate::source::postgres::{SlotSession, SourceError, SourceOptions};

/// Makes standbys synchronise the slot if the settings ask for that. A refusal is only a warning,
/// because the slot works without it.
///
/// # Errors
/// Fails if the connection is lost.
pub(super) async fn apply_failover(
    database: &dyn SlotSession,
    source: &SourceOptions,
    slot: &SlotName,
) -> Result<(), SourceError> {
    if !source.failover {
        return Ok(());
    }

    let mut options = source.clone();
    options.slot = slot.clone();
    match database.enable_failover(&options).await {
        Err(error) if error.sqlstate().is_some() && !error.is_shutdown() => {
            tracing::warn!(
                "Could not enable failover for replication slot {slot} (slot.failover=true), so it will not be \
                 synchronised to standbys: {error}"
            );
            Ok(())
        }
        outcome => outcome,
    }
}
