//! Decides what becomes of a gap after an automatic audit.

use super::audit::GapAudit;
use crate::relay::gaps::ledger::{AuditResult, Gap, GapBoundary};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum GapOutcome {
    /// No event is missing.
    Proven,
    /// The tables were published by the transactions that created them. No audit can verify the
    /// rows of those transactions, for this reason.
    PublishedAtCreation(String),
    /// Nothing suggests a loss, but delivery is not proven.
    Unverified(AuditResult),
    Open(Box<Gap>),
}

impl GapOutcome {
    /// Returns the outcome of an audit that has finished.
    pub(super) fn of_result(gap: &Gap, result: &GapAudit, is_rerouted: bool) -> Self {
        let counts = &result.audit.counts;
        let has_loss = counts.missing > counts.unsendable;
        let had_loss = gap.result.as_ref().is_some_and(|it| it.missing > 0);
        // A table that may have been renamed is new too, but its rows can be of any age.
        let is_just_created = gap.has_only_new_tables && gap.since != GapBoundary::default();
        // A changed publication can hide events without leaving a sign.
        let is_serious = !gap.is_tentative || gap.holds_cleanup;
        let undecided = |summary| {
            Self::Unverified(AuditResult {
                missing: 0,
                summary,
                ..result.to_result()
            })
        };

        match result.omission() {
            _ if result.is_complete() && result.may_lack_rows && is_serious => {
                Self::Unverified(AuditResult {
                    summary: "each row has been delivered, and nothing suggests that any other was deleted".to_owned(),
                    has_nothing_to_send: true,
                    is_repaired: !gap.is_tentative,
                    ..AuditResult::default()
                })
            }
            _ if result.is_complete() => Self::Proven,
            _ if gap.is_precaution() && has_loss && is_rerouted => {
                undecided(format!("there are no records for {}", result.summary()))
            }
            Some(omission) if !has_loss && gap.is_precaution() => undecided(omission.to_string()),
            Some(omission) if !has_loss && had_loss => {
                Self::without_result(gap, omission.to_string())
            }
            None if gap.is_precaution() && !has_loss && is_just_created => {
                Self::PublishedAtCreation(result.summary())
            }
            None if (gap.is_precaution() || result.is_doubt_unfounded) && !has_loss => {
                Self::Unverified(AuditResult {
                    missing: 0,
                    has_nothing_to_send: true,
                    ..result.to_result()
                })
            }
            _ => Self::Open(Box::new(result.apply_to(gap))),
        }
    }

    /// Returns the outcome of an audit that was not run, or not to its end.
    pub(super) fn without_result(gap: &Gap, reason: String) -> Self {
        let result = AuditResult {
            summary: reason,
            ..AuditResult::default()
        };
        if gap.is_precaution() {
            return Self::Unverified(result);
        }
        let mut gap = gap.clone();
        gap.is_tentative = false;
        // An earlier result remains true.
        gap.result.get_or_insert(result);
        Self::Open(Box::new(gap))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::audit::{Assumptions, Omission};
    use crate::relay::poll::tests::TestConnector;
    use crate::relay::replay::{Replay, Selection, StoredEvents};

    #[test]
    fn unfinished_audit_keeps_a_known_loss() {
        let result = AuditResult {
            missing: 4,
            summary: "4 events".to_owned(),
            ..AuditResult::default()
        };
        let gap = Gap {
            result: Some(result),
            ..Gap::default()
        };
        let outcome = GapOutcome::without_result(&gap, "disabled".to_owned());
        assert_eq!(outcome, GapOutcome::Open(Box::new(gap)));
    }

    /// Audits an empty table, which leaves nothing in doubt.
    async fn complete_audit() -> GapAudit {
        let connector = TestConnector::with_marked_rows(&[]);
        let events = StoredEvents::Polled(connector.poll_config());
        let rows = Replay::open(&events, &Selection::default()).await.unwrap();
        let assumptions = Assumptions {
            tolerates_unreadable: true,
            ..Assumptions::default()
        };
        GapAudit::compare(&events, rows, &assumptions, &mut drop)
            .await
            .unwrap()
    }

    #[tokio::test]
    async fn routine_period_warns_only_for_a_row_without_a_record() {
        let kill = Gap {
            is_tentative: true,
            is_routine: true,
            ..Gap::default()
        };
        let is_quiet = |result: &GapAudit| match GapOutcome::of_result(&kill, result, false) {
            GapOutcome::Unverified(result) => kill.to_unverified(None, &result).is_quiet(),
            outcome => panic!("{outcome:?}"),
        };

        for omission in [None, Some(Omission::Memory)] {
            let mut result = complete_audit().await;
            result.omitted_rows = omission;
            result.audit.counts.removed = 1;
            assert!(is_quiet(&result));

            result.audit.has_unmatched_rows = true;
            assert!(!is_quiet(&result));
        }
    }

    #[tokio::test]
    async fn witness_turns_a_page_into_a_warning_and_ends_a_routine_period() {
        let mut result = complete_audit().await;
        result.may_lack_rows = true;
        let alteration = Gap {
            is_tentative: true,
            holds_cleanup: true,
            ..Gap::default()
        };
        for gap in [Gap::default(), alteration] {
            let GapOutcome::Unverified(outcome) = GapOutcome::of_result(&gap, &result, false)
            else {
                panic!("{gap:?} should warn");
            };
            let period = gap.to_unverified(None, &outcome);
            assert!(period.is_tentative && !period.is_quiet());
            assert_eq!(period.holds_cleanup, gap.holds_cleanup);
        }

        let kill = Gap {
            is_tentative: true,
            is_routine: true,
            ..Gap::default()
        };
        assert_eq!(
            GapOutcome::of_result(&kill, &result, false),
            GapOutcome::Proven
        );
    }

    #[tokio::test]
    async fn gap_is_proven_only_if_nothing_is_missing_or_unknown() {
        let bypass = Gap::default();
        let precaution = Gap {
            is_tentative: true,
            ..Gap::default()
        };
        let outcome = GapOutcome::of_result(&bypass, &complete_audit().await, false);
        assert_eq!(outcome, GapOutcome::Proven);

        let changes: [fn(&mut GapAudit); 5] = [
            |result| result.audit.counts.missing = 1,
            |result| result.audit.counts.removed = 1,
            |result| result.audit.counts.same_id = 1,
            |result| result.doubt = Some("rows were deleted".to_owned()),
            |result| result.omitted_rows = Some(Omission::Memory),
        ];
        for (index, change) in changes.into_iter().enumerate() {
            let mut result = complete_audit().await;
            change(&mut result);

            let outcome = GapOutcome::of_result(&bypass, &result, false);
            assert!(matches!(outcome, GapOutcome::Open(_)), "{index}");

            let outcome = GapOutcome::of_result(&precaution, &result, false);
            if result.audit.counts.missing > 0 {
                assert!(matches!(outcome, GapOutcome::Open(_)));
            } else {
                assert!(matches!(outcome, GapOutcome::Unverified(_)), "{index}");
            }
        }
    }
}
