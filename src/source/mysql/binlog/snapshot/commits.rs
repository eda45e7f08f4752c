//! The wait for transactions that are in the binlog before the position, but not visible yet.
//!
//! The server logs a transaction before it commits it, and a prepared XA transaction can stay in
//! that state. Such a row would be neither in the scan nor in the binlog after the position. A locking
//! read waits for it. Below REPEATABLE READ, that read locks no gaps and at once unlocks each row
//! that fails its condition, so with a condition that always fails it does not hold up writers.

use super::survey::{KeyValues, Survey};
use crate::model::{TableName, scale_limit};
use crate::source::mysql::error::MySqlError;

type Result<T> = std::result::Result<T, MySqlError>;

/// The number of rows that one statement passes. It holds a metadata lock for two seconds at most.
const MAX_ROWS: usize = 10_000;
/// A lock timeout, a deadlock and the time limit.
const WAIT_ERRORS: [u16; 3] = [1205, 1213, 3024];
const ACCESS_DENIED: u16 = 1142;

/// A pass over one table.
pub(super) struct CommitWait<S: Survey> {
    name: TableName,
    extent: S::Extent,
    /// The key's values in the last row that has been passed.
    passed: Option<KeyValues>,
    rows: usize,
    has_waited: bool,
}

impl<S: Survey> CommitWait<S> {
    pub(super) async fn start(survey: &S, table: &TableName) -> Result<Self> {
        Ok(Self {
            name: table.clone(),
            extent: survey.read_extent(table).await?,
            passed: None,
            rows: scale_limit(MAX_ROWS),
            has_waited: false,
        })
    }

    /// Tries to pass the next rows. Returns `None` once all are passed.
    pub(super) async fn step(mut self, survey: &S) -> Result<Option<Self>> {
        let after = self.passed.as_ref();
        let end = survey.find_row(&self.extent, after, self.rows).await?;
        let outcome = survey.lock_rows(&self.extent, after, end.as_ref()).await;

        let name = &self.name;
        match outcome {
            Ok(()) if end.is_none() => return Ok(None),
            Ok(()) => (self.passed, self.rows) = (end, scale_limit(MAX_ROWS).min(self.rows * 10)),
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
