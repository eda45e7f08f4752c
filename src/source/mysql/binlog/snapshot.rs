//! The rows that predate a position in the binlog, read without a global lock or a transaction.
//!
//! The position is taken first, so a row that the scan misses is in the binlog after it, unless it
//! was deleted before. `commits` closes the exception to that. A scan ends at the row that was the
//! last at its start: a later row could overtake one that commits behind the scan.
//!
//! A scan by the table's key takes short statements. Any other order comes from a cursor, because
//! such statements would miss a row whose sort key changes, and could each take a pass over the table.
//! A table that is too large for a cursor therefore gives up its order, even if that has an index.

mod commits;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::time::Duration;

use async_trait::async_trait;

use super::position::BinlogPosition;
use super::resume::ensure_applied;
use super::server::LogState;
use super::source::BinlogSource;
use crate::model::{Predicate, RelationId, TableName, scale_limit};
use crate::source::changes::{OrderColumns, Result, SnapshotRows};
use crate::source::mysql::catalog::{self, TableDefinition};
use crate::source::mysql::connection::Connection;
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;
use crate::source::mysql::stored_tables::{RowReader, SnapshotReader};
use crate::source::table::{FetchSize, RowSelection, RowVisitor, StoredRow, Table, TableReader};
use commits::CommitWait;
use survey::Survey;

/// Both sessions compare `TIMESTAMP` values in a zone in which no hour occurs twice. Each is idle
/// while the other works, or the broker is slow.
const SESSION_SQL: &str = "SET SESSION time_zone = '+00:00', wait_timeout = 604800";
/// The second session finds the rows that are not committed yet, and waits for each only briefly.
const SURVEY_SQL: &str = "SET SESSION innodb_lock_wait_timeout = 1; SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED";

/// A count only shows the progress, so it must not use up the session's timeout at each attempt.
const COUNT_TIME_LIMIT: Duration = Duration::from_secs(10);
/// The most rows that the server lists for a cursor unless it is asked to. With UUIDs as their keys, they take
/// about 1 GB of temporary space.
const MAX_SORTED_ROWS: usize = 4_000_000;
/// The server has no temporary file, disk space, sort memory or prepared statement for a cursor.
const REFUSAL_ERRORS: [u16; 11] = [1, 3, 14, 1004, 1021, 1026, 1030, 1038, 1041, 1114, 1461];

struct TableSnapshot<S: Survey> {
    reader: Box<dyn SnapshotReader>,
    options: MySqlOptions,
    /// Whether the user has chosen the order, so that no other one may take its place.
    is_order_configured: bool,
    /// The session for everything but the rows.
    survey: S,
    tables: Vec<(Table, RowSelection)>,
    definitions: HashMap<RelationId, TableDefinition>,
    /// The table that is being scanned.
    scanned: parking_lot::Mutex<Option<RelationId>>,
    wait: Option<CommitWait<S>>,
}

/// Opens the two sessions of a snapshot.
pub(super) async fn open(
    source: &BinlogSource,
    position: Option<&BinlogPosition>,
) -> Result<Box<dyn SnapshotRows>> {
    let options = &source.options;
    let rows = Connection::open(options).await?;
    let survey = Connection::open(options).await?;
    if let Some(position) = position {
        for connection in [&rows, &survey] {
            ensure_applied(position, &LogState::read(connection).await?)?;
        }
    }

    rows.execute(SESSION_SQL).await?;
    let settings = format!("{SESSION_SQL}; {SURVEY_SQL}");
    survey.execute(&settings).await?;

    let reader = Box::new(RowReader::new(rows));
    let outboxes = catalog::outboxes(&survey, options).await?;
    let settings = SnapshotSettings {
        options,
        position_table: source.position_table.as_ref(),
        filter: source.snapshot_filter.as_ref(),
        is_order_configured: !source.snapshot_order.is_empty(),
    };
    Ok(Box::new(TableSnapshot::new(
        reader, survey, outboxes, settings,
    )))
}

/// The part of a connector's settings that its snapshot depends on.
#[derive(Clone, Copy)]
struct SnapshotSettings<'s> {
    options: &'s MySqlOptions,
    position_table: Option<&'s TableName>,
    filter: Option<&'s Predicate>,
    is_order_configured: bool,
}

impl<S: Survey> TableSnapshot<S> {
    fn new(
        reader: Box<dyn SnapshotReader>,
        survey: S,
        mut outboxes: Vec<TableDefinition>,
        settings: SnapshotSettings<'_>,
    ) -> Self {
        outboxes.retain(|outbox| Some(&outbox.name) != settings.position_table);
        let selection = RowSelection {
            conditions: Vec::from_iter(settings.filter.map(Into::into)),
            order_by: Vec::new(),
        };

        let mut tables = Vec::new();
        let mut definitions = HashMap::new();
        for (definition, id) in outboxes.into_iter().zip((1..).map(RelationId)) {
            tables.push((definition.to_table(id, settings.options), selection.clone()));
            definitions.insert(id, definition);
        }

        Self {
            reader,
            options: settings.options.clone(),
            is_order_configured: settings.is_order_configured,
            survey,
            tables,
            definitions,
            scanned: parking_lot::Mutex::default(),
            wait: None,
        }
    }

