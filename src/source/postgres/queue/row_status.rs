//! Statements that mark rows as delivered or record their rejection.

use postgres_protocol::escape::escape_literal;

use super::targets::{Targets, WAIT_FOR_LOCKS};
use crate::source::poll::{Rejection, RowHandle, TableMapping, Transition};
use crate::source::postgres::{Database, SourceError};

const MARK_OPERATION: &str = "marking rows in the outbox table as delivered";
const REJECTION_OPERATION: &str = "recording a rejected row";

/// The condition that the current transaction wrote the row.
pub(super) const IS_OWN_VERSION: &str = "xmin = pg_catalog.pg_current_xact_id_if_assigned()::xid";
/// The text in the error that [`raise_error`] causes.
const WRONG_STATE: &str = "outboxd: the row is not in the intended state";

/// Returns an expression that fails when it is evaluated, which rolls back the transaction.
pub(super) fn raise_error() -> String {
    format!("('{WRONG_STATE} at ' || pg_catalog.clock_timestamp())::int")
}

/// Returns whether [`raise_error`] caused this error.
pub(super) fn was_raised(error: &SourceError) -> bool {
    matches!(error, SourceError::Server { message, .. } if message.contains(WRONG_STATE))
}

/// Releases the row locks acquired when the rows were read.
pub(crate) async fn unlock_rows(database: &Database) -> Result<(), SourceError> {
    database.commit(MARK_OPERATION).await
}

impl TableMapping {
    /// Marks these row versions as delivered, or deletes them. Returns the number of affected rows,
    /// which excludes rows that another session has changed, or `None` if one would stay pending.
    pub(in crate::source::postgres) async fn mark_delivered(
        &self,
        database: &Database,
        rows: &[RowHandle],
    ) -> Result<Option<u64>, SourceError> {
        let mut count = 0;
        if !self.keys.is_numbered && !self.table.is_partitioned && !self.has_write_hooks {
            let targets = self.targets_by_location(rows).without_waiting(rows.len());
            match self.mark_targets(database, &targets).await? {
                Some(marked) if marked < rows.len() as u64 => count = marked,
                outcome => return Ok(outcome),
            }
        }

        let targets = self.targets(rows).without_waiting(rows.len());
        let moved = self.mark_targets(database, &targets).await?;
        Ok(moved.map(|moved| count + moved))
    }

    /// Marks the rows. If one stays pending, the transaction is rolled back, so that the same
    /// versions can be marked once the cause is fixed, without being sent again.
    async fn mark_targets(
        &self,
        database: &Database,
        targets: &Targets,
    ) -> Result<Option<u64>, SourceError> {
        let (assignments, pending) = (
            self.sql().mark_assignments(),
            self.sql().pending_condition(),
        );
        let mut sql = self.write_statement(assignments.as_deref(), targets, &targets.is_unchanged);
        let result = if self.has_write_hooks {
            // A trigger can skip the write or undo it afterwards, which RETURNING would not show.
            let is_unmarked = format!(
                "coalesce({pending}, false) AND ({IS_OWN_VERSION} OR {})",
                targets.is_unchanged
            );
            sql += &self.select_statement(&raise_error(), targets, &is_unmarked);
            sql += WAIT_FOR_LOCKS;
            database.execute_counting_rows(MARK_OPERATION, &sql).await
        } else if self
            .mark_transition()
            .is_some_and(Transition::is_configured)
        {
            let sql = format!(
                "WITH outboxd_marked AS ({sql} RETURNING CASE WHEN {pending} THEN {} END) SELECT count(*) FROM outboxd_marked{WAIT_FOR_LOCKS}",
                raise_error()
            );
            let rows = database.query_text_rows(MARK_OPERATION, &sql).await;
            rows.map(|rows| {
                rows.first()
                    .and_then(|row| row.get(0)?.parse().ok())
                    .unwrap_or_default()
            })
        } else {
            sql += WAIT_FOR_LOCKS;
            database.execute_counting_rows(MARK_OPERATION, &sql).await
        };
        match result {
            Err(error) if was_raised(&error) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Returns an UPDATE of the targets that meet the condition, or without assignments a DELETE.
    fn write_statement(
        &self,
        assignments: Option<&str>,
        targets: &Targets,
        condition: &str,
    ) -> String {
        let table = self.table.sql_target();
        let (statement, keyword) = match assignments {
            Some(assignments) => (format!("UPDATE {table} SET {assignments}"), "FROM"),
            None => (format!("DELETE FROM {table}"), "USING"),
        };
        let source = targets.source.as_ref();
        let source = source.map_or(String::new(), |source| format!(" {keyword} {source}"));
        format!("{statement}{source} WHERE {} AND {condition}", targets.rows)
    }

    /// Returns a query of the targets that meet the condition, to follow another statement.
    fn select_statement(&self, columns: &str, targets: &Targets, condition: &str) -> String {
        let source = targets.source.as_ref();
        let source = source.map_or(String::new(), |source| format!(", {source}"));
        format!(
            "; SELECT {columns} FROM {}{source} WHERE {} AND {condition}",
            self.table.sql_target(),
            targets.rows
        )
    }

    /// See [`PollSession::record_rejection`](crate::source::poll::interface::PollSession::record_rejection).
    pub(in crate::source::postgres) async fn reject(
        &self,
        database: &Database,
        row: &RowHandle,
        rejection: Rejection<'_>,
    ) -> Result<Option<i32>, SourceError> {
        let targets = self.targets(std::slice::from_ref(row)).without_waiting(1);
        self.reject_target(database, &targets, rejection).await
    }

    async fn reject_target(
        &self,
        database: &Database,
        targets: &Targets,
        rejection: Rejection<'_>,
    ) -> Result<Option<i32>, SourceError> {
        let Some(steps) = self.sql().rejection(rejection, escape_literal) else {
            return Ok(None);
        };
        let is_target = format!("({IS_OWN_VERSION} OR {})", targets.is_unchanged);
        let update = |list: Option<String>, condition: &str| {
            Some(self.write_statement(Some(&list?), targets, condition))
        };
        let updates = [
            update(steps.on_failure, &targets.is_unchanged),
            update(
                steps.on_dead,
                &format!("{is_target} AND {}", steps.is_given_up),
            ),
        ];
        let updates = Vec::from_iter(updates.into_iter().flatten()).join("; ");
        let sql =
            updates + &self.select_statement(&steps.attempts, targets, &is_target) + WAIT_FOR_LOCKS;
        let rows = database.query_text_rows(REJECTION_OPERATION, &sql).await?;
        Ok(rows.first().and_then(|row| row.get(0)?.parse().ok()))
    }
}
