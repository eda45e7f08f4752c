//! Notices that rows of an interrupted snapshot have been deleted, so that no attempt can send them.

use super::InitialSnapshot;
use crate::model::Xid;
use crate::relay::error::Failure;
use crate::relay::gaps::ledger::OwedRows;
use crate::relay::wal::debt::{own_conditions, select_rows};
use crate::relay::wal::holding_slot::HoldingSlot;
use crate::source::advisory::Advisory;
use crate::source::postgres::SlotSession;
use crate::source::table::RowCondition;

impl InitialSnapshot<'_> {
    pub(super) fn hash_settings(&self) -> u32 {
        let config = self.config;
        let conditions = own_conditions(config, self.since);
        OwedRows::hash_settings(config, &config.source.tables, &conditions)
    }

    /// Stores a gap if an earlier attempt had rows that no longer exist.
    pub(super) async fn check_owed_rows(
        &self,
        holding_slot: &mut HoldingSlot<'_>,
    ) -> Result<(), Failure> {
        let owed = holding_slot.owed_rows();
        let Some(owed) = owed.filter(|owed| owed.settings == self.hash_settings()) else {
            return Ok(());
        };

        let session = self.connect().await?;
        let (total, newer) = self.count_rows(&*session, owed).await?;
        if total.saturating_sub(newer) >= owed.count {
            return Ok(());
        }

        // An update or a rewrite makes a row look new too. No row is gone if the inserts add up.
        let mut held = self.config.source.options.clone();
        held.slot = holding_slot.name.clone();
        let inserts = session.count_waiting_events(&held).await;
        let inserts = inserts.unless_refused()?.flatten();
        if inserts.is_some_and(|inserts| total >= owed.count + inserts) {
            return Ok(());
        }
        Ok(holding_slot.on_rows_deleted(&*session).await?)
    }

    /// Returns the number of today's rows, and of those among them that were written since.
    async fn count_rows(
        &self,
        session: &dyn SlotSession,
        owed: OwedRows,
    ) -> Result<(u64, u64), Failure> {
        let config = self.config;
        let stream = session.stream_facts(&config.source).await?;
        let since = owed.next_xid.map(Xid).map(RowCondition::SinceTransaction);

        let (mut total, mut newer) = (0, 0);
        for mut rows in select_rows(config, &stream, session, self.since).await? {
            if rows.are_deletes_sent(config) {
                continue;
            }

            // Each table has a transaction of its own, so that no lock outlasts its counts.
            let reader = self.connect().await?.begin_reading(None).await?;
            total += reader.count(&rows.table, &rows.selection).await?;
            rows.selection.conditions.extend(since.clone());
            newer += reader.count(&rows.table, &rows.selection).await?;
            reader.end().await?;
        }
        Ok((total, newer))
    }

    async fn connect(&self) -> Result<Box<dyn SlotSession>, Failure> {
        let server = Some(&self.prepared.server);
        Ok(self.servers.connect(&self.config.source, server).await?)
    }
}
