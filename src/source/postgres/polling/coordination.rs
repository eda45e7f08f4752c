//! The choice between advisory locks and leases, and the findings about it.

use std::time::Duration;

use uuid::Uuid;

use crate::model::finding::Finding;
use crate::model::{ConnectorIdentity, MappingOptions, RelationId, TableName, advice, sql};
use crate::source::poll::{Instances, Share, Sharing};
use crate::source::postgres::queue::{AdvisoryLocks, Lease, LeaseTable};
use crate::source::postgres::session::identity::announcement_sql;
use crate::source::postgres::{Database, SourceError};

/// The time without a sign of life after which another instance takes over. A working instance
/// sends a statement at least every 10 s.
pub(super) const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of tables above which `keys` assigns whole tables. Dividing one by key takes 66 of the
/// 6,400 locks that a default server has for all of its sessions.
const MAX_TABLES_BY_KEY: usize = 32;
/// The advisory locks for a table that is assigned as a whole.
const LOCKS_PER_TABLE: usize = 3;

/// The means by which a session claims parts of tables.
pub(super) struct Coordination {
    lease: Option<Lease>,
    table_count: usize,
}

impl Coordination {
    /// Creates the state for advisory locks.
    pub(super) const fn new() -> Self {
        Self {
            lease: None,
            table_count: 0,
        }
    }

    pub(super) fn use_leases(&mut self, table: &TableName, instance: Uuid) {
        self.lease = Some(Lease::new(table, instance, TAKEOVER_TIMEOUT));
    }

