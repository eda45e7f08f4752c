//! Lists, retries and discards the dead rows of a polled table.

use super::Database;
use super::conditions::{SqlBuilder, bracketed, literal};
use super::parameters::Parameters;
use crate::source::poll::{DeadRow, DeadSelection, TableMapping};
use crate::source::sqlserver::{SqlServerError, row_to_text};

impl Database {
    /// Returns the first `limit` selected rows in table order. `id` is the event ID column.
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
        let operation = "listing dead rows in the outbox table";
        let rows = self
            .fetch_selected(operation, mapping, id, selection, limit)
            .await?;
        Ok(rows.into_iter().map(|(_, row)| row).collect())
    }

    /// Resets the attempt count of the selected rows so that they are retried, and returns them.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn retry(
        &self,
        mapping: &TableMapping,
        id: &str,
        selection: &DeadSelection,
    ) -> Result<Vec<DeadRow>, SqlServerError> {
        let builder = SqlBuilder(mapping);
        let Some(attempts) = builder.attempts_column() else {
            return Ok(Vec::new());
        };
        let statement = format!("UPDATE {} SET {attempts} = 0", builder.table());
        let operation = "retrying dead rows";
        self.modify_selected(
            operation,
            mapping,
            (id, selection),
            &statement,
            Parameters::default(),
        )
        .await
    }

    /// Marks the selected rows as delivered and records the reason, or deletes them if delivered
    /// rows are not kept. Returns the affected rows.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn discard(
        &self,
        mapping: &TableMapping,
        id: &str,
        selection: &DeadSelection,
        reason: &str,
    ) -> Result<Vec<DeadRow>, SqlServerError> {
        let builder = SqlBuilder(mapping);
        let mut parameters = Parameters::default();
        let statement = match builder.mark_assignment() {
            None => format!("DELETE FROM {}", builder.table()),
            Some(mut assignment) => {
                if let Some((error, length)) = builder.error_column() {
                    let note = format!("discarded: {reason}");
                    let note: String = note.chars().take(length).collect();
                    assignment.push_str(&format!(", {error} = {}", parameters.add(note)));
                }
                format!("UPDATE {} SET {assignment}", builder.table())
            }
        };
        let operation = "discarding rows in the outbox table";
        self.modify_selected(operation, mapping, (id, selection), &statement, parameters)
            .await
    }

    /// Applies an `UPDATE` or `DELETE` statement prefix to the selected rows in batches.
    async fn modify_selected(
        &self,
        operation: &'static str,
        mapping: &TableMapping,
        (id, selection): (&str, &DeadSelection),
        statement: &str,
        mut parameters: Parameters,
    ) -> Result<Vec<DeadRow>, SqlServerError> {
        const BATCH_SIZE: usize = 500;
        let builder = SqlBuilder(mapping);
        let mut modified_rows = Vec::new();
        loop {
            let rows = self
                .fetch_selected(operation, mapping, id, selection, BATCH_SIZE)
                .await?;
            if rows.is_empty() {
                return Ok(modified_rows);
            }
            let initial_len = parameters.len();
            let numbers = parameters.add_list(rows.iter().map(|(number, _)| *number));
            // A row may have been retried, or its order value reused, since it was listed.
            let sql = format!(
                "{statement} WHERE {} IN ({numbers}) AND {}; SELECT @@ROWCOUNT",
                builder.order_column(),
                selection_condition(&builder, id, selection, &mut parameters)
            );
            self.query_count(operation, &sql, &parameters).await?;
            parameters.truncate(initial_len);
            let is_last_batch =
                rows.len() < BATCH_SIZE || matches!(selection, DeadSelection::Ids(_));
            modified_rows.extend(rows.into_iter().map(|(_, row)| row));
            if is_last_batch {
                return Ok(modified_rows);
            }
        }
    }

    /// Returns the selected rows with their order-column values.
    async fn fetch_selected(
        &self,
        operation: &'static str,
        mapping: &TableMapping,
        id: &str,
        selection: &DeadSelection,
        limit: usize,
    ) -> Result<Vec<(i64, DeadRow)>, SqlServerError> {
        let builder = SqlBuilder(mapping);
        let mut parameters = Parameters::default();
        let or_null = |name: Option<String>| name.unwrap_or_else(|| "NULL".to_owned());
        let sql = format!(
            "SELECT TOP ({limit}) {order}, {}, {}, {}, {}, {} FROM {} WHERE {} ORDER BY {order}",
            bracketed(id),
            builder.key_column(),
            or_null(builder.attempts_column()),
            or_null(builder.error_column().map(|(name, _)| name)),
            or_null(builder.created_column()),
            builder.table(),
            selection_condition(&builder, id, selection, &mut parameters),
            order = builder.order_column(),
        );
        let results = self
            .session
            .query(operation, &sql, &parameters.values())
            .await?;
        let rows = results.into_iter().flatten().map(row_to_text);
        let rows = rows.filter_map(|row| {
            let mut row = row.into_iter();
            let number = row.next()??.parse().ok()?;
            let mut next = || row.next().flatten();
            let row = DeadRow {
                id: next().unwrap_or_default(),
                key: next(),
                attempts: next().and_then(|text| text.parse().ok()),
                error: next(),
                written: next(),
            };
            Some((number, row))
        });
        Ok(rows.collect())
    }
}

/// Returns the condition for the selected rows. `id` is the event ID column.
fn selection_condition(
    builder: &SqlBuilder<'_>,
    id: &str,
    selection: &DeadSelection,
    parameters: &mut Parameters,
) -> String {
    let condition = match selection {
        DeadSelection::All => builder
            .dead_condition()
            .unwrap_or_else(|| "1 = 0".to_owned()),
        DeadSelection::Ids(ids) => {
            // Compare as text, because user input may not be a valid ID.
            let ids = ids.iter().map(|id| id.to_uppercase());
            let ids = parameters.add_or_inline_list(ids, |id| literal(&id));
            format!(
                "UPPER(CAST({} AS nvarchar(4000))) IN ({ids})",
                bracketed(id)
            )
        }
    };
    format!("{} AND {condition}", builder.pending_condition())
}
