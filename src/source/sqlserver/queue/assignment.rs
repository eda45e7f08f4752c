//! Divides a polled table among instances by using application locks.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::Database;
use super::dialect::bracketed;
use super::locks::LockMode;
use crate::model::RelationId;
use crate::source::poll::{Share, Sharing};
use crate::source::sql::QueueSql;
use crate::source::sqlserver::SqlServerError;

/// Maximum number of instances that can share a table. Any further instances would have no work.
const MAX_INSTANCES: i32 = 64;
/// The time that each polled table adds to the interval between checks for other instances. It
/// limits the rate of these queries, which would otherwise delay delivery from many tables.
const CHECK_SPACING: Duration = Duration::from_millis(20);

/// This instance's state for each table that it polls.
pub(super) type Registrations = HashMap<RelationId, InstanceRegistration>;

#[derive(Default)]
pub(super) struct InstanceRegistration {
    /// The number of the lock by which other instances count this one.
    slot: Option<i32>,
    /// The time until which the share is assumed to be fair.
    balanced_until: Option<Instant>,
}

pub(super) fn table_lock(table: RelationId) -> String {
    format!("outboxd:{}", table.0)
}

/// Returns the prefix of the locks that stand for the instances that poll a table.
pub(super) fn instance_prefix(table: RelationId) -> String {
    format!("outboxd:{}:instance:", table.0)
}

/// Returns the prefix of the locks that stand for subsets of a table's keys.
pub(super) fn part_prefix(table: RelationId) -> String {
    format!("outboxd:{}:part:", table.0)
}

fn part_locks(table: RelationId, parts: &[i32]) -> Vec<String> {
    let prefix = part_prefix(table);
    parts.iter().map(|part| format!("{prefix}{part}")).collect()
}

impl Database {
    /// Registers this instance as a poller of the table and returns an empty assignment.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn join(&self, table: RelationId, sharing: Sharing) -> Result<Share, SqlServerError> {
        let mut share = Share::new(table, sharing);
        let mut registration = InstanceRegistration::default();
        match share.locks_rows() {
            true => self.announce(table).await?,
            false => self.try_register(&mut share, &mut registration).await?,
        }
        self.registrations.lock().await.insert(table, registration);
        Ok(share)
    }

    /// Tries to acquire the table-level lock. Only its holders are counted as instances.
    async fn try_register(
        &self,
        share: &mut Share,
        registration: &mut InstanceRegistration,
    ) -> Result<(), SqlServerError> {
        let table = share.table();
        let mode = match share.shares_keys() {
            true => LockMode::Shared,
            false => LockMode::Exclusive,
        };
        if share.holds_table_lock || !self.try_lock(table_lock(table), mode).await? {
            return Ok(());
        }
        share.holds_table_lock = true;
        self.announce(table).await?;
        let prefix = instance_prefix(table);
        for slot in self.find_free_locks(&prefix, 0..MAX_INSTANCES).await? {
            if self
                .try_lock(format!("{prefix}{slot}"), LockMode::Exclusive)
                .await?
            {
                registration.slot = Some(slot);
                break;
            }
        }
        Ok(())
    }

    /// Acquires available parts up to this instance's fair share, and returns the number of surplus
    /// parts to [release](Self::release_parts).
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn take_share(&self, assignment: &mut Share) -> Result<usize, SqlServerError> {
        self.signal_liveness().await?;
        let mut registrations = self.registrations.lock().await;
        let (table, now) = (assignment.table(), Instant::now());
        let other_tables = u32::try_from(registrations.len().saturating_sub(1)).unwrap_or_default();
        let Some(registration) = registrations.get_mut(&table) else {
            return Ok(0);
        };
        if assignment.locks_rows() || registration.balanced_until.is_some_and(|until| now < until) {
            return Ok(0);
        }
        self.try_register(assignment, registration).await?;
        if assignment.holds_table_lock {
            let prefix = instance_prefix(table);
            let free_slots = self.find_free_locks(&prefix, 0..MAX_INSTANCES).await?;
            let other_slots = (0..MAX_INSTANCES)
                .filter(|slot| !free_slots.contains(slot) && registration.slot != Some(*slot));
            let instances = other_slots.count() + 1;
            let surplus = assignment.surplus(instances);
            if surplus > 0 {
                return Ok(surplus);
            }
            self.claim_parts(assignment, instances).await?;
        }
        // Jitter spreads the tables over successive claims.
        let interval = (CHECK_SPACING * other_tables).mul_f64(0.5 + fastrand::f64() / 2.0);
        registration.balanced_until = Some(now + interval);
        Ok(0)
    }

    async fn claim_parts(&self, share: &mut Share, instances: usize) -> Result<(), SqlServerError> {
        let (table, all_parts) = (share.table(), 0..share.parts());
        if share
            .parts_to_claim(instances, all_parts.clone())
            .is_empty()
        {
            return Ok(());
        }
        let free_parts = self.find_free_locks(&part_prefix(table), all_parts).await?;
        let parts = share.parts_to_claim(instances, free_parts);
        if !parts.is_empty() {
            let outcomes = self
                .try_locks(part_locks(table, &parts), LockMode::Exclusive)
                .await?;
            let parts = parts.into_iter().zip(outcomes);
            share.add_parts(parts.filter_map(|(part, is_locked)| is_locked.then_some(part)));
        }
        Ok(())
    }

    /// Releases `count` parts. This instance must have no rows in flight.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn release_parts(
        &self,
        assignment: &mut Share,
        count: usize,
    ) -> Result<(), SqlServerError> {
        let parts = assignment.remove_parts(count);
        self.unlock(part_locks(assignment.table(), &parts)).await
    }

    /// Releases all locks for a table that this instance no longer polls.
    pub(in crate::source::sqlserver) async fn leave(
        &self,
        share: &mut Share,
    ) -> Result<(), SqlServerError> {
        let table = share.table();
        let registration = self.registrations.lock().await.remove(&table);
        if registration.is_none() || !share.holds_table_lock {
            return Ok(());
        }
        let mut locks = Vec::from_iter(self.announcement(table).await);
        if !share.locks_rows() {
            locks.extend(part_locks(table, &share.remove_parts(share.size())));
            let slot = registration.and_then(|it| it.slot);
            locks.extend(slot.map(|slot| format!("{}{slot}", instance_prefix(table))));
            locks.push(table_lock(table));
            share.holds_table_lock = false;
        }
        self.unlock(locks).await
    }
}

/// Returns the condition for the rows in this assignment, or `None` if it covers all rows. Rows
/// without a key are assigned by the first column of their identity.
pub(super) fn assignment_condition(assignment: &Share, builder: &QueueSql<'_>) -> Option<String> {
    let parts: Vec<String> = assignment
        .key_parts()?
        .map(|part| part.to_string())
        .collect();
    let key = builder
        .key_expression()
        .unwrap_or_else(|| "NULL".to_owned());
    let identity = bracketed(builder.mapping.identity_columns().first()?);
    Some(format!(
        "CONVERT(int, SUBSTRING(HASHBYTES('SHA2_256', COALESCE(CAST({key} AS nvarchar(4000)), CAST({identity} AS nvarchar(4000)))), 1, 4)) & {} IN ({})",
        assignment.parts() - 1,
        parts.join(", ")
    ))
}
