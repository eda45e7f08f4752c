//! Resumes where a clean stop has left the slot (rule R4).
//!
//! A restart of the server can take a slot back to the position that it last saved to disk.

use super::gaps::Stored;
use crate::model::Lsn;
use crate::source::postgres::{SlotServer, SlotSession, SourceError, SourceOptions, StreamFacts};

/// Advances a slot that has fallen back, if all of the WAL that this passes was confirmed (rule R18).
pub(super) async fn restore_position(
    database: &dyn SlotSession,
    servers: &dyn SlotServer,
    source: &SourceOptions,
    stream: &mut StreamFacts,
) -> Result<(), SourceError> {
    let stored = Stored::from_facts(stream, &source.slot);
    let (Some(slot), Some((stop, system))) = (&mut stream.slot, stored.final_position()) else {
        return Ok(());
    };

    let was_read = |lsn: &Lsn| (stop.read_from..stop.lsn).contains(&lsn.offset());
    let Some(current) = slot.confirmed_flush_lsn.filter(was_read) else {
        return Ok(());
    };

    // Without a restart, an operator has replaced the slot in order to send its events again.
    let now = database.observe(source, &[]).await?;
    if now.reads.system != system || now.server_start == stop.server_start {
        return Ok(());
    }

    // If the timeline has ended since, the WAL before the recorded position may no longer be the
    // WAL that was read. The slot also stays if that cannot be determined.
    match servers.timeline_history(source, database.server()).await {
        Ok(ended) if ended.iter().all(|switch| switch.timeline != stop.timeline) => {}
        Err(error) if error.class().is_transient() => return Err(error),
        _ => return Ok(()),
    }

    let position = Lsn::new(stop.lsn);
    database.advance_slot(&source.slot, position).await?;
    slot.confirmed_flush_lsn = Some(position);
    tracing::info!(
        "Replication slot {} had fallen back to {current}. Resuming at {position}, where it was left.",
        source.slot
    );
    Ok(())
}
