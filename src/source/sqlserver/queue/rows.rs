//! Reads pending rows, marks them as delivered and records failed attempts.

use super::Database;
use super::assignment::assignment_condition;
use super::conditions::{LOCK_HINTS, READ_HINTS, SqlBuilder, literal};
use super::parameters::Parameters;
use crate::source::poll::numbered::{NumberedRow, QueryResult, QueuedRow, RowCollector, RowQuery};
use crate::source::poll::{ReadRequest, Share, TableMapping};
use crate::source::sqlserver::{SqlServerError, row_to_text, select_expression};
use crate::source::table::StoredRow;

const READING: &str = "reading rows from the outbox table";
const MARKING: &str = "marking delivered rows in the outbox table";
const RECORDING_FAILURE: &str = "recording a failed delivery attempt";

/// The batch sizes for marking rows. Fixed sizes limit the number of cached plans, and larger
/// batches could escalate to a table lock.
const MARK_BATCH_SIZES: [usize; 4] = [1, 10, 100, 500];

impl Database {
    /// Reads the next batch of pending rows.
    ///
    /// # Errors
    /// Fails if the server rejects the statement or the connection is lost.
    pub async fn take(
        &self,
        mapping: &TableMapping,
        assignment: &Share,
        request: RowQuery<'_>,
    ) -> Result<QueryResult, SqlServerError> {
        self.read_batch(mapping, assignment, request, None).await
    }

    /// Like [`Self::take`], within the byte limit of the request for which the query was planned.
    pub(in crate::source::sqlserver) async fn read_batch(
        &self,
        mapping: &TableMapping,
        assignment: &Share,
        query: RowQuery<'_>,
        request: Option<&ReadRequest<'_>>,
    ) -> Result<QueryResult, SqlServerError> {
        let builder = SqlBuilder(mapping);
        let (order, key) = (builder.order_column(), builder.key_column());
        let mut parameters = Parameters::default();
        let top = parameters.add(i64::try_from(query.rows).unwrap_or(i64::MAX));
        let mut conditions = vec![builder.deliverable_condition()];
        if query.after > i64::MIN {
            conditions.push(format!("{order} > {}", parameters.add(query.after)));
        }
        conditions.extend(assignment_condition(assignment, &key, &order));
        conditions.extend(
            builder
                .unleased_condition()
                .filter(|_| assignment.locks_rows()),
        );
        if !query.without_keys.is_empty() {
            let keys = query.without_keys.iter().map(|key| (*key).to_owned());
            let keys = parameters.add_or_inline_list(keys, |key| literal(&key));
            conditions.push(format!("({key} IS NULL OR {key} NOT IN ({keys}))"));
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
        let columns: Vec<String> = mapping
            .relation()
            .columns
            .iter()
            .map(select_expression)
            .collect();
        let columns = format!("{}, {}", columns.join(", "), builder.version_expression());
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
            // A nested transaction would need a second commit.
            let begin = "IF @@TRANCOUNT = 0 BEGIN TRANSACTION";
            self.session.batch(READING, begin).await?;
            return read(&columns, LOCK_HINTS, mapping.order_index).await;
        }
        // A scan is not a snapshot: it can skip a transaction's first row and then, after the
        // commit, return its second row. However, every row that precedes a row seen by one scan is
        // visible to the next scan, so the table is scanned twice. The first scan does not need row
        // versions.
        let first_scan = read(&format!("{order}, 0"), READ_HINTS, 0).await?;
        if first_scan.rows.is_empty() {
            return Ok(first_scan);
        }
        let (first_scan, mut batch) = (
            first_scan.rows,
            read(&columns, READ_HINTS, mapping.order_index).await?,
        );
        let is_new = |row: &QueuedRow| {
            first_scan
                .binary_search_by_key(&row.number, |scanned_row| scanned_row.number)
                .is_err()
        };
        if let Some(first) = batch.rows.iter().position(is_new) {
            batch.rows.truncate(first);
            // Rows that were merely appended after the others are left for the next poll.
            batch.is_full |= first < first_scan.len();
        }
        Ok(batch)
    }

