//! Lets commands read a change log's gaps and close them, and replicas share a pause.

use super::ChangeConfig;
use super::planner::ChangePlanner;
use crate::model::PauseRequest;
use crate::relay::error::Failure;
use crate::relay::gaps::changes::{LedgerStore, ListedOutboxes, Loaded};
use crate::relay::gaps::ledger::{Dismissal, Gap, GapLedger};
use crate::source::changes::{ChangeSession, SideRecord};

/// A command's access to the ledger. It needs neither the claim nor the log.
pub(in crate::relay) struct LedgerAccess<'c> {
    store: LedgerStore<'c>,
    session: Box<dyn ChangeSession>,
}

impl<'c> LedgerAccess<'c> {
    pub(in crate::relay) async fn open(config: &'c dyn ChangeConfig) -> Result<Self, Failure> {
        let source = config.change_source();
        let mut session = source.connect().await?;

        // The inspection selects the store.
        let mut planner = ChangePlanner::new(config.settings(), &*source, "")?;
        planner.inspect(&mut *session).await?;
        Ok(Self {
            store: LedgerStore::new(config.settings(), &*source, false),
            session,
        })
    }

    async fn load(&mut self) -> Result<Loaded, Failure> {
        let position = match self.session.position_store() {
            Some(table) => table.load(&mut Vec::new()).await?,
            None => None,
        };
        self.store
            .load(&mut *self.session, position.is_some())
            .await
    }

    /// Returns the gaps that no command has closed.
    pub(in crate::relay) async fn read(&mut self) -> Result<GapLedger, Failure> {
        let loaded = Box::pin(self.load()).await?;
        Ok(loaded.into_open_gaps())
    }

    /// Returns the gaps whose rows a start with these outboxes would send.
    pub(super) async fn forecast_backfills(
        &mut self,
        listing: &ListedOutboxes<'_>,
    ) -> Result<Vec<Gap>, Failure> {
        let loaded = Box::pin(self.load()).await?;
        let mut gaps = loaded.into_gaps_after_start(listing).open;
        gaps.retain(Gap::awaits_backfill);
        Ok(gaps)
    }

    /// Closes a gap, which is proven unless it is dismissed. Returns whether it was open.
    pub(in crate::relay) async fn close(
        &mut self,
        id: u64,
        dismissal: Option<Dismissal>,
    ) -> Result<bool, Failure> {
        let loaded = Box::pin(self.load()).await?;
        let Some(closures) = loaded.close(id, dismissal) else {
            return Ok(false);
        };

        let write = self
            .store
            .start_write(&mut *self.session, SideRecord::Closures, &closures);
        write.await?.await?;
        Ok(true)
    }

    /// Returns whether an instance reads the log.
    pub(in crate::relay) async fn is_claimed(&mut self) -> Result<bool, Failure> {
        Ok(self.session.is_claimed().await?)
    }

    pub(in crate::relay) async fn read_pause(&mut self) -> Result<Option<PauseRequest>, Failure> {
        Ok(self.store.read_closures(&mut *self.session).await?.pause)
    }

    pub(in crate::relay) async fn store_pause(
        &mut self,
        is_paused: bool,
    ) -> Result<PauseRequest, Failure> {
        let mut closures = self.store.read_closures(&mut *self.session).await?;
        let request = PauseRequest::after(closures.pause, is_paused);
        closures.pause = Some(request);

        let write = self
            .store
            .start_write(&mut *self.session, SideRecord::Closures, &closures);
        write.await?.await?;
        Ok(request)
    }
}
