//! Claims, creates, copies, advances and drops replication slots.

use std::time::Duration;

use postgres_protocol::escape::escape_literal;
use tokio::task::AbortHandle;

use super::snapshot::{SnapshotSession, copy_slot_sql};
use crate::model::{Lsn, SlotName};
use crate::source::postgres::session::inspect::slot_mark;
use crate::source::postgres::{Database, SourceError, SourceOptions};

/// Settings that let the server detect a lost client and release the session's locks, both while a
/// statement is blocked and when the client's host fails without closing the connection. The server
/// rejects a setting that its platform does not support.
pub(crate) const DEAD_CLIENT_DETECTION: [&str; 2] = [
    "SET client_connection_check_interval = '1s'",
    "SET tcp_keepalives_idle = 10; SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 4; SET tcp_user_timeout = '60s'",
];

/// Maximum retries when dropping a slot that is in use: 3 seconds in total.
const MAX_DROP_RETRIES: u32 = 30;
const DROP_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Returns the SQL with which an operator creates the configured slot, on a server of any version.
pub(crate) fn slot_creation_sql(options: &SourceOptions) -> String {
    let statement = slot_creation_statement(options);
    match statement.strip_prefix("PERFORM ") {
        Some(call) => format!("SELECT {call}"),
        None => format!("DO $$ BEGIN {statement} END $$;"),
    }
}

/// Like [`slot_creation_sql`], for use within a PL/pgSQL block.
pub(crate) fn slot_creation_statement(options: &SourceOptions) -> String {
    let slot = &options.slot;
    let call = format!("PERFORM pg_create_logical_replication_slot('{slot}', 'pgoutput'");
    if !options.failover {
        return format!("{call});");
    }
    format!(
        "IF current_setting('server_version_num')::int >= 170000 THEN {call}, failover => true); ELSE {call}); END IF;"
    )
}

impl Database {
    /// Prevents other outboxd instances from creating this slot for the rest of the session.
    ///
    /// # Errors
    /// Returns a retryable error if another instance holds the lock.
    pub async fn claim_slot(&self, slot: &SlotName) -> Result<(), SourceError> {
        let activity = format!("is preparing replication slot {slot}");
        self.acquire_session_lock(&slot_mark(slot), &activity)
            .await?;
        self.announce_address().await;
        Ok(())
    }

    /// Returns the server process that has the [claim](Self::claim_slot).
    pub(crate) async fn slot_claimant(&self, slot: &SlotName) -> Result<Option<i32>, SourceError> {
        let sql = "SELECT max(l.pid) AS claimant FROM pg_catalog.pg_locks l
                   JOIN pg_catalog.pg_database d ON d.oid = l.database
                   WHERE l.locktype = 'advisory' AND l.objsubid = 1 AND l.granted
                     AND d.datname = pg_catalog.current_database()
                     AND (l.classid::bigint << 32) | l.objid::bigint = pg_catalog.hashtextextended($1, 0)";
        let row = self
            .query_one("looking for a running snapshot", sql, &[&slot_mark(slot)])
            .await?;
        Ok(row.get(0))
    }

    /// Prevents other `outboxd setup` runs from changing this database for the rest of the session.
    ///
    /// # Errors
    /// Returns a retryable error if another run holds the lock.
    pub async fn claim_setup(&self) -> Result<(), SourceError> {
        self.acquire_session_lock("outboxd setup", "is setting up this database")
            .await
    }

    /// Ends this session's [claim](Self::claim_slot), however often it was made.
    pub(crate) async fn release_claim(&self) -> Result<(), SourceError> {
        let sql = "SELECT pg_catalog.pg_advisory_unlock_all()";
        self.execute("letting other instances create the slot", sql)
            .await
    }

    async fn acquire_session_lock(&self, key: &str, activity: &str) -> Result<(), SourceError> {
        const OPERATION: &str = "checking for a concurrent outboxd instance";
        for setting in DEAD_CLIENT_DETECTION {
            let _ = self.execute(OPERATION, setting).await;
        }
        // Do not block on the lock: a waiting statement would hold back vacuum.
        let row = self
            .query_one(
                OPERATION,
                "SELECT pg_catalog.pg_try_advisory_lock(key),
                        (SELECT l.pid FROM pg_catalog.pg_locks l
                         JOIN pg_catalog.pg_database d ON d.oid = l.database
                         WHERE l.locktype = 'advisory' AND l.objsubid = 1 AND l.granted
                           AND d.datname = pg_catalog.current_database()
                           AND (l.classid::bigint << 32) | l.objid::bigint = key)
                 FROM pg_catalog.hashtextextended($1, 0) AS key",
                &[&key],
            )
            .await?;
        if row.get(0) {
            return Ok(());
        }
        let holder = row.get::<_, Option<i32>>(1);
        let holder = holder.map_or_else(String::new, |pid| format!(" (server process {pid})"));
        Err(SourceError::NotYet(format!(
            "another outboxd instance{holder} {activity}; waiting for it to finish"
        )))
    }

