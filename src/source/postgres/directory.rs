//! Lists a database's tables with their parents, and counts their inserts.

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;

use super::database::Database;
use super::options::{PublicationAutocreate, SourceOptions};
use super::pooler::Backend;
use crate::model::{TableName, TableSelection};
use crate::source::DatabaseError;
use crate::source::table::directory::{
    DirectoryEntry, DirectorySource, TableActivity, TableDirectory,
};

const OPERATION: &str = "looking for unlisted tables";
/// Bounds the wait for a table's size, which a migration can lock.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);

const ENTRIES_QUERY: &str = "
SELECT n.nspname::text, c.relname::text, c.relispartition, pn.nspname::text, p.relname::text
FROM pg_catalog.pg_class c
JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
LEFT JOIN pg_catalog.pg_inherits ON inhrelid = c.oid
LEFT JOIN pg_catalog.pg_class p ON p.oid = inhparent
LEFT JOIN pg_catalog.pg_namespace pn ON pn.oid = p.relnamespace
WHERE c.relkind IN ('r', 'p', 'f') AND c.relpersistence <> 't'
  AND n.nspname NOT IN ('pg_catalog', 'information_schema')";

/// A child by inheritance is a table of its own here, so only partitions add to a table's counts.
const ACTIVITY_QUERY: &str = "
WITH RECURSIVE parts (schema_name, table_name, rel) AS (
    SELECT schema_name, table_name, c.oid
    FROM unnest($1::text[], $2::text[]) AS wanted (schema_name, table_name)
    JOIN pg_catalog.pg_namespace n ON n.nspname = schema_name::name
    JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relname = table_name::name
  UNION ALL
    SELECT schema_name, table_name, c.oid
    FROM parts JOIN pg_catalog.pg_inherits ON inhparent = rel
    JOIN pg_catalog.pg_class c ON c.oid = inhrelid AND c.relispartition)
SELECT schema_name, table_name,
       sum(pg_catalog.pg_stat_get_tuples_inserted(rel))::bigint,
       coalesce(sum(pg_catalog.pg_relation_size(rel)), 0)::bigint,
       current_setting('track_counts')::boolean
FROM parts GROUP BY schema_name, table_name";

#[async_trait]
impl DirectorySource for SourceOptions {
    fn table_selection(&self) -> &TableSelection {
        &self.tables
    }

    fn is_listed_by_publication(&self) -> bool {
        !self.tables.has_include_list() && self.autocreate != PublicationAutocreate::Filtered
    }

    async fn list_published_outboxes(&self) -> Result<Vec<TableName>, DatabaseError> {
        let database = connect(self).await?;
        let facts = Box::pin(database.stream_facts_with_slot(self, None)).await?;

        let names = facts.tables.iter().map(|outbox| outbox.table.name.clone());
        Ok(names.collect())
    }

    async fn open_directory(&self) -> Result<Box<dyn TableDirectory>, DatabaseError> {
        Ok(Box::new(connect(self).await?))
    }
}

async fn connect(options: &SourceOptions) -> Result<Database, DatabaseError> {
    // The session holds no lock, so any pooler will do.
    let database = Database::connect_with(options, Backend::AnyWithLeases).await?;
    database.set_response_timeout(Some(2 * STATEMENT_TIMEOUT));
    database.limit_statements(STATEMENT_TIMEOUT).await?;
    Ok(database)
}

#[async_trait]
impl TableDirectory for Database {
    async fn list_entries(&self) -> Result<Vec<DirectoryEntry>, DatabaseError> {
        let rows = self.query(OPERATION, ENTRIES_QUERY, &[]).await?;

        let entries = rows.iter().map(|row| {
            let parent: Option<(String, String)> = Option::zip(row.get(3), row.get(4));
            DirectoryEntry {
                name: TableName {
                    schema: row.get(0),
                    name: row.get(1),
                },
                parent: parent.map(|(schema, name)| TableName { schema, name }),
                is_partition: row.get(2),
            }
        });
        Ok(entries.collect())
    }

    async fn read_activity(
        &self,
        tables: &[TableName],
    ) -> Result<HashMap<TableName, TableActivity>, DatabaseError> {
        let schemas: Vec<&str> = tables.iter().map(|table| table.schema.as_str()).collect();
        let names: Vec<&str> = tables.iter().map(|table| table.name.as_str()).collect();
        let rows = self
            .query(OPERATION, ACTIVITY_QUERY, &[&schemas, &names])
            .await?;

        let mut activities = HashMap::new();
        for row in rows {
            let name = TableName {
                schema: row.get(0),
                name: row.get(1),
            };
            let inserts = row.get::<_, i64>(2).unsigned_abs();
            let bytes = row.get::<_, i64>(3).unsigned_abs();
            let counts_inserts: bool = row.get(4);

            let activity = TableActivity {
                has_had_rows: inserts > 0 || bytes > 0,
                insert_mark: if counts_inserts { inserts } else { bytes },
            };
            activities.insert(name, activity);
        }
        Ok(activities)
    }
}
