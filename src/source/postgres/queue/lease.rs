//! Assigns parts of polled tables to instances using a lease table, for sessions that cannot hold
//! locks.
//!
//! A transaction that stayed open to hold locks would take a connection from the application's pool
//! and block the pooler's maintenance. The lease table has no lasting state.
//!
//! Each instance has one row, with its tables and the parts that it has claimed. A claim stays valid
//! until its row is gone: an instance deletes the expired rows in the transaction in which it claims
//! their parts. The holder's reads and marks are guarded by the existence of its row.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use postgres_protocol::escape::escape_literal;
use uuid::Uuid;

use super::assignment::{AdvisoryLocks, OPERATION};
use super::dialect::array_literal;
use crate::model::{ConnectorIdentity, RelationId, TableName, host_name};
use crate::source::poll::{Adjustment, OtherClaims, Share};
use crate::source::postgres::error::LEASE_LOST;
use crate::source::postgres::{Database, SourceError, quoted};

const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// An instance's row in the lease table.
pub(in crate::source::postgres) struct Lease {
    /// The quoted name of the lease table.
    table: String,
    /// The ID of the instance. A new session with the same ID replaces the row immediately.
    instance: Uuid,
    /// The name of the host, followed by the connector. Existing tables have no column for that.
    host: String,
    duration: Duration,
    /// The claimed parts of each polled table, as bits.
    claims: BTreeMap<RelationId, u64>,
    /// Whether the row lacks a change that gained no parts.
    is_outdated: bool,
    /// The time before the row was last written, if it exists.
    renewed_at: Option<Instant>,
}

impl Lease {
    pub(in crate::source::postgres) fn new(
        table: &TableName,
        instance: Uuid,
        duration: Duration,
    ) -> Self {
        Self {
            table: quoted(table),
            instance,
            host: host_name(),
            duration,
            claims: BTreeMap::new(),
            is_outdated: false,
            renewed_at: None,
        }
    }

    pub(in crate::source::postgres) fn identify(&mut self, connector: &ConnectorIdentity) {
        self.host = connector.to_lease_holder(&self.host);
    }

    /// Records a share that is new or has shrunk. The next [claim](Self::claim) stores it.
    pub(in crate::source::postgres) fn update(&mut self, share: &Share) {
        self.claims.insert(share.table(), share.part_bits());
        self.is_outdated = true;
    }

    pub(in crate::source::postgres) fn remove(&mut self, share: &Share) {
        self.claims.remove(&share.table());
        self.is_outdated = true;
    }

    /// Extends the lease if that is due.
    ///
    /// # Errors
    /// Fails if another instance has taken over.
    pub(in crate::source::postgres) async fn renew(
        &mut self,
        database: &Database,
    ) -> Result<(), SourceError> {
        let now = Instant::now();
        if self.renewed_at.is_none_or(|at| now < at + RENEWAL_INTERVAL) {
            return Ok(());
        }
        let (table, instance, expiry) = (&self.table, self.instance, self.expiry());
        let sql = format!("UPDATE {table} SET expires_at = {expiry} WHERE instance = '{instance}'");
        if database.execute_counting_rows(OPERATION, &sql).await? == 0 {
            return Err(SourceError::lease_lost());
        }
        self.renewed_at = Some(now);
        Ok(())
    }

    /// Like [`AdvisoryLocks::lock_parts`].
    pub(in crate::source::postgres) async fn claim(
        &mut self,
        database: &Database,
        shares: &mut [&mut Share],
        by_table: bool,
    ) -> Result<Vec<usize>, SourceError> {
        for share in shares.iter_mut().filter(|it| it.can_switch(by_table)) {
            share.switch(by_table);
            self.is_outdated = true;
        }
        if !self.is_outdated && shares.iter().all(|share| share.is_settled()) {
            return Ok(vec![0; shares.len()]);
        }
        let (own_id, others) = (
            numeric_id(self.instance),
            self.other_claims(database).await?,
        );
        let plan = |share: &Share| share.plan(by_table, own_id, others.get(&share.table()));
        let mut plans: Vec<Adjustment> = shares.iter().map(|share| plan(share)).collect();
        let mut claims = self.claims.clone();
        if plans.iter().any(|plan| !plan.claims.is_empty()) {
            // An instance that uses advisory locks does not look at the leases.
            let (_, locks) = AdvisoryLocks(database).locked_parts().await?;
            for (share, plan) in shares.iter().zip(&mut plans) {
                if locks.get(&share.table()).is_some_and(|it| it.parts != 0) {
                    plan.claims.clear();
                }
                *claims.entry(share.table()).or_default() |= share.to_bits(&plan.claims);
            }
        }
        let shares_keys = shares.iter().any(|share| share.shares_keys());
        if (self.is_outdated || claims != self.claims)
            && self.store(database, &claims, shares_keys).await?
        {
            (self.claims, self.is_outdated) = (claims, false);
            for (share, plan) in shares.iter_mut().zip(&plans) {
                share.add_parts(plan.claims.iter().copied());
            }
        }
        Ok(plans.iter().map(|plan| plan.surplus).collect())
    }

    /// Deletes the row, so that another instance need not wait until it expires.
    pub(in crate::source::postgres) async fn give_up(
        &mut self,
        database: &Database,
    ) -> Result<(), SourceError> {
        database.set_guard(String::new());
        self.renewed_at = None;
        let (table, instance) = (&self.table, self.instance);
        let sql = format!("DELETE FROM {table} WHERE instance = '{instance}'");
        database.execute(OPERATION, &sql).await
    }

