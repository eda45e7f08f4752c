//! The helpers that run statements in an ordinary SQL session.

use std::io;
use std::task::{Poll, ready};

use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use tokio_postgres::types::ToSql;
use tokio_postgres::{Row, SimpleQueryMessage, SimpleQueryRow};

use super::Database;
use super::shared_backend::with_types;
use crate::source::postgres::SourceError;

/// The rows of a running statement.
pub(in crate::source::postgres) type TextRows =
    BoxStream<'static, Result<SimpleQueryRow, SourceError>>;

/// Returns the row of a result that must have exactly one.
pub(in crate::source::postgres) fn only_row(
    operation: &'static str,
    rows: Vec<Row>,
) -> Result<Row, SourceError> {
    let [row] = rows
        .try_into()
        .map_err(|rows: Vec<Row>| SourceError::Protocol {
            doing: operation,
            what: format!("expected one row, but received {}", rows.len()),
        })?;
    Ok(row)
}

impl Database {
    /// Runs a statement and returns its rows in text format.
    pub(in crate::source::postgres) async fn query_text_rows(
        &self,
        operation: &'static str,
        sql: &str,
    ) -> Result<Vec<SimpleQueryRow>, SourceError> {
        let mut rows = Vec::new();
        self.for_each_text_row(operation, sql, |row| rows.push(row))
            .await?;
        Ok(rows)
    }

    /// Runs a statement and passes each row, in text format, to the callback as it arrives.
    pub(in crate::source::postgres) async fn for_each_text_row(
        &self,
        operation: &'static str,
        sql: &str,
        mut on_row: impl FnMut(SimpleQueryRow),
    ) -> Result<(), SourceError> {
        let mut rows = self.stream_text_rows(operation, sql).await?;
        let read = async {
            while let Some(row) = rows.try_next().await? {
                on_row(row);
            }
            Ok(())
        };
        self.with_timeout(operation, Box::pin(read)).await?
    }

    /// Starts a statement whose rows, in text format, are read from the socket on demand. Later
    /// statements wait until the stream is dropped.
    pub(in crate::source::postgres) async fn stream_text_rows(
        &self,
        operation: &'static str,
        sql: &str,
    ) -> Result<TextRows, SourceError> {
        let (sql, turn) = self.frame(operation, sql).await?;
        let server = self.server.clone();
        let to_error = move |error| SourceError::from_client(operation, &server, error);
        let messages = self.client.simple_query_raw(&sql).await;
        let rows = messages.map_err(&to_error)?.try_filter_map(move |message| {
            let _held_until_drop = &turn;
            std::future::ready(Ok(match message {
                SimpleQueryMessage::Row(row) => Some(row),
                _ => None,
            }))
        });
        Ok(self.watch_rows(operation, rows.map_err(to_error).boxed()))
    }

    /// Applies the watchdog to each wait for a row. A row that has arrived costs nothing.
    fn watch_rows(&self, operation: &'static str, mut rows: TextRows) -> TextRows {
        let watchdog = self.watchdog.clone();
        let session = self.session.abort_handle();
        let server = self.server.clone();
        let mut silence = None;

        let watched_rows = stream::poll_fn(move |context| {
            if let Poll::Ready(row) = rows.poll_next_unpin(context) {
                silence = None;
                return Poll::Ready(row);
            }

            let wait = silence.get_or_insert_with(|| watchdog.wait_for_silence());
            let source = ready!(wait.poll_unpin(context));
            silence = None;
            session.abort();
            Poll::Ready(Some(Err(SourceError::Io {
                server: server.to_string(),
                doing: operation,
                source,
            })))
        });
        watched_rows.boxed()
    }

