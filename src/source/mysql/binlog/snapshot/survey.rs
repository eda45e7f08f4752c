//! The facts that a snapshot needs besides the rows, and the statements that supply them.

use async_trait::async_trait;

use crate::model::TableName;
use crate::source::changes::{self, OrderColumns};
use crate::source::mysql::catalog::{self, TableDefinition};
use crate::source::mysql::connection::{Connection, TextRow, quote, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::queue::{Index, Layout, SortKey};
use crate::source::mysql::stored_tables::row_order;
use crate::source::table::{RowCondition, Table};

type Result<T> = std::result::Result<T, MySqlError>;
pub(super) type KeyValues = Vec<Option<String>>;

const TIME_LIMIT: &str = "/*+ MAX_EXECUTION_TIME(2000) */";

/// A session that sees uncommitted rows too, and holds no lock between two calls.
#[async_trait]
pub(super) trait Survey: Send + Sync {
    /// The rows of a table in the order of a key, up to the one that was the last at some time.
    type Extent: Send + Sync;

    /// Returns a table's current definition, or `None` if it does not exist.
    async fn describe(&self, table: &TableName) -> Result<Option<TableDefinition>>;

    /// Returns the columns of the index that identifies each row, if there is one.
    async fn read_key(&self, table: &TableName) -> Result<Option<Vec<String>>>;

    /// Detects the order of a table's rows.
    async fn row_order(&self, table: &Table) -> changes::Result<Option<OrderColumns>>;

    /// Returns a condition that excludes exactly the rows after the one that is now the last by the
    /// table's key. Returns `None` if the table has no key.
    async fn limit_scan(&self, table: &TableName) -> Result<Option<RowCondition>>;

    /// Returns an extent that includes every row that the table has now.
    async fn read_extent(&self, table: &TableName) -> Result<Self::Extent>;

    /// Returns the key of the row that is `count` rows after another, or after the start. Returns
    /// `None` if the extent ends before that, or the table has no key.
    async fn find_row(
        &self,
        extent: &Self::Extent,
        after: Option<&KeyValues>,
        count: usize,
    ) -> Result<Option<KeyValues>>;

    /// Succeeds only if no open transaction has written a row after `after` and up to `last`. A
    /// missing bound is that of the extent. Fails with the server's error after a short wait.
    async fn lock_rows(
        &self,
        extent: &Self::Extent,
        after: Option<&KeyValues>,
        last: Option<&KeyValues>,
    ) -> Result<()>;
}

pub(super) struct TableExtent {
    /// The table, with the hint for its key.
    source: String,
    /// The key, and its values in the last row. Without them, one statement passes all rows.
    key: Option<(SortKey, KeyValues)>,
}

#[async_trait]
impl Survey for Connection {
    type Extent = TableExtent;

    async fn describe(&self, table: &TableName) -> Result<Option<TableDefinition>> {
        catalog::describe(self, table).await
    }

    async fn read_key(&self, table: &TableName) -> Result<Option<Vec<String>>> {
        let layout = Layout::load(self, table).await?;
        let key = find_key(&layout.definition, &layout.indexes);
        Ok(key.map(|index| index.columns.clone()))
    }

    async fn row_order(&self, table: &Table) -> changes::Result<Option<OrderColumns>> {
        // The order does not depend on which column has the record's key.
        let key = table.value_names().next().unwrap_or_default();
        row_order(self, table, key).await
    }

    async fn limit_scan(&self, table: &TableName) -> Result<Option<RowCondition>> {
        let layout = Layout::load(self, table).await?;
        let Some(index) = find_key(&layout.definition, &layout.indexes) else {
            return Ok(None);
        };

        let key = sort_key(&layout, index)?;
        let condition = match last_values(self, &quote_table(table), &key).await? {
            Some(last) => format!("{} IS NOT TRUE", key.follows(&last, false)),
            None => "FALSE".to_owned(),
        };
        Ok(Some(RowCondition::any_of([condition].into_iter())))
    }

    async fn read_extent(&self, table: &TableName) -> Result<TableExtent> {
        let layout = Layout::load(self, table).await?;
        let mut source = quote_table(table);
        let Some(index) = find_key(&layout.definition, &layout.indexes) else {
            return Ok(TableExtent { source, key: None });
        };

        source = format!("{source} FORCE INDEX ({})", quote(&index.name));
        let order = sort_key(&layout, index)?;
        let last = last_values(self, &source, &order).await?;
        if last.is_none() {
            // There is no row to wait for, whereas new ones could keep a statement waiting.
            source = "DUAL".to_owned();
        }

        let key = last.map(|last| (order, last));
        Ok(TableExtent { source, key })
    }

    async fn find_row(
        &self,
        extent: &TableExtent,
        after: Option<&KeyValues>,
        count: usize,
    ) -> Result<Option<KeyValues>> {
        let Some((key, last)) = &extent.key else {
            return Ok(None);
        };

        let rest = format!(
            "{} WHERE {} ORDER BY {} LIMIT {}, 1",
            extent.source,
            between(key, after, last),
            key.order_list(false),
            count - 1
        );
        first_values(self, key, &rest).await
    }

    async fn lock_rows(
        &self,
        extent: &TableExtent,
        after: Option<&KeyValues>,
        last: Option<&KeyValues>,
    ) -> Result<()> {
        let (limit, range) = match &extent.key {
            Some((key, end)) => (TIME_LIMIT, between(key, after, last.unwrap_or(end))),
            None => ("", "TRUE".to_owned()),
        };

        let sql = format!(
            "SELECT {limit} 1 FROM {} WHERE {range} AND RAND() < 0 LOCK IN SHARE MODE",
            extent.source
        );
        self.execute(&sql).await.map(drop)
    }
}

/// Returns an index that identifies each row.
pub(super) fn find_key<'i>(table: &TableDefinition, indexes: &'i [Index]) -> Option<&'i Index> {
    let is_required = |name: &String| table.column(name).is_some_and(|column| !column.is_nullable);
    let is_key = |index: &&Index| index.is_unique && index.columns.iter().all(is_required);
    indexes.iter().find(is_key)
}

