//! What the audit of open gaps reads from gap detection, and the results that it stores.

use super::{Gaps, Stored};
use crate::model::{Lsn, Xid};
use crate::relay::event::ids::IdSet;
use crate::relay::gaps::ledger::{AuditResult, Gap, RowTrace, replace_gap};
use crate::source::postgres::SourceError;

impl Gaps {
    /// Estimates the first transaction after the events that a gap has skipped. A slot can have been
    /// moved long before that was detected.
    pub(in crate::relay) fn estimate_end(&self, gap: &Gap) -> Xid {
        let detected = Xid(gap.until_xid);
        let first = self.tracker().first_xid;
        first
            .filter(|xid| gap.moved_to.is_some() && detected.follows(*xid))
            .unwrap_or(detected)
    }

    /// Waits until the gap is known to need no audit, which for most gaps is never.
    pub(in crate::relay) async fn wait_until_explained(&self, gap: &Gap) {
        let mut proven = self.0.proven.subscribe();
        let explains = |range: &Option<_>| range.iter().any(|it| gap.is_explained_by(it));
        // This cannot fail, because `self` holds the sender.
        let _ = proven.wait_for(explains).await;
    }

    /// Waits for the next check that finds an open gap while this process is streaming, and returns
    /// the open gaps.
    pub(in crate::relay) async fn open_gaps(&self) -> Vec<Gap> {
        self.0.has_work.notified().await;
        let tracker = self.tracker();
        tracker
            .gaps()
            .filter(|_| tracker.is_streaming())
            .cloned()
            .collect()
    }

    /// Returns whether a gap is open, or a change of the publication is unverified.
    pub(in crate::relay) fn has_open(&self) -> bool {
        let ledger = &self.tracker().ledger;
        let stored = ledger.stored().and_then(|it| it.gaps.unverified.as_ref());
        let mut periods = stored.into_iter().chain(&ledger.unverified);
        ledger.gaps().next().is_some() || periods.any(|it| it.holds_cleanup && !it.is_quiet())
    }

    /// Records that cleanup has deleted these delivered rows.
    pub(in crate::relay) fn on_cleanup(&self, rows: &[RowTrace]) {
        self.tracker().on_cleanup(rows);
    }

    pub(in crate::relay) fn can_store(&self) -> bool {
        self.tracker().ledger.can_store()
    }

    /// Returns the recently streamed events, and whether no others were delivered during the gap.
    pub(in crate::relay) fn streamed_during(&self, gap: &Gap) -> (IdSet, bool) {
        let streamed = &self.tracker().streamed;
        let is_complete = streamed.is_complete_from(Lsn::new(gap.since.xid_lsn));
        (streamed.to_set(), is_complete)
    }

    /// Adds a tentative gap to the unverified period, and returns that period.
    pub(in crate::relay) async fn add_unverified(
        &self,
        gap: &Gap,
        result: &AuditResult,
    ) -> Result<Gap, SourceError> {
        let mut period = Gap::default();
        let mut extend = |unverified: &mut Option<Gap>| {
            period = gap.to_unverified(unverified.take(), result);
            *unverified = Some(period.clone());
        };
        if self.can_store() {
            let database = self.connect().await?;
            let change = |stored: &mut Stored| extend(&mut stored.gaps.unverified);
            let stored = self.store().update(&*database, change).await?;
            self.tracker_for_change()
                .ledger
                .on_written(|it| it.gaps.unverified = stored.gaps.ledger.unverified);
        } else {
            extend(&mut self.tracker().ledger.unverified);
        }
        Ok(period)
    }

    /// Replaces a gap with its audited version, or closes it. Returns `false` if the gap has changed
    /// or been closed in the meantime.
    pub(in crate::relay) async fn replace(
        &self,
        old: &Gap,
        new: Option<&Gap>,
    ) -> Result<bool, SourceError> {
        let mut is_replaced = false;
        let mut replace = |gaps: &mut Vec<Gap>| {
            is_replaced |= replace_gap(gaps, old, new);
        };
        if self.tracker().ledger.unstored.contains(old) {
            replace(&mut self.tracker_for_change().ledger.unstored);
        } else {
            let database = self.connect().await?;
            let change = |stored: &mut Stored| replace(&mut stored.gaps.open);
            let stored = self.store().update(&*database, change).await?;
            self.tracker_for_change()
                .ledger
                .on_written(|it| it.gaps.open = stored.gaps.ledger.open);
        }
        self.publish();
        Ok(is_replaced)
    }
}
