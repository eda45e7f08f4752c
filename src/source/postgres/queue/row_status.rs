//! Statements that mark rows as delivered or record their rejection.

use postgres_protocol::escape::escape_literal;

use crate::source::poll::numbered::NumberedRow;
use crate::source::poll::{Keep, TableMapping};
use crate::source::postgres::{Database, SourceError};

const MARK_OPERATION: &str = "marking rows in the outbox table as delivered";

impl Database {
    /// Releases the row locks acquired when the rows were read.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn release_rows(&self) -> Result<(), SourceError> {
        self.execute(MARK_OPERATION, "COMMIT").await
    }
}

impl TableMapping {
    /// Marks these row versions as delivered, or deletes them. Returns the number of affected rows,
    /// which excludes rows that another session has changed, marked or deleted.
    pub(crate) async fn mark(
        &self,
        database: &Database,
        rows: &mut [NumberedRow],
    ) -> Result<u64, SourceError> {
        rows.sort_unstable();
        let runs = runs(rows);
        let runs = format!(
            "unnest({}, {}, {}) AS run (outboxd_first, outboxd_last, outboxd_index)",
            format_array(runs.iter().map(|run| run.first), "bigint"),
            format_array(runs.iter().map(|run| run.last), "bigint"),
            format_array(runs.iter().map(|run| run.index), "bigint")
        );
        let (table, order, pending_condition) = (
            self.table.sql_target(),
            &self.order,
            self.pending_condition(),
        );
        // `coalesce` stops the planner from using the partial index on pending rows. Statistics
        // usually show that index as empty, so the planner would scan the whole backlog per range.
        let mut condition = format!(
            "{order} BETWEEN outboxd_first AND outboxd_last AND coalesce({pending_condition}, false) AND (SELECT {})",
            self.numbering
        );
        let versions: Option<Vec<i64>> = rows.iter().map(|row| row.version).collect();
        if let Some(versions) = versions {
            let (version, version_type) = self.version();
            let versions = format_array(versions.into_iter(), version_type);
            condition += &format!(
                " AND {version} = ({versions})[{order} - outboxd_first + outboxd_index + 1]"
            );
        }
        let sql = match self.processed_assignment() {
            Some(assignment) if self.keep != Keep::NotAtAll => {
                format!("UPDATE {table} SET {assignment} FROM {runs} WHERE {condition}")
            }
            _ => format!("DELETE FROM {table} USING {runs} WHERE {condition}"),
        };
        database.execute_counting_rows(MARK_OPERATION, &sql).await
    }

    /// Records a rejection of this row version. Returns its attempt count if attempts are tracked
    /// and the row is unchanged.
    pub(crate) async fn record_rejection(
        &self,
        database: &Database,
        row: NumberedRow,
        reason: &str,
    ) -> Result<Option<i32>, SourceError> {
        let reason = |length: usize| {
            let truncated_reason: String = reason.chars().take(length).collect();
            escape_literal(&truncated_reason)
        };
        let (Some(assignments), Some(attempts)) =
            (self.rejection_assignments(&reason), self.attempts())
        else {
            return Ok(None);
        };
        let version_condition = row.version.map_or(String::new(), |version| {
            format!(
                " AND {} = '{version}' AND {}",
                self.version().0,
                self.numbering
            )
        });
        let sql = format!(
            "UPDATE {} SET {assignments} WHERE {} = {} AND {}{version_condition} RETURNING {attempts}",
            self.table.sql_target(),
            self.order,
            row.number,
            self.pending_condition(),
        );
        let rows = database
            .query_text_rows("recording a rejected row", &sql)
            .await?;
        let attempts = rows.first().and_then(|row| row.get(0));
        Ok(attempts.and_then(|text| text.parse().ok()))
    }
}

/// A run of consecutive row numbers that a single index scan can cover.
#[derive(Debug, PartialEq, Eq)]
struct ConsecutiveRun {
    first: i64,
    last: i64,
    /// The index of the run's first row in the sorted input.
    index: i64,
}

fn runs(sorted_rows: &[NumberedRow]) -> Vec<ConsecutiveRun> {
    let mut runs: Vec<ConsecutiveRun> = Vec::new();
    for (index, &NumberedRow { number, .. }) in (0..).zip(sorted_rows) {
        match runs.last_mut() {
            Some(run) if run.last.checked_add(1) == Some(number) => run.last = number,
            _ => runs.push(ConsecutiveRun {
                first: number,
                last: number,
                index,
            }),
        }
    }
    runs
}

fn format_array(values: impl Iterator<Item = i64>, element_type: &str) -> String {
    let values: Vec<String> = values.map(|value| value.to_string()).collect();
    format!("'{{{}}}'::{element_type}[]", values.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_numbers_are_grouped_into_runs() {
        assert_eq!(runs(&[]), []);
        let rows = NumberedRow::any_versions(&[1, 2, 3, 5, 7, 8, i64::MAX]);
        let expected = [(1, 3, 0), (5, 5, 3), (7, 8, 4), (i64::MAX, i64::MAX, 6)];
        assert_eq!(
            runs(&rows),
            expected.map(|(first, last, index)| ConsecutiveRun { first, last, index })
        );
    }
}
