//! Assigns parts of a polled table to instances using advisory locks.
//!
//! A session's locks are released as soon as the server detects that the session has closed, so
//! neither a coordination table nor a clock is needed. All versions of outboxd take the same locks,
//! so that they can run side by side.

use std::collections::HashMap;

use crate::model::RelationId;
use crate::source::poll::{Adjustment, OtherClaims, Share, Sharing};
use crate::source::postgres::{Database, SourceError};

pub(super) const OPERATION: &str = "coordinating access to the outbox table with other instances";
/// The base of the second advisory lock key. The first key is the table's OID.
pub(super) const FIRST_LOCK: i32 = 0x6f62_0000;
/// A shared lock that every instance holds, so that instances can be listed.
pub(super) const PRESENCE_LOCK: i32 = FIRST_LOCK + 0xffff;
const TABLE_LOCK: i32 = PRESENCE_LOCK + 1;

/// The advisory locks of one session.
pub(in crate::source::postgres) struct AdvisoryLocks<'d>(
    pub(in crate::source::postgres) &'d Database,
);

impl AdvisoryLocks<'_> {
    /// Acquires unowned parts of the tables, up to this instance's fair share. Returns the number
    /// of excess parts in each share. The number of statements does not depend on that of tables.
    pub(in crate::source::postgres) async fn lock_parts(
        &self,
        shares: &mut [&mut Share],
        by_table: bool,
    ) -> Result<Vec<usize>, SourceError> {
        for share in shares.iter_mut().filter(|it| it.can_switch(by_table)) {
            share.unlock_table(self.0).await?;
            share.switch(by_table);
        }
        if shares.iter().all(|share| share.is_settled()) {
            return Ok(vec![0; shares.len()]);
        }
        let (own_id, others) = self.locked_parts().await?;
        let plan = |share: &Share| share.plan(by_table, own_id, others.get(&share.table()));
        let plans: Vec<Adjustment> = shares.iter().map(|share| plan(share)).collect();

        // An instance that divides keys is counted by its table lock, even if no part is free.
        let needs_table_lock = |(share, plan): &(&mut &mut Share, &Adjustment)| {
            !share.holds_table_lock && (share.shares_keys() || !plan.claims.is_empty())
        };
        let planned = shares.iter_mut().zip(&plans).filter(needs_table_lock);
        let mut unlocked: Vec<_> = planned.map(|(share, _)| share).collect();
        let locks = unlocked.iter().map(|it| it.table_lock()).collect();
        for (share, is_granted) in unlocked.iter_mut().zip(self.try_locks(locks).await?) {
            share.holds_table_lock = is_granted;
        }

        let planned = shares.iter_mut().zip(&plans);
        let mut wanted: Vec<_> = planned.filter(|(it, _)| it.holds_table_lock).collect();
        let mut locks = Vec::new();
        for (share, plan) in &wanted {
            locks.extend(plan.claims.iter().map(|part| share.part_lock(*part)));
        }
        let mut granted = self.try_locks(locks).await?.into_iter();
        for (share, plan) in &mut wanted {
            let parts = plan.claims.iter().copied();
            share.add_parts(parts.filter(|_| granted.next() == Some(true)));
        }
        Ok(plans.iter().map(|plan| plan.surplus).collect())
    }

    /// Returns this session's process id, and what other sessions have locked of each table.
    pub(super) async fn locked_parts(
        &self,
    ) -> Result<(u64, HashMap<RelationId, OtherClaims>), SourceError> {
        let sql = format!(
            "SELECT classid, pg_catalog.pg_backend_pid(),
                    array_agg(pid) FILTER (WHERE key = {PRESENCE_LOCK}),
                    count(*) FILTER (WHERE key = {TABLE_LOCK} AND mode = 'ShareLock'),
                    bit_or(CASE WHEN key = {TABLE_LOCK} AND mode = 'ExclusiveLock' THEN -1
                                WHEN key < {PRESENCE_LOCK} THEN 1::bigint << (key - {FIRST_LOCK})::int
                                ELSE 0 END)
             FROM pg_catalog.pg_locks l, LATERAL (SELECT l.objid::bigint) AS second (key)
             WHERE locktype = 'advisory' AND granted AND objsubid = 2 AND pid <> pg_catalog.pg_backend_pid()
               AND key BETWEEN {FIRST_LOCK} AND {TABLE_LOCK}
               AND database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = current_database())
             GROUP BY classid"
        );
        let rows = self.0.query(OPERATION, &sql, &[]).await?;
        let to_id = |pid: i32| u64::from(pid.cast_unsigned());
        let claims = rows.iter().map(|row| {
            let pids = row.get::<_, Option<Vec<i32>>>(2).unwrap_or_default();
            let claims = OtherClaims {
                instances: pids.into_iter().map(to_id).collect(),
                key_sharers: usize::try_from(row.get::<_, i64>(3)).unwrap_or_default(),
                parts: row.get::<_, i64>(4).cast_unsigned(),
            };
            (RelationId(row.get(0)), claims)
        });
        // The own id is compared only with those of other instances.
        let own_id = rows.first().map_or(0, |row| to_id(row.get(1)));
        Ok((own_id, claims.collect()))
    }

    /// Tries to acquire the locks, and returns for each whether it was granted.
    async fn try_locks(&self, locks: Vec<Lock>) -> Result<Vec<bool>, SourceError> {
        if locks.is_empty() {
            return Ok(Vec::new());
        }
        let sql = "SELECT CASE WHEN is_shared THEN pg_catalog.pg_try_advisory_lock_shared(class, key)
                               ELSE pg_catalog.pg_try_advisory_lock(class, key) END
             FROM unnest($1::int[], $2::int[], $3::bool[]) WITH ORDINALITY AS locks (class, key, is_shared, number)
             ORDER BY number";
        let classes: Vec<i32> = locks.iter().map(|lock| lock.class).collect();
        let keys: Vec<i32> = locks.iter().map(|lock| lock.key).collect();
        let modes: Vec<bool> = locks.iter().map(|lock| lock.is_shared).collect();
        let rows = self
            .0
            .query(OPERATION, sql, &[&classes, &keys, &modes])
            .await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    async fn unlock(&self, locks: impl IntoIterator<Item = Lock>) -> Result<(), SourceError> {
        let call = |lock: Lock| {
            let mode = if lock.is_shared { "_shared" } else { "" };
            let Lock { class, key, .. } = lock;
            format!("pg_catalog.pg_advisory_unlock{mode}({class}, {key})")
        };
        let calls: Vec<String> = locks.into_iter().map(call).collect();
        self.0
            .execute(OPERATION, &format!("SELECT {}", calls.join(", ")))
            .await
    }
}

