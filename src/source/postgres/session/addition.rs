//! Adds tables to the publication at a point that separates their rows exactly.
//!
//! `ALTER PUBLICATION` does not wait for writers. A transaction that had already written to the table
//! could commit afterwards, and its rows would be neither in a snapshot nor in the stream. The tables
//! are therefore locked against writes, briefly.

use postgres_protocol::escape::escape_literal;

use super::publication::{publication_addition, publication_lock_sql, wrap_in_do_block};
use crate::model::{RelationId, Xid};
use crate::source::postgres::{Database, SourceError, SourceOptions};
use crate::source::table::OutboxFacts;

const OPERATION: &str = "adding new outbox tables to the publication";

/// The time to wait for one table's writers. New writers wait meanwhile. It is shorter than the
/// default `deadlock_timeout`, so that an application's transaction is never the one that fails.
const LOCK_TIMEOUT: &str = "100ms";
/// The time after which the remaining tables are left for a later attempt.
const TOTAL_LOCK_TIME: &str = "300ms";
/// The time after which the server releases the locks if outboxd stops responding.
const IDLE_TIMEOUT: &str = "2s";

/// An open transaction that has added tables to the publication, and blocks writes to them.
pub(crate) struct Addition<'o> {
    pub(crate) outboxes: Vec<&'o OutboxFacts>,
    pub(crate) xid: Xid,
    /// The name of a snapshot that contains exactly the rows that the stream will not.
    pub(crate) snapshot: String,
}

impl Database {
    /// Begins a transaction that adds these tables, except those that cannot be locked in time.
    /// Returns `None` if that leaves none. After an error, the session must be closed.
    pub(crate) async fn begin_addition<'o>(
        &self,
        options: &SourceOptions,
        outboxes: &[&'o OutboxFacts],
    ) -> Result<Option<Addition<'o>>, SourceError> {
        let locked = self.begin_and_lock(options, outboxes).await?;
        let mut outboxes = outboxes.to_vec();
        outboxes.retain(|outbox| locked.contains(&outbox.table.id));
        if outboxes.is_empty() {
            return self.execute(OPERATION, "ROLLBACK").await.map(|()| None);
        }
        let sql = format!(
            "{} SELECT pg_catalog.pg_current_xact_id()::xid, pg_catalog.pg_export_snapshot()",
            publication_addition(options, &outboxes)
        );
        let rows = self.query_text_rows(OPERATION, &sql).await?;
        let addition = rows.first().and_then(|row| {
            Some(Addition {
                outboxes,
                xid: Xid(row.get(0)?.parse().ok()?),
                snapshot: row.get(1)?.to_owned(),
            })
        });
        addition.map(Some).ok_or_else(|| SourceError::Protocol {
            doing: OPERATION,
            what: "no snapshot was returned".to_owned(),
        })
    }

    /// Commits the transaction that [`Self::begin_addition`] began. Every error is retryable, because
    /// only a new inspection shows whether it was committed.
    pub(crate) async fn commit_addition(&self) -> Result<(), SourceError> {
        let result = self.execute(OPERATION, "COMMIT").await;
        result.map_err(|error| SourceError::NotYet(error.to_string()))
    }

    async fn begin_and_lock(
        &self,
        options: &SourceOptions,
        outboxes: &[&OutboxFacts],
    ) -> Result<Vec<RelationId>, SourceError> {
        let names = outboxes
            .iter()
            .map(|outbox| escape_literal(&outbox.member()));
        let mut names: Vec<String> = names.collect();
        // Otherwise the same busy tables could use up the time in every attempt.
        fastrand::shuffle(&mut names);
        let lock_tables = wrap_in_do_block(&format!(
            "DECLARE
  member text;
  deadline timestamptz := clock_timestamp() + interval '{TOTAL_LOCK_TIME}';
BEGIN
  FOREACH member IN ARRAY ARRAY[{}] LOOP
    BEGIN
      EXECUTE 'LOCK TABLE ' || member || ' IN SHARE MODE';
    EXCEPTION WHEN lock_not_available OR undefined_table OR invalid_schema_name THEN NULL;
    END;
    EXIT WHEN clock_timestamp() > deadline;
  END LOOP;
END",
            names.join(", ")
        ));
        let sql = format!(
            "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '{IDLE_TIMEOUT}';
             SET LOCAL lock_timeout = '5s'; SELECT {};
             SET LOCAL lock_timeout = '{LOCK_TIMEOUT}'; {lock_tables}
             SELECT relation FROM pg_catalog.pg_locks
             WHERE pid = pg_catalog.pg_backend_pid() AND locktype = 'relation' AND mode = 'ShareLock'",
            publication_lock_sql(options)
        );
        let rows = self.query_text_rows(OPERATION, &sql).await?;
        let ids = rows.iter().filter_map(|row| row.get(0)?.parse().ok());
        Ok(ids.map(RelationId).collect())
    }
}
