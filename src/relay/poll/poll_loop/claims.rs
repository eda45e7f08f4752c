//! The part of the polling loop that claims tables.

use super::PollLoop;
use crate::clock;
use crate::model::ErrorClass;
use crate::relay::delivery::Fencing;
use crate::relay::error::Failure;
use crate::relay::poll::table::PolledTable;
use crate::relay::poll::upkeep::Activity;
use crate::source::DatabaseError;

impl PollLoop<'_, '_> {
    /// Rebalances the shares. This also detects a lost claim.
    pub(super) async fn claim(&mut self) -> Result<(), Failure> {
        let sizes: Vec<usize> = self.tables.iter().map(|table| table.share.size()).collect();

        let needs_all_tables = self.fencing != Fencing::Unneeded;
        let surpluses = if needs_all_tables && !self.claim_first_table().await? {
            vec![0; sizes.len()]
        } else {
            self.claim_tables(|_| true).await?
        };
        for ((table, size), surplus) in self.tables.iter_mut().zip(sizes).zip(surpluses) {
            table.on_claimed(size, surplus);
        }

        let now = clock::now();
        self.timers.claim = now + Activity::of(self.tables, now).claim_interval();
        Ok(())
    }

    /// Fails if this instance has to give way to another connector.
    pub(super) async fn check_peers(&mut self) -> Result<(), Failure> {
        let check = Box::pin(self.guard.recheck(self.session, self.tables));
        let timeout = self.session.stall_timeout();
        let outcome = self.health.watch_stall(timeout, check).await;
        self.status
            .set_replica_difference(self.guard.conflict.clone());
        self.status.set_active_replica(self.guard.publisher.clone());
        outcome
    }

    /// Claims a share of each wanted table, and returns the number of surplus parts of each.
    async fn claim_tables(
        &mut self,
        is_wanted: impl Fn(&PolledTable) -> bool,
    ) -> Result<Vec<usize>, Failure> {
        let tables = self.tables.iter_mut().filter(|table| is_wanted(table));
        let mut shares: Vec<_> = tables.map(|table| &mut table.share).collect();
        let claim = self.session.claim_all(&mut shares);
        let timeout = self.session.stall_timeout();
        Ok(self.health.watch_stall(timeout, claim).await?)
    }

    /// Tries to claim the table with the lowest ID, and returns whether this instance has it. Only
    /// that instance may claim the others, because a transactional ID allows only one producer.
    ///
    /// # Errors
    /// Fails, so that the session ends, if this instance has other tables but not that one.
    async fn claim_first_table(&mut self) -> Result<bool, Failure> {
        let first = self.tables.iter().map(PolledTable::id).min();
        let is_first = |table: &PolledTable| Some(table.id()) == first;
        self.claim_tables(is_first).await?;

        let claimed = self.tables.iter().filter(|table| !table.share.is_empty());
        match claimed.map(PolledTable::id).min() {
            None => Ok(false),
            lowest if lowest == first => Ok(true),
            Some(_) => {
                self.session.deregister().await?;
                let message =
                    "another instance has claimed a new table, so it takes over all tables";
                Err(DatabaseError::new(ErrorClass::Retry, message.to_owned()).into())
            }
        }
    }
}
