//! What an audit needs to know about an outbox table: its size, and whether rows were deleted.
//!
//! Deletions are ruled out only if the newest 100,000 changes have none and, unless the outbox is
//! new, reach back to two hours before the gap. The capture job must be at most six minutes behind,
//! and the table not partitioned, because removing a partition is not captured. The two hours allow
//! one for daylight saving time in the gap's start, and one in the oldest change's time.

use super::{CaptureInstance, CaptureProgress, ChangeLog};
use crate::model::TableName;
use crate::source::changes::Deletions;
use crate::source::sqlserver::{SqlServerError, quoted};

/// Unlike `sys.dm_db_partition_stats`, these views need only some privilege on the table.
const STORAGE_SQL: &str = "SELECT SUM(a.used_pages), MAX(p.partition_number) FROM sys.partitions AS p JOIN sys.allocation_units AS a ON a.container_id = p.partition_id WHERE p.object_id = OBJECT_ID(@P1) AND p.index_id IN (0, 1)";
const PAGE_BYTES: u64 = 8192;
/// The value of `__$operation` for a delete, which is lower than all others.
const DELETE: i32 = 1;

/// The space that a table's rows occupy.
pub(super) struct TableSpace {
    pub(super) bytes: u64,
    is_partitioned: bool,
}

impl ChangeLog {
    pub(super) async fn storage(&self, table: &TableName) -> Result<TableSpace, SqlServerError> {
        let row = self.query_row(STORAGE_SQL, &[&quoted(table)]).await?;
        let Some(pages) = row.optional_number::<u64>(0) else {
            return Err(SqlServerError::NotYet(format!(
                "the size of table {table} is unknown, because it was dropped or is not visible"
            )));
        };
        Ok(TableSpace {
            bytes: pages.saturating_mul(PAGE_BYTES),
            is_partitioned: row.number::<u32>(1) > 1,
        })
    }

    /// Searches the newest changes of a table for a delete. SQL Server refuses to truncate a captured
    /// table. A delete that the capture job has not reached yet is not seen.
    pub(super) async fn deletions(&self, table: &TableName) -> Result<Deletions, SqlServerError> {
        let unknown = |reason: &str| Ok(Deletions::Unknown(reason.to_owned()));
        let Some(instance) = self.oldest_instance(table).await? else {
            return unknown("the table has no change table, which would record them");
        };

        let sql = format!(
            "SELECT COUNT(*), MIN(__$operation), MIN(__$start_lsn) FROM (SELECT TOP ({}) __$start_lsn, __$operation FROM {} ORDER BY __$start_lsn DESC) AS newest",
            Self::MAX_COUNT,
            quoted(&instance.change_table())
        );
        let progress = self.capture_progress().await?;
        let changes = self.query_row(&sql, &[]).await?;
        if changes.optional_number(1) == Some(DELETE) {
            return Ok(Deletions::Seen);
        }
        if progress.is_none_or(CaptureProgress::is_stale) {
            return unknown("the capture job is behind; try again when it has caught up");
        }
        if self.storage(table).await?.is_partitioned {
            return unknown("the table is partitioned, and removing a partition is not captured");
        }

        // The cleanup job advances the start before it deletes, so this is read after the search.
        let current = self.oldest_instance(table).await?;
        let Some(current) = current.filter(|current| current.id == instance.id) else {
            return unknown("the change table has just been dropped; try again");
        };
        let mut searched_from = current.start;
        if changes.number::<u64>(0) >= Self::MAX_COUNT {
            // The limit can have divided the oldest of these transactions.
            searched_from = searched_from.max(changes.position(2).next());
        }

        match self.next_entry(searched_from).await? {
            Some(time) => Ok(Deletions::NoneSince(time.latest())),
            None => unknown("the change table covers no period yet; try again later"),
        }
    }

    /// Returns the capture instance with the longest history of a table.
    async fn oldest_instance(
        &self,
        table: &TableName,
    ) -> Result<Option<CaptureInstance>, SqlServerError> {
        if !self.is_enabled().await? {
            return Ok(None);
        }
        let mut instances = self.instances().await?.into_iter();
        Ok(instances
            .find(|instance| instance.table.as_ref() == Some(table) && !instance.start.is_none()))
    }
}
