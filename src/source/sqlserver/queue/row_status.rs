//! Statements that mark rows as delivered or record their rejection.

use super::Database;
use super::access_path::AccessPath;
use super::identity::{Identity, pad};
use super::parameters::Parameters;
use super::rows::version_expression;
use crate::source::poll::{Rejection, RowHandle, TableMapping};
use crate::source::sql::{RowChange, SqlDatabase};
use crate::source::sqlserver::SqlServerError;

const MARKING: &str = "marking delivered rows in the outbox table";
const RECORDING_FAILURE: &str = "recording a failed delivery attempt";

/// Makes a write fail instead of waiting for a row lock. It lasts for one call of `sp_executesql`.
pub(super) const WITHOUT_WAITING: &str = "SET LOCK_TIMEOUT 2; ";

impl Database {
    /// Applies a change to those of `rows` that meet its condition, and returns their number. If
    /// one stays in the old state, the change is undone and the result is `None` (rule R13).
    /// `versions` is empty, or the result of [`version_test`]. `settings` precedes the statements.
    pub(super) async fn change_state(
        &self,
        operation: &'static str,
        mapping: &TableMapping,
        change: &RowChange,
        (rows, versions): (&str, &str),
        parameters: &Parameters,
        settings: &str,
    ) -> Result<Option<u64>, SqlServerError> {
        let table = Database::sql(mapping).table();
        let sql = |path: AccessPath| {
            let statement = path.change(&table, change.assignments.as_deref());
            let condition = path.filter(&change.condition);
            // Counting also sees what triggers did, and the locks keep other sessions from changing
            // the counts. The savepoint is needed because the rows may be locked in an outer
            // transaction.
            let count = count_and_lock(path, &table, rows, &change.old_state);
            format!(
                "{settings}BEGIN TRANSACTION; SAVE TRANSACTION outboxd;
DECLARE @before int = ({count});
{statement} WHERE {rows} AND {condition}{versions};
DECLARE @changed int = @@ROWCOUNT;
DECLARE @after int = ({count});
DECLARE @result int = CASE WHEN @after = 0 OR @after <= @before - @changed THEN @changed END;
IF @result IS NULL ROLLBACK TRANSACTION outboxd;
COMMIT TRANSACTION;
SELECT @result"
            )
        };
        self.seek_number(mapping, operation, parameters, sql).await
    }

    /// Marks these row versions as delivered, or deletes them. Returns the number of affected rows,
    /// which excludes rows that another session has changed, or `None` if one would stay pending.
    pub async fn mark_delivered(
        &self,
        mapping: &TableMapping,
        rows: &[RowHandle],
    ) -> Result<Option<u64>, SqlServerError> {
        let mut targets = rows.to_vec();
        targets.sort_by_key(|row| row.id().number());
        let (builder, identity) = (Database::sql(mapping), Identity::of(mapping));
        let mut marked_count = 0;
        for targets in targets.chunks(identity.max_rows()) {
            let mut parameters = Parameters::default();
            let rows = identity.is_one_of(targets.iter().map(RowHandle::id), &mut parameters);
            let versions = version_test(mapping, targets, &mut parameters);
            let change = RowChange {
                assignments: builder.mark_assignments(),
                condition: builder.pending_condition(),
                old_state: builder.pending_condition(),
                max_rows: None,
            };
            let selection = (&*rows, &*versions);
            let mark = self.change_state(
                MARKING,
                mapping,
                &change,
                selection,
                &parameters,
                WITHOUT_WAITING,
            );
            let Some(count) = mark.await? else {
                return Ok(None);
            };
            marked_count += count;
        }
        Ok(Some(marked_count))
    }

    /// Releases the row locks acquired when the rows were read.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn release_rows(&self) -> Result<(), SqlServerError> {
        let commit = "IF @@TRANCOUNT > 0 COMMIT TRANSACTION";
        self.session.batch(MARKING, commit).await.map(drop)
    }

    /// See [`PollSession::record_rejection`](crate::source::poll::interface::PollSession::record_rejection).
    pub async fn reject(
        &self,
        mapping: &TableMapping,
        row: &RowHandle,
        rejection: Rejection<'_>,
    ) -> Result<Option<i32>, SqlServerError> {
        let targets = std::slice::from_ref(row);
        let (builder, mut parameters) = (Self::sql(mapping), Parameters::default());
        let row = Identity::of(mapping).is_one_of([row.id()].into_iter(), &mut parameters);
        let versions = version_test(mapping, targets, &mut parameters);
        let Some(steps) = builder.rejection(rejection, |text| parameters.add(text.to_owned()))
        else {
            return Ok(None);
        };
        let (table, attempts) = (builder.table(), &steps.attempts);
        let pending = builder.pending_condition();
        let sql = |path: AccessPath| {
            let update = |list: Option<&str>, condition: &str| match list {
                Some(_) => format!(
                    "IF @found > 0 {} WHERE {condition};\n",
                    path.change(&table, list)
                ),
                None => String::new(),
            };
            let is_given_up = format!("{row} AND {}", path.filter(&steps.is_given_up));
            let updates = update(steps.on_failure.as_deref(), &row)
                + &update(steps.on_dead.as_deref(), &is_given_up);
            let count = count_and_lock(path, &table, &row, &pending);
            let source = path.source(&table, "ROWLOCK");
            // The version is compared once, because the first update may change it.
            format!(
                "{WITHOUT_WAITING}BEGIN TRANSACTION;
DECLARE @found int = ({count}{versions});
{updates}IF @found > 0 SELECT {attempts} FROM {source} WHERE {row};
COMMIT TRANSACTION"
            )
        };
        let attempts = self
            .seek_number(mapping, RECORDING_FAILURE, &parameters, sql)
            .await?;
        Ok(attempts.and_then(|attempts| i32::try_from(attempts).ok()))
    }
}

/// Returns the query that locks these rows, and counts those that meet a condition.
fn count_and_lock(path: AccessPath, table: &str, rows: &str, condition: &str) -> String {
    let (source, condition) = (
        path.source(table, "UPDLOCK, ROWLOCK"),
        path.filter(condition),
    );
    format!("SELECT COUNT(*) FROM {source} WHERE {rows} AND {condition}")
}

/// Returns `AND` and the condition that a row has one of these versions.
fn version_test(
    mapping: &TableMapping,
    targets: &[RowHandle],
    parameters: &mut Parameters,
) -> String {
    let versions = targets.iter().map(RowHandle::version);
    // The version hash covers the identity, so the two lists need not be paired. With a plain `IN`
    // list, the server would recompute the hash for each element.
    let versions = pad(versions).map(|version| format!("({})", parameters.add(version)));
    format!(
        " AND {} IN (SELECT version FROM (VALUES {}) AS sent (version))",
        version_expression(mapping),
        versions.collect::<Vec<_>>().join(", ")
    )
}
