//! Reconstruction of table history from the catalog.
//!
//! The catalog keeps no former names, but each row records the transaction that last wrote it.

use std::collections::HashMap;

use crate::model::{RelationId, SlotName, TableName, Xid};
use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, SourceError};

/// The number of transactions since a change. Larger values are older.
pub(super) type Age = i64;

/// The histories of several tables. All ages are measured from the same transaction.
#[derive(Debug, Clone, Default)]
pub(crate) struct TableHistories {
    /// The histories by OID. Dropped tables are absent.
    pub(super) tables: HashMap<RelationId, NameHistory>,
    /// The age of the oldest catalog change that the slot may not have passed yet.
    pub(super) horizon_age: Age,
    /// The age of the transaction that wrote the row being classified, or the horizon if unknown.
    pub(super) event_age: Age,
}

/// The history of one table.
#[derive(Debug, Clone)]
pub(super) struct NameHistory {
    pub(super) name: TableName,
    pub(super) is_partitioned: bool,
    /// The table's partitioned ancestors.
    pub(super) ancestors: Vec<RelationId>,
    /// The primary key's name, which is unaffected by renaming the table.
    pub(super) primary_key: Option<String>,
    /// The minimum age of the table's current name.
    pub(super) name_age: Age,
    /// Whether the table has been renamed or moved to another schema since its creation.
    pub(super) was_renamed: bool,
    /// The age of the table's last change of any kind, including being detached.
    pub(super) altered_age: Age,
    /// The age of the schema's last change, if it is more recent than the table's name.
    pub(super) schema_altered_age: Option<Age>,
}

#[cfg(test)]
impl TableHistories {
    /// Returns the histories of tables that have not changed since long before the slot's position.
    pub(crate) fn unchanged(tables: &[crate::source::table::OutboxFacts]) -> Self {
        let histories = tables.iter().map(|outbox| {
            let history = NameHistory {
                name: outbox.table.name.clone(),
                is_partitioned: false,
                ancestors: Vec::new(),
                primary_key: None,
                name_age: Age::MAX,
                was_renamed: false,
                altered_age: Age::MAX,
                schema_altered_age: None,
            };
            (outbox.table.id, history)
        });
        Self {
            tables: histories.collect(),
            ..Self::default()
        }
    }
}

/// Returns the query for table histories.
///
/// A table's row type is rewritten when its name, schema or owner changes,
/// but not by routine commands such as TRUNCATE, GRANT or ADD COLUMN. A rename can be told apart
/// because the type's dependency on the table is written only once, and an owner change also
/// writes to `pg_shdepend`.
fn histories_query() -> String {
    let event_age = age_sql("$3::text::xid");
    let type_age = age_sql("t.xmin");
    let table_age = age_sql("c.xmin");
    let schema_age = age_sql("n.xmin");
    let slot_age = age_sql("catalog_xmin");
    format!(
        "
SELECT slot.horizon, coalesce({event_age}, slot.horizon), c.oid, n.nspname::text, c.relname::text,
       c.relkind = 'p',
       ARRAY(SELECT a.relid::oid FROM pg_catalog.pg_partition_ancestors(c.oid) AS a (relid) WHERE a.relid <> c.oid),
       (SELECT k.conname::text FROM pg_catalog.pg_constraint k WHERE k.conrelid = c.oid AND k.contype = 'p'),
       {type_age},
       NOT EXISTS (SELECT FROM pg_catalog.pg_depend d
                   WHERE d.classid = 'pg_catalog.pg_type'::regclass AND d.objid = t.oid AND d.xmin = t.xmin
                     AND d.deptype = 'i')
       AND NOT EXISTS (SELECT FROM pg_catalog.pg_shdepend s
                       JOIN pg_catalog.pg_database b ON b.oid = s.dbid AND b.datname = pg_catalog.current_database()
                       WHERE s.classid = 'pg_catalog.pg_class'::regclass AND s.objid = c.oid AND s.xmin = t.xmin
                         AND s.deptype = 'o'),
       {table_age}, {schema_age}
FROM (SELECT (SELECT {slot_age} FROM pg_catalog.pg_replication_slots WHERE slot_name = $2) AS horizon) AS slot
LEFT JOIN (pg_catalog.pg_class c
           JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
           JOIN pg_catalog.pg_type t ON t.oid = c.reltype) ON c.oid = ANY ($1)"
    )
}

impl Database {
    /// Reads the histories of these tables. `event` is the transaction of the row being classified.
    pub(crate) async fn histories(
        &self,
        tables: &[RelationId],
        slot: &SlotName,
        event: Option<Xid>,
    ) -> Result<TableHistories, SourceError> {
        self.wait_for_catalog(event).await?;
        let ids: Vec<u32> = tables.iter().map(|id| id.0).collect();
        let event = event.map(|xid| xid.0.to_string());
        let operation = "checking whether a published table was the outbox";
        let rows = self
            .query(
                operation,
                &histories_query(),
                &[&ids, &slot.as_str(), &event],
            )
            .await?;
        let mut histories = TableHistories::default();
        for row in rows {
            let age = |index| row.get::<_, Option<Age>>(index).unwrap_or(Age::MAX);
            (histories.horizon_age, histories.event_age) = (age(0), age(1));
            let Some(id) = row.get(2) else {
                continue;
            };
            let ancestors: Vec<u32> = row.get(6);
            let history = NameHistory {
                name: TableName {
                    schema: row.get(3),
                    name: row.get(4),
                },
                is_partitioned: row.get(5),
                ancestors: ancestors.into_iter().map(RelationId).collect(),
                primary_key: row.get(7),
                name_age: age(8),
                was_renamed: row.get(9),
                altered_age: age(10),
                schema_altered_age: Some(age(11)).filter(|schema| *schema < age(8)),
            };
            histories.tables.insert(RelationId(id), history);
        }
        Ok(histories)
    }
}
