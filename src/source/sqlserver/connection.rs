//! Connects to SQL Server and runs statements.

mod login;
mod race;

use std::borrow::Cow;

use futures_util::{FutureExt, TryStreamExt};
use tiberius::{Client, Row, ToSql};
use tokio::sync::Mutex;

use super::error::FATAL_SEVERITY;
use super::{SqlServerError, SqlServerOptions, row_to_text};
use crate::source::advisory::Advisory;
use login::{TdsClient, log_in};

/// A SQL Server session that runs one statement at a time. Cancelling a statement closes the
/// connection, because the server would otherwise keep executing it.
pub struct Session {
    server: String,
    /// `None` while a statement is running and after the connection has been closed.
    client: Mutex<Option<TdsClient>>,
}

/// The initial session settings. The first seven are required to write to a table with a filtered
/// index. They are sent as a separate batch, because settings changed in a parameterised statement
/// revert when it completes.
const SESSION_SETTINGS_SQL: &str = "SET ANSI_NULLS, ANSI_PADDING, ANSI_WARNINGS, ARITHABORT, CONCAT_NULL_YIELDS_NULL, QUOTED_IDENTIFIER ON;
SET NUMERIC_ROUNDABORT OFF; SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET XACT_ABORT ON; SET LOCK_TIMEOUT 10000;";

impl Session {
    /// Connects, authenticates and opens the given database.
    ///
    /// # Errors
    /// Fails if the server is unreachable or rejects the login.
    pub async fn connect(
        options: &SqlServerOptions,
        database: &str,
    ) -> Result<Self, SqlServerError> {
        let options = match &options.renewal {
            None => Cow::Borrowed(options),
            Some(renewal) => Cow::Owned(renewal.read(options).map_err(SqlServerError::NotYet)?),
        };
        let (client, server) = log_in(&options, database).boxed().await?;
        let session = Self {
            server,
            client: Mutex::new(Some(client)),
        };
        session
            .batch("setting up the session", SESSION_SETTINGS_SQL)
            .await?;
        Ok(session)
    }

    /// Connects to the configured database, and records its name for the tables' source topics.
    pub(super) async fn connect_to_source(
        options: &SqlServerOptions,
    ) -> Result<Self, SqlServerError> {
        let session = Self::connect(options, &options.database).await?;
        if let Some(name) = session.database_name().await? {
            options.tables.source_topics().correct_database(&name);
        }
        Ok(session)
    }

    /// Returns the name of the database as the server spells it.
    pub(super) async fn database_name(&self) -> Result<Option<String>, SqlServerError> {
        let results = self.query("reading the database name", "SELECT DB_NAME()", &[]);
        let row = results.await?.into_iter().flatten().next();
        Ok(row.and_then(|row| row_to_text(row).pop().flatten()))
    }

    /// Returns the name of the database user for a message, or a placeholder if the server refuses.
    /// It can differ from the login's name.
    pub(super) async fn user_name(&self) -> Result<String, SqlServerError> {
        let results = self.query("reading the user's name", "SELECT USER_NAME()", &[]);
        let results = results.await.unless_refused()?.unwrap_or_default();
        let row = results.into_iter().flatten().next();
        let name = row.and_then(|row| row_to_text(row).pop().flatten());
        Ok(name.unwrap_or_else(|| "USER".to_owned()))
    }

    /// Returns the server address.
    pub fn server(&self) -> &str {
        &self.server
    }

