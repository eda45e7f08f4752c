//! Reads several tables as of the reader's one snapshot, without blocking other sessions for long
//! (rule R11).
//!
//! A statement that rewrites a table is not MVCC-safe: to an older snapshot, the table then looks empty
//! (PostgreSQL documentation, "Concurrency Control", "Caveats"). A cursor's lock prevents later rewrites,
//! so each table is checked for an earlier one as soon as its cursor is declared.

use super::{CURSOR, OPERATION, RowReader};
use crate::model::{RelationId, list_names};
use crate::source::postgres::session::gap::{PARTITIONS, oids};
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{RowSelection, Table};

/// The time to wait for one table while others are locked. It is shorter than the default
/// `deadlock_timeout`, so that a migration is not the one that fails.
const LOCK_TIMEOUT: &str = "100ms";

/// The server's memory for the held rows of all tables, beyond which it uses temporary files, and the
/// least that it accepts for one.
const HELD_MEMORY_KB: usize = 16 * 1024;
const MIN_MEMORY_KB: usize = 64;

/// Rolling back to this savepoint releases the table locks, and keeps the snapshot.
const SAVEPOINT: &str = "outboxd_unlocked";

/// The size of some outboxes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct StoredSize {
    /// Their number, in which each partition counts, because it has locks of its own.
    pub(crate) tables: u64,
    /// This includes the values that are stored out of line.
    pub(crate) bytes: u64,
}

/// How a reader scans its tables.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Series {
    /// Each scan stands for itself.
    #[default]
    None,
    /// The server has a copy of every table's rows, and the transaction has ended.
    Held,
    /// The transaction is open, and locks one table at a time.
    InTurn,
    /// That transaction was given up.
    RolledBack,
}

impl Series {
    pub(super) fn ensure_intact(self) -> Result<(), SourceError> {
        if self != Self::RolledBack {
            return Ok(());
        }
        let reason = "the snapshot's transaction was rolled back while it waited, so the snapshot begins again";
        Err(SourceError::NotYet(reason.to_owned()))
    }
}

impl RowReader {
    pub(super) fn series(&self) -> Series {
        *self.series.lock()
    }

    /// Prepares for [`Self::hold`]. From now on, a statement fails instead of waiting for a table.
    pub(crate) async fn prepare_to_hold(&self, tables: usize) -> Result<(), SourceError> {
        let memory = (HELD_MEMORY_KB / tables.max(1)).max(MIN_MEMORY_KB);
        let sql =
            format!("SET LOCAL lock_timeout = '{LOCK_TIMEOUT}'; SET LOCAL work_mem = '{memory}kB'");
        self.begin_turns(&sql).await
    }

    /// Has the server copy the selected rows, and ends the transaction. The scans of these tables then
    /// hold no lock, and do not delay vacuum.
    ///
    /// # Errors
    /// Fails with a transient error if a table has been rewritten, or if the server
    /// [refuses the space](SourceError::is_lack_of_space).
    pub(crate) async fn hold(&self, tables: &[(Table, RowSelection)]) -> Result<(), SourceError> {
        for (table, selection) in tables {
            self.select_held_cursor(table);
            self.open_scan(table, selection).await?;
        }
        let tables = Vec::from_iter(tables.iter().map(|(table, _)| table));
        self.ensure_not_rewritten(&tables).await?;

        // The transaction's own setting is about to end.
        self.session.set(&[("tcp_user_timeout", "0")]).await?;
        self.session.commit(OPERATION).await?;
        self.on_transaction_end();
        *self.series.lock() = Series::Held;
        Ok(())
    }

    /// Keeps the transaction open, but locks only the table that is being read. An index is preferred
    /// to sorting, which needs temporary space.
    pub(crate) async fn read_in_turn(&self) -> Result<(), SourceError> {
        self.begin_turns("SET LOCAL enable_sort = off").await
    }

    async fn begin_turns(&self, settings: &str) -> Result<(), SourceError> {
        let sql = format!("{settings}; SAVEPOINT {SAVEPOINT}");
        self.session.execute(OPERATION, &sql).await?;
        *self.series.lock() = Series::InTurn;
        Ok(())
    }

