//! The next steps for a developer who has no broker.

use std::path::Path;

use crate::config::Connector;
use crate::driver;
use crate::model::finding::{Finding, FindingSubject};
use crate::model::shell_word;

/// Returns the lines that lead to an event on the screen, or none if a broker has answered.
/// `is_set_up` says whether an earlier step prepares the database.
pub(super) fn steps(
    file: &Path,
    config: &Connector,
    findings: &[Finding],
    is_set_up: bool,
) -> Vec<String> {
    let is_unreachable = |finding: &Finding| finding.is_about(FindingSubject::UnreachableBroker);
    if !findings.iter().any(is_unreachable) {
        return Vec::new();
    }

    let name = file.to_string_lossy();
    let word = shell_word(&name);
    let mut steps =
        vec!["# No broker has answered. You can watch the events without one:".to_owned()];
    if !is_set_up && driver::select(config).slot().is_some() {
        steps.push(format!("outboxd setup {word} --apply"));
    }
    steps.push(format!("outboxd peek {word} --follow"));
    steps.push(
        "# To deliver them, start it, or set its address (Kafka: bootstrap.servers).".to_owned(),
    );
    steps
}
