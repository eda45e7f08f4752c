//! Discovery of the instances that poll a table.

use super::assignment::{FIRST_LOCK, PRESENCE_LOCK};
use crate::source::poll::{Instance, TableMapping};
use crate::source::postgres::{Database, SourceError};

impl TableMapping {
    /// Returns the instances that are polling the table, based on their advisory locks.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn instances(&self, database: &Database) -> Result<Vec<Instance>, SourceError> {
        let sql = "SELECT l.pid, a.application_name, a.usename::text, host(a.client_addr),
                          date_trunc('second', a.backend_start)::text,
                          count(*) FILTER (WHERE l.objid::bigint <> $2::bigint)
             FROM pg_catalog.pg_locks l
             JOIN pg_catalog.pg_database d ON d.oid = l.database AND d.datname = current_database()
             LEFT JOIN pg_catalog.pg_stat_activity a USING (pid)
             WHERE l.locktype = 'advisory' AND l.granted AND l.objsubid = 2
               AND l.classid = $1 AND l.objid::bigint BETWEEN $3 AND $2
             GROUP BY l.pid, a.application_name, a.usename, a.client_addr, a.backend_start
             ORDER BY 6 DESC, 1";
        let (first, last) = (i64::from(FIRST_LOCK), i64::from(PRESENCE_LOCK));
        let rows = database
            .query(
                "listing the instances that poll the outbox table",
                sql,
                &[&self.relation().id.0, &last, &first],
            )
            .await?;
        let instance = |row: &tokio_postgres::Row| Instance {
            pid: row.get(0),
            application: row.get(1),
            role: row.get(2),
            client: row.get(3),
            since: row.get(4),
            parts: u32::try_from(row.get::<_, i64>(5)).unwrap_or_default(),
        };
        Ok(rows.iter().map(instance).collect())
    }
}
