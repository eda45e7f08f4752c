//! Lists the database's tables, and tells whether they have rows and which values.

use std::collections::{BTreeMap, HashSet};

use postgres_protocol::escape::escape_identifier;

use super::gap::{PARTITIONS, oids};
use super::row_security::row_security;
use crate::model::{Column, Relation, RelationId, TableName, TypeOid};
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{CapturedTable, OutboxFacts, RowSecurity};

/// Returns the query for those tables in an SQL array that have never had a row, as far as their files and
/// statistics show.
pub(crate) fn unused_tables_sql(array: &str) -> String {
    format!(
        "{} SELECT outbox FROM partitions GROUP BY outbox
HAVING bool_and(pg_catalog.pg_relation_size(rel) = 0 AND pg_catalog.pg_stat_get_tuples_inserted(rel) = 0)",
        PARTITIONS.replace("$1", array)
    )
}

impl Database {
    /// Lists all tables and partitioned tables that could be outboxes, before filtering.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn tables(&self) -> Result<Vec<CapturedTable>, SourceError> {
        let rows = self
            .query(
                "listing tables",
                "SELECT c.oid, n.nspname, c.relname,
                        c.relreplident = 'f' OR EXISTS (
                            SELECT FROM pg_catalog.pg_index i
                            WHERE i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
                              AND (c.relreplident = 'd' AND i.indisprimary
                                   OR c.relreplident = 'i' AND i.indisreplident)),
                        c.relkind = 'p', c.relpersistence = 'p'
                 FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
                 WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't'
                 ORDER BY n.nspname, c.relname",
                &[],
            )
            .await?;
        Ok(rows
            .iter()
            .map(|row| CapturedTable {
                id: RelationId(row.get(0)),
                name: TableName {
                    schema: row.get(1),
                    name: row.get(2),
                },
                usable_identity: row.get(3),
                partitioned: row.get(4),
                logged: row.get(5),
            })
            .collect())
    }

    /// Lists all user tables with their columns, excluding partitions. `is_key` marks the primary
    /// key columns.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn user_tables(&self) -> Result<Vec<Relation>, SourceError> {
        let rows = self
            .query(
                "looking for outbox tables",
                r"SELECT c.oid, n.nspname::text, c.relname::text, a.attname::text, a.atttypid, a.atttypmod,
                         EXISTS (SELECT FROM pg_catalog.pg_index i
                                 WHERE i.indrelid = c.oid AND i.indisprimary AND a.attnum = ANY (i.indkey))
                  FROM pg_catalog.pg_class c
                  JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
                  JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
                  WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.relpersistence <> 't'
                    AND n.nspname <> 'information_schema' AND n.nspname !~ '^pg_'
                  ORDER BY c.oid, a.attnum",
                &[],
            )
            .await?;
        let mut tables: BTreeMap<u32, Relation> = BTreeMap::new();
        for row in rows {
            let id: u32 = row.get(0);
            let table = tables.entry(id).or_insert_with(|| Relation {
                id: RelationId(id),
                table: TableName {
                    schema: row.get(1),
                    name: row.get(2),
                },
                columns: Vec::new(),
            });
            table.columns.push(Column {
                name: row.get(3),
                type_oid: TypeOid(row.get(4)),
                type_modifier: row.get(5),
                is_key: row.get(6),
            });
        }
        Ok(tables.into_values().collect())
    }

    /// Configures the session so that reading the table fails if a policy would hide rows.
    pub(crate) async fn require_all_rows_visible(
        &self,
        table: RelationId,
    ) -> Result<RowSecurity, SourceError> {
        let row_security = row_security(self, table, None).await?;
        let setting = match &row_security {
            RowSecurity::Open => "on",
            RowSecurity::Off | RowSecurity::Hides(_) => "off",
        };
        self.set(&[("row_security", setting)]).await?;
        Ok(row_security)
    }

    /// Counts a table's rows, stopping at `limit` because a full count of a large table is slow.
    ///
    /// # Errors
    /// Fails if the role cannot read the table or some of its rows.
    pub async fn count_rows(&self, table: &CapturedTable, limit: i64) -> Result<i64, SourceError> {
        let sql = format!(
            "SELECT count(*) FROM (SELECT FROM {} LIMIT $1) AS counted",
            table.sql_target()
        );
        let row_security = self.require_all_rows_visible(table.id).await?;
        let result = self
            .query_one("counting the outbox table's rows", &sql, &[&limit])
            .await;
        Ok(result
            .map_err(|error| row_security.explain(error, &table.name))?
            .get(0))
    }

    /// Returns whether a table has rows.
    ///
    /// # Errors
    /// Fails if the role cannot read the table.
    pub async fn has_rows(&self, table: &CapturedTable) -> Result<bool, SourceError> {
        Ok(self.count_rows(table, 1).await? > 0)
    }

    /// Like [`Self::has_rows`], for several outboxes.
    pub(crate) async fn has_any_row(&self, outboxes: &[&OutboxFacts]) -> Result<bool, SourceError> {
        for outbox in outboxes {
            if self.has_rows(&outbox.table).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the outboxes whose files are not empty, using one statement. The others have no rows
    /// in any current snapshot.
    pub(crate) async fn outboxes_with_data<'o>(
        &self,
        outboxes: &'o [OutboxFacts],
    ) -> Result<Vec<&'o OutboxFacts>, SourceError> {
        let ids: Vec<u32> = outboxes.iter().map(|outbox| outbox.table.id.0).collect();
        // The size of a partitioned table is that of its partitions, which may be locked.
        // A table that has just been replaced has no size, and must not pass for empty.
        let sql = "SELECT oid FROM pg_catalog.pg_class
                   WHERE oid = ANY ($1) AND (relkind = 'p' OR pg_catalog.pg_relation_size(oid) IS DISTINCT FROM 0)";
        let rows = self
            .query("inspecting the outbox tables", sql, &[&ids])
            .await?;
        let ids: HashSet<u32> = rows.iter().map(|row| row.get(0)).collect();
        let has_data = |outbox: &&OutboxFacts| ids.contains(&outbox.table.id.0);
        Ok(outboxes.iter().filter(has_data).collect())
    }

    /// See [`unused_tables_sql`].
    pub(crate) async fn unused_tables(
        &self,
        tables: &[RelationId],
    ) -> Result<HashSet<RelationId>, SourceError> {
        let sql = unused_tables_sql("$1");
        let rows = self
            .query("inspecting the outbox tables", &sql, &[&oids(tables)])
            .await?;
        Ok(rows.iter().map(|row| RelationId(row.get(0))).collect())
    }

    /// Returns whether each of these tables exists and has never had a row.
    pub(crate) async fn are_unused(&self, names: &[TableName]) -> Result<bool, SourceError> {
        let mut tables = self.tables().await?;
        tables.retain(|table| names.contains(&table.name));

        let ids = Vec::from_iter(tables.iter().map(|table| table.id));
        Ok(self.unused_tables(&ids).await?.len() == names.len())
    }

    /// Returns distinct values of a column, from a sample of rows if the table is large.
    ///
    /// # Errors
    /// Fails if the role cannot read all rows or the column does not exist.
    pub async fn sample_values(
        &self,
        table: &CapturedTable,
        column: &str,
    ) -> Result<Vec<String>, SourceError> {
        self.distinct_values(table.id, &table.sql_target(), &escape_identifier(column))
            .await
    }

    /// Returns distinct values of an expression, using `rows` as the FROM target.
    pub(in crate::source::postgres) async fn distinct_values(
        &self,
        table: RelationId,
        rows: &str,
        expression: &str,
    ) -> Result<Vec<String>, SourceError> {
        let sql = format!(
            "SELECT DISTINCT value FROM (SELECT {expression}::text AS value FROM {rows} LIMIT 10000) AS some_rows
             WHERE value IS NOT NULL ORDER BY value LIMIT 100"
        );
        self.require_all_rows_visible(table).await?;
        let rows = self.query("reading the outbox table", &sql, &[]).await?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }
}
