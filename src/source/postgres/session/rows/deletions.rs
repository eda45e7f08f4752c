//! Tells from the server's statistics whether a table still has every row that it has ever had.

use std::time::Duration;

use tokio::time::sleep;

use super::RowReader;
use crate::clock;
use crate::source::postgres::SourceError;
use crate::source::table::{RowSelection, Table};

/// The time within which a session that has become idle reports its changes.
const STATISTICS_LAG: Duration = Duration::from_secs(11);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The counts miss the rows that go with `TRUNCATE`, which replaces the file, or with a partition.
const QUERY: &str = "
    SELECT pg_catalog.pg_stat_get_tuples_inserted(oid),
           pg_catalog.pg_stat_get_tuples_deleted(oid) = 0
               AND relkind = 'r' AND NOT relhassubclass AND relfilenode = oid
    FROM pg_catalog.pg_class WHERE oid = $1";

impl RowReader {
    /// Returns whether the statistics count exactly one insert for each row, and no deletion.
    ///
    /// A surplus proves nothing, because inserts that were rolled back can make up for those that
    /// a reset of the statistics has forgotten, together with the deletions.
    pub(super) async fn has_row_for_each_insert(&self, table: &Table) -> Result<bool, SourceError> {
        if self.count_inserts(table).await?.is_none() {
            return Ok(false);
        }

        let rows = self.count_rows(table, &RowSelection::default()).await?;
        let counted_at = clock::now();
        loop {
            let inserts = self.count_inserts(table).await?;
            let is_behind = inserts.is_some_and(|inserts| inserts < rows);
            if !is_behind || clock::elapsed(counted_at) > STATISTICS_LAG {
                return Ok(inserts == Some(rows));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns the number of inserts, or `None` if rows may have been removed. Ends the transaction,
    /// within which the statistics would not change.
    async fn count_inserts(&self, table: &Table) -> Result<Option<u64>, SourceError> {
        let session = self.idle_session().await?;
        let operation = "reading the outbox table's statistics";
        let id = table.relation.id.0;
        let row = session.query_one(operation, QUERY, &[&id]).await;
        self.release_table_locks().await?;

        // The role of a polling connector need not have the privilege for these functions.
        let Ok(row) = row else {
            return Ok(None);
        };
        let has_only_inserts: bool = row.get(1);
        let inserts = u64::try_from(row.get::<_, i64>(0)).ok();
        Ok(inserts.filter(|_| has_only_inserts))
    }
}
