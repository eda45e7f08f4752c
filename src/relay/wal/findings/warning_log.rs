//! Deduplicates logged warnings across repeated checks.

use std::collections::HashSet;

use crate::model::finding::{Finding, FindingSubject, Severity};

/// The line for PostgreSQL's default setting. `check` and the runbook have the details.
const UNLIMITED_WAL: &str = "max_slot_wal_keep_size is -1, so WAL can fill the disk while outboxd is \
                             stopped; see `outboxd runbook disk-filling`.";

/// The warnings from the last check, kept so that each is logged only once while it persists.
#[derive(Debug, Default)]
pub(crate) struct WarningLog {
    logged_warnings: HashSet<String>,
    /// Informational messages that have already been logged.
    logged_notes: HashSet<String>,
}

impl WarningLog {
    /// Logs the warnings that are new.
    pub(crate) fn log_warnings(&mut self, findings: &[Finding]) {
        self.update(findings)
            .iter()
            .for_each(|warning| tracing::warn!("{warning}"));
    }

    /// Logs the informational messages that are new.
    pub(crate) fn log_notes(&mut self, notes: Vec<String>) {
        for note in notes {
            if self.logged_notes.insert(note.clone()) {
                tracing::info!("{note}");
            }
        }
    }

    /// Marks these warnings as already logged.
    pub(crate) fn mark_logged(&mut self, findings: &[Finding]) {
        self.update(findings);
    }

    fn update(&mut self, findings: &[Finding]) -> Vec<String> {
        let current_warnings: HashSet<String> = findings
            .iter()
            .filter(|finding| finding.severity == Severity::Warning)
            .map(to_line)
            .collect();
        let mut new_warnings: Vec<String> = current_warnings
            .difference(&self.logged_warnings)
            .cloned()
            .collect();
        new_warnings.sort();
        self.logged_warnings = current_warnings;
        new_warnings
    }
}

fn to_line(finding: &Finding) -> String {
    if finding.is_about(FindingSubject::UnlimitedWal) {
        UNLIMITED_WAL.to_owned()
    } else {
        finding.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::advice;

    #[test]
    fn default_wal_setting_gives_one_short_line_with_a_runbook() {
        let finding = Finding::warning("A.", advice("do it")).about(FindingSubject::UnlimitedWal);
        assert_eq!(WarningLog::default().update(&[finding]), [UNLIMITED_WAL]);
        assert!(UNLIMITED_WAL.len() <= 120);
    }

    #[test]
    fn warning_is_logged_once_per_occurrence() {
        let warning = |message: &str| Finding::warning(message, advice("do it"));
        let mut log = WarningLog::default();
        let (a, b) = (warning("A."), warning("B."));
        assert_eq!(log.update(&[a.clone(), Finding::ok("C.")]), ["A; do it"]);
        assert_eq!(log.update(&[a.clone(), b]), ["B; do it"]);
        assert_eq!(log.update(std::slice::from_ref(&a)), [""; 0]);
        assert_eq!(log.update(&[]), [""; 0]);
        assert_eq!(log.update(&[a]), ["A; do it"]);
    }
}
