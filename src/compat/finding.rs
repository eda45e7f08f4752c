//! The released findings, which name a runbook instead of a cause and have no value for "unknown".

use std::fmt;
use std::time::Duration;

use crate::config::ConfigFinding;
use crate::model::{Cause, ErrorClass, Fix, SlotName, TableName, TopicName, finding};
use crate::relay::{self, wal};
use crate::sink::{self, BrokerError, ClusterInfo, EntityState};
use crate::source::postgres::{self, Database, ServerFacts, SourceError, SourceOptions, Standbys};

/// The result of checking one of a connector's prerequisites.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The severity of the finding.
    pub severity: Severity,
    /// The description of the finding.
    pub what: String,
    /// The suggested fix; `None` if nothing needs fixing.
    pub mend: Option<Fix>,
    /// Whether the stream also reports the problem at the position where it arose, so that earlier
    /// events can still be delivered.
    pub at_its_place: bool,
    /// The runbook to follow, if the fix takes several steps.
    pub runbook: Option<&'static str>,
}

/// The severity of a finding, in ascending order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The check passed or, if the finding has a fix, could not tell.
    Ok,
    /// The connector works, but may behave unexpectedly.
    Warning,
    /// The connector cannot run yet, but outboxd does not need to be restarted: `run` waits.
    Wait,
    /// `run` refuses to start, or would lose events or harm the database if it started.
    Error,
}

impl From<finding::Finding> for Finding {
    fn from(finding: finding::Finding) -> Self {
        Self {
            severity: match finding.severity {
                finding::Severity::Ok | finding::Severity::Unknown => Severity::Ok,
                finding::Severity::Warning => Severity::Warning,
                finding::Severity::Wait => Severity::Wait,
                finding::Severity::Error => Severity::Error,
            },
            what: finding.what,
            mend: finding.mend,
            at_its_place: finding.at_its_place,
            runbook: finding.cause.and_then(Cause::runbook),
        }
    }
}

impl From<Finding> for finding::Finding {
    fn from(finding: Finding) -> Self {
        Self {
            severity: match finding.severity {
                Severity::Ok if finding.mend.is_some() => finding::Severity::Unknown,
                Severity::Ok => finding::Severity::Ok,
                Severity::Warning => finding::Severity::Warning,
                Severity::Wait => finding::Severity::Wait,
                Severity::Error => finding::Severity::Error,
            },
            what: finding.what,
            mend: finding.mend,
            at_its_place: finding.at_its_place,
            cause: finding.runbook.and_then(Cause::for_runbook),
            may_be_consequence: false,
            is_hazard: false,
            subject: None,
        }
    }
}

/// The single-line form for logs and errors. `check` uses a different format.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        finding::Finding::from(self.clone()).fmt(f)
    }
}

/// Converts findings from the core's type to the released one, or back.
pub(super) fn convert<F, T: From<F>>(findings: Vec<F>) -> Vec<T> {
    findings.into_iter().map(T::from).collect()
}

/// The findings that prevent streaming (rule R8): all errors or, if there are no errors, all
/// findings with `Wait` severity.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{inner}")]
pub struct PreflightError {
    inner: relay::PreflightError,
    /// A caller's finding can name a runbook that belongs to no cause.
    runbook: Option<&'static str>,
}

impl PreflightError {
    /// Collects the most severe findings. Returns `None` if none of them prevents streaming.
    pub fn from_findings(findings: &[Finding]) -> Option<Self> {
        let inner = relay::PreflightError::from_findings(&convert(findings.to_vec()))?;

        let severity = findings.iter().map(|finding| finding.severity).max()?;
        let runbook = findings
            .iter()
            .filter(|finding| finding.severity == severity)
            .find_map(|finding| finding.runbook);
        Some(Self { inner, runbook })
    }

    /// Returns the name of the relevant runbook, if any.
    pub fn runbook(&self) -> Option<&'static str> {
        self.runbook
    }

    /// Returns the class that determines how the error is handled (rule R9).
    pub fn class(&self) -> ErrorClass {
        self.inner.class()
    }

    pub(super) fn cause(&self) -> Cause {
        self.inner.cause()
    }
}