    /// Creates the slot and returns its start position. Waits for open transactions to finish.
    ///
    /// # Errors
    /// Fails if the role lacks the privilege or no slot is free, or with a retryable error if
    /// another session created the slot first.
    pub(crate) async fn create_named_slot(
        &self,
        slot: &SlotName,
        failover: bool,
    ) -> Result<Lsn, SourceError> {
        const OPERATION: &str = "creating the replication slot";
        let failover_args = match failover && self.has_failover_slots().await? {
            true => ", false, false, true",
            false => "",
        };
        let mut guard = AbortOnDrop(Some(self.session.abort_handle()));
        let result = self
            .query_one(
                OPERATION,
                &format!("SELECT lsn::text FROM pg_catalog.pg_create_logical_replication_slot($1::text::name, 'pgoutput'{failover_args})"),
                &[&slot.as_str()],
            )
            .await;
        guard.0 = None;
        let text: String = result.map_err(SourceError::retry_on_conflict)?.get(0);
        text.parse().map_err(|error| SourceError::Protocol {
            doing: OPERATION,
            what: format!("{error}"),
        })
    }

    /// Returns whether the server supports failover slots (PostgreSQL 17 and later).
    async fn has_failover_slots(&self) -> Result<bool, SourceError> {
        let sql = "SELECT pg_catalog.current_setting('server_version_num')::int >= 170000";
        let row = self.query_one("querying the server version", sql, &[]);
        Ok(row.await?.get(0))
    }

    /// Creates a lasting slot at the position of another.
    pub(crate) async fn copy_slot(
        &self,
        from: &SlotName,
        to: &SlotName,
    ) -> Result<(), SourceError> {
        let sql = copy_slot_sql(from.as_str(), to.as_str(), false);
        self.execute("creating the replication slot", &sql).await
    }

    /// Makes standbys synchronise a slot, which a copy does not inherit. Does nothing before
    /// PostgreSQL 17.
    pub(crate) async fn enable_failover(&self, options: &SourceOptions) -> Result<(), SourceError> {
        let mut session = SnapshotSession::open(options, self.server()).await?;
        session.enable_failover(&options.slot).await
    }

    /// Moves a slot forward. The transactions that it passes can never be read from it.
    pub(crate) async fn advance_slot(
        &self,
        slot: &SlotName,
        target: Lsn,
    ) -> Result<(), SourceError> {
        let slot = escape_literal(slot.as_str());
        let sql =
            format!("SELECT pg_catalog.pg_replication_slot_advance({slot}::name, '{target}')");

        // The statement keeps the slot active, so it must end with a stop.
        let mut guard = AbortOnDrop(Some(self.session.abort_handle()));
        let result = self.execute("advancing the replication slot", &sql).await;
        guard.0 = None;
        result
    }

    /// Advances the slot to just after the commit at this position. The server does this without
    /// converting any value to text. Later commits are still delivered.
    ///
    /// # Errors
    /// Fails if the server rejects the request, for example with a retryable error because another
    /// process is using the slot.
    pub async fn skip_transaction(&self, slot: &SlotName, commit: Lsn) -> Result<(), SourceError> {
        self.advance_slot(slot, commit.next()).await
    }

    /// Drops the slot, retrying until the server detects that its consumer has disconnected.
    ///
    /// # Errors
    /// Fails if the role lacks the privilege or the slot is still in use.
    pub async fn drop_slot(&self, slot: &SlotName) -> Result<(), SourceError> {
        const OPERATION: &str = "dropping the replication slot";
        let sql = "SELECT pg_catalog.pg_drop_replication_slot(slot_name)
                   FROM pg_catalog.pg_replication_slots WHERE slot_name = $1";
        let mut retries = 0..MAX_DROP_RETRIES;
        loop {
            match self.query(OPERATION, sql, &[&slot.as_str()]).await {
                Err(error) if error.is_slot_in_use() && retries.next().is_some() => {
                    tokio::time::sleep(DROP_RETRY_DELAY).await;
                }
                // Another instance has just dropped it.
                Err(error) if error.sqlstate() == Some("42704") => return Ok(()),
                outcome => return outcome.map(|_| ()),
            }
        }
    }
}

/// A guard that aborts the session if a statement is cancelled. Otherwise the connection task would
/// wait for the response and the server would keep running the statement.
pub(super) struct AbortOnDrop(pub(super) Option<AbortHandle>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let Some(session) = &self.0 {
            session.abort();
        }
    }
}

impl SourceError {
    /// Makes the error retryable if another session created the object after it was inspected.
    pub(crate) fn retry_on_conflict(self) -> Self {
        // Simultaneous attempts conflict on the catalog's unique index or on the catalog row.
        match self.sqlstate() {
            Some("42710" | "23505" | "XX000") => Self::NotYet(format!(
                "another session made a concurrent change, so outboxd will check again: {self}"
            )),
            _ => self,
        }
    }
}
