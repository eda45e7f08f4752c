//! Decides what becomes of a gap after an automatic audit.

use super::audit::GapAudit;
use crate::relay::log::gaps::{AuditResult, Gap};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// No event is missing.
    Proven,
    /// No bypass was observed, and no audit can verify the period, for this reason.
    Unverifiable(String),
    /// No bypass was observed, and the period is left to a manual audit, for this reason.
    Unverified(String),
    Open(Box<Gap>),
}

impl Outcome {
    /// Returns the outcome of an audit that has finished.
    pub(super) fn of_result(gap: &Gap, result: &GapAudit, is_rerouted: bool) -> Self {
        let counts = &result.audit.counts;
        let has_loss = counts.missing > counts.unsendable;
        let had_loss = gap.result.as_ref().is_some_and(|it| it.missing > 0);
        match result.omission() {
            _ if result.is_complete() => Self::Proven,
            _ if gap.is_precaution() && has_loss && is_rerouted => {
                Self::Unverified(format!("there are no records for {}", result.summary()))
            }
            Some(omission) if !has_loss && (gap.is_precaution() || had_loss) => {
                Self::without_result(gap, omission.to_string())
            }
            None if gap.is_precaution() && !has_loss => Self::Unverifiable(result.summary()),
            _ => Self::Open(Box::new(result.apply_to(gap))),
        }
    }

    /// Returns the outcome of an audit that was not run, or not to its end.
    pub(super) fn without_result(gap: &Gap, reason: String) -> Self {
        if gap.is_precaution() {
            return Self::Unverified(reason);
        }
        let mut gap = gap.clone();
        gap.is_tentative = false;
        // An earlier result remains true.
        gap.result.get_or_insert(AuditResult {
            missing: 0,
            summary: reason,
        });
        Self::Open(Box::new(gap))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfinished_audit_keeps_a_known_loss() {
        let result = AuditResult {
            missing: 4,
            summary: "4 events".to_owned(),
        };
        let gap = Gap {
            result: Some(result),
            ..Gap::default()
        };
        let outcome = Outcome::without_result(&gap, "disabled".to_owned());
        assert_eq!(outcome, Outcome::Open(Box::new(gap)));
    }
}
