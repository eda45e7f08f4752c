//! Tells the rows that a restore has loaded into a table from those that the application wrote.
//!
//! A restore creates a table, loads it in one transaction, and only then adds its primary key. An
//! application can write in between, so the load is the largest transaction before the key.

use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, DeliveredRows, RowCondition, SourceError};
use crate::source::table::Table;

const OPERATION: &str = "looking for the rows of a restored table";

/// Unlike the constraint's own row, its dependency is not rewritten when it is renamed.
const KEY_QUERY: &str = "
SELECT d.xmin::text, d.cmin::text FROM pg_catalog.pg_constraint c
JOIN pg_catalog.pg_depend d ON d.classid = 'pg_catalog.pg_constraint'::regclass AND d.objid = c.oid
WHERE c.conrelid = $1 AND c.contype = 'p' LIMIT 1";

/// The rows that a restore has loaded.
pub(crate) struct RestoredRows {
    pub(crate) count: u64,
    /// The condition for all other rows.
    pub(crate) others: RowCondition,
}

impl Database {
    /// Returns the table's restored rows, if it has any. A single row could as well be an event, and
    /// is therefore not taken as a load.
    pub(crate) async fn restored_rows(
        &self,
        table: &Table,
    ) -> Result<Option<RestoredRows>, SourceError> {
        let id = table.relation.id.0;
        let keys = self.query(OPERATION, KEY_QUERY, &[&id]).await?;
        let Some(key) = keys.first() else {
            return Ok(None);
        };
        let (xid, command): (&str, &str) = (key.get(0), key.get(1));
        let row_age = age_sql("xmin");
        let key_age = age_sql(&format!("'{xid}'::pg_catalog.xid"));
        let precedes_key = format!(
            "({row_age} > {key_age}
              OR xmin::text = '{xid}' AND cmin::text::bigint < {command})"
        );
        // Each partition is loaded by itself.
        let sql = format!(
            "SELECT DISTINCT ON (tableoid) format('(%s, %s)', tableoid, xmin::text), count(*)
             FROM {} WHERE {precedes_key}
             GROUP BY tableoid, xmin::text HAVING count(*) > 1 ORDER BY tableoid, count(*) DESC",
            table.sql_target()
        );
        let rows = self.query(OPERATION, &sql, &[]).await?;
        let loads: Vec<&str> = rows.iter().map(|row| row.get(0)).collect();
        let others = format!(
            "NOT ({precedes_key} AND (tableoid::bigint, xmin::text::bigint) IN ({}))",
            loads.join(", ")
        );
        let counts = rows.iter().map(|row| row.get::<_, i64>(1).unsigned_abs());
        Ok((!loads.is_empty()).then(|| RestoredRows {
            count: counts.sum(),
            others: RowCondition::Delivered(DeliveredRows(others)),
        }))
    }
}
