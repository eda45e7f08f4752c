//! What the HTTP routes do for a connector, for tests without a listener.

use super::ConnectorStatus;
use crate::clock;
use crate::model::{Cause, Problem};

impl ConnectorStatus {
    pub(crate) fn request_restart(&self) {
        self.control().restart();
    }

    pub(crate) fn readiness(&self) -> Result<(), Problem> {
        self.health().check_ready(clock::now())
    }

    pub(crate) fn has_problem(&self, cause: Cause) -> bool {
        let verdict = self.verdict(clock::now());
        let problems = verdict.problems();
        problems.iter().any(|problem| problem.cause == cause)
    }

    /// Renders the metrics as they were last set.
    pub(crate) fn render_metrics(&self) -> String {
        self.registry().render()
    }
}