fn sort_key(layout: &Layout, index: &Index) -> Result<SortKey> {
    let names = Vec::from_iter(index.columns.iter().map(String::as_str));
    SortKey::new(layout, &names, true)
}

/// Returns the condition for the rows after `after`, up to and including `last`.
fn between(key: &SortKey, after: Option<&KeyValues>, last: &KeyValues) -> String {
    let start = after.map_or("TRUE".to_owned(), |after| key.follows(after, false));
    format!("{start} AND NOT {}", key.follows(last, false))
}

/// Returns the key's values in the first row of a query, given the part after its `FROM`.
async fn first_values(
    connection: &Connection,
    key: &SortKey,
    rest: &str,
) -> Result<Option<KeyValues>> {
    let sql = format!("SELECT {} FROM {rest}", key.select_list());
    let rows = connection.query(&sql).await?;
    let values = |row: &TextRow| {
        Vec::from_iter((0..key.len()).map(|index| row.text(index).map(str::to_owned)))
    };
    Ok(rows.first().map(values))
}

/// Returns the key's values in the last row, or `None` if there are no rows.
async fn last_values(
    connection: &Connection,
    source: &str,
    key: &SortKey,
) -> Result<Option<KeyValues>> {
    let rest = format!("{source} ORDER BY {} LIMIT 1", key.order_list(true));
    first_values(connection, key, &rest).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::mysql::binlog::snapshot::SURVEY_SQL;
    use crate::source::poll::snapshots::assert_sent;

    #[tokio::test]
    async fn survey_sees_uncommitted_rows_and_waits_for_their_locks() {
        assert!(SURVEY_SQL.contains("ISOLATION LEVEL READ UNCOMMITTED"));

        let extent = TableExtent {
            source: "outbox".to_owned(),
            key: None,
        };
        let connection = Connection::recording();
        connection.lock_rows(&extent, None, None).await.unwrap();
        assert_sent(&["FROM outbox WHERE TRUE AND RAND() < 0 LOCK IN SHARE MODE"]);
    }
}
