//! Searches a table of any size at a bounded cost.

use postgres_protocol::escape::{escape_identifier, escape_literal};
use tokio_postgres::SimpleQueryRow;
use tokio_postgres::error::SqlState;

use crate::model::TableName;
use crate::source::postgres::database::format_sql_target;
use crate::source::postgres::{Database, SourceError, quoted};
use crate::source::table::survey::{SAMPLE_ROWS, SEARCH_TIMEOUT};

pub(super) const SAMPLING: &str = "sampling the outbox table";
/// The number of pages at the end of a table, or of a partition, that are sampled.
const LAST_PAGES: i64 = 200;

/// A reader that looks only at the ends of a table, or gives up after [`SEARCH_TIMEOUT`].
pub(crate) struct Sampler<'d>(pub(crate) &'d Database);

impl Sampler<'_> {
    /// Returns clauses that select the last rows of the table, or of its three newest partitions
    /// that have any.
    pub(super) async fn last_pages(&self, table: &TableName) -> Result<Vec<String>, SourceError> {
        let name = escape_literal(&quoted(table));
        let sql = format!(
            "SELECT oid, pg_catalog.pg_relation_size(oid) / pg_catalog.current_setting('block_size')::bigint
             FROM (SELECT relid::oid FROM pg_catalog.pg_partition_tree({name}) UNION SELECT {name}::regclass::oid) AS parts (oid)
             WHERE pg_catalog.pg_relation_size(oid) > 0 ORDER BY oid DESC LIMIT 3"
        );
        let parts = self.0.query(SAMPLING, &sql, &[]).await?;
        let clause = |part: &tokio_postgres::Row| {
            let (oid, pages): (u32, i64) = (part.get(0), part.get(1));
            let first = (pages - LAST_PAGES).max(0);
            format!(
                "WHERE tableoid = {oid} AND ctid >= '({first},0)' AND ctid < '({pages},0)' ORDER BY ctid DESC"
            )
        };
        Ok(parts.iter().map(clause).collect())
    }

    /// Runs a query that may scan the table. Returns `None` if it times out.
    pub(super) async fn search(
        &self,
        query: &str,
    ) -> Result<Option<Vec<SimpleQueryRow>>, SourceError> {
        // Parallel workers would multiply the load, and polling evaluates predicates in UTC.
        let sql = format!(
            "SET TRANSACTION READ ONLY; SET LOCAL statement_timeout = {}; SET LOCAL max_parallel_workers_per_gather = 0;
             SET LOCAL TimeZone = 'UTC'; {query}",
            SEARCH_TIMEOUT.as_millis()
        );
        match self.0.query_text_rows(SAMPLING, &sql).await {
            Err(error) if error.sqlstate() == Some(SqlState::QUERY_CANCELED.code()) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Returns whether the database has any large object. Every role can see that.
    pub(crate) async fn has_large_objects(&self) -> Result<bool, SourceError> {
        let sql = "SELECT EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata)";
        let row = self
            .0
            .query_one("looking for large objects", sql, &[])
            .await?;
        Ok(row.get(0))
    }

    /// Returns whether a row at either end of the table has the number of an existing large object
    /// in this column, or `None` if the search times out.
    ///
    /// One row is enough, because a worker may unlink the objects that it has delivered.
    pub(crate) async fn refers_to_large_objects(
        &self,
        table: &TableName,
        is_partitioned: bool,
        column: &str,
    ) -> Result<Option<bool>, SourceError> {
        let (target, column) = (
            format_sql_target(table, is_partitioned),
            escape_identifier(column),
        );
        // The length is tested first, because that does not read a large value.
        let query = |clause: &str| {
            format!(
                "SELECT 1 FROM (SELECT {column}::text AS value FROM {target} {clause} LIMIT {SAMPLE_ROWS}) AS sampled
                 JOIN pg_catalog.pg_largeobject_metadata m ON m.oid = CASE
                     WHEN pg_catalog.octet_length(value) > 10 THEN NULL
                     WHEN value !~ '^[0-9]+$' THEN NULL
                     WHEN value::bigint < 4294967296 THEN value::bigint::oid END
                 LIMIT 1"
            )
        };
        let mut found = self.search(&query("")).await?;
        if found.as_ref().is_some_and(Vec::is_empty) {
            for clause in self.last_pages(table).await? {
                found = self.search(&query(&clause)).await?;
                if !found.as_ref().is_some_and(Vec::is_empty) {
                    break;
                }
            }
        }
        Ok(found.map(|rows| !rows.is_empty()))
    }
}