/// An advisory lock.
struct Lock {
    class: i32,
    key: i32,
    is_shared: bool,
}

impl Share {
    /// Registers this instance as a poller of the table, without acquiring any part of it.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn join(
        database: &Database,
        table: RelationId,
        sharing: Sharing,
    ) -> Result<Self, SourceError> {
        let share = Self::new(table, sharing);
        let Lock { class, key, .. } = share.presence_lock();
        let sql = format!("SELECT pg_catalog.pg_advisory_lock_shared({class}, {key})");
        database.execute(OPERATION, &sql).await?;
        Ok(share)
    }

    /// Releases `count` parts. This session must have no rows in flight.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn unlock_parts(
        &mut self,
        database: &Database,
        count: usize,
    ) -> Result<(), SourceError> {
        let parts = self.remove_parts(count).into_iter();
        let locks: Vec<Lock> = parts.map(|part| self.part_lock(part)).collect();
        AdvisoryLocks(database).unlock(locks).await?;
        match self.is_empty() {
            true => self.unlock_table(database).await,
            false => Ok(()),
        }
    }

    async fn unlock_table(&mut self, database: &Database) -> Result<(), SourceError> {
        match std::mem::take(&mut self.holds_table_lock) {
            true => AdvisoryLocks(database).unlock([self.table_lock()]).await,
            false => Ok(()),
        }
    }

    /// Releases all of this session's locks on the table.
    pub(in crate::source::postgres) async fn leave(
        &mut self,
        database: &Database,
    ) -> Result<(), SourceError> {
        if !self.locks_rows() {
            self.unlock_parts(database, self.size()).await?;
        }
        AdvisoryLocks(database).unlock([self.presence_lock()]).await
    }

    /// Returns the condition for rows in this share, or `None` if it covers all rows. Rows without
    /// a key are assigned by their identity.
    pub(super) fn condition(&self, key: &str, identity: &str) -> Option<String> {
        let parts: Vec<String> = self.key_parts()?.map(|part| part.to_string()).collect();
        Some(format!(
            "coalesce((pg_catalog.hashtextextended(coalesce({key}, ({identity})::text), 0) & {}) IN ({}), false)",
            Self::PARTS - 1,
            parts.join(", ")
        ))
    }

    /// Returns the locking clause of a query for pending rows.
    pub(super) fn lock_clause(&self) -> &'static str {
        match self.locks_rows() {
            true => " FOR UPDATE SKIP LOCKED",
            false => "",
        }
    }

    const fn presence_lock(&self) -> Lock {
        self.lock(PRESENCE_LOCK, true)
    }

    fn table_lock(&self) -> Lock {
        self.lock(TABLE_LOCK, self.shares_keys())
    }

    const fn part_lock(&self, part: i32) -> Lock {
        self.lock(FIRST_LOCK + part, false)
    }

    const fn lock(&self, key: i32, is_shared: bool) -> Lock {
        Lock {
            class: self.table().0.cast_signed(),
            key,
            is_shared,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::snapshots::StatementSnapshot;

    #[test]
    fn locks_match_the_snapshot() {
        let mut out = StatementSnapshot::default();
        for sharing in [Sharing::One, Sharing::Keys] {
            let share = Share::new(RelationId(3_000_000_000), sharing);
            for (
                name,
                Lock {
                    class,
                    key,
                    is_shared,
                },
            ) in [
                ("presence", share.presence_lock()),
                ("table", share.table_lock()),
                ("first part", share.part_lock(0)),
                ("last part", share.part_lock(share.parts() - 1)),
            ] {
                let lock = format!("({class}, {key:#x}), shared: {is_shared}");
                out.add(&format!("{sharing:?}, {name}"), &lock);
            }
        }
        out.assert_matches("postgres-locks.txt");
    }
}
