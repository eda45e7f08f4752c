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
    /// A process has stopped uncleanly, nothing suggests a loss, and the login may not read the topics.
    /// Kafka Connect's connectors may not either, so a warning would follow every kill.
    ReadDenied,
    /// No bypass was observed, but delivery is not proven.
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

        match result.omission() {
            _ if result.is_complete() => Self::Proven,
            _ if gap.is_only_unclean_stop() && result.audit.is_read_denied && !has_loss => {
                Self::ReadDenied
            }
            _ if gap.is_precaution() && has_loss && is_rerouted => Self::without_result(
                gap,
                format!("there are no records for {}", result.summary()),
            ),
            Some(omission) if !has_loss && (gap.is_precaution() || had_loss) => {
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
            has_nothing_to_send: false,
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
    async fn denied_read_excuses_only_a_kill_without_a_sign_of_loss() {
        let other_cause = Gap {
            is_tentative: true,
            ..Gap::default()
        };
        let kill = Gap {
            moved_from: Some(1),
            moved_to: Some(2),
            ..other_cause.clone()
        };
        let moved_slot = Gap {
            is_tentative: false,
            ..kill.clone()
        };
        let mut both_causes = kill.clone();
        both_causes.absorb(other_cause.clone());

        let mut result = complete_audit().await;
        result.audit.counts.removed = 1;
        let judge = |gap: &Gap, result: &GapAudit| GapOutcome::of_result(gap, result, false);
        assert!(matches!(judge(&kill, &result), GapOutcome::Unverified(_)));

        result.audit.is_read_denied = true;
        assert_eq!(judge(&kill, &result), GapOutcome::ReadDenied);
        assert!(matches!(judge(&moved_slot, &result), GapOutcome::Open(_)));
        for gap in [&other_cause, &both_causes] {
            assert!(matches!(judge(gap, &result), GapOutcome::Unverified(_)));
        }

        result.audit.counts.missing = 1;
        assert!(matches!(judge(&kill, &result), GapOutcome::Open(_)));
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
