//! Listing, retrying and discarding dead rows.

use postgres_protocol::escape::{escape_identifier, escape_literal};
use tokio_postgres::SimpleQueryRow;

use crate::source::poll::{DeadRow, DeadSelection, Keep, TableMapping};
use crate::source::postgres::{Database, SourceError};

impl TableMapping {
    /// Returns the keys of up to `limit` dead rows.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub async fn dead_keys(
        &self,
        database: &Database,
        limit: usize,
    ) -> Result<Vec<String>, SourceError> {
        let Some(dead_condition) = self.dead_condition() else {
            return Ok(Vec::new());
        };
        let Self { key, table, .. } = self;
        let sql = format!(
            "SELECT DISTINCT {key}::text FROM {} WHERE {} AND {dead_condition} AND {key} IS NOT NULL LIMIT {limit}",
            table.sql_target(),
            self.pending_condition(),
        );
        let rows = database
            .query_text_rows("reading the keys of dead rows", &sql)
            .await?;
        let keys = rows.iter().filter_map(|row| row.get(0));
        Ok(keys.map(str::to_owned).collect())
    }

    /// Returns the first `limit` selected rows in delivery order. `id` is the event id column.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub async fn dead_rows(
        &self,
        database: &Database,
        id: &str,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<DeadRow>, SourceError> {
        let sql = format!(
            "SELECT {} FROM {} WHERE {} ORDER BY {} LIMIT {limit}",
            self.dead_row_columns(id),
            self.table.sql_target(),
            self.selection_condition(id, selection),
            self.order
        );
        query_dead_rows(database, "listing dead rows in the outbox table", &sql).await
    }

    /// Resets the attempt count of the selected rows so that they are retried, and returns them.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub async fn retry(
        &self,
        database: &Database,
        id: &str,
        selection: &DeadSelection,
    ) -> Result<Vec<DeadRow>, SourceError> {
        let Some(attempts) = self.attempts() else {
            return Ok(Vec::new());
        };
        let sql = format!(
            "UPDATE {} SET {attempts} = 0 WHERE {} RETURNING {}",
            self.table.sql_target(),
            self.selection_condition(id, selection),
            self.dead_row_columns(id)
        );
        query_dead_rows(database, "resetting dead rows for retry", &sql).await
    }

    /// Marks the selected rows as delivered and records the reason, or deletes them if delivered
    /// rows are not kept. Returns the affected rows.
    ///
    /// # Errors
    /// Fails if the server reports an error or the connection is lost.
    pub async fn discard(
        &self,
        database: &Database,
        id: &str,
        selection: &DeadSelection,
        reason: &str,
    ) -> Result<Vec<DeadRow>, SourceError> {
        let (table, condition) = (
            self.table.sql_target(),
            self.selection_condition(id, selection),
        );
        let columns = self.dead_row_columns(id);
        let sql = match self.processed_assignment() {
            Some(processed_assignment) if self.keep != Keep::NotAtAll => {
                let error_assignment = self.error_assignment(&format!("discarded: {reason}"));
                let assignments: Vec<String> = [Some(processed_assignment), error_assignment]
                    .into_iter()
                    .flatten()
                    .collect();
                let assignments = assignments.join(", ");
                format!("UPDATE {table} SET {assignments} WHERE {condition} RETURNING {columns}")
            }
            _ => format!("DELETE FROM {table} WHERE {condition} RETURNING {columns}"),
        };
        query_dead_rows(database, "discarding rows from the outbox table", &sql).await
    }

    fn selection_condition(&self, id: &str, selection: &DeadSelection) -> String {
        let condition = match selection {
            DeadSelection::All => self.dead_condition().unwrap_or_else(|| "false".to_owned()),
            DeadSelection::Ids(ids) => {
                // Other programs may log UUIDs in upper case.
                let ids = ids.iter().flat_map(|id| [id.clone(), id.to_lowercase()]);
                let ids: Vec<String> = ids.map(|id| escape_literal(&id)).collect();
                format!("{}::text IN ({})", escape_identifier(id), ids.join(", "))
            }
        };
        format!("{} AND {condition}", self.pending_condition())
    }

    /// Returns the select list for a [`DeadRow`].
    fn dead_row_columns(&self, id: &str) -> String {
        let or_null = |name: Option<&str>| name.unwrap_or("NULL").to_owned();
        format!(
            "{}::text, {}::text, {}, {}, {}",
            escape_identifier(id),
            self.key,
            or_null(self.attempts()),
            or_null(self.error()),
            self.created_column()
                .map_or("NULL".to_owned(), |created_column| format!(
                    "date_trunc('second', {})::text",
                    escape_identifier(created_column)
                )),
        )
    }
}

async fn query_dead_rows(
    database: &Database,
    operation: &'static str,
    sql: &str,
) -> Result<Vec<DeadRow>, SourceError> {
    let rows = database.query_text_rows(operation, sql).await?;
    let text = |row: &SimpleQueryRow, index| row.get(index).map(str::to_owned);
    let row = |row: &SimpleQueryRow| DeadRow {
        id: text(row, 0).unwrap_or_default(),
        key: text(row, 1),
        attempts: row.get(2).and_then(|text| text.parse().ok()),
        error: text(row, 3),
        written: text(row, 4),
    };
    Ok(rows.iter().map(row).collect())
}
