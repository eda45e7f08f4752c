//! Lookup of the sessions and prepared transactions that block a backend.

use crate::source::postgres::{Database, SourceError};

/// The holder of a lock that a backend is waiting for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blocker {
    /// A description of the backend or prepared transaction, including when it started.
    pub who: String,
    /// The statement that terminates the blocker.
    pub end: String,
}

impl Database {
    /// Returns the blockers of another backend. The list is empty if it is not waiting for a lock.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn blockers_of(&self, backend: i32) -> Result<Vec<Blocker>, SourceError> {
        let rows = self
            .query(
                "looking up blocking sessions",
                // A prepared transaction holds locks but has no process. Only a few columns are
                // visible for another role's sessions.
                "SELECT 'the server process ' || b.pid
                            || coalesce(' (' || concat_ws(', ', 'role ' || a.usename,
                                   'application ' || nullif(a.application_name, ''), a.state) || ')', '')
                            || coalesce(', in a transaction since ' || date_trunc('second', a.xact_start), ''),
                        format('SELECT pg_terminate_backend(%s)', b.pid)
                 FROM unnest(pg_catalog.pg_blocking_pids($1)) AS b (pid)
                 LEFT JOIN pg_catalog.pg_stat_activity a USING (pid)
                 WHERE b.pid <> 0
                 UNION
                 SELECT format('the prepared transaction %L of role %s, since %s',
                               p.gid, p.owner, date_trunc('second', p.prepared)),
                        format('ROLLBACK PREPARED %L', p.gid)
                 FROM pg_catalog.pg_locks w
                 JOIN pg_catalog.pg_locks h ON h.granted AND h.pid IS NULL
                     AND (h.locktype, h.database, h.relation, h.transactionid)
                         IS NOT DISTINCT FROM (w.locktype, w.database, w.relation, w.transactionid)
                 JOIN pg_catalog.pg_locks own ON own.pid IS NULL AND own.virtualtransaction = h.virtualtransaction
                 JOIN pg_catalog.pg_prepared_xacts p ON p.transaction = own.transactionid
                 WHERE w.pid = $1 AND NOT w.granted",
                &[&backend],
            )
            .await?;
        let blocker = |row: &tokio_postgres::Row| Blocker {
            who: row.get(0),
            end: row.get(1),
        };
        Ok(rows.iter().map(blocker).collect())
    }
}
