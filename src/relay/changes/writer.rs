//! Stores the gaps and the position, in that order (rule R8).

use std::future::ready;

use super::store::Positions;
use crate::config::Settings;
use crate::ops::ConnectorStatus;
use crate::relay::error::Failure;
use crate::relay::gaps::changes::{ChangeLedger, LedgerStore};
use crate::relay::state::topic::TopicRequest;
use crate::source::changes::{ChangeSession, ChangeSource, SideRecord, SourcePosition};

/// Everything that a running connector stores. It outlives the sessions.
pub(super) struct StateWriter<'c> {
    pub(super) positions: Positions<'c>,
    pub(super) ledger: ChangeLedger,
    pub(super) ledger_store: LedgerStore<'c>,
}

impl<'c> StateWriter<'c> {
    pub(super) fn new(
        settings: &'c Settings,
        source: &dyn ChangeSource,
        status: &ConnectorStatus,
    ) -> Self {
        Self {
            positions: Positions::for_delivery(settings, source),
            ledger: ChangeLedger::new(settings, source, status),
            ledger_store: LedgerStore::new(settings, source, true),
        }
    }

    /// Stores any change of the gaps and then the position, and waits until both are durable.
    pub(super) async fn store(
        &self,
        session: &mut dyn ChangeSession,
        previous: &SourcePosition,
        position: &SourcePosition,
    ) -> Result<(), Failure> {
        Ok(self.start_store(session, previous, position).await?.await?)
    }

    /// Like [`Self::store`], but returns the requests to the topic instead of waiting for them.
    pub(super) async fn start_store(
        &self,
        session: &mut dyn ChangeSession,
        previous: &SourcePosition,
        position: &SourcePosition,
    ) -> Result<TopicRequest<()>, Failure> {
        let gaps = self.start_storing_gaps(session).await?;
        let position = self
            .positions
            .start_store(session, previous, position)
            .await?;
        Ok(Box::pin(async move {
            gaps.await?;
            position.await
        }))
    }

    /// Stores any change of the gaps in the source's table, or returns the request to the topic.
    pub(super) async fn start_storing_gaps(
        &self,
        session: &mut dyn ChangeSession,
    ) -> Result<TopicRequest<()>, Failure> {
        let Some(record) = self.ledger.unstored() else {
            return Ok(Box::pin(ready(Ok(()))));
        };

        let write = self
            .ledger_store
            .start_write(session, SideRecord::Ledger, &record);
        let write = write.await?;
        let ledger = self.ledger.clone();
        Ok(Box::pin(async move {
            write.await?;
            ledger.on_stored(record);
            Ok(())
        }))
    }
}
