//! An error built from the findings that prevent a connector from running.

use std::fmt;

use crate::model::{ErrorClass, Finding, Severity};

/// The findings that prevent streaming (rule R8): all errors or, if there are no errors, all
/// findings with `Wait` severity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreflightError {
    severity: Severity,
    findings: Vec<Finding>,
}

impl PreflightError {
    /// Collects the most severe findings. Returns `None` if none of them prevents streaming.
    pub fn from_findings(findings: &[Finding]) -> Option<Self> {
        let severity = findings.iter().map(|finding| finding.severity).max()?;
        (severity >= Severity::Wait).then(|| Self {
            severity,
            findings: findings
                .iter()
                .filter(|finding| finding.severity == severity)
                .cloned()
                .collect(),
        })
    }

    /// Returns the name of the relevant runbook, if any.
    pub fn runbook(&self) -> Option<&'static str> {
        self.findings.iter().find_map(|finding| finding.runbook)
    }

    /// Returns the class that determines how the error is handled (rule R9).
    pub fn class(&self) -> ErrorClass {
        match self.severity {
            Severity::Error => ErrorClass::Fatal,
            Severity::Wait | Severity::Warning | Severity::Ok => ErrorClass::Retry,
        }
    }
}

impl fmt::Display for PreflightError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, finding) in self.findings.iter().enumerate() {
            if index > 0 {
                f.write_str(". Also: ")?;
            }
            write!(f, "{finding}")?;
        }
        Ok(())
    }
}

impl std::error::Error for PreflightError {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::advice;

    #[test]
    fn only_most_severe_findings_are_reported() {
        let fix = || advice("do it");
        let wait = Finding::wait("Wait.", fix());
        let findings = [
            Finding::ok("Well."),
            wait.clone(),
            Finding::warning("Hm.", fix()),
        ];
        let error = PreflightError::from_findings(&findings).unwrap();
        assert_eq!(error.to_string(), "Wait; do it");
        assert_eq!(error.class(), ErrorClass::Retry);
        let findings = [
            Finding::error("First.", fix()),
            wait,
            Finding::error("Second.", fix()),
        ];
        let error = PreflightError::from_findings(&findings).unwrap();
        assert_eq!(error.to_string(), "First; do it. Also: Second; do it");
        assert_eq!(error.class(), ErrorClass::Fatal);
        assert_eq!(PreflightError::from_findings(&[Finding::ok("Well.")]), None);
        assert_eq!(PreflightError::from_findings(&[]), None);
    }
}
