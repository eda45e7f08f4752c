//! The open gaps of a connector, and the result of the periodic check that detects them.

use super::health::ConnectorHealthState;
use crate::model::{Cause, GapState, GapView, Problem};

/// What a connector has last reported about its gaps.
#[derive(Debug, Clone, Default)]
pub(super) struct GapWatch {
    pub(super) gaps: Vec<GapView>,
    /// Whether gaps survive a restart. `None` until the connector has reported its gaps.
    pub(super) is_stored: Option<bool>,
    /// The reason why the last check of the log and the tables failed.
    pub(super) check_failure: Option<String>,
}

impl GapWatch {
    pub(super) fn problems(&self, state: &ConnectorHealthState) -> Vec<Problem> {
        let gaps = self.gaps.iter();
        let mut problems =
            Vec::from_iter(gaps.map(|gap| Problem::new(gap.state.cause(), &gap.description)));
        // In the other states the check does not run, so its last result is out of date.
        if state.is_reading()
            && let Some(reason) = &self.check_failure
        {
            let detail = format!(
                "The log and the tables cannot be checked: {}. Missing events are not detected \
                 until a check succeeds.",
                reason.trim_end_matches('.')
            );
            problems.push(Problem::new(Cause::CheckFailing, detail));
        }
        problems
    }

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
