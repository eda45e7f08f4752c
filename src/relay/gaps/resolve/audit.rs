//! The result of auditing a gap.

use std::collections::BTreeMap;

use crate::model::quantity;
use crate::relay::audit::{Assumptions, Audit, MissingEvent, Omission};
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::{AuditResult, Gap, GapScope};
use crate::relay::replay::{Replay, StoredEvents};

/// The outcome of an attempt to audit a gap.
pub(crate) enum AuditAttempt {
    /// The gap cannot be audited yet, for this reason.
    Waiting(String),
    Done(Box<GapAudit>),
}

/// The result of auditing a gap.
pub(crate) struct GapAudit {
    pub(crate) audit: Audit,
    /// The reason that the gap may contain events that have no row.
    pub(crate) doubt: Option<String>,
    /// Whether that doubt only says that the server cannot tell, where nothing suggests a loss.
    pub(super) is_doubt_unfounded: bool,
    /// Whether deleted rows are only unlikely if there is no doubt, instead of being ruled out.
    pub(super) may_lack_rows: bool,
    /// The number of missing events in each table.
    pub(super) missing: BTreeMap<String, u64>,
    pub(super) scope: Option<GapScope>,
    /// The reason that only some of the rows were examined.
    pub(super) omitted_rows: Option<Omission>,
}

impl GapAudit {
    /// Compares a gap's rows with their topics. `on_missing` receives each missing event, in order.
    pub(super) async fn compare(
        events: &StoredEvents<'_>,
        rows: Replay,
        assumptions: &Assumptions,
        on_missing: &mut dyn FnMut(MissingEvent),
    ) -> Result<Self, Failure> {
        let mut missing = BTreeMap::<String, u64>::new();
        let mut count_missing = |event: MissingEvent| {
            *missing.entry(event.table.to_string()).or_default() += 1;
            on_missing(event);
        };
        let audit = Audit::perform_with(events, rows, assumptions, &mut count_missing).await?;

        Ok(Self {
            audit,
            doubt: None,
            is_doubt_unfounded: false,
            may_lack_rows: false,
            missing,
            scope: None,
            omitted_rows: None,
        })
    }

    /// Returns whether every row of the gap is delivered, and nothing suggests other events.
    pub(crate) fn is_complete(&self) -> bool {
        self.doubt.is_none() && self.omitted_rows.is_none() && self.unproven_rows() == 0
    }

    /// Returns the number of rows whose events are missing, or may be.
    fn unproven_rows(&self) -> u64 {
        self.audit.counts.missing + self.audit.counts.unknown_rows()
    }

    /// Returns the limit that the audit has reached, if any.
    pub(super) fn omission(&self) -> Option<Omission> {
        self.omitted_rows.or(self.audit.omission)
    }

    /// Returns what is missing and what is unknown.
    pub(super) fn summary(&self) -> String {
        let tables = self
            .missing
            .iter()
            .map(|(table, count)| format!("{} of {table}", quantity(*count, "event", "events")));
        let doubts = self.audit.describe_doubts().into_iter();
        let doubts =
            doubts.map(|(count, reason)| format!("rows of unknown delivery: {count} ({reason})"));
        let parts: Vec<String> = tables
            .take(10)
            .chain(doubts)
            .chain(self.doubt.clone())
            .chain(self.omission().map(|it| it.to_string()))
            .collect();
        parts.join("; ")
    }

    pub(super) fn to_result(&self) -> AuditResult {
        let missing = self.audit.counts.missing;
        AuditResult {
            missing,
            summary: self.summary(),
            has_nothing_to_send: missing == 0 && self.omission().is_none(),
            has_unmatched_rows: self.audit.has_unmatched_rows,
            is_repaired: false,
        }
    }

    /// Returns the gap with this result.
    pub(super) fn apply_to(&self, gap: &Gap) -> Gap {
        let mut gap = gap.clone();
        // A change log's suspicion has no end of its own, and is audited up to the present.
        if gap.is_tentative {
            gap.end_now();
        }

        Gap {
            is_tentative: false,
            is_routine: false,
            scope: self.scope.clone(),
            result: Some(self.to_result()),
            ..gap
        }
    }
}
