//! Detects migrations of polled tables.

use super::Database;
use super::catalog::text;
use super::columns::{declared_types, table_columns};
use crate::model::{TableKind, TableName, TableSelection};
use crate::source::poll::TableMapping;
use crate::source::sqlserver::error::LOCK_TIMEOUT_ERROR;
use crate::source::sqlserver::{SqlServerError, row_to_text};

/// Lists the visible tables with the user's privileges and the security policies on them.
/// `modify_date` changes with each `ALTER TABLE`, and when an index is created or altered.
const VERSION_SQL: &str = "SELECT s.name, t.name, t.object_id, t.modify_date, \
    HAS_PERMS_BY_NAME(QUOTENAME(s.name) + '.' + QUOTENAME(t.name), 'OBJECT', 'SELECT'), \
    HAS_PERMS_BY_NAME(QUOTENAME(s.name) + '.' + QUOTENAME(t.name), 'OBJECT', 'UPDATE'), \
    HAS_PERMS_BY_NAME(QUOTENAME(s.name) + '.' + QUOTENAME(t.name), 'OBJECT', 'DELETE'), \
    (SELECT COUNT(*) FROM sys.database_permissions AS p WHERE p.class = 1 AND p.major_id = t.object_id AND p.state <> 'D'), \
    (SELECT SUM(CAST(y.object_id AS bigint)) FROM sys.security_predicates AS r JOIN sys.security_policies AS y \
    ON y.object_id = r.object_id WHERE r.target_object_id = t.object_id AND y.is_enabled = 1) \
    FROM sys.tables AS t JOIN sys.schemas AS s ON s.schema_id = t.schema_id WHERE t.is_ms_shipped = 0 ORDER BY t.object_id";

impl Database {
    /// See [`PollSession::catalog_version`](crate::source::poll::interface::PollSession::catalog_version).
    pub(in crate::source::sqlserver) async fn catalog_version(
        &self,
        selection: &TableSelection,
    ) -> Result<String, SqlServerError> {
        let mut last_version = self.catalog_version.lock().await;
        // An uncommitted migration of any table blocks the query, which must not delay delivery. The
        // setting reverts when the statement completes.
        let sql = match *last_version {
            Some(_) => format!("SET LOCK_TIMEOUT 100; {VERSION_SQL}"),
            None => VERSION_SQL.to_owned(),
        };
        let mut version = String::new();
        let add = |row| {
            let row = row_to_text(row);
            let (schema, name) = (text(&row, 0), text(&row, 1));
            if !matches!(
                selection.kind_by_name(&TableName { schema, name }),
                Ok(TableKind::Foreign)
            ) {
                version.push_str(&format!("{row:?}"));
            }
        };
        let operation = "checking the outbox tables for changes";
        let result = self.session.for_each_row(operation, &sql, &[], add).await;
        match (result, &*last_version) {
            (Ok(()), _) => Ok(last_version.insert(version).clone()),
            (Err(error), Some(last)) if error.number() == Some(LOCK_TIMEOUT_ERROR) => {
                Ok(last.clone())
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Fails if the table was replaced, or if its columns differ from the mapping's. If this succeeds
    /// after a read, the rows have the types with which they will be encoded.
    pub(in crate::source::sqlserver) async fn verify_columns(
        &self,
        mapping: &TableMapping,
    ) -> Result<(), SqlServerError> {
        let (relation, columns) = (
            mapping.relation(),
            table_columns(&self.session, mapping.name()).await?,
        );
        let is_unchanged = columns.iter().all(|it| it.table == relation.id)
            && columns.iter().map(|it| &it.column).eq(&relation.columns)
            && declared_types(&columns, &mapping.identity_columns()) == mapping.identity_types;
        match is_unchanged {
            true => Ok(()),
            false => Err(SqlServerError::NotYet(format!(
                "table {} was altered or replaced",
                mapping.name()
            ))),
        }
    }
}