    /// Runs a statement and returns the number of affected rows.
    pub(in crate::source::postgres) async fn execute_counting_rows(
        &self,
        operation: &'static str,
        sql: &str,
    ) -> Result<u64, SourceError> {
        let (sql, _turn) = self.frame(operation, sql).await?;
        let messages = self.client.simple_query(&sql);
        let counts = self.response(operation, messages).await?.into_iter();
        let counts = counts.map(|message| match message {
            SimpleQueryMessage::CommandComplete(count) => count,
            _ => 0,
        });
        Ok(counts.sum())
    }

    /// Runs a statement that returns no rows.
    pub(in crate::source::postgres) async fn execute(
        &self,
        operation: &'static str,
        sql: &str,
    ) -> Result<(), SourceError> {
        let (sql, _turn) = self.frame(operation, sql).await?;
        self.execute_verbatim(operation, &sql).await
    }

    /// Like [`execute`](Self::execute), for a statement that must be the only one in its request.
    /// On a shared backend, the session's settings do not apply to it.
    pub(in crate::source::postgres) async fn execute_verbatim(
        &self,
        operation: &'static str,
        sql: &str,
    ) -> Result<(), SourceError> {
        self.response(operation, self.client.batch_execute(sql))
            .await
    }

    /// Runs a statement that changes the database.
    ///
    /// # Errors
    /// Fails if the server rejects the statement.
    pub async fn change(&self, statement: &str) -> Result<(), SourceError> {
        // CREATE INDEX CONCURRENTLY cannot share a request with other statements.
        self.execute_verbatim("setting up the database", statement)
            .await
    }

    /// Runs `heartbeat.action.query`.
    ///
    /// # Errors
    /// Fails if the server rejects the statement.
    pub async fn heartbeat(&self, query: &str) -> Result<(), SourceError> {
        self.execute("running heartbeat.action.query", query).await
    }

    pub(crate) async fn query(
        &self,
        operation: &'static str,
        sql: &str,
        parameters: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<Row>, SourceError> {
        #[cfg(test)]
        if self.record(sql, parameters) {
            return Ok(Vec::new());
        }

        let Some(shared) = &self.shared else {
            let rows = self.client.query(sql, parameters);
            return self.response(operation, rows).await;
        };
        let parameters = with_types(parameters);
        let query = self.client.query_typed(sql, &parameters);
        self.in_transaction(shared, operation, query).boxed().await
    }

    pub(in crate::source::postgres) async fn query_one(
        &self,
        operation: &'static str,
        sql: &str,
        parameters: &[&(dyn ToSql + Sync)],
    ) -> Result<Row, SourceError> {
        let rows = self.query(operation, sql, parameters).await?;
        only_row(operation, rows)
    }

    /// Awaits the response to a request.
    pub(super) fn response<T>(
        &self,
        operation: &'static str,
        request: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> impl Future<Output = Result<T, SourceError>> {
        // Boxed before the future is built, which would otherwise enlarge those of all callers.
        let request = Box::pin(self.watchdog.watch(request));
        async move {
            let result = self.with_timeout(operation, request).await?;
            let result = result.map_err(|silence| self.give_up(operation, silence))?;
            result.map_err(|error| SourceError::from_client(operation, &self.server, error))
        }
    }

    /// Closes the connection if `work` outlasts the [response timeout](Self::set_response_timeout).
    async fn with_timeout<T>(
        &self,
        operation: &'static str,
        work: impl Future<Output = T> + Unpin,
    ) -> Result<T, SourceError> {
        let limit = *self.response_timeout.lock();
        let Some(limit) = limit else {
            return Ok(work.await);
        };
        tokio::time::timeout(limit, work).await.map_err(|_| {
            let message = format!("no response within {} s", limit.as_secs());
            self.give_up(operation, io::Error::new(io::ErrorKind::TimedOut, message))
        })
    }

    /// Closes a silent connection, and returns the error of its request.
    fn give_up(&self, operation: &'static str, source: io::Error) -> SourceError {
        self.session.abort();
        SourceError::Io {
            server: self.server.to_string(),
            doing: operation,
            source,
        }
    }
}
