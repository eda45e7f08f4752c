//! The last request to pause or resume a connector, as its replicas share it through the store.

use std::time::Duration;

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
    /// The interval at which a paused replica looks for a resume.
    pub(crate) const RESUME_CHECK_INTERVAL: Duration = Duration::from_secs(2);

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

/// What a replica has been asked to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PauseOrder {
    /// Pause, at the replica that has the source.
    PauseActive,
    /// Pause, while another replica may have the source.
    PauseInactive,
    Resume,
}

impl PauseOrder {
    pub(crate) fn is_pause(self) -> bool {
        self != Self::Resume
    }
}

/// How far a request has reached the other replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PauseReach {
    /// It is stored, and no other replica delivers against it.
    Stored(PauseRequest),
    /// It is stored, but another replica has not given the source up in time.
    NotObeyed(PauseRequest),
    /// It concerns only this process, because there is no store and no other replica.
    OnlyReplica,
    /// The connector has no store, so another replica would go on delivering.
    MissesReplica,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_of_format_9_opens_whole() {
        let text = r#"{"at":1798800101000,"is_paused":true}"#;
        let request: PauseRequest = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&request).unwrap(), text);
    }

    #[test]
    fn request_follows_one_from_a_clock_that_is_ahead() {
        let stored = PauseRequest {
            at: u64::MAX / 2,
            is_paused: true,
        };
        assert!(PauseRequest::after(Some(stored), false) > stored);
    }
}