    async fn other_claims(
        &self,
        database: &Database,
    ) -> Result<HashMap<RelationId, OtherClaims>, SourceError> {
        let (table, instance) = (&self.table, self.instance);
        let sql = format!(
            "SELECT instance::text, shares_keys, tables, parts FROM {table}
             WHERE instance <> '{instance}' AND expires_at > pg_catalog.clock_timestamp()"
        );
        let mut others: HashMap<RelationId, OtherClaims> = HashMap::new();
        for row in database.query(OPERATION, &sql, &[]).await? {
            let id = Uuid::parse_str(row.get(0)).map_or(0, numeric_id);
            let (tables, parts): (Vec<u32>, Vec<i64>) = (row.get(2), row.get(3));
            for (table, parts) in tables.into_iter().zip(parts) {
                let claims = others.entry(RelationId(table)).or_default();
                claims.instances.push(id);
                claims.key_sharers += usize::from(row.get::<_, bool>(1));
                claims.parts |= parts.cast_unsigned();
            }
        }
        Ok(others)
    }

    /// Writes the row, unless another instance has claimed one of the parts first. Returns whether
    /// it did.
    ///
    /// The row gets a new version, so that a failover which undoes this write also ends the lease.
    async fn store(
        &mut self,
        database: &Database,
        claims: &BTreeMap<RelationId, u64>,
        shares_keys: bool,
    ) -> Result<bool, SourceError> {
        let (table, instance, expiry) = (&self.table, self.instance, self.expiry());
        let (now, version) = (Instant::now(), fastrand::i64(0..));
        let tables = array_literal(claims.keys().map(|id| id.0.to_string()));
        let parts = array_literal(claims.values().map(|it| it.cast_signed().to_string()));
        let sql = format!(
            "SELECT pg_catalog.pg_advisory_xact_lock({name}::regclass::oid::int, 0);
             DELETE FROM {table} WHERE instance <> '{instance}' AND expires_at <= pg_catalog.clock_timestamp();
             INSERT INTO {table} (instance, host, expires_at, version, shares_keys, tables, parts)
             SELECT '{instance}', {host}, {expiry}, {version}, {shares_keys}, wanted.tables, wanted.parts
             FROM (SELECT {tables}::oid[], {parts}::bigint[]) AS wanted (tables, parts)
             WHERE NOT EXISTS (
                 SELECT FROM {table} other, unnest(other.tables, other.parts) AS theirs (id, parts),
                             unnest(wanted.tables, wanted.parts) AS ours (id, parts)
                 WHERE other.instance <> '{instance}' AND theirs.id = ours.id AND theirs.parts & ours.parts <> 0)
             ON CONFLICT (instance) DO UPDATE SET (expires_at, version, shares_keys, tables, parts) =
                 (excluded.expires_at, excluded.version, excluded.shares_keys, excluded.tables, excluded.parts)
             RETURNING true",
            name = escape_literal(table),
            host = escape_literal(&self.host),
        );
        let rows = database.query_text_rows(OPERATION, &sql).await?;
        let is_stored = rows.last().and_then(|row| row.get(0)) == Some("t");
        if is_stored {
            self.renewed_at = Some(now);
            database.set_guard(format!(
                "SELECT FROM (SELECT) AS guard
                 WHERE CASE WHEN NOT EXISTS (SELECT FROM {table} WHERE instance = '{instance}' AND version = {version})
                            THEN ('{LEASE_LOST} at ' || pg_catalog.clock_timestamp())::boolean END;"
            ));
        }
        Ok(is_stored)
    }

    fn expiry(&self) -> String {
        let milliseconds = self.duration.as_millis();
        format!("pg_catalog.clock_timestamp() + interval '{milliseconds} ms'")
    }
}

/// Returns the random half of an instance's ID.
const fn numeric_id(instance: Uuid) -> u64 {
    instance.as_u64_pair().1
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::poll::snapshots::{assert_sent, reply};

    #[tokio::test]
    async fn lease_excludes_other_holders_and_fences_later_statements() {
        let database = Database::recording().await;
        let table = TableName {
            schema: "public".to_owned(),
            name: "leases".to_owned(),
        };
        let instance = Uuid::nil();
        let mut lease = Lease::new(&table, instance, Duration::from_secs(30));
        let claims = BTreeMap::from([(RelationId(1), 1)]);

        assert!(!lease.store(&database, &claims, true).await.unwrap());
        assert_sent(&[
            "pg_advisory_xact_lock(",
            &format!("<> '{instance}' AND expires_at <= pg_catalog.clock_timestamp();"),
            "WHERE NOT EXISTS (",
            &format!("<> '{instance}' AND theirs.id = ours.id AND theirs.parts & ours.parts <> 0)"),
        ]);

        reply("RETURNING true", &[&["t"]]);
        assert!(lease.store(&database, &claims, true).await.unwrap());

        // The renewal finds no row, as if another instance had removed it.
        lease.renewed_at = Instant::now().checked_sub(RENEWAL_INTERVAL);
        assert!(lease.renew(&database).await.is_err());
        assert_sent(&[
            "CASE WHEN NOT EXISTS (",
            &format!("WHERE instance = '{instance}' AND version = "),
            "::boolean END;UPDATE",
        ]);
    }
}
