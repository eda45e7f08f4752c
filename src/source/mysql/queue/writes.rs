//! Changes rows: marks, rejections, retries and discards.
//!
//! A write first locks its rows without waiting. If the application holds one, the write gives up
//! its other locks before it fails or tries again, so the application is not chosen as a deadlock's victim.

use std::collections::HashMap;
use std::time::Duration;

use super::key::MAX_LISTED_ROWS;
use super::rows::version_expression;
use super::{Database, Identity, Result, texts};
use crate::clock;
use crate::source::RowFailure;
use crate::source::advisory::QueryError;
use crate::source::mysql::catalog::DataType;
use crate::source::mysql::connection::{literal, quote};
use crate::source::mysql::error::MySqlError;
use crate::source::poll::{Rejection, RowHandle, RowId, TableMapping};
use crate::source::sql::{RowChange, SqlDatabase, TextRow};

/// The first and the longest pause before another attempt, and the time after which they end.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(250);
const MAX_WAIT: Duration = Duration::from_secs(60);

/// Statements that are applied to some rows in one transaction.
pub(super) struct Write<'w> {
    pub(super) table: &'w TableMapping,
    /// The rows, and the version that each must have, if any.
    pub(super) rows: Vec<(RowId, Option<i64>)>,
    /// The condition that a row must meet beforehand.
    pub(super) condition: &'w str,
    /// Each statement's SET list, or `None` to delete, and its own condition.
    pub(super) steps: Vec<(Option<&'w str>, &'w str)>,
    pub(super) result: WriteResult<'w>,
    pub(super) on_lock: OnLock,
}

/// What a write does about a row that another session has locked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnLock {
    Fail,
    /// It tries again for up to [`MAX_WAIT`].
    Wait,
    Skip,
}

