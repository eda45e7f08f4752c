//! Tells the rows that a restore or a migration has loaded into a table from those that the
//! application wrote.
//!
//! A restore creates a table, loads it in one transaction, and only then adds its primary key. An
//! application can write in between, so the load is the largest transaction before the key.

use crate::source::postgres::age::age_sql;
use crate::source::postgres::{Database, SourceError};
use crate::source::table::{DeliveredRows, RowCondition, Table};

const OPERATION: &str = "looking for the rows of a restored table";

/// Unlike the constraint's own row, its dependency is not rewritten when it is renamed.
const KEY_QUERY: &str = "
SELECT d.xmin::text, d.cmin::text FROM pg_catalog.pg_constraint c
JOIN pg_catalog.pg_depend d ON d.classid = 'pg_catalog.pg_constraint'::regclass AND d.objid = c.oid
WHERE c.conrelid = $1 AND c.contype = 'p' LIMIT 1";

/// Selects the transactions that gave a table its name and its key. A rename rewrites the row type.
const COMPLETION_QUERY: &str = "
SELECT t.xmin::text,
       (SELECT d.xmin::text FROM pg_catalog.pg_constraint k
        JOIN pg_catalog.pg_depend d ON d.classid = 'pg_catalog.pg_constraint'::regclass AND d.objid = k.oid
        WHERE k.conrelid = c.oid AND k.contype = 'p' LIMIT 1)
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_type t ON t.oid = c.reltype WHERE c.oid = $1";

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

    /// Returns the condition for the rows that are not taken for copies from the table's predecessor.
    ///
    /// They are newer than the table's name. Unless a restore's load has been found, they are also newer
    /// than its key, and no statement has written more than one of them.
    pub(crate) async fn original_rows(
        &self,
        table: &Table,
        is_restored: bool,
    ) -> Result<RowCondition, SourceError> {
        let id = table.relation.id.0;
        let row = self.query_one(OPERATION, COMPLETION_QUERY, &[&id]).await?;
        let follows = |xid: &str| {
            let age = age_sql(&format!("'{xid}'::pg_catalog.xid"));
            format!("{} < {age}", age_sql("xmin"))
        };

        let mut conditions = vec![follows(row.get(0))];
        if !is_restored {
            conditions.extend(row.get::<_, Option<&str>>(1).map(follows));
            conditions.push(format!(
                "(xmin::text, cmin::text) NOT IN (
                     SELECT xmin::text, cmin::text FROM {} GROUP BY 1, 2 HAVING count(*) > 1)",
                table.sql_target()
            ));
        }
        let condition = format!("({})", conditions.join(" AND "));
        Ok(RowCondition::Delivered(DeliveredRows(condition)))
    }
}
