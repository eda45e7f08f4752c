//! The operations of commands on the gaps of a WAL stream.

use crate::config::PostgresSettings;
use crate::model::GapView;
use crate::relay::{
    Failure, Gap, GapAudit, GapList, MissingEvent, Progress, close_gap, dismiss_gap, find_gap,
};

/// The gaps that the database stores for a connector.
#[derive(Clone, Copy)]
pub(crate) struct StoredGaps<'c>(pub(super) &'c PostgresSettings);

impl StoredGaps<'_> {
    pub(crate) async fn list(self) -> Result<GapList, Failure> {
        GapList::read(self.0).await
    }

    pub(crate) fn view(self, gap: &Gap) -> GapView {
        gap.view(self.0, true)
    }

    /// See [`find_gap`].
    pub(crate) async fn find(self, argument: &str) -> Result<(Gap, bool), Failure> {
        find_gap(self.0, argument).await
    }

    /// See [`GapAudit::run`].
    pub(crate) async fn audit(
        self,
        gap: &Gap,
        on_missing: &mut dyn FnMut(MissingEvent),
    ) -> Result<Progress, Failure> {
        GapAudit::run(self.0, gap, on_missing).await
    }

    /// See [`close_gap`].
    pub(crate) async fn close(self, gap: &Gap) -> Result<bool, Failure> {
        close_gap(self.0, gap).await
    }

    /// See [`dismiss_gap`].
    pub(crate) async fn dismiss(self, id: u64, reason: &str) -> Result<(), Failure> {
        dismiss_gap(self.0, id, reason).await
    }
}
