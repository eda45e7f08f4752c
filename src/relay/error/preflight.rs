//! An error built from the findings that prevent a connector from running.

use std::fmt;

use crate::model::finding::{Finding, Severity};
use crate::model::{Cause, ErrorClass, Problem};

/// The findings that prevent streaming (rule R8): all errors or, if there are no errors, all
/// findings with `Wait` severity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PreflightError {
    severity: Severity,
    findings: Vec<Finding>,
    /// The cause to report if no finding implies one.
    default_cause: Cause,
}

impl PreflightError {
    /// Collects the most severe findings. Returns `None` if none of them prevents streaming.
    pub(crate) fn from_findings(findings: &[Finding]) -> Option<Self> {
        let severity = findings.iter().map(|finding| finding.severity).max()?;
        (severity >= Severity::Wait).then(|| Self {
            severity,
            findings: findings
                .iter()
                .filter(|finding| finding.severity == severity)
                .cloned()
                .collect(),
            default_cause: Cause::RequirementUnmet,
        })
    }

    /// Returns the first cause that a finding names.
    pub(crate) fn named_cause(&self) -> Option<Cause> {
        self.findings.iter().find_map(|finding| finding.cause)
    }

    pub(crate) fn into_findings(self) -> Vec<Finding> {
        self.findings
    }

    pub(crate) fn with_default_cause(self, default_cause: Cause) -> Self {
        Self {
            default_cause,
            ..self
        }
    }

    pub(crate) fn cause(&self) -> Cause {
        // Only errors in a table's schema are deferred to the stream.
        let is_about_table = self.findings.iter().all(|finding| finding.at_its_place);
        match self.named_cause() {
            Some(cause) => cause,
            None if is_about_table => Cause::TableUnusable,
            None => self.default_cause,
        }
    }

    pub(crate) fn to_problem(&self) -> Problem {
        Problem::new(self.cause(), self.to_string())
    }

    /// Returns the class that determines how the error is handled (rule R9).
    pub(crate) fn class(&self) -> ErrorClass {
        match self.severity {
            Severity::Error => ErrorClass::Fatal,
            Severity::Wait | Severity::Warning | Severity::Unknown | Severity::Ok => {
                ErrorClass::Retry
            }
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
    fn cause_follows_from_the_findings() {
        let finding = || Finding::error("Bad.", advice("do it"));
        let cause = |finding| PreflightError::from_findings(&[finding]).unwrap().cause();
        assert_eq!(cause(finding()), Cause::RequirementUnmet);
        assert_eq!(cause(finding().defer_to_stream()), Cause::TableUnusable);

        // These two share a runbook.
        for expected in [Cause::RegistryUnavailable, Cause::SchemaRejected] {
            assert_eq!(cause(finding().with_cause(expected)), expected);
        }
    }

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
