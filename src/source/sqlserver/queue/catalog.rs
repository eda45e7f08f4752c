//! Catalog queries for the server and its outbox tables.

use super::Database;
use super::columns::describe_table;
use super::dialect::quoted;
use crate::model::{RelationId, TableKind, TableName, TableSelection, UnmatchedEntry};
use crate::source::sqlserver::{Session, SqlServerError, row_to_text};
use crate::source::table::OutboxFacts;

/// Information about the server and the current session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerState {
    /// The product version, such as `16.0.4135.4`.
    pub version: String,
    /// Whether the server is Azure SQL Database.
    pub is_azure: bool,
    /// The current database user.
    pub user: String,
}

/// The locking behaviour of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Locking {
    /// Whether `READ_COMMITTED_SNAPSHOT` is on.
    pub reads_versions: bool,
    /// Whether row locks can escalate to a table lock.
    pub escalates: bool,
    /// Whether every index allows row locks.
    pub locks_rows: bool,
}

/// The outbox tables that match a table selection.
#[derive(Debug, Clone)]
pub struct OutboxTables {
    /// The matching tables.
    pub tables: Vec<OutboxFacts>,
    /// The list entries that match no table.
    pub unmatched: Vec<UnmatchedEntry>,
}

const INSPECTING: &str = "inspecting the outbox table";

/// The rows of a catalog query, with values as text.
type CatalogRows = Vec<Vec<Option<String>>>;

pub(super) fn text(row: &[Option<String>], index: usize) -> String {
    row.get(index).cloned().flatten().unwrap_or_default()
}

pub(super) fn is_true(row: &[Option<String>], index: usize) -> bool {
    matches!(text(row, index).as_str(), "t" | "1")
}

pub(super) fn number<N: std::str::FromStr + Default>(row: &[Option<String>], index: usize) -> N {
    text(row, index).parse().unwrap_or_default()
}

pub(super) async fn query_catalog(
    session: &Session,
    sql: &str,
    parameter: &str,
) -> Result<CatalogRows, SqlServerError> {
    let rows = session.query(INSPECTING, sql, &[&parameter]).await?;
    Ok(rows.into_iter().flatten().map(row_to_text).collect())
}

impl Database {
    async fn query_catalog(
        &self,
        sql: &str,
        parameter: &str,
    ) -> Result<CatalogRows, SqlServerError> {
        query_catalog(&self.session, sql, parameter).await
    }

    /// Returns the server version and the current user.
    ///
    /// # Errors
    /// Fails if the query fails.
    pub async fn state(&self) -> Result<ServerState, SqlServerError> {
        let sql = "SELECT CAST(SERVERPROPERTY('ProductVersion') AS nvarchar(128)), CAST(SERVERPROPERTY('EngineEdition') AS int), USER_NAME()";
        let rows = self.query_catalog(sql, "").await?;
        let row = rows.first().map(Vec::as_slice).unwrap_or_default();
        Ok(ServerState {
            version: text(row, 0),
            is_azure: text(row, 1) == "5",
            user: text(row, 2),
        })
    }

    /// Returns the locking behaviour of a table.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    pub async fn locking(&self, table: &TableName) -> Result<Locking, SqlServerError> {
        let sql = "SELECT (SELECT is_read_committed_snapshot_on FROM sys.databases WHERE name = DB_NAME()), (SELECT lock_escalation_desc FROM sys.tables WHERE object_id = OBJECT_ID(@P1)), (SELECT COUNT(*) FROM sys.indexes WHERE object_id = OBJECT_ID(@P1) AND type IN (0, 1, 2) AND allow_row_locks = 0)";
        let rows = self.query_catalog(sql, &quoted(table)).await?;
        let row = rows.first().map(Vec::as_slice).unwrap_or_default();
        Ok(Locking {
            reads_versions: is_true(row, 0),
            escalates: text(row, 1) != "DISABLE",
            locks_rows: number::<u32>(row, 2) == 0,
        })
    }

    /// Returns the outbox tables in the database.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read or a pattern cannot be evaluated against a table name.
    pub async fn outboxes(
        &self,
        selection: &TableSelection,
    ) -> Result<OutboxTables, SqlServerError> {
        let all_tables = self.user_tables().await?;
        let names: Vec<&TableName> = all_tables.iter().map(|(_, name)| name).collect();
        let unmatched_entries = selection.unmatched(&names);
        let unmatched_entries =
            unmatched_entries.map_err(|error| SqlServerError::Unusable(error.to_string()))?;
        let mut tables = Vec::new();
        for (id, name) in &all_tables {
            let match_error = |error: crate::model::MatchError| {
                SqlServerError::Unusable(format!(
                    "could not match table.include.list against {name}: {error}"
                ))
            };
            if selection.kind_by_name(name).map_err(match_error)? == TableKind::Foreign {
                continue;
            }
            let outbox =
                describe_table(&self.session, &selection.sent_times, *id, name.clone()).await?;
            let has_column =
                |name: &str| outbox.columns.iter().any(|entry| entry.column.name == name);
            if selection.kind(name, has_column).map_err(match_error)? == TableKind::Outbox {
                tables.push(outbox);
            }
        }
        Ok(OutboxTables {
            tables,
            unmatched: unmatched_entries,
        })
    }

    /// Returns the IDs and names of the user tables that are visible to the user.
    pub(crate) async fn user_tables(&self) -> Result<Vec<(RelationId, TableName)>, SqlServerError> {
        let sql = "SELECT t.object_id, s.name, t.name FROM sys.tables AS t JOIN sys.schemas AS s ON s.schema_id = t.schema_id WHERE t.is_ms_shipped = 0 ORDER BY s.name, t.name";
        let rows = self.query_catalog(sql, "").await?;
        let tables = rows.iter().map(|row| {
            let (schema, name) = (text(row, 1), text(row, 2));
            (RelationId(number(row, 0)), TableName { schema, name })
        });
        Ok(tables.collect())
    }
}