    pub(super) async fn identify(
        &mut self,
        database: &Database,
        connector: &ConnectorIdentity,
    ) -> Result<(), SourceError> {
        match &mut self.lease {
            Some(lease) => lease.identify(connector),
            None if database.has_shared_backend() => {}
            None => {
                let sql = announcement_sql(connector);
                database.execute("setting up the session", &sql).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn register(
        &mut self,
        database: &Database,
        table: RelationId,
        sharing: Sharing,
    ) -> Result<Share, SourceError> {
        self.table_count += 1;
        let share = Share::new(table, sharing);
        match &mut self.lease {
            Some(lease) => lease.update(&share),
            // Only `any` gets here, and its lock merely makes the instance visible.
            None if database.has_shared_backend() => {}
            None => return Share::join(database, table, sharing).await,
        }
        Ok(share)
    }

    pub(super) async fn unregister(
        &mut self,
        database: &Database,
        share: &mut Share,
    ) -> Result<(), SourceError> {
        self.table_count = self.table_count.saturating_sub(1);
        match &mut self.lease {
            Some(lease) => lease.remove(share),
            None if database.has_shared_backend() => {}
            None => share.leave(database).await?,
        }
        Ok(())
    }

    pub(super) async fn claim(
        &mut self,
        database: &Database,
        shares: &mut [&mut Share],
    ) -> Result<Vec<usize>, SourceError> {
        let by_table = self.table_count > MAX_TABLES_BY_KEY;
        match &mut self.lease {
            Some(lease) => lease.claim(database, shares, by_table).await,
            None => AdvisoryLocks(database).lock_parts(shares, by_table).await,
        }
    }

    pub(super) async fn release(
        &mut self,
        database: &Database,
        share: &mut Share,
        parts: usize,
    ) -> Result<(), SourceError> {
        let Some(lease) = &mut self.lease else {
            return share.unlock_parts(database, parts).await;
        };
        share.remove_parts(parts);
        lease.update(share);
        Ok(())
    }

    /// Keeps the claims from expiring, or fails if they have been taken over.
    pub(super) async fn renew(&mut self, database: &Database) -> Result<(), SourceError> {
        match &mut self.lease {
            Some(lease) => lease.renew(database).await,
            None => Ok(()),
        }
    }

    pub(super) async fn give_up(&mut self, database: &Database) -> Result<(), SourceError> {
        match &mut self.lease {
            Some(lease) => lease.give_up(database).await,
            None => Ok(()),
        }
    }
}

/// Returns the error for a pooler in transaction mode without a lease table, if that is the case.
pub(crate) fn check_pooler(
    database: &Database,
    lease_table: Option<&TableName>,
    instances: Instances,
) -> Option<Finding> {
    let needs_locks = lease_table.is_none() && instances != Instances::Any;
    (needs_locks && database.has_shared_backend()).then(|| {
        Finding::error(
            format!(
                "{} is a connection pooler in transaction mode, so instances cannot coordinate through session locks.",
                database.server()
            ),
            advice(format!(
                "stop any running instances, set {}={}, and run the SQL that `outboxd setup` prints; or \
                 connect to the database server itself, or to a pool with pool_mode=session",
                MappingOptions::LEASE_TABLE,
                MappingOptions::SUGGESTED_LEASE_TABLE
            )),
        )
    })
}

/// Checks that instances can coordinate their access to this many tables.
pub(super) async fn check(
    database: &Database,
    lease_table: Option<&TableName>,
    instances: Instances,
    table_count: usize,
) -> Result<Vec<Finding>, SourceError> {
    let mut findings = Vec::from_iter(check_pooler(database, lease_table, instances));
    if let Some(name) = lease_table {
        findings.push(check_lease_table(database, name).await?);
    }
    if table_count <= MAX_TABLES_BY_KEY || instances == Instances::Any {
        return Ok(findings);
    }
    if instances == Instances::Keys {
        findings.push(Finding::ok(format!(
            "There are more than {MAX_TABLES_BY_KEY} tables, so each is assigned to one instance as a whole."
        )));
    }
    if lease_table.is_none() {
        findings.extend(check_lock_capacity(database, table_count * LOCKS_PER_TABLE).await?);
    }
    Ok(findings)
}

async fn check_lease_table(database: &Database, name: &TableName) -> Result<Finding, SourceError> {
    let table = LeaseTable::inspect(database, name, None).await?;
    if let Some(conflict) = table.conflict(name) {
        let fix = format!("set {} to another name", MappingOptions::LEASE_TABLE);
        return Ok(Finding::error(format!("{conflict}."), advice(fix)));
    }
    let query = "SELECT current_user::text";
    let role = database
        .query_one("reading the role's name", query, &[])
        .await?;
    let role: &str = role.get(0);
    Ok(match table.setup_sql(name, role) {
        None => Finding::ok(format!("Instances coordinate through lease table {name}.")),
        Some(fix) if table.exists => Finding::error(
            format!("Role {role} cannot read and change all rows of lease table {name}."),
            sql(fix),
        ),
        Some(fix) => Finding::error(format!("Lease table {name} does not exist."), sql(fix)),
    })
}

async fn check_lock_capacity(
    database: &Database,
    locks: usize,
) -> Result<Option<Finding>, SourceError> {
    const QUERY: &str = "SELECT pg_catalog.current_setting('max_locks_per_transaction')::bigint
        * (pg_catalog.current_setting('max_connections')::bigint
           + pg_catalog.current_setting('max_prepared_transactions')::bigint)";
    let row = database
        .query_one("reading the size of the lock table", QUERY, &[])
        .await?;
    let capacity = usize::try_from(row.get::<_, i64>(0)).unwrap_or_default();
    Ok((locks > capacity / 2).then(|| {
        Finding::warning(
            format!(
                "The tables need {locks} of the {capacity} locks that the server has for all sessions. If it runs \
                 out, the application's statements fail too."
            ),
            advice(format!(
                "raise max_locks_per_transaction; or stop all instances, set {}={}, and run the SQL that \
                 `outboxd setup` prints",
                MappingOptions::LEASE_TABLE,
                MappingOptions::SUGGESTED_LEASE_TABLE
            )),
        )
    }))
}
