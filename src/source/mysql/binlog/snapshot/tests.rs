//! Tests of the snapshot's decisions, on a model of a table.

use std::sync::Arc;

use futures_executor::block_on;
use parking_lot::Mutex;

use super::survey::{KeyValues, find_key};
use super::*;
use crate::source::mysql::binlog::columns::tests::{define, table};
use crate::source::mysql::queue::Index;
use crate::source::table::RowCondition;

type Reply<T> = std::result::Result<T, MySqlError>;

/// The rows have the keys 1 to this.
const ROWS: usize = 250;
const LOCK_TIMEOUT: u16 = 1205;
const UNKNOWN_COLUMN: u16 = 1054;

#[derive(Default)]
struct State {
    definition: Option<TableDefinition>,
    /// The row of an open transaction.
    uncommitted: Option<usize>,
    /// The error with which each statement on the rows fails.
    error: Option<u16>,
    key: Option<Vec<String>>,
    scan: Option<String>,
}

#[derive(Clone, Default)]
struct Model(Arc<Mutex<State>>);

impl Model {
    fn run_statement(&self) -> Reply<()> {
        let error = self.0.lock().error;
        error.map_or(Ok(()), |code| Err(MySqlError::from_server(code, "")))
    }
}

fn number(key: Option<&KeyValues>) -> Option<usize> {
    key?[0].as_ref()?.parse().ok()
}

fn names(columns: &str) -> Vec<String> {
    columns.split_whitespace().map(str::to_owned).collect()
}

#[async_trait]
impl Survey for Model {
    type Extent = ();

    async fn describe(&self, _: &TableName) -> Reply<Option<TableDefinition>> {
        Ok(self.0.lock().definition.clone())
    }

    async fn read_key(&self, _: &TableName) -> Reply<Option<Vec<String>>> {
        Ok(self.0.lock().key.clone())
    }

    async fn row_order(&self, _: &Table) -> Result<Option<OrderColumns>> {
        unreachable!()
    }

    async fn limit_scan(&self, _: &TableName) -> Reply<Option<RowCondition>> {
        let limit = RowCondition::any_of([format!("id <= {ROWS}")].into_iter());
        Ok(self.0.lock().key.as_ref().map(|_| limit))
    }

    async fn read_extent(&self, _: &TableName) -> Reply<()> {
        Ok(())
    }

    async fn find_row(
        &self,
        (): &(),
        after: Option<&KeyValues>,
        count: usize,
    ) -> Reply<Option<KeyValues>> {
        let row = number(after).unwrap_or(0) + count;
        Ok((row <= ROWS).then(|| vec![Some(row.to_string())]))
    }

    async fn lock_rows(
        &self,
        (): &(),
        after: Option<&KeyValues>,
        last: Option<&KeyValues>,
    ) -> Reply<()> {
        let rows = number(after).unwrap_or(0) + 1..=number(last).unwrap_or(ROWS);
        if self
            .0
            .lock()
            .uncommitted
            .is_some_and(|row| rows.contains(&row))
        {
            return Err(MySqlError::from_server(LOCK_TIMEOUT, ""));
        }
        self.run_statement()
    }
}

#[async_trait]
impl TableReader for Model {
    fn max_listed_ids(&self) -> usize {
        unreachable!()
    }

    async fn count(&self, _: &Table, _: &RowSelection) -> Result<u64> {
        unreachable!()
    }

    async fn visit(
        &self,
        _: &Table,
        _: &[&str],
        _: &RowSelection,
        _: &mut RowVisitor<'_>,
    ) -> Result<()> {
        unreachable!()
    }

    async fn open(&self, _: &Table, selection: &RowSelection) -> Result<()> {
        self.0.lock().scan = Some(format!("sorted by {}", selection.order_by.join(" ")));
        Ok(())
    }

    async fn fetch(&self, _: &mut FetchSize) -> Result<Vec<StoredRow>> {
        self.run_statement()?;
        Ok(Vec::new())
    }
}

#[async_trait]
impl SnapshotReader for Model {
    async fn count_within(&self, _: &Table, _: &RowSelection, _: Duration) -> Result<u64> {
        unreachable!()
    }