/// What is read from the rows afterwards.
pub(super) enum WriteResult<'w> {
    Nothing,
    /// A condition that undoes the write if any row meets it (rule R13).
    Forbidden(&'w str),
    /// An expression for a number.
    Number(&'w str),
}

/// The outcome of a write that was not undone.
pub(super) struct Written {
    pub(super) rows: Vec<RowId>,
    number: Option<i32>,
}

impl<'w> Write<'w> {
    fn of_change(
        table: &'w TableMapping,
        rows: Vec<(RowId, Option<i64>)>,
        change: &'w RowChange,
        on_lock: OnLock,
    ) -> Self {
        Self {
            table,
            rows,
            condition: &change.condition,
            steps: vec![(change.assignments.as_deref(), "1 = 1")],
            result: match change.assignments {
                Some(_) => WriteResult::Forbidden(&change.old_state),
                None => WriteResult::Nothing,
            },
            on_lock,
        }
    }
}

fn target(row: &RowHandle) -> (RowId, Option<i64>) {
    (row.id().clone(), Some(row.version()))
}

impl Database {
    /// See [`PollSession::mark_delivered`](crate::source::poll::interface::PollSession::mark_delivered).
    /// Returns `None` if a row would stay pending.
    pub(in crate::source::mysql) async fn mark_delivered(
        &self,
        table: &TableMapping,
        rows: &[RowHandle],
    ) -> Result<Option<u64>> {
        let builder = Self::sql(table);
        let change = RowChange {
            assignments: builder.mark_assignments(),
            condition: builder.pending_condition(),
            old_state: builder.pending_condition(),
            max_rows: None,
        };
        let rows = rows.iter().map(target).collect();
        let write = Write::of_change(table, rows, &change, OnLock::Fail);
        let written = self.write(&write).await?;
        Ok(written.map(|written| written.rows.len() as u64))
    }

    /// See [`PollSession::record_rejection`](crate::source::poll::interface::PollSession::record_rejection).
    pub(in crate::source::mysql) async fn record_rejection(
        &self,
        table: &TableMapping,
        row: &RowHandle,
        rejection: Rejection<'_>,
    ) -> Result<Option<i32>> {
        let (builder, layout) = (Self::sql(table), self.layout(table)?);
        let column = table.error.as_ref();
        let column = column.and_then(|it| layout.definition.column(&it.name));
        // The server refuses text that the column's character set or size cannot hold.
        let fit = |reason: &str| match column.map(|it| (it.charset.as_deref(), it.data_type())) {
            Some((_, DataType::Text(1))) => literal(&to_ascii(reason, 255)),
            Some((Some("utf8mb4"), _)) => literal(reason),
            _ => literal(&to_ascii(reason, usize::MAX)),
        };
        let Some(sql) = builder.rejection(rejection, fit) else {
            return Ok(None);
        };
        let steps = [(&sql.on_failure, "1 = 1"), (&sql.on_dead, &sql.is_given_up)];
        let steps = steps.into_iter().filter(|(list, _)| list.is_some());
        let write = Write {
            table,
            rows: vec![target(row)],
            condition: &builder.pending_condition(),
            steps: steps.map(|(list, only)| (list.as_deref(), only)).collect(),
            result: WriteResult::Number(&sql.attempts),
            on_lock: OnLock::Fail,
        };
        let written = self.write(&write).await?;
        Ok(written.and_then(|written| written.number))
    }

    /// See [`SqlDatabase::change_rows`]. The columns are read before the change.
    pub(super) async fn change_selected(
        &self,
        table: &TableMapping,
        change: &RowChange,
        columns: &str,
    ) -> Result<Option<Vec<TextRow>>> {
        let (builder, identity) = (Self::sql(table), self.identity(table)?);
        let sql = format!(
            "SELECT {}, {columns} FROM {} WHERE {} ORDER BY {}",
            identity.key.select_list(),
            builder.table(),
            change.condition,
            builder.order_list()
        );
        let rows = self.connection.query(&sql).await?;
        let listed = rows
            .iter()
            .filter_map(|row| Some((identity.read(row)?, row)));
        let listed = Vec::from_iter(listed);
        if change.max_rows.is_some_and(|max| listed.len() > max) {
            return Ok(Some(Vec::new()));
        }

        let targets = listed.iter().map(|(id, _)| (id.clone(), None)).collect();
        let written = self
            .write(&Write::of_change(table, targets, change, OnLock::Wait))
            .await?;
        Ok(written.map(|written| {
            let changed: std::collections::HashSet<RowId> = written.rows.into_iter().collect();
            let rows = listed.iter().filter(|(id, _)| changed.contains(id));
            rows.map(|(_, row)| texts(row, identity.key.len()))
                .collect()
        }))
    }

    /// Runs a write. Returns `None` if it was undone because of its result.
    pub(super) async fn write(&self, write: &Write<'_>) -> Result<Option<Written>> {
        let (started, mut pause) = (clock::now(), FIRST_PAUSE);
        loop {
            let has_locked_rows = self.has_locked_rows.lock().await;
            let [begin, commit, rollback] = match *has_locked_rows {
                true => ["SAVEPOINT outboxd", "DO 0", "ROLLBACK TO outboxd"],
                false => ["START TRANSACTION", "COMMIT", "ROLLBACK"],
            };
            let error = match self.attempt(write, begin).await {
                Ok(written) => {
                    let end = if written.is_some() { commit } else { rollback };
                    return self.connection.execute(end).await.map(|_| written);
                }
                Err(error) => error,
            };
            // This fails if the connection is lost, or a deadlock has released the rows that were read.
            let is_undone = self.connection.execute(rollback).await.is_ok();
            let is_locked = error.to_row_failure() == Some(RowFailure::Locked);
            if !(is_undone && is_locked && write.on_lock == OnLock::Wait) {
                return Err(error);
            }
            if clock::elapsed(started) >= MAX_WAIT {
                return Err(MySqlError::NotYet(format!(
                    "another session has locked rows of table {} for {} s; end its transaction, which \
                     information_schema.innodb_trx shows",
                    write.table.name(),
                    MAX_WAIT.as_secs()
                )));
            }
            drop(has_locked_rows);
            tokio::time::sleep(pause).await;
            pause = MAX_PAUSE.min(pause * 2);
        }
    }

    /// Begins a transaction and applies the write, in two requests.
    async fn attempt(&self, write: &Write<'_>, begin: &str) -> Result<Option<Written>> {
        let identity = self.identity(write.table)?;
        let rows = self.lock_rows(write, &identity, begin).await?;
        let (table, pinned) = (Self::sql(write.table).table(), self.pinned(write.table)?);
        let (source, mut statements) = (&identity.source, Vec::new());
        for rows in rows.chunks(MAX_LISTED_ROWS) {
            let listed = identity.is_one_of(rows);
            statements.extend(write.steps.iter().map(|(list, condition)| {
                let change = match list {
                    Some(list) => format!("UPDATE {source} SET {pinned}{list}"),
                    None => format!("DELETE {table} FROM {source}"),
                };
                format!("{change} WHERE {listed} AND ({condition})")
            }));
            statements.extend(match write.result {
                WriteResult::Nothing => None,
                WriteResult::Forbidden(state) => Some(identity.select("1", rows, state)),
                WriteResult::Number(number) => Some(identity.select(number, rows, "1 = 1")),
            });
        }
        let results = match statements.is_empty() {
            true => Vec::new(),
            false => self.connection.query(&statements.join("; ")).await?,
        };
        let is_refused = matches!(write.result, WriteResult::Forbidden(_)) && !results.is_empty();
        let number = results.first().and_then(|it| it.parse(identity.key.len()));
        Ok((!is_refused).then_some(Written { rows, number }))
    }

    /// Locks the rows of a write that meet its condition, and returns those with the right version.
    async fn lock_rows(
        &self,
        write: &Write<'_>,
        identity: &Identity,
        begin: &str,
    ) -> Result<Vec<RowId>> {
        let version = match write.rows.iter().any(|(_, version)| version.is_some()) {
            true => version_expression(write.table, &*self.layout(write.table)?),
            false => "NULL".to_owned(),
        };
        let policy = match write.on_lock {
            OnLock::Skip => "SKIP LOCKED",
            OnLock::Fail | OnLock::Wait => "NOWAIT",
        };
        let mut statements = vec![begin.to_owned()];
        for rows in write.rows.chunks(MAX_LISTED_ROWS) {
            let rows = Vec::from_iter(rows.iter().map(|(id, _)| id.clone()));
            let query = identity.select(&version, &rows, write.condition);
            statements.push(format!("{query} FOR UPDATE {policy}"));
        }
        let locked = self.connection.query(&statements.join("; ")).await?;
        let mut versions: HashMap<&RowId, Option<i64>> =
            write.rows.iter().map(|(id, it)| (id, *it)).collect();
        let rows = locked.iter().filter_map(|row| {
            let id = identity.read(row)?;
            (versions.remove(&id)? == row.parse(identity.key.len())).then_some(id)
        });
        Ok(rows.collect())
    }

    /// Returns assignments that keep `ON UPDATE CURRENT_TIMESTAMP` from changing a row's event, its
    /// place in the order or its state. They start a SET list, so that its own assignments prevail.
    fn pinned(&self, table: &TableMapping) -> Result<String> {
        let (layout, written) = (self.layout(table)?, table.written_columns());
        let columns = layout.definition.columns.iter().enumerate();
        let pinned = columns.filter(|(index, column)| {
            column.has_on_update
                && (!table.unused_columns.contains(index) || written.contains(&&*column.name))
        });
        Ok(pinned
            .map(|(_, column)| format!("{0} = {0}, ", quote(&column.name)))
            .collect())
    }
}

fn to_ascii(text: &str, length: usize) -> String {
    let characters = text.chars().map(|it| if it.is_ascii() { it } else { '?' });
    characters.take(length).collect()
}
