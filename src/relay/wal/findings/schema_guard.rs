//! Defers schema errors until the events written before the schema change are delivered.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::model::finding::Finding;
use crate::model::{Lsn, Problem};
use crate::relay::delivery::SchemaWatch;
use crate::relay::error::PreflightError;
use crate::source::postgres::SlotFacts;

/// The current table schema problem, shared by the preflight and the monitor.
///
/// The catalog shows the current schema, but events pending in the slot may predate the change and
/// are delivered first (rule R6). The stream fails at the first event after the change. If there is
/// no such event, it ends once everything written so far has been delivered.
#[derive(Debug, Clone, Default)]
pub(crate) struct SchemaGuard {
    current: Arc<Mutex<Option<SchemaProblem>>>,
}

#[derive(Debug)]
struct SchemaProblem {
    error: PreflightError,
    /// A WAL position known to be after the change. It is recorded on the second check, because the
    /// first check may have read the WAL end before the change was made.
    wal_end: Option<Lsn>,
}

impl SchemaGuard {
    /// Returns the error that must stop streaming now, if any. `slot` must be from the same check.
    pub(crate) fn evaluate(
        &self,
        findings: &[Finding],
        slot: Option<&SlotFacts>,
    ) -> Option<PreflightError> {
        let mut current = self.lock();
        let other_findings: Vec<Finding> = findings
            .iter()
            .filter(|finding| !finding.at_its_place)
            .cloned()
            .collect();
        let error = PreflightError::from_findings(findings);
        let (None, Some(error), Some((confirmed, wal_end))) = (
            PreflightError::from_findings(&other_findings),
            &error,
            slot.and_then(positions),
        ) else {
            *current = None;
            return error;
        };
        match current.as_mut().filter(|current| current.error == *error) {
            None => {
                tracing::warn!(
                    cause = %error.cause(),
                    "{error}. Events written before the schema change will be delivered first."
                );
                *current = Some(SchemaProblem {
                    error: error.clone(),
                    wal_end: None,
                });
                None
            }
            Some(problem) => {
                let end = *problem.wal_end.get_or_insert(wal_end);
                (confirmed >= end).then(|| error.clone())
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<SchemaProblem>> {
        self.current.lock()
    }
}

impl SchemaWatch for SchemaGuard {
    fn problem(&self) -> Option<Problem> {
        let current = self.lock();
        let error = &current.as_ref()?.error;
        let detail = format!("delivering only events written before the schema change: {error}");
        Some(Problem::new(error.cause(), detail))
    }
}

/// Returns the slot's confirmed position and the end of the WAL.
fn positions(slot: &SlotFacts) -> Option<(Lsn, Lsn)> {
    Some((slot.confirmed_flush_lsn?, slot.server_lsn?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::advice;

    fn slot(confirmed: u64, wal_end: u64) -> SlotFacts {
        SlotFacts {
            confirmed_flush_lsn: Some(Lsn::new(confirmed)),
            server_lsn: Some(Lsn::new(wal_end)),
            ..SlotFacts::default()
        }
    }

    fn schema_error(message: &str) -> Finding {
        Finding::error(message, advice("fix it")).defer_to_stream()
    }

    #[test]
    fn events_before_schema_change_are_delivered_first() {
        let guard = SchemaGuard::default();
        let findings = [schema_error("No column.")];
        let evaluate = |confirmed, end| guard.evaluate(&findings, Some(&slot(confirmed, end)));
        assert_eq!(
            evaluate(10, 10),
            None,
            "the change may be after the WAL end"
        );
        assert!(guard.problem().unwrap().detail.contains("No column"));
        assert_eq!(evaluate(10, 20), None);
        assert_eq!(evaluate(19, 30), None, "events are still pending");
        assert_eq!(evaluate(20, 30), PreflightError::from_findings(&findings));
        assert_eq!(
            evaluate(20, 40),
            PreflightError::from_findings(&findings),
            "the error persists"
        );
    }

    #[test]
    fn state_resets_when_problem_changes_or_is_fixed() {
        let guard = SchemaGuard::default();
        let (first, second) = ([schema_error("One.")], [schema_error("Other.")]);
        let evaluate = |findings: &[Finding]| guard.evaluate(findings, Some(&slot(10, 10)));
        assert_eq!(evaluate(&first), None);
        assert!(evaluate(&first).is_some());
        assert_eq!(evaluate(&second), None);
        assert!(evaluate(&second).is_some());
        assert_eq!(evaluate(&[]), None);
        assert_eq!(guard.problem(), None);
        assert_eq!(evaluate(&second), None);
    }

    #[test]
    fn error_is_immediate_without_slot_or_with_other_errors() {
        let guard = SchemaGuard::default();
        let findings = [schema_error("No column.")];
        assert_eq!(
            guard.evaluate(&findings, None),
            PreflightError::from_findings(&findings)
        );
        let findings = [
            schema_error("No column."),
            Finding::error("No inserts.", advice("fix it")),
        ];
        let slot = slot(0, 10);
        assert_eq!(
            guard.evaluate(&findings, Some(&slot)),
            PreflightError::from_findings(&findings)
        );
        assert_eq!(guard.problem(), None);
    }
}