    async fn open_pages(
        &self,
        _: &Table,
        _: &RowSelection,
        limit: Option<RowCondition>,
    ) -> Result<()> {
        let end = limit.map_or("", |_| " to the last row");
        self.0.lock().scan = Some(format!("pages{end}"));
        Ok(self.run_statement()?)
    }

    async fn has_ties(&self, _: &TieSearch<'_>) -> Result<bool> {
        unreachable!()
    }
}

/// Starts the snapshot of an outbox, beside a position table that the table list matches too.
fn start(outbox: TableDefinition) -> (Model, TableSnapshot<Model>, Table, RowSelection) {
    let model = Model::default();
    model.0.lock().definition = Some(outbox.clone());

    let own = table("position");
    let mut outboxes = vec![outbox; 2];
    outboxes[0].name = own.clone();
    let settings = SnapshotSettings {
        options: &MySqlOptions::example(),
        position_table: Some(&own),
        filter: None,
    };
    let snapshot = TableSnapshot::new(Box::new(model.clone()), model.clone(), outboxes, settings);

    let (outbox, selection) = snapshot.tables().remove(0);
    assert_eq!(*outbox.name(), table("outbox"));
    (model, snapshot, outbox, selection)
}

#[test]
fn wait_lasts_until_every_row_is_committed() {
    for row in [1, 100, 101, 200, 201, ROWS] {
        let (model, mut snapshot, outbox, _) = start(define("id time"));
        let mut is_over = || (0..30).any(|_| block_on(snapshot.wait_for_commits(&outbox)).unwrap());

        model.0.lock().uncommitted = Some(row);
        assert!(!is_over(), "{row}");

        model.0.lock().uncommitted = None;
        assert!(is_over(), "{row}");
    }
}

#[test]
fn only_the_key_is_read_in_pages() {
    for (order, expected) in [
        ("", "pages to the last row"),
        ("id", "pages to the last row"),
        ("time", "sorted by time"),
    ] {
        let (model, snapshot, outbox, mut selection) = start(define("id time"));
        model.0.lock().key = Some(names("id"));
        selection.order_by = names(order);

        block_on(snapshot.open(&outbox, &selection)).unwrap();
        assert_eq!(model.0.lock().scan.as_deref(), Some(expected));
    }
}

#[test]
fn migration_restarts_the_snapshot_and_other_errors_stop_it() {
    let (model, mut snapshot, outbox, selection) = start(define("id time"));
    block_on(snapshot.open(&outbox, &selection)).unwrap();

    // Whether the wait, the opening and the end of the scan each fail with a transient error.
    for (columns, error, expected) in [
        (Some("id time"), None, [None; 3]),
        (Some("id time"), Some(UNKNOWN_COLUMN), [Some(false); 3]),
        (Some("id time"), Some(1142), [Some(false); 3]),
        (Some("id"), Some(UNKNOWN_COLUMN), [Some(true); 3]),
        (Some("id"), None, [None, Some(true), Some(true)]),
        (None, None, [None, Some(true), Some(true)]),
    ] {
        model.0.lock().definition = columns.map(define);
        model.0.lock().error = error;

        let errors = [
            block_on(snapshot.wait_for_commits(&outbox)).err(),
            block_on(snapshot.open(&outbox, &selection)).err(),
            block_on(snapshot.fetch(&mut FetchSize::default())).err(),
        ];
        let outcomes = errors.map(|error| Some(error?.class().is_transient()));
        assert_eq!(outcomes, expected, "{columns:?} {error:?}");
    }
}

#[test]
fn key_is_unique_and_has_no_null() {
    let mut outbox = define("id time");
    outbox.columns[1].is_nullable = true;
    let indexes =
        [("id", false), ("id time", true), ("id", true)].map(|(columns, is_unique)| Index {
            name: format!("{columns} {is_unique}"),
            is_unique,
            has_prefix: false,
            columns: columns.split(' ').map(str::to_owned).collect(),
        });

    assert_eq!(find_key(&outbox, &indexes).unwrap().name, "id true");
}
