//! The last request to pause or resume a connector, as its replicas share it through the store.

use serde::{Deserialize, Serialize};

use crate::clock;

/// A request. Of two, the later one is the greater, and applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct PauseRequest {
    /// Unix milliseconds.
    at: u64,
    pub(crate) is_paused: bool,
}

impl PauseRequest {
    /// Returns a request that follows the stored one, even if another replica's clock is ahead.
    pub(crate) fn after(stored: Option<Self>, is_paused: bool) -> Self {
        let now = u64::try_from(clock::unix_time().as_millis()).unwrap_or_default();
        let earliest = stored.map_or(0, |stored| stored.at.saturating_add(1));
        Self {
            at: now.max(earliest),
            is_paused,
        }
    }
}

/// The replicas that a request reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PauseReach {
    /// All, because it has been stored.
    Stored(PauseRequest),
    /// The connector has no store, and the database shows no other replica.
    OnlyReplica,
    /// The connector has no store, so another replica would go on delivering.
    MissesReplica,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_follows_one_from_a_clock_that_is_ahead() {
        let stored = PauseRequest {
            at: u64::MAX / 2,
            is_paused: true,
        };
        assert!(PauseRequest::after(Some(stored), false) > stored);
    }
}