    /// Marks these row versions as delivered, or deletes them. Returns the number of affected rows;
    /// the rest were changed, marked or deleted by another session.
    pub(crate) async fn mark(
        &self,
        mapping: &TableMapping,
        rows: &mut [NumberedRow],
    ) -> Result<u64, SqlServerError> {
        rows.sort_unstable();
        let builder = SqlBuilder(mapping);
        let table = builder.table();
        let statement = match builder.mark_assignment() {
            Some(assignment) => format!("UPDATE {table} WITH (ROWLOCK) SET {assignment}"),
            None => format!("DELETE FROM {table} WITH (ROWLOCK)"),
        };
        let [.., max_size] = MARK_BATCH_SIZES;
        let mut marked_count = 0;
        for rows in rows.chunks(max_size) {
            let mut sizes = MARK_BATCH_SIZES.into_iter();
            let size = sizes.find(|size| *size >= rows.len()).unwrap_or(max_size);
            // Pad the batch by repeating the last row; duplicates are marked only once.
            let last = rows.last().into_iter().cycle();
            let padded_rows: Vec<NumberedRow> =
                rows.iter().chain(last).take(size).copied().collect();
            let mut parameters = Parameters::default();
            let predicate = pending_versions_condition(&builder, &padded_rows, &mut parameters);
            let sql = format!("{statement} WHERE {predicate}; SELECT @@ROWCOUNT");
            marked_count += self.query_count(MARKING, &sql, &parameters).await?;
        }
        Ok(marked_count)
    }

    /// Releases the row locks acquired when the rows were read.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn release_rows(&self) -> Result<(), SqlServerError> {
        let commit = "IF @@TRANCOUNT > 0 COMMIT TRANSACTION";
        self.session.batch(MARKING, commit).await.map(drop)
    }

    /// Records a failed attempt for this row version. Returns the new attempt count, or `None` if
    /// attempts are not counted or the row has changed.
    pub(crate) async fn record_rejection(
        &self,
        mapping: &TableMapping,
        row: NumberedRow,
        reason: &str,
    ) -> Result<Option<i32>, SqlServerError> {
        let builder = SqlBuilder(mapping);
        let Some(attempts) = builder.attempts_column() else {
            return Ok(None);
        };
        let mut parameters = Parameters::default();
        let number = parameters.add(row.number);
        let mut changes = format!("{attempts} = COALESCE({attempts}, 0) + 1");
        if let Some((error, length)) = builder.error_column() {
            let reason: String = reason.chars().take(length).collect();
            changes.push_str(&format!(", {error} = {}", parameters.add(reason)));
        }
        let (table, order) = (builder.table(), builder.order_column());
        let predicate = pending_versions_condition(&builder, &[row], &mut parameters);
        let sql = format!(
            "UPDATE {table} WITH (ROWLOCK) SET {changes} WHERE {predicate}; IF @@ROWCOUNT > 0 SELECT {attempts} FROM {table} WHERE {order} = {number}"
        );
        let attempts = self
            .query_count(RECORDING_FAILURE, &sql, &parameters)
            .await?;
        Ok(i32::try_from(attempts)
            .ok()
            .filter(|attempts| *attempts > 0))
    }

    /// Runs a statement and returns the number in its last result row.
    pub(super) async fn query_count(
        &self,
        operation: &'static str,
        sql: &str,
        parameters: &Parameters,
    ) -> Result<u64, SqlServerError> {
        let results = self
            .session
            .query(operation, sql, &parameters.values())
            .await?;
        let row = results.into_iter().flatten().next_back().map(row_to_text);
        let text = row.and_then(|row| row.into_iter().next().flatten());
        Ok(text.and_then(|text| text.parse().ok()).unwrap_or_default())
    }
}

/// Returns the condition that matches these row versions while they are pending.
fn pending_versions_condition(
    builder: &SqlBuilder<'_>,
    rows: &[NumberedRow],
    parameters: &mut Parameters,
) -> String {
    let numbers = parameters.add_list(rows.iter().map(|row| row.number));
    let pending_condition = format!(
        "{} IN ({numbers}) AND {}",
        builder.order_column(),
        builder.pending_condition()
    );
    let versions: Option<Vec<i64>> = rows.iter().map(|row| row.version).collect();
    let Some(versions) = versions else {
        return pending_condition;
    };
    // The version hash covers the row number, so the two lists need not be paired. With a plain
    // `IN` list, the server would recompute the hash for each element.
    let versions = versions
        .into_iter()
        .map(|version| format!("({})", parameters.add(version)));
    format!(
        "{pending_condition} AND {} IN (SELECT version FROM (VALUES {}) AS sent (version))",
        builder.version_expression(),
        versions.collect::<Vec<_>>().join(", ")
    )
}
