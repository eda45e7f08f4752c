//! A connector's stored gaps, as commands show them.

use crate::config::Settings;
use crate::model::finding::Finding;
use crate::model::{Cause, GapView, advice};
use crate::relay::audit::LogHistory;
use crate::relay::gaps::ledger::{Dismissal, Gap, GapKind, GapLedger, Skipped};

/// The gaps that are stored for a connector.
pub(crate) struct GapList {
    pub(crate) open: Vec<Gap>,
    /// The period without an observed bypass that was left to a manual audit.
    unverified: Option<Gap>,
    /// The latest gaps that an operator closed.
    pub(crate) dismissed: Vec<Dismissal>,
    skipped: Vec<Skipped>,
    backfilled: Vec<String>,
    /// Whether the role can store gaps. If not, a running process may know of others.
    pub(crate) is_stored: bool,
    /// Whether the store is denied, so that it may have further gaps and skips.
    pub(super) is_unreadable: bool,
    /// The warning for a role that cannot.
    storage_warning: Option<Finding>,
    /// The [`routing_hash`](crate::relay::gaps::ledger::routing_hash) of the command's settings.
    routing: u32,
    /// Whether a lost slot has to be replaced before any gap is repaired.
    is_slot_lost: bool,
}

impl GapList {
    pub(super) fn new(ledger: &GapLedger, routing: u32, storage_warning: Option<Finding>) -> Self {
        let (mut unverified, open): (Vec<Gap>, _) =
            ledger.reported().cloned().partition(|gap| gap.is_tentative);
        Self {
            open,
            unverified: unverified.pop(),
            dismissed: ledger.dismissed.clone(),
            skipped: ledger.skipped.clone(),
            backfilled: ledger.backfilled_tables().cloned().collect(),
            is_stored: storage_warning.is_none(),
            is_unreadable: false,
            storage_warning,
            routing,
            is_slot_lost: false,
        }
    }

    /// Takes account of a slot that has to be replaced first.
    pub(crate) fn with_lost_slot(self, is_slot_lost: bool) -> Self {
        Self {
            is_slot_lost,
            ..self
        }
    }

    /// Returns the open gaps, and the unverified period.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Gap> {
        self.open.iter().chain(&self.unverified)
    }

    pub(crate) fn into_log_history(self) -> LogHistory {
        LogHistory {
            is_unbroken: self.is_stored && self.all().next().is_none() && self.dismissed.is_empty(),
            has_gap: !self.open.is_empty(),
            is_unreadable: self.is_unreadable,
            skipped: self.skipped,
            backfilled: self.backfilled,
        }
    }

    pub(crate) fn view(&self, config: &Settings, gap: &Gap) -> GapView {
        let mut view = gap.view(config, self.routing, true);
        if self.is_slot_lost && gap.kind() == GapKind::PassedOver {
            let (_, statement) = gap.assess();
            view.description = format!(
                "{statement}. Nothing is delivered until its rows are sent and the slot is replaced, \
                 as `outboxd runbook slot-lost` shows."
            );
        }
        view
    }

    pub(crate) fn views(&self, config: &Settings) -> Vec<GapView> {
        self.open.iter().map(|gap| self.view(config, gap)).collect()
    }

    pub(crate) fn unverified_view(&self, config: &Settings) -> Option<GapView> {
        Some(self.view(config, self.unverified.as_ref()?))
    }

    /// Returns the cause of each entry that raises an alert.
    pub(crate) fn causes(&self, config: &Settings) -> Vec<Cause> {
        let alerting = self.all().filter(|gap| !gap.is_quiet());
        alerting
            .map(|gap| self.view(config, gap).state.cause())
            .collect()
    }

    /// Returns the findings for `outboxd check`.
    pub(crate) fn findings(&self, config: &Settings) -> Vec<Finding> {
        let open = self.views(config).into_iter().map(|gap| {
            let next_step =
                "keep the outbox's rows; the gap stays open until it is proven or closed";
            Finding::warning(gap.description, advice(next_step)).with_cause(Cause::GapOpen)
        });
        let warning = self.unverified.iter().filter(|period| !period.is_quiet());
        let unverified = warning.map(|period| {
            let period = self.view(config, period);
            let next_step = "this warning expires after a day, and does not stop delivery";
            Finding::warning(period.description, advice(next_step)).with_cause(Cause::GapUnverified)
        });
        let findings = open.chain(unverified);
        findings.chain(self.storage_warning.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::wal::findings::samples;

    #[test]
    fn log_is_unbroken_only_if_a_gap_would_have_been_stored() {
        let is_unbroken = |ledger: GapLedger, warning| {
            GapList::new(&ledger, 0, warning)
                .into_log_history()
                .is_unbroken
        };
        let not_stored = Finding::warning("Gaps are not stored.", advice(""));

        assert!(is_unbroken(GapLedger::default(), None));
        assert!(!is_unbroken(GapLedger::default(), Some(not_stored)));
        assert!(!is_unbroken(GapLedger::damaged("unreadable"), None));
    }

    #[test]
    fn lost_slot_is_replaced_before_events_are_sent() {
        let config = samples::config();
        let ledger = GapLedger {
            open: vec![Gap::default()],
            ..GapLedger::default()
        };
        let describe = |is_slot_lost| {
            let gaps = GapList::new(&ledger, 0, None).with_lost_slot(is_slot_lost);
            gaps.findings(&config)[0].to_string()
        };

        let lost = describe(true);
        assert!(lost.contains("and the slot is replaced"), "{lost}");
        assert!(
            !lost.contains("--send") && !lost.contains("delivery continues"),
            "{lost}"
        );

        let intact = describe(false);
        assert!(intact.contains("--gap 0 --send"), "{intact}");
    }
}
