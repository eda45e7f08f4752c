//! The wait for transactions that are in the binlog before the position, but not visible yet.
//!
//! The server logs a transaction before it commits it, and a prepared XA transaction can stay in
//! that state. Such a row would be neither in the scan nor in the binlog after the position. A locking
//! read waits for it. Below REPEATABLE READ, that read locks no gaps and at once unlocks each row
//! that fails its condition, so with a condition that always fails it does not hold up writers.

use super::{first_values, last_values, sort_key};
use crate::model::{TableName, scale_limit};
use crate::source::mysql::connection::{Connection, quote, quote_table};
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::queue::{Index, Layout, SortKey};

type Result<T> = std::result::Result<T, MySqlError>;
type KeyValues = Vec<Option<String>>;

/// The number of rows that one statement passes. It holds a metadata lock for two seconds at most.
const MAX_ROWS: usize = 10_000;
const TIME_LIMIT: &str = "/*+ MAX_EXECUTION_TIME(2000) */";
/// A lock timeout, a deadlock and the time limit.
const WAIT_ERRORS: [u16; 3] = [1205, 1213, 3024];
const ACCESS_DENIED: u16 = 1142;

/// A pass over one table.
pub(super) struct CommitWait {
    name: TableName,
    /// The table, with the hint for its key.
    source: String,
    /// The key, and its values in the row that was the last at the start. Without them, one
    /// statement passes all rows.
    key: Option<(SortKey, KeyValues)>,
    /// The key's values in the last row that has been passed.
    passed: Option<KeyValues>,
    rows: usize,
    has_waited: bool,
}

/// Returns an index that identifies each row.
pub(super) fn find_key(layout: &Layout) -> Option<&Index> {
    let is_required = |name: &String| layout.column(name).is_ok_and(|it| !it.is_nullable);
    let mut indexes = layout.indexes.iter();
    indexes.find(|index| index.is_unique && index.columns.iter().all(is_required))
}

impl CommitWait {
    /// Starts the pass, in a session that reads uncommitted rows.
    pub(super) async fn start(connection: &Connection, table: &TableName) -> Result<Self> {
        let layout = Layout::load(connection, table).await?;
        let (mut source, mut key) = (quote_table(table), None);
        if let Some(index) = find_key(&layout) {
            source = format!("{source} FORCE INDEX ({})", quote(&index.name));
            let order = sort_key(&layout, &index.columns)?;
            let last = last_values(connection, &source, &order).await?;
            if last.is_none() {
                // There is no row to wait for, whereas new ones could keep a statement waiting.
                source = "DUAL".to_owned();
            }
            key = last.map(|last| (order, last));
        }
        Ok(Self {
            name: table.clone(),
            source,
            key,
            passed: None,
            rows: scale_limit(MAX_ROWS),
            has_waited: false,
        })
    }

    /// Tries to pass the next rows. Returns `None` once all are passed.
    pub(super) async fn step(mut self, connection: &Connection) -> Result<Option<Self>> {
        let (mut range, mut end) = ("TRUE".to_owned(), None);
        if let Some((key, last)) = &self.key {
            let after = self.passed.as_ref().map(|it| key.follows(it, false));
            let until = |end| {
                format!(
                    "{} AND NOT {}",
                    after.as_deref().unwrap_or("TRUE"),
                    key.follows(end, false)
                )
            };
            let (source, order, skipped) = (&self.source, key.order_list(false), self.rows - 1);
            let rest = format!(
                "{source} WHERE {} ORDER BY {order} LIMIT {skipped}, 1",
                until(last)
            );
            end = first_values(connection, key, &rest).await?;
            range = until(end.as_ref().unwrap_or(last));
        }
        let limit = self.key.as_ref().map_or("", |_| TIME_LIMIT);
        let sql = format!(
            "SELECT {limit} 1 FROM {} WHERE {range} AND RAND() < 0 LOCK IN SHARE MODE",
            self.source
        );
        let name = &self.name;
        match connection.execute(&sql).await {
            Ok(_) if end.is_none() => return Ok(None),
            Ok(_) => (self.passed, self.rows) = (end, scale_limit(MAX_ROWS).min(self.rows * 10)),
            Err(error) if error.code().is_some_and(|it| WAIT_ERRORS.contains(&it)) => {
                if !std::mem::replace(&mut self.has_waited, true) {
                    tracing::warn!(
                        "The snapshot is waiting for an open transaction that has written to {name}; if this \
                         lasts, look for it in information_schema.innodb_trx and with XA RECOVER."
                    );
                }
                self.rows = self.rows.div_ceil(10);
            }
            Err(error) if error.code() == Some(ACCESS_DENIED) => {
                return Err(MySqlError::Unusable(format!(
                    "the snapshot cannot wait for the open transactions in {name}: {error}; before MySQL \
                     8.0.22, grant the user LOCK TABLES on its database"
                )));
            }
            Err(error) => return Err(error),
        }
        Ok(Some(self))
    }
}
