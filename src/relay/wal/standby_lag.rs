//! Detects stalled standbys that block the stream.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::findings;
use crate::clock;
use crate::model::finding::Finding;
use crate::model::{Lsn, SlotName};
use crate::source::postgres::{Database, SourceError, Standbys};

/// The time without progress after which a standby is considered stalled.
const STALL_THRESHOLD: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The lagging standbys that the stream is waiting for, each with its WAL position and the time
/// that position was first seen. The server treats a stalled standby as connected until
/// `wal_sender_timeout` expires.
#[derive(Debug, Default)]
pub(crate) struct LaggingStandbys {
    positions: HashMap<String, (Lsn, Instant)>,
}

impl LaggingStandbys {
    /// Updates the positions and returns the slots of the stalled standbys.
    pub(crate) fn update(&mut self, standbys: &Standbys, now: Instant) -> Vec<String> {
        let previous_positions = std::mem::take(&mut self.positions);
        let lagging_positions = standbys.behind.iter().map(|(name, position)| {
            let unchanged_entry = previous_positions
                .get(name)
                .filter(|(previous, _)| previous == position);
            (name.clone(), *unchanged_entry.unwrap_or(&(*position, now)))
        });
        self.positions = lagging_positions.collect();
        let is_stalled = |since: Instant| now.duration_since(since) >= STALL_THRESHOLD;
        let stalled_slots = self
            .positions
            .iter()
            .filter(|(_, (_, since))| is_stalled(*since));
        let mut stalled_slots: Vec<String> = stalled_slots.map(|(name, _)| name.clone()).collect();
        stalled_slots.sort_unstable();
        stalled_slots
    }
}

/// Checks whether standbys block the stream. Takes a few seconds if a standby is lagging.
///
/// # Errors
/// Fails if the server cannot be queried.
pub(crate) async fn check_standby_lag(
    database: &Database,
    slot: &SlotName,
) -> Result<Option<Finding>, SourceError> {
    let mut tracker = LaggingStandbys::default();
    let mut standbys = database.standbys(slot).await?;
    let initial_positions = standbys.behind.clone();
    loop {
        let stalled_slots = tracker.update(&standbys, clock::now());
        let finding = findings::check_standbys(&standbys, &stalled_slots);
        let have_advanced = !initial_positions
            .iter()
            .any(|standby| standbys.behind.contains(standby));
        if finding.is_some() || have_advanced {
            return Ok(finding);
        }
        sleep(POLL_INTERVAL).await;
        standbys = database.standbys(slot).await?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standby_without_progress_is_reported_as_stalled() {
        let mut tracker = LaggingStandbys::default();
        let start = Instant::now();
        let mut stalled_at = |seconds, lagging_positions: &[(&str, u64)]| {
            let lagging_positions = lagging_positions
                .iter()
                .map(|(name, position)| ((*name).to_owned(), Lsn::new(*position)));
            let standbys = Standbys {
                behind: lagging_positions.collect(),
                ..Standbys::default()
            };
            tracker.update(&standbys, start + Duration::from_secs(seconds))
        };
        assert!(stalled_at(0, &[("a", 10), ("b", 10)]).is_empty());
        assert!(stalled_at(2, &[("a", 10), ("b", 20)]).is_empty());
        assert_eq!(stalled_at(3, &[("a", 10), ("b", 20)]), ["a"]);
        assert!(stalled_at(4, &[("b", 30)]).is_empty(), "both have advanced");
        assert!(stalled_at(9, &[("a", 10), ("b", 40)]).is_empty());
    }
}
