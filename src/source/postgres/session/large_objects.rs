//! Searches a column for the numbers of large objects.

use postgres_protocol::escape::escape_identifier;

use crate::model::TableName;
use crate::source::postgres::database::format_sql_target;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::survey::SAMPLE_ROWS;

impl Database {
    /// Returns whether the database has any large object. Every role can see that.
    pub(crate) async fn has_large_objects(&self) -> Result<bool, SourceError> {
        let sql = "SELECT EXISTS (SELECT FROM pg_catalog.pg_largeobject_metadata)";
        let row = self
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
