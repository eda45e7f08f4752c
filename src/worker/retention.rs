//! Notices a config topic that does not keep its records. A restart would lose its connectors.

use std::time::Duration;

use tokio::time::Instant;

use crate::model::finding::{Finding, Severity};
use crate::model::{Problem, scale_interval};
use crate::sink::ConfigTopic;

const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct RetentionWatch {
    finding: Option<Finding>,
    next_check: Option<Instant>,
}

impl RetentionWatch {
    pub(super) async fn check_if_due(&mut self, topic: &dyn ConfigTopic) {
        if self.next_check > Some(Instant::now()) {
            return;
        }
        // The next read reports the brokers' failure, and the check stays due.
        let Ok(finding) = topic.check_retention().await else {
            return;
        };

        // Kafka Connect's ACLs hide the topic's settings, so only `check` says that they are unknown.
        let finding = finding.filter(|finding| finding.severity != Severity::Unknown);
        if let Some(new) = finding.as_ref().filter(|_| finding != self.finding) {
            tracing::warn!("{new}");
        }
        self.finding = finding;
        self.next_check = Some(Instant::now() + scale_interval(INTERVAL));
    }

    /// Returns the problem of a topic that has lost records. The remaining connectors still run.
    pub(super) fn problem(&self) -> Option<Problem> {
        let finding = self.finding.as_ref()?;
        Some(Problem::new(finding.cause?, finding.to_string()))
    }
}