    /// Fails with a transient error if the table is no longer as it was registered.
    async fn verify(&self, id: RelationId) -> Result<()> {
        let Some(registered) = self.definitions.get(&id) else {
            return Ok(());
        };
        let name = &registered.name;
        if self.survey.describe(name).await?.as_ref() == Some(registered) {
            return Ok(());
        }

        let message =
            format!("table {name} was altered during the snapshot, which will start again");
        Err(MySqlError::NotYet(message).into())
    }

    /// Replaces a permanent error by a transient one if a migration explains it.
    async fn explain<T>(&self, id: RelationId, result: Result<T>) -> Result<T> {
        if result.as_ref().is_err_and(|it| !it.class().is_transient()) {
            self.verify(id).await?;
        }
        result
    }

    async fn open_scan(&self, table: &Table, selection: &RowSelection) -> Result<()> {
        let order = &selection.order_by;
        let key = self.survey.read_key(table.name()).await?;

        let is_key_order = key.as_deref().unwrap_or_default().starts_with(order);
        if !is_key_order {
            let Some(obstacle) = self.try_cursor(table, selection).await? else {
                return Ok(());
            };
            tracing::warn!(
                "The snapshot cannot sort the rows of {} by {}, so it may send events with the same key in \
                 another order: {obstacle}.",
                table.name(),
                order.join(", ")
            );
        }

        let mut selection = selection.clone();
        selection.order_by = match key {
            Some(_) => Vec::new(),
            // The reader then identifies the rows by the last sort column.
            None => Vec::from_iter(order.last().cloned()),
        };
        let limit = self.survey.limit_scan(table.name()).await?;
        self.reader.open_pages(table, &selection, limit).await
    }

    /// Opens the scan with a cursor, or returns why the server cannot afford one.
    async fn try_cursor(&self, table: &Table, selection: &RowSelection) -> Result<Option<String>> {
        let name = table.name();
        let order = selection.order_by.join(", ");

        let max_rows = scale_limit(MAX_SORTED_ROWS);
        if !self.is_order_configured && self.reader.may_exceed(table, selection, max_rows).await? {
            return Ok(Some(format!(
                "it may have more than {max_rows} rows to send; to have the server sort them in its \
                 temporary space anyway, stop outboxd and set outboxd.snapshot.order.by={order}"
            )));
        }

        let outcome = self.reader.open_cursor(table, selection, &self.options);
        let refusal = match outcome.await {
            Ok(()) => return Ok(None),
            Err(error)
                if error
                    .code()
                    .is_some_and(|code| REFUSAL_ERRORS.contains(&code)) =>
            {
                error
            }
            Err(error) => return Err(error.into()),
        };

        if self.is_order_configured {
            let message = format!(
                "the rows of table {name} cannot be sorted by {order}: {refusal}; raise the server's limit, \
                 or remove outboxd.snapshot.order.by"
            );
            return Err(MySqlError::Unusable(message).into());
        }
        Ok(Some(refusal.to_string()))
    }
}

#[async_trait]
impl<S: Survey> SnapshotRows for TableSnapshot<S> {
    fn tables(&self) -> Vec<(Table, RowSelection)> {
        self.tables.clone()
    }

    async fn row_order(&self, table: &Table) -> Result<Option<OrderColumns>> {
        let result = self.survey.row_order(table).await;
        self.explain(table.relation.id, result).await
    }

    async fn has_several_rows(&self, table: &Table, selection: &RowSelection) -> Result<bool> {
        let result = self.reader.may_exceed(table, selection, 1).await;
        self.explain(table.relation.id, result).await
    }

    async fn wait_for_commits(&mut self, table: &Table) -> Result<bool> {
        let (survey, started) = (&self.survey, self.wait.take());
        let step = async {
            let wait = match started {
                Some(wait) => wait,
                None => CommitWait::start(survey, table.name()).await?,
            };
            wait.step(survey).await
        };
        let result = Box::pin(step).await.map_err(Into::into);
        self.wait = self.explain(table.relation.id, result).await?;
        Ok(self.wait.is_none())
    }
}

#[async_trait]
impl<S: Survey> TableReader for TableSnapshot<S> {
    fn max_listed_ids(&self) -> usize {
        self.reader.max_listed_ids()
    }

    async fn count(&self, table: &Table, selection: &RowSelection) -> Result<u64> {
        let count = self.reader.count_within(table, selection, COUNT_TIME_LIMIT);
        self.explain(table.relation.id, count.await).await
    }

    async fn visit(
        &self,
        table: &Table,
        columns: &[&str],
        selection: &RowSelection,
        visitor: &mut RowVisitor<'_>,
    ) -> Result<()> {
        self.reader.visit(table, columns, selection, visitor).await
    }

    async fn open(&self, table: &Table, selection: &RowSelection) -> Result<()> {
        let id = table.relation.id;
        let result = Box::pin(self.open_scan(table, selection)).await;
        self.explain(id, result).await?;
        *self.scanned.lock() = Some(id);
        // From here on, the reader compares the table with the definition that it has just loaded.
        self.verify(id).await
    }

    async fn fetch(&self, fetch_size: &mut FetchSize) -> Result<Vec<StoredRow>> {
        let result = self.reader.fetch(fetch_size).await;
        let scanned = *self.scanned.lock();
        match scanned {
            // A migration that rewrites the keys makes the listed rows look deleted.
            Some(id) if result.as_ref().is_ok_and(Vec::is_empty) => {
                self.verify(id).await.and(result)
            }
            Some(id) => self.explain(id, result).await,
            None => result,
        }
    }

    async fn close(&self) -> Result<()> {
        self.reader.close().await
    }
}
