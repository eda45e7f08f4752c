//! Tells from the server's statistics whether a table has ever lost a row.

use std::time::Duration;

use tokio::time::sleep;

use super::RowReader;
use crate::clock;
use crate::source::postgres::SourceError;
use crate::source::table::{Deletions, RowSelection, Table};

/// The time within which a session that has become idle reports its changes.
const STATISTICS_LAG: Duration = Duration::from_secs(11);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The counts miss the rows that go with `TRUNCATE`, which replaces the file, or with a partition.
const QUERY: &str = "
    SELECT pg_catalog.pg_stat_get_tuples_inserted(oid), pg_catalog.pg_stat_get_tuples_deleted(oid),
           relkind = 'r' AND NOT relhassubclass AND relfilenode = oid
    FROM pg_catalog.pg_class WHERE oid = $1";

/// What the statistics say about a table.
enum Statistics {
    /// They count this many inserts, and no deletion.
    OnlyInserts(u64),
    Settled(Deletions),
}

impl RowReader {
    /// See [`TableReader::deletions`](crate::source::table::TableReader::deletions).
    pub(super) async fn find_deletions(
        &self,
        tables: &[&Table],
    ) -> Result<Vec<Deletions>, SourceError> {
        let settings = self.idle_session().await?.statistics_settings().await?;
        let mut counts = Vec::new();
        for table in tables {
            counts.push(match self.read_statistics(table).await? {
                Statistics::OnlyInserts(_) => {
                    self.count_rows(table, &RowSelection::default()).await?
                }
                Statistics::Settled(_) => 0,
            });
        }

        let counted_at = clock::now();
        let mut results = Vec::new();
        for (table, rows) in tables.iter().zip(counts) {
            results.push(loop {
                let inserted = match self.read_statistics(table).await? {
                    Statistics::OnlyInserts(inserted) => inserted,
                    Statistics::Settled(deletions) => break deletions,
                };

                // A surplus may be a deletion that has not been reported yet. Later, it consists of
                // newer rows and of rollbacks. Statistics that lack rows have been reset.
                let is_current = clock::elapsed(counted_at) > STATISTICS_LAG;
                let has_all_deletions = is_current && settings.includes_idle_sessions;
                if inserted == rows || has_all_deletions && inserted > rows {
                    break Deletions::None;
                }
                if is_current {
                    break Deletions::Unknown;
                }
                sleep(RETRY_INTERVAL).await;
            });
        }
        Ok(results)
    }

    /// Reads the statistics, and ends the transaction, within which they would not change.
    async fn read_statistics(&self, table: &Table) -> Result<Statistics, SourceError> {
        let session = self.idle_session().await?;
        let operation = "reading the outbox table's statistics";
        let id = table.relation.id.0;
        let row = session.query_one(operation, QUERY, &[&id]).await;
        self.release_table_locks().await?;

        // The role of a polling connector need not have the privilege for these functions.
        let Ok(row) = row else {
            return Ok(Statistics::Settled(Deletions::Unknown));
        };
        let inserted = u64::try_from(row.get::<_, i64>(0)).unwrap_or_default();
        let deleted: i64 = row.get(1);
        let counts_all_deletions: bool = row.get(2);

        if deleted > 0 {
            return Ok(Statistics::Settled(Deletions::Some));
        }
        if !counts_all_deletions {
            return Ok(Statistics::Settled(Deletions::Unknown));
        }
        Ok(Statistics::OnlyInserts(inserted))
    }
}
