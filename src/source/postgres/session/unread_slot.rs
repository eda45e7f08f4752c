//! The evidence about a slot that another tool has created: whether rows precede it, and whether a reader
//! would show in its statistics.

use postgres_protocol::escape::escape_identifier;

use super::temporary_copy::TemporaryCopy;
use crate::model::{PublicationName, SlotName, TableName};
use crate::source::advisory::Advisory;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::OutboxFacts;

const OPERATION: &str = "searching for rows from before the replication slot";

/// Lists the transactions that have inserted rows, among a slot's first 100,000 changes.
const INSERTERS_QUERY: &str = "
SELECT coalesce(array_agg(DISTINCT xid::text::bigint) FILTER (WHERE get_byte(data, 0) = ascii('I')), '{}')
FROM pg_catalog.pg_logical_slot_get_binary_changes($1::text::name, NULL, 100000,
    'proto_version', '1', 'publication_names', $2)";

/// A crash discards all statistics, which shows in the time of the archiver's reset. The upper half of the
/// system identifier is the time of `initdb`, which starts the statistics. Before PostgreSQL 15, only the
/// server's first start does. A server that has been a standby can have kept its own statistics, but
/// lacks the reads on the other primary.
const UNBROKEN_STATISTICS_QUERY: &str = "
SELECT coalesce(
    extract(epoch FROM a.stats_reset) - ((s.system_identifier >> 32) & 4294967295)
        < CASE WHEN pg_catalog.current_setting('server_version_num')::int < 150000 THEN 60 ELSE 10 END
    AND c.timeline_id = 1
    AND pg_catalog.pg_last_wal_replay_lsn() IS NULL
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_stat_replication_slots r
                    WHERE r.slot_name = $1 AND r.stats_reset IS NOT NULL), false)
FROM pg_catalog.pg_stat_archiver a, pg_catalog.pg_control_system() s, pg_catalog.pg_control_checkpoint() c";

impl Database {
    /// Returns whether the slot's statistics count every transaction that was ever read from it. No
    /// view tells when a slot was created, so they must have lasted for the server's whole life.
    pub(crate) async fn has_unbroken_statistics(
        &self,
        slot: &SlotName,
    ) -> Result<bool, SourceError> {
        let operation = "checking whether the server's statistics have been reset";
        let row = self
            .query_one(operation, UNBROKEN_STATISTICS_QUERY, &[&slot.as_str()])
            .await?;
        Ok(row.get(0))
    }

    /// Returns the outboxes with a row that the slot is not known to deliver.
    pub(crate) async fn outboxes_with_older_rows(
        &self,
        outboxes: &[&OutboxFacts],
        slot: &SlotName,
        publication: &PublicationName,
    ) -> Result<Vec<TableName>, SourceError> {
        let inserters = self.find_inserters(slot, publication).await;
        let inserters = inserters.unless_refused()?;
        let inserters = inserters.unwrap_or_default();

        let mut names = Vec::new();
        for OutboxFacts { table, .. } in outboxes {
            let sql = format!(
                "SELECT EXISTS (SELECT FROM {} WHERE xmin::text::bigint NOT IN (SELECT unnest($1::bigint[])))",
                table.sql_target()
            );
            self.require_all_rows_visible(table.id).await?;
            if self.query_one(OPERATION, &sql, &[&inserters]).await?.get(0) {
                names.push(table.name.clone());
            }
        }
        Ok(names)
    }

    /// Reads a copy, because reading the slot itself would count in its statistics.
    async fn find_inserters(
        &self,
        slot: &SlotName,
        publication: &PublicationName,
    ) -> Result<Vec<i64>, SourceError> {
        let publication = escape_identifier(publication.as_str());
        let copy = TemporaryCopy::create(self, slot, "pgoutput").await?;
        let row = self
            .query_one(
                OPERATION,
                INSERTERS_QUERY,
                &[&copy.name.as_str(), &publication],
            )
            .await;
        Ok(copy.finish(row).await?.get(0))
    }
}
