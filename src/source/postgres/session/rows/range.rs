//! Reads the first rows of an ordered selection, for which the server needs no temporary space.

use super::{RowReader, select_sql};
use crate::source::postgres::SourceError;
use crate::source::postgres::session::row_order::order_by_clause;
use crate::source::table::{RowSelection, Table};

impl RowReader {
    /// Like [`Self::open_scan`], for at most `limit` rows after the first `skipped` ones.
    pub(crate) async fn open_range(
        &self,
        table: &Table,
        selection: &RowSelection,
        skipped: usize,
        limit: usize,
    ) -> Result<(), SourceError> {
        let query = select_sql(table, table.value_names(), selection);
        let order = order_by_clause(table, &selection.order_by);
        let limit = i64::try_from(limit).unwrap_or(i64::MAX);
        let query = format!("{query}{order} LIMIT {limit} OFFSET {skipped}");
        self.declare_cursor(table, &query).await
    }
}
