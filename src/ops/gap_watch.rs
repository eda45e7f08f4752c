//! The open gaps of a connector, and the result of the periodic check that detects them.

use crate::model::{GapState, GapView};

/// What a connector has last reported about its gaps.
#[derive(Debug, Clone, Default)]
pub(super) struct GapWatch {
    pub(super) gaps: Vec<GapView>,
    /// Whether gaps survive a restart. `None` until the connector has reported its gaps.
    pub(super) is_stored: Option<bool>,
    /// The reason why the last check of the slot, the publication and the tables failed.
    pub(super) check_failure: Option<String>,
}

impl GapWatch {
    /// Returns the most serious state among the open gaps.
    pub(super) fn worst_state(&self) -> Option<GapState> {
        [
            GapState::Missing,
            GapState::Unknown,
            GapState::Checking,
            GapState::Unverified,
        ]
        .into_iter()
        .find(|state| self.gaps.iter().any(|gap| gap.state == *state))
    }
}
