//! Runs the shared queue code on SQL Server.

use super::Database;
use super::dialect::{SqlServer, bracketed};
use super::identity::Identity;
use super::parameters::Parameters;
use crate::model::ErrorClass;
use crate::source::poll::{Backlog, DeadRow, DeadSelection, RowId, TableMapping};
use crate::source::sql::{Dialect, RowChange, SqlDatabase, TextRow, backlog, dead_rows, evaluator};
use crate::source::sqlserver::{SqlServerError, row_to_text};

impl SqlDatabase for Database {
    type Error = SqlServerError;
    const DIALECT: &'static dyn Dialect = &SqlServer;

    async fn fetch(
        &self,
        operation: &'static str,
        sql: &str,
    ) -> Result<Vec<TextRow>, SqlServerError> {
        let results = self.session.query(operation, sql, &[]).await?;
        Ok(results.into_iter().flatten().map(row_to_text).collect())
    }

    async fn list_rows(
        &self,
        mapping: &TableMapping,
        condition: &str,
        limit: usize,
    ) -> Result<Vec<RowId>, SqlServerError> {
        let columns = Identity::of(mapping).select_list();
        let query = Self::sql(mapping).first_rows(&columns, condition, limit);
        let rows = self.fetch(evaluator::OPERATION, &query).await?;
        Ok(rows
            .iter()
            .filter_map(|row| mapping.parse_row_id(row))
            .collect())
    }

    fn is_one_of(&self, mapping: &TableMapping, rows: &[RowId]) -> Result<String, SqlServerError> {
        Ok(Identity::of(mapping).is_one_of_literals(rows))
    }

    /// Lists the rows, and then changes them in batches, which avoids a table lock. A refusal does
    /// not undo the earlier batches.
    async fn change_rows(
        &self,
        operation: &'static str,
        mapping: &TableMapping,
        change: &RowChange,
        columns: &str,
    ) -> Result<Option<Vec<TextRow>>, SqlServerError> {
        let (builder, identity) = (Self::sql(mapping), Identity::of(mapping));
        let sql = format!(
            "SELECT {}, {columns} FROM {} WHERE {} ORDER BY {}",
            identity.select_list(),
            builder.table(),
            change.condition,
            builder.order_list()
        );
        let identify = |row: TextRow| {
            let id = mapping.parse_row_id(&row)?;
            Some((id, row.into_iter().skip(identity.len()).collect()))
        };
        let listed = self.fetch(operation, &sql).await?.into_iter();
        let listed: Vec<(RowId, TextRow)> = listed.filter_map(identify).collect();
        if change.max_rows.is_some_and(|max| listed.len() > max) {
            return Ok(Some(Vec::new()));
        }

        let mut changed = Vec::new();
        for batch in listed.chunks(identity.max_rows()) {
            let mut parameters = Parameters::default();
            let rows = identity.is_one_of(batch.iter().map(|(id, _)| id), &mut parameters);
            match self
                .change_state(operation, mapping, change, (&rows, ""), &parameters, "")
                .await?
            {
                None => return Ok(None),
                // Another session has changed these rows since they were listed.
                Some(0) => {}
                Some(_) => changed.extend(batch.iter().map(|(_, row)| row.clone())),
            }
        }
        Ok(Some(changed))
    }

    fn rejection_reason(error: &SqlServerError) -> Option<String> {
        match error {
            SqlServerError::Server {
                message, number, ..
            } if error.class() == ErrorClass::Fatal => Some(format!("{message} (error {number})")),
            _ => None,
        }
    }

    fn is_undefined_name(error: &SqlServerError) -> bool {
        matches!(error.number(), Some(207 | 208 | 4104))
    }

    fn unusable(message: String) -> SqlServerError {
        SqlServerError::Unusable(message)
    }
}

impl Database {
    /// Returns the table's backlog.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn backlog(&self, mapping: &TableMapping) -> Result<Backlog, SqlServerError> {
        backlog::count(self, mapping).await
    }

    /// Returns up to `limit` keys that have dead rows.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn dead_keys(
        &self,
        mapping: &TableMapping,
        limit: usize,
    ) -> Result<Vec<String>, SqlServerError> {
        backlog::dead_keys(self, mapping, limit).await
    }

    /// Returns a sample of the distinct values of a column among pending rows.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn sample_values(
        &self,
        mapping: &TableMapping,
        column: &str,
    ) -> Result<Vec<String>, SqlServerError> {
        let condition = Self::sql(mapping).deliverable_condition();
        let value = mapping.table.value_sql(column, bracketed);
        backlog::distinct_values(self, mapping, &value, &condition, 20).await
    }

    /// Returns the first `limit` selected rows in delivery order. `id` is the event ID column.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn dead_rows(
        &self,
        mapping: &TableMapping,
        id: &str,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>, SqlServerError> {
        dead_rows::list(self, mapping, id, selection, limit).await
    }

    /// Makes the selected rows pending again, and returns them.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn retry(
        &self,
        mapping: &TableMapping,
        id: &str,
        selection: &DeadSelection,
    ) -> Result<Vec<DeadRow>, SqlServerError> {
        dead_rows::retry(self, mapping, id, selection).await
    }

    /// Marks the selected rows as delivered and records the reason, or deletes them if delivered
    /// rows are not kept. Returns the affected rows.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    #[cfg(any(test, feature = "internals"))]
    pub async fn discard(
        &self,
        mapping: &TableMapping,
        id: &str,
        selection: &DeadSelection,
        reason: &str,
    ) -> Result<Vec<DeadRow>, SqlServerError> {
        dead_rows::discard(self, mapping, id, selection, reason, None).await
    }
}
