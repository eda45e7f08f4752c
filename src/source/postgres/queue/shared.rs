//! Runs the shared queue code on PostgreSQL.

use super::dialect::Postgres;
use super::row_status::{IS_OWN_VERSION, raise_error, was_raised};
use crate::model::ErrorClass;
use crate::source::poll::{RowId, TableMapping};
use crate::source::postgres::{Database, SourceError};
use crate::source::sql::{Dialect, RowChange, SqlDatabase, TextRow, evaluator};

impl SqlDatabase for Database {
    type Error = SourceError;
    const DIALECT: &'static dyn Dialect = &Postgres;

    async fn fetch(&self, operation: &'static str, sql: &str) -> Result<Vec<TextRow>, SourceError> {
        let rows = self.query_text_rows(operation, sql).await?;
        let rows = rows.iter().map(|row| {
            (0..row.len())
                .map(|it| row.get(it).map(str::to_owned))
                .collect()
        });
        Ok(rows.collect())
    }

    async fn list_rows(
        &self,
        table: &TableMapping,
        condition: &str,
        limit: usize,
    ) -> Result<Vec<RowId>, SourceError> {
        let query = table
            .sql()
            .first_rows(&table.identity_list(), condition, limit);
        let rows = self.fetch(evaluator::OPERATION, &query).await?;
        Ok(rows
            .iter()
            .filter_map(|row| table.parse_row_id(row))
            .collect())
    }

    fn is_one_of(&self, table: &TableMapping, rows: &[RowId]) -> Result<String, SourceError> {
        Ok(table.is_one_of(rows))
    }

    async fn change_rows(
        &self,
        operation: &'static str,
        table: &TableMapping,
        change: &RowChange,
        columns: &str,
    ) -> Result<Option<Vec<TextRow>>, SourceError> {
        let (condition, old_state) = (&change.condition, &change.old_state);
        let (target, raise) = (table.table.sql_target(), raise_error());
        // The count and the write use the same snapshot.
        let rows = match change.max_rows {
            Some(max) => format!(
                "{condition} AND (SELECT count(*) FROM {target} WHERE {condition}) <= {max}"
            ),
            None => condition.clone(),
        };

        let mut sql = match &change.assignments {
            Some(assignments) => format!(
                "UPDATE {target} SET {assignments} WHERE {rows} RETURNING {columns}, CASE WHEN {old_state} THEN {raise} END"
            ),
            None => format!("DELETE FROM {target} WHERE {rows} RETURNING {columns}"),
        };
        if table.has_write_hooks {
            // RETURNING does not show what a trigger does after the write.
            sql += &format!(
                "; SELECT {raise} FROM {target} WHERE {condition} AND {old_state} AND {IS_OWN_VERSION}"
            );
        }
        match self.fetch(operation, &sql).await {
            Err(error) if was_raised(&error) => Ok(None),
            rows => rows.map(Some),
        }
    }

    fn rejection_reason(error: &SourceError) -> Option<String> {
        match error {
            SourceError::Server { message, .. } if error.class() == ErrorClass::Fatal => {
                Some(message.clone())
            }
            _ => None,
        }
    }

    fn is_undefined_name(error: &SourceError) -> bool {
        error.is_undefined_name()
    }

    fn unusable(message: String) -> SourceError {
        SourceError::Unusable(message)
    }
}