    /// Runs a batch without parameters. Use this for settings and transactions, which do not
    /// outlive a parameterised statement.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn batch(
        &self,
        operation: &'static str,
        sql: &str,
    ) -> Result<Vec<Vec<Row>>, SqlServerError> {
        #[cfg(test)]
        if let Some(rows) = self.record(sql, &[]) {
            return Ok(vec![rows]);
        }
        let run =
            async |client: &mut Client<_>| client.simple_query(sql).await?.into_results().await;
        self.run(operation, run).boxed().await
    }

    /// Runs a statement with parameters `@P1`, `@P2`, ... and returns the rows of each result set.
    ///
    /// Rows are returned only after the whole statement has succeeded, because a change can still
    /// be rolled back after it has produced rows.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn query(
        &self,
        operation: &'static str,
        sql: &str,
        parameters: &[&dyn ToSql],
    ) -> Result<Vec<Vec<Row>>, SqlServerError> {
        #[cfg(test)]
        if let Some(rows) = self.record(sql, parameters) {
            return Ok(vec![rows]);
        }
        let run = async |client: &mut Client<_>| {
            client.query(sql, parameters).await?.into_results().await
        };
        self.run(operation, run).boxed().await
    }

    /// Runs a query and streams each row to a callback, for results too large to keep in memory.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn for_each_row(
        &self,
        operation: &'static str,
        sql: &str,
        parameters: &[&dyn ToSql],
        mut callback: impl FnMut(Row),
    ) -> Result<(), SqlServerError> {
        #[cfg(test)]
        if let Some(rows) = self.record(sql, parameters) {
            rows.into_iter().for_each(callback);
            return Ok(());
        }
        let run = async |client: &mut Client<_>| {
            let mut rows = client.query(sql, parameters).await?.into_row_stream();
            while let Some(row) = rows.try_next().await? {
                callback(row);
            }
            Ok(())
        };
        self.run(operation, run).await
    }

    async fn run<T>(
        &self,
        operation: &'static str,
        statement: impl AsyncFnOnce(&mut TdsClient) -> tiberius::Result<T>,
    ) -> Result<T, SqlServerError> {
        let mut slot = self.client.lock().await;
        let Some(mut client) = slot.take() else {
            return Err(SqlServerError::NotYet(format!(
                "the connection to SQL Server at {} was closed while a statement was running",
                self.server
            )));
        };
        // Box the future, because the client stores whole packets in it.
        let outcome = Box::pin(statement(&mut client)).await;
        let is_usable = match &outcome {
            Ok(_) => true,
            Err(tiberius::error::Error::Server(error)) => error.class() < FATAL_SEVERITY,
            Err(_) => false,
        };
        *slot = is_usable.then_some(client);
        outcome.map_err(|error| SqlServerError::from_client(operation, &self.server, error))
    }
}

#[cfg(test)]
mod recording {
    use tiberius::{ColumnData, ColumnType};

    use super::*;
    use crate::source::poll::snapshots::record;

    impl Session {
        /// Returns a session without a server, whose queries are recorded.
        pub(in crate::source::sqlserver) fn recording() -> Self {
            Self {
                server: String::new(),
                client: Mutex::default(),
            }
        }

        /// Records the query if this session has no server, and returns the prepared reply.
        pub(super) fn record(&self, sql: &str, parameters: &[&dyn ToSql]) -> Option<Vec<Row>> {
            if !self.server.is_empty() {
                return None;
            }

            let values = parameters.iter().map(|value| match value.to_sql() {
                ColumnData::String(Some(text)) => format!(" -- {text}"),
                ColumnData::I64(Some(number)) => format!(" -- {number}"),
                other => format!(" -- {other:?}"),
            });
            let rows = record(&(sql.to_owned() + &values.collect::<String>())).unwrap();
            Some(rows.into_iter().map(to_row).collect())
        }
    }

    fn to_row(values: Vec<Option<String>>) -> Row {
        let mut row = Row::builder();
        for value in values {
            row = row.column(
                "",
                ColumnType::NVarchar,
                ColumnData::String(value.map(Cow::Owned)),
            );
        }
        row.build()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_reads_committed_rows_and_rolls_back_after_an_error() {
        for setting in ["ISOLATION LEVEL READ COMMITTED", "XACT_ABORT ON"] {
            assert!(SESSION_SETTINGS_SQL.contains(setting), "{setting}");
        }
    }
}
