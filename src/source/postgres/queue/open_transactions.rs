//! Finds the transactions that slow polling.
//!
//! The index entries of marked rows cannot be discarded while any snapshot may need them, so polls
//! have to skip them. That cost is measured, because a role cannot see when the transactions of
//! other roles started.

use std::time::Duration;

use crate::source::poll::{Backlog, OpenTransaction, TableMapping, TransactionKind};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, SourceError};

const OPERATION: &str = "looking for long transactions";
/// The number of old row versions from which a poll counts as slowed.
const MIN_SKIPPED_ROWS: u64 = 5000;
/// The time for which a transaction must stay open after that is measured. On a busy table, even a
/// short one retains many versions.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(2);

/// Returns the query for the holders of the oldest transaction IDs and snapshots.
///
/// A transaction ID in any database holds back every snapshot, so a snapshot is reported only if it
/// is older than all of them. VACUUM holds back nothing, and `catalog_xmin` only the catalogs.
fn holders_query() -> String {
    let age = age_sql("horizon");
    format!(
        "
WITH sessions AS (
    SELECT *, pg_catalog.format('SELECT pg_terminate_backend(%s)', pid) AS ending FROM pg_catalog.pg_stat_activity
    WHERE usesysid IS NOT NULL AND pid NOT IN (SELECT pid FROM pg_catalog.pg_stat_progress_vacuum)),
writers (kind, horizon, pid, name, role, application, database, since, ending) AS (
    SELECT 'transaction', backend_xid, pid, NULL, usename, application_name, datname, xact_start, ending
    FROM sessions WHERE backend_xid IS NOT NULL
  UNION ALL
    SELECT 'prepared', transaction, NULL, gid, owner, NULL, database, prepared, pg_catalog.format('ROLLBACK PREPARED %L', gid)
    FROM pg_catalog.pg_prepared_xacts),
readers (kind, horizon, pid, name, role, application, database, since, ending) AS (
    SELECT CASE WHEN datid IS NULL THEN 'standby' ELSE 'snapshot' END, backend_xmin, pid, NULL, usename, application_name,
           datname, xact_start, CASE WHEN datid IS NOT NULL THEN ending END
    FROM sessions WHERE datid IS NULL OR datname = current_database()
  UNION ALL
    SELECT 'slot', xmin, active_pid, slot_name::text, NULL, NULL, NULL, NULL,
           CASE WHEN NOT active THEN pg_catalog.format('SELECT pg_drop_replication_slot(%L)', slot_name) END
    FROM pg_catalog.pg_replication_slots),
holders AS (
    SELECT *, {age} AS age FROM writers
  UNION ALL
    SELECT *, {age} FROM readers
    WHERE {age} > (SELECT coalesce(max({age}), 0) FROM writers))
SELECT kind, horizon::text, pid, name, role::text, nullif(application, ''), database::text,
       extract(epoch FROM clock_timestamp() - since)::bigint, age, ending
FROM holders WHERE age * 2 > (SELECT max(age) FROM holders) ORDER BY age DESC, pid"
    )
}

impl Database {
    /// Returns whether the server allows two-phase commits.
    pub(crate) async fn allows_prepared_transactions(&self) -> Result<bool, SourceError> {
        let sql = "SELECT pg_catalog.current_setting('max_prepared_transactions') <> '0'";
        let row = self
            .query_one("reading the server's settings", sql, &[])
            .await?;
        Ok(row.get(0))
    }
}

/// A row of [`holders_query`].
struct Holder(tokio_postgres::Row);

impl Holder {
    /// Returns what distinguishes it from a later transaction of the same session.
    fn identity(&self) -> (&str, Option<i32>, Option<&str>) {
        (self.0.get(1), self.0.get(2), self.0.get(3))
    }

    fn describe(&self, table: &TableMapping, skipped_rows: u64) -> OpenTransaction {
        let Self(row) = self;
        OpenTransaction {
            kind: match row.get(0) {
                "transaction" => TransactionKind::Transaction,
                "prepared" => TransactionKind::Prepared,
                "standby" => TransactionKind::Standby,
                "slot" => TransactionKind::Slot,
                _ => TransactionKind::Snapshot,
            },
            pid: row.get(2),
            name: row.get(3),
            role: row.get(4),
            application: row.get(5),
            database: row.get(6),
            age_seconds: row.get::<_, Option<i64>>(7).map(i64::unsigned_abs),
            age_transactions: row.get::<_, i64>(8).unsigned_abs(),
            end_statement: row.get(9),
            table: table.name().to_string(),
            skipped_rows,
        }
    }
}

/// See [`PollSession::open_transactions`](crate::source::poll::interface::PollSession::open_transactions).
pub(in crate::source::postgres) async fn open_transactions(
    database: &Database,
    tables: &[TableMapping],
) -> Result<Vec<OpenTransaction>, SourceError> {
    let earlier = oldest_holders(database).await?;
    if earlier.is_empty() {
        return Ok(Vec::new());
    }
    for table in tables.iter().filter(|table| table.is_known_usable) {
        let skipped_rows = table.count_skipped_rows(database).await?;
        if skipped_rows >= MIN_SKIPPED_ROWS {
            tokio::time::sleep(CONFIRMATION_DELAY).await;
            let mut holders = oldest_holders(database).await?;
            holders.retain(|it| {
                earlier
                    .iter()
                    .any(|other| other.identity() == it.identity())
            });
            let holders = holders.iter();
            return Ok(holders.map(|it| it.describe(table, skipped_rows)).collect());
        }
    }
    Ok(Vec::new())
}

async fn oldest_holders(database: &Database) -> Result<Vec<Holder>, SourceError> {
    let rows = database.query(OPERATION, &holders_query(), &[]).await?;
    Ok(rows.into_iter().map(Holder).collect())
}

impl TableMapping {
    /// Returns the number of index entries without a visible row that a scan for pending rows
    /// visits. The first scan discards those that no transaction needs, and the second is measured.
    async fn count_skipped_rows(&self, database: &Database) -> Result<u64, SourceError> {
        let scan = format!(
            "SELECT count(*) FROM (SELECT FROM {} WHERE {} ORDER BY {} LIMIT {}) AS counted",
            self.table.sql_target(),
            self.sql().ready_condition(),
            self.sql().order_list(),
            Backlog::MAX_COUNT
        );
        let counter = format!(
            "SELECT sum(pg_catalog.pg_stat_get_xact_tuples_returned(indexrelid) - pg_catalog.pg_stat_get_xact_tuples_fetched(indexrelid))
             FROM pg_catalog.pg_index WHERE indrelid IN (SELECT {0}::oid UNION SELECT relid FROM pg_catalog.pg_partition_tree({0}::oid))",
            self.relation().id.0
        );
        let sql = format!(
            "SET LOCAL enable_seqscan = off; SET LOCAL enable_bitmapscan = off; SET LOCAL enable_indexonlyscan = off;
             SET LOCAL max_parallel_workers_per_gather = 0; {scan}; {counter}; {scan}; {counter}"
        );
        let rows = database.query_text_rows(OPERATION, &sql).await?;
        let number = |index: usize| rows.get(index)?.get(0)?.parse::<u64>().ok();
        let counts = number(1).zip(number(3));
        Ok(counts.map_or(0, |(before, after)| after.saturating_sub(before)))
    }
}
