//! Lists user tables and their columns.

use std::collections::BTreeMap;

use crate::model::{Column, Relation, RelationId, TableName, TypeOid};
use crate::source::postgres::{Database, SourceError};

impl Database {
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
}
