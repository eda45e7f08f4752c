//! Resumes where a clean stop has left the slot (rule R4).
//!
//! A restart of the server can take a slot back to the position that it last saved to disk.

use crate::model::Lsn;
use crate::relay::gaps::wal::Stored;
use crate::source::postgres::{
    SlotServer, SlotSession, SourceError, SourceOptions, StreamFacts, TimelineSwitch,
};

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
    let history = servers.timeline_history(source, database.server()).await;
    if may_have_ended(stop.timeline, history)? {
        return Ok(());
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

fn may_have_ended(
    timeline: u32,
    history: Result<Vec<TimelineSwitch>, SourceError>,
) -> Result<bool, SourceError> {
    match history {
        Ok(ended) => Ok(ended.iter().any(|switch| switch.timeline == timeline)),
        Err(error) if error.class().is_transient() => Err(error),
        Err(_) => Ok(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeline_may_have_ended_if_its_history_is_unreadable() {
        assert!(!may_have_ended(1, Ok(Vec::new())).unwrap());
        assert!(may_have_ended(1, Err(SourceError::Unusable(String::new()))).unwrap());
        assert!(may_have_ended(1, Err(SourceError::NotYet(String::new()))).is_err());
    }
}
