//! Reads the pending rows of a numbered table, and holds what all reads have in common.

use super::Database;
use super::assignment::assignment_condition;
use super::dialect::{LOCK_HINTS, READ_HINTS, literal};
use super::held_rows::hold_conditions;
use super::parameters::Parameters;
use crate::source::poll::numbered::{QueryResult, QueuedRow, RowCollector, RowQuery};
use crate::source::poll::{ReadRequest, Share, TableMapping};
use crate::source::sql::{QueueSql, SqlDatabase};
use crate::source::sqlserver::{SqlServerError, row_to_text, select_expression};
use crate::source::table::StoredRow;

pub(super) const READING: &str = "reading rows from the outbox table";

impl Database {
    /// Reads the next batch of pending rows.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    #[cfg(feature = "internals")]
    pub async fn take(
        &self,
        mapping: &TableMapping,
        assignment: &Share,
        request: RowQuery<'_>,
    ) -> Result<QueryResult, SqlServerError> {
        self.read_batch(mapping, assignment, request, None).await
    }

    /// Reads the next rows, within the byte limit of the request for which the query was planned.
    pub(super) async fn read_batch(
        &self,
        mapping: &TableMapping,
        assignment: &Share,
        query: RowQuery<'_>,
        request: Option<&ReadRequest<'_>>,
    ) -> Result<QueryResult, SqlServerError> {
        let builder = Database::sql(mapping);
        let order = builder.order_column();
        let mut parameters = Parameters::default();
        let top = parameters.add(i64::try_from(query.rows).unwrap_or(i64::MAX));
        let mut conditions = vec![readable_condition(
            &builder,
            assignment,
            &query.without_keys,
            &mut parameters,
        )];
        if let Some(request) = request {
            conditions.extend(hold_conditions(&builder, &request.held, &mut parameters));
        }
        if query.after > i64::MIN {
            conditions.push(format!("{order} > {}", parameters.add(query.after)));
        }
        if !query.without.is_empty() {
            let numbers = parameters
                .add_or_inline_list(query.without.iter().copied(), |number| number.to_string());
            conditions.push(format!("{order} NOT IN ({numbers})"));
        }
        for &(first, last) in &query.known {
            let (first, last) = (parameters.add(first), parameters.add(last));
            conditions.push(format!("({order} < {first} OR {order} > {last})"));
        }
        let columns = builder.select_list(&version_expression(mapping));
        let (table, conditions) = (builder.table(), conditions.join(" AND "));
        let read = async |columns: &str, hints: &str, order_index: usize| {
            let sql = format!(
                "SELECT TOP ({top}) {columns} FROM {table} {hints} WHERE {conditions} ORDER BY {order}"
            );
            let mut collector = RowCollector::new(&query, request, order_index);
            let add = |row| collector.add(StoredRow::from_texts(row_to_text(row)));
            self.session
                .for_each_row(READING, &sql, &parameters.values(), add)
                .await?;
            collector.finish().ok_or_else(|| SqlServerError::Protocol {
                server: self.server().to_owned(),
                doing: READING,
                what: "a row has no value in its order column".to_owned(),
            })
        };
        if assignment.locks_rows() {
            self.begin_locking().await?;
            return read(&columns, LOCK_HINTS, mapping.order_index).await;
        }
        // The first scan does not need row versions.
        let first_scan = read(&format!("{order}, 0"), READ_HINTS, 0).await?;
        if first_scan.rows.is_empty() {
            return Ok(first_scan);
        }
        let (first_scan, mut batch) = (
            first_scan.rows,
            read(&columns, READ_HINTS, mapping.order_index).await?,
        );
        let was_seen = |row: &QueuedRow| {
            let position = first_scan.binary_search_by_key(&row.number, |seen| seen.number);
            position.is_ok()
        };
        batch.is_full |= confirmed_prefix(&mut batch.rows, first_scan.len(), was_seen);
        Ok(batch)
    }

    /// Begins the transaction that holds the locks on the rows that are read.
    pub(super) async fn begin_locking(&self) -> Result<(), SqlServerError> {
        // A nested transaction would need a second commit.
        let begin = "IF @@TRANCOUNT = 0 BEGIN TRANSACTION";
        self.session.batch(READING, begin).await.map(drop)
    }

    /// Runs a statement and returns the number in its last result row, if there is one.
    pub(super) async fn query_number(
        &self,
        operation: &'static str,
        sql: &str,
        parameters: &Parameters,
    ) -> Result<Option<u64>, SqlServerError> {
        let results = self
            .session
            .query(operation, sql, &parameters.values())
            .await?;
        let row = results.into_iter().flatten().next_back().map(row_to_text);
        let text = row.and_then(|row| row.into_iter().next().flatten());
        Ok(text.and_then(|text| text.parse().ok()))
    }
}

/// Cuts the rows of a second scan before the first one that the first scan did not see. Returns
/// whether that delays a row which the first scan did see.
///
/// A scan is not a snapshot: it can skip a transaction's first row and then, after the commit,
/// return its second row. However, every row that precedes a row seen by one scan is visible to the
/// next scan, so the table is scanned twice.
pub(super) fn confirmed_prefix<R>(
    rows: &mut Vec<R>,
    seen_count: usize,
    was_seen: impl Fn(&R) -> bool,
) -> bool {
    let first_new = rows.iter().position(|row| !was_seen(row));
    rows.truncate(first_new.unwrap_or(rows.len()));
    // Rows that were merely appended after the others are left for the next poll.
    first_new.is_some_and(|first| first < seen_count)
}

/// Returns the condition for the ready rows of this share whose key is not blocked.
pub(super) fn readable_condition(
    builder: &QueueSql<'_>,
    share: &Share,
    blocked_keys: &[&str],
    parameters: &mut Parameters,
) -> String {
    let mut conditions = vec![builder.ready_condition()];
    conditions.extend(assignment_condition(share, builder));
    if let Some(key) = builder
        .key_expression()
        .filter(|_| !blocked_keys.is_empty())
    {
        let keys = blocked_keys.iter().map(|key| (*key).to_owned());
        let keys = parameters.add_or_inline_list(keys, |key| literal(&key));
        conditions.push(format!("({key} IS NULL OR {key} NOT IN ({keys}))"));
    }
    conditions.join(" AND ")
}

/// Returns the expression for a row's version: a hash of the columns that make up its event. A
/// hash is used because few outbox tables have a `rowversion` column.
pub(super) fn version_expression(mapping: &TableMapping) -> String {
    let columns = mapping.relation().columns.iter().enumerate();
    let columns: Vec<String> = columns
        .filter(|(index, _)| !mapping.unused_columns.contains(index))
        .map(|(index, column)| format!("{} AS c{index}", select_expression(column)))
        .collect();
    format!(
        "CONVERT(bigint, SUBSTRING(HASHBYTES('SHA2_256', (SELECT {} FOR JSON PATH)), 1, 8))",
        columns.join(", ")
    )
}