    pub(super) async fn open_in_series(
        &self,
        table: &Table,
        selection: &RowSelection,
    ) -> Result<(), SourceError> {
        match self.series() {
            Series::None => self.open_scan(table, selection).await,
            Series::Held => {
                self.select_held_cursor(table);
                Ok(())
            }
            Series::InTurn => {
                self.open_scan(table, selection).await?;
                self.ensure_not_rewritten(&[table]).await
            }
            series @ Series::RolledBack => series.ensure_intact(),
        }
    }

    /// Releases the lock on the table whose turn it was, and recovers from a refused count (rule R24).
    pub(super) async fn end_turn(&self) -> Result<(), SourceError> {
        if self.series() != Series::InTurn {
            return Ok(());
        }
        let sql = format!("ROLLBACK TO SAVEPOINT {SAVEPOINT}");
        self.session.execute(OPERATION, &sql).await
    }

    /// Gives up the transaction. Every later attempt to read fails with a transient error. No other
    /// call may be in progress.
    pub(crate) async fn roll_back(&self) -> Result<(), SourceError> {
        *self.series.lock() = Series::RolledBack;
        *self.state.unread_rows.lock().await = None;
        self.on_transaction_end();
        self.session.execute(OPERATION, "ROLLBACK").await
    }

    fn select_held_cursor(&self, table: &Table) {
        *self.cursor.lock() = format!("{CURSOR}_{}", table.relation.id.0);
    }

    async fn ensure_not_rewritten(&self, tables: &[&Table]) -> Result<(), SourceError> {
        let ids = self.session.rewritten_tables(tables).await?;
        if ids.is_empty() {
            return Ok(());
        }

        let rewritten = tables.iter().filter(|it| ids.contains(&it.relation.id));
        Err(SourceError::NotYet(format!(
            "{} was rewritten or replaced before its rows were read, so the snapshot begins again",
            list_names(rewritten.map(|table| table.name()))
        )))
    }
}

impl Database {
    /// Compares the catalog's rows, which are read as of the transaction's snapshot, with the current
    /// files, partitions and names.
    pub(crate) async fn rewritten_tables(
        &self,
        tables: &[&Table],
    ) -> Result<Vec<RelationId>, SourceError> {
        let ids = Vec::from_iter(tables.iter().map(|table| table.relation.id));
        let names = Vec::from_iter(tables.iter().map(|table| table.quoted()));
        let sql = format!(
            "{PARTITIONS} SELECT outbox FROM partitions JOIN pg_catalog.pg_class c ON c.oid = rel
             WHERE c.relfilenode <> pg_catalog.pg_relation_filenode(rel)
                OR (c.relispartition AND rel NOT IN (SELECT relid FROM pg_catalog.pg_partition_tree(outbox)))
             UNION SELECT id FROM unnest($1::oid[], $2::text[]) AS t (id, name) WHERE name::regclass <> id"
        );
        let rows = self.query(OPERATION, &sql, &[&oids(&ids), &names]).await?;
        Ok(rows.iter().map(|row| RelationId(row.get(0))).collect())
    }

    pub(crate) async fn stored_size(
        &self,
        tables: &[RelationId],
    ) -> Result<StoredSize, SourceError> {
        let sql = format!(
            "{PARTITIONS} SELECT count(DISTINCT rel), COALESCE(sum(pg_catalog.pg_relation_size(file)), 0)::int8
             FROM partitions JOIN pg_catalog.pg_class c ON c.oid = rel,
                  unnest(ARRAY[rel, NULLIF(c.reltoastrelid, 0)]) AS file"
        );
        let operation = "measuring the outbox tables";
        let row = self.query_one(operation, &sql, &[&oids(tables)]).await?;
        Ok(StoredSize {
            tables: row.get::<_, i64>(0).unsigned_abs(),
            bytes: row.get::<_, i64>(1).unsigned_abs(),
        })
    }

    /// Returns whether another session waits for the transaction of this server process.
    pub(crate) async fn is_blocking(&self, backend: i32) -> Result<bool, SourceError> {
        let sql = "SELECT EXISTS (SELECT FROM pg_catalog.pg_locks
                                  WHERE CASE WHEN NOT granted THEN $1 = ANY (pg_catalog.pg_blocking_pids(pid)) END)";
        let operation = "looking up blocked sessions";
        Ok(self.query_one(operation, sql, &[&backend]).await?.get(0))
    }
}
