//! The statements that the shared queue code asks a database to run.

use super::{Dialect, QueueSql};
use crate::source::DatabaseError;
use crate::source::advisory::QueryError;
use crate::source::poll::{RowId, TableMapping};

/// The values of a result row, as text.
pub(in crate::source) type TextRow = Vec<Option<String>>;

/// An update or deletion that must take rows out of a state.
pub(in crate::source) struct RowChange {
    /// The SET list, or `None` to delete the rows.
    pub(in crate::source) assignments: Option<String>,
    /// The condition for the rows that are changed.
    pub(in crate::source) condition: String,
    /// The condition that no changed row may meet afterwards.
    pub(in crate::source) old_state: String,
    /// The number of rows above which [`SqlDatabase::change_rows`] changes none. A mark lists its
    /// rows itself, so it neither sets nor checks this.
    pub(in crate::source) max_rows: Option<usize>,
}

/// A session with a SQL database.
///
/// `operation` names the work in an error message, such as "retrying dead rows".
///
/// # Guarantees
///
/// - **A result is complete, or the call fails.** The shared code takes a missing row for one that
///   does not exist.
/// - **A row has one [`RowId`].** The IDs of these methods equal those that a read returns.
/// - **Errors are told apart** (rule R9). A rejected statement becomes a finding about the settings,
///   and a row failure is blamed on a row (rule R21). A lost connection must be neither. After
///   either, the session must accept further statements, at the latest once its transaction ends.
pub(in crate::source) trait SqlDatabase: Sync {
    type Error: Into<DatabaseError> + QueryError + Send;
    const DIALECT: &'static dyn Dialect;

    /// Runs SQL that has no parameters, and returns its rows. NULL is `None`.
    fn fetch(
        &self,
        operation: &'static str,
        sql: &str,
    ) -> impl Future<Output = Result<Vec<TextRow>, Self::Error>> + Send;

    /// Returns the first rows that meet a condition, in the mapping's order.
    fn list_rows(
        &self,
        table: &TableMapping,
        condition: &str,
        limit: usize,
    ) -> impl Future<Output = Result<Vec<RowId>, Self::Error>> + Send;

    /// Returns the condition for 1 to 500 rows, which has no parameters and can use an index.
    fn is_one_of(&self, table: &TableMapping, rows: &[RowId]) -> Result<String, Self::Error>;

    /// Applies a change, and returns `columns` of the affected rows. If a row stays in the old state,
    /// even because of a trigger, its change is undone and the result is `None` (rule R13).
    ///
    /// The write itself must check the condition, because another session can change a row after
    /// it was listed. The changes of other rows need not be undone.
    async fn change_rows(
        &self,
        operation: &'static str,
        table: &TableMapping,
        change: &RowChange,
        columns: &str,
    ) -> Result<Option<Vec<TextRow>>, Self::Error>;

    /// Returns the server's reason if it has rejected a statement, and always will.
    fn rejection_reason(error: &Self::Error) -> Option<String>;

    /// Returns whether a statement names a column or a table that does not exist.
    fn is_undefined_name(error: &Self::Error) -> bool;

    /// Creates an error that only a change of the table or the configuration can fix.
    fn unusable(message: String) -> Self::Error;

    /// Returns the builder of a table's conditions and assignments in this database's syntax.
    fn sql(table: &TableMapping) -> QueueSql<'_> {
        QueueSql::new(Self::DIALECT, table)
    }

    /// Like [`Self::fetch`]. The inner error is the reason why the server rejects the statement.
    async fn try_fetch(
        &self,
        operation: &'static str,
        sql: &str,
    ) -> Result<Result<Vec<TextRow>, String>, Self::Error> {
        match self.fetch(operation, sql).await {
            Ok(rows) => Ok(Ok(rows)),
            Err(error) => Self::rejection_reason(&error).map(Err).ok_or(error),
        }
    }
}
