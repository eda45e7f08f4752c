//! The rows that predate a position in the binlog, read without a global lock or a transaction.
//!
//! The position is taken first, so a row that the scan misses is in the binlog after it, unless it
//! was deleted before. `commits` closes the exception to that. A scan ends at the row that was the
//! last at its start: a later row could overtake one that commits behind the scan.
//!
//! A scan by the table's key takes short statements. In any other order, the server lists all rows at
//! the start, however many there are.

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
use crate::model::{Predicate, RelationId, TableName};
use crate::source::changes::{OrderColumns, Result, SnapshotRows, TieSearch};
use crate::source::mysql::catalog::{self, TableDefinition};
use crate::source::mysql::connection::Connection;
use crate::source::mysql::error::MySqlError;
use crate::source::mysql::options::MySqlOptions;
use crate::source::mysql::sent_times::read_zones;
use crate::source::mysql::stored_tables::{RowReader, SnapshotReader};
use crate::source::table::{
    Extent, FetchSize, RowSelection, RowVisitor, StoredRow, Table, TableReader,
};
use commits::CommitWait;
use survey::Survey;

/// Both sessions compare `TIMESTAMP` values in a zone in which no hour occurs twice. Each is idle
/// while the other works, or the broker is slow.
const SESSION_SQL: &str = "SET SESSION time_zone = '+00:00', wait_timeout = 604800";
/// The second session finds the rows that are not committed yet, and waits for each only briefly.
const SURVEY_SQL: &str = "SET SESSION innodb_lock_wait_timeout = 1; SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED";

/// A count only shows the progress, so it must not use up the session's timeout at each attempt.
const COUNT_TIME_LIMIT: Duration = Duration::from_secs(10);

struct TableSnapshot<S: Survey> {
    reader: Box<dyn SnapshotReader>,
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

    let reader = Box::new(RowReader::new(rows, options.clone()));
    let outboxes = catalog::outboxes(&survey, options).await?;
    let settings = SnapshotSettings {
        options,
        position_table: source.position_table.as_ref(),
        filter: source.snapshot_filter.as_ref(),
    };
    let mut snapshot = TableSnapshot::new(reader, survey, outboxes, settings);

    for (table, _) in &mut snapshot.tables {
        if let Some(definition) = snapshot.definitions.get(&table.relation.id) {
            table.facts.zones = read_zones(&snapshot.survey, options, definition).await?;
        }
    }
    Ok(Box::new(snapshot))
}

/// The part of a connector's settings that its snapshot depends on.
#[derive(Clone, Copy)]
struct SnapshotSettings<'s> {
    options: &'s MySqlOptions,
    position_table: Option<&'s TableName>,
    filter: Option<&'s Predicate>,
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

    async fn open_scan(
        &self,
        table: &Table,
        selection: &RowSelection,
        extent: Extent,
    ) -> Result<()> {
        let key = self.survey.read_key(table.name()).await?;
        if !key.unwrap_or_default().starts_with(&selection.order_by) {
            return self.reader.open_for(table, selection, extent).await;
        }

        let limit = self.survey.limit_scan(table.name()).await?;
        self.reader.open_pages(table, selection, limit).await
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

    async fn has_ties(&self, search: &TieSearch<'_>) -> Result<bool> {
        let result = self.reader.has_ties(search).await;
        self.explain(search.table.relation.id, result).await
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
        self.open_for(table, selection, Extent::Unknown).await
    }

    async fn open_for(
        &self,
        table: &Table,
        selection: &RowSelection,
        extent: Extent,
    ) -> Result<()> {
        let id = table.relation.id;
        let result = Box::pin(self.open_scan(table, selection, extent)).await;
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
