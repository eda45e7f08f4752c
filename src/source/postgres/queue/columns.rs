//! Catalog queries for a table's column mapping.

use crate::source::poll::{ColumnProperties, QueueOptions, QueueProblem, TableMapping};
use crate::source::postgres::{Database, SourceError};
use crate::source::table::OutboxFacts;

impl Database {
    /// Detects the mapping of a polled table. `key` is the name of the record key column.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn queue(
        &self,
        outbox: &OutboxFacts,
        key: &str,
        options: &QueueOptions,
    ) -> Result<Result<TableMapping, Vec<QueueProblem>>, SourceError> {
        let traits = self.column_traits(outbox).await?;
        let mut queue = TableMapping::detect(&outbox.to_table(), &traits, key, options);
        if let Ok(queue) = &mut queue {
            queue.load_sequence_guard(self).await?;
        }
        Ok(queue)
    }

    pub(super) async fn column_traits(
        &self,
        outbox: &OutboxFacts,
    ) -> Result<ColumnProperties, SourceError> {
        let row = self
            .query_one(
                "looking for unique indexes and defaults",
                "SELECT ARRAY(SELECT a.attname::text FROM pg_catalog.pg_index i
                     JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0]
                     WHERE i.indrelid = $1 AND i.indisunique AND i.indisvalid AND i.indnkeyatts = 1
                       AND i.indpred IS NULL),
                 ARRAY(SELECT a.attname::text FROM pg_catalog.pg_attrdef d
                     JOIN pg_catalog.pg_attribute a ON a.attrelid = d.adrelid AND a.attnum = d.adnum
                     WHERE d.adrelid = $1 AND pg_catalog.pg_get_expr(d.adbin, d.adrelid) !~ '^(NULL|false)')",
                &[&outbox.table.id.0],
            )
            .await?;
        Ok(ColumnProperties {
            unique: row.get(0),
            with_default: row.get(1),
        })
    }
}