impl From<relay::PreflightError> for PreflightError {
    fn from(inner: relay::PreflightError) -> Self {
        let runbook = inner.named_cause().and_then(Cause::runbook);
        Self { inner, runbook }
    }
}

/// Converts a configuration finding about an ineffective option into a warning.
pub fn config_warning(finding: &ConfigFinding) -> Finding {
    finding.to_warning().into()
}

/// Explains a failed login to PostgreSQL.
pub fn diagnose_login(error: &SourceError, source: &SourceOptions) -> Finding {
    postgres::findings::diagnose_login(error, source).into()
}

/// Explains a failed replication login to PostgreSQL.
pub fn diagnose_replication_login(error: &SourceError, source: &SourceOptions) -> Finding {
    postgres::findings::diagnose_replication_login(error, source).into()
}

/// Checks PostgreSQL's version.
pub fn check_version(server: &ServerFacts) -> Finding {
    postgres::findings::check_version(server).into()
}

/// Checks the server's settings and limits for a connector whose slot does not exist yet.
pub fn check_server(server: &ServerFacts) -> Vec<Finding> {
    convert(wal::findings::check_server(server))
}

/// Checks whether `synchronous_standby_names` could make commits wait for outboxd.
pub fn check_synchronous_standby_names(setting: &str) -> Option<Finding> {
    wal::findings::check_synchronous_standby_names(setting).map(Finding::from)
}

/// Checks whether these standbys block the stream.
pub fn check_standbys(standbys: &Standbys, stalled: &[String]) -> Option<Finding> {
    wal::findings::check_standbys(standbys, stalled).map(Finding::from)
}

/// Checks whether standbys block the stream. Takes a few seconds if a standby is lagging.
///
/// # Errors
/// Fails if the server cannot be queried.
pub async fn check_standby_lag(
    database: &Database,
    slot: &SlotName,
) -> Result<Option<Finding>, SourceError> {
    let finding = wal::check_standby_lag(database, slot).await?;
    Ok(finding.map(Finding::from))
}

/// Returns the warning for a table that has rows before the slot exists.
pub fn existing_rows_warning(table: &TableName) -> Finding {
    wal::findings::existing_rows_warning(table).into()
}

/// Checks the Kafka cluster and its topics.
pub fn check_broker(
    result: &Result<ClusterInfo, BrokerError>,
    topics: &[TopicName],
) -> Vec<Finding> {
    convert(sink::kafka::findings::broker::check_broker(result, topics))
}

/// Checks the Service Bus namespace and its entities.
pub fn check_service_bus(
    host: &str,
    max_retry_delay: Duration,
    result: &Result<Vec<(String, EntityState)>, String>,
) -> Vec<Finding> {
    let findings = sink::servicebus::findings::check_service_bus(host, max_retry_delay, result);
    convert(findings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::advice;

    #[test]
    fn unknown_is_released_as_ok_with_a_fix() {
        let unknown = finding::Finding::unknown("Hm.", advice("look"));
        for original in [unknown, finding::Finding::ok("Well.")] {
            let released = Finding::from(original.clone());
            assert_eq!(released.severity, Severity::Ok);
            assert_eq!(finding::Finding::from(released), original);
        }
    }

    #[test]
    fn error_names_the_runbook_of_the_cause_or_of_the_caller() {
        let lost = finding::Finding::error("Bad.", advice("do it")).with_cause(Cause::PositionLost);
        let error = relay::PreflightError::from_findings(std::slice::from_ref(&lost)).unwrap();
        assert_eq!(PreflightError::from(error).runbook(), Some("slot-lost"));

        let own = Finding {
            runbook: Some("ours"),
            ..lost.into()
        };
        let error = PreflightError::from_findings(&[own]).unwrap();
        assert_eq!(error.runbook(), Some("ours"));
        assert_eq!(error.to_string(), "Bad; do it");
    }
}
