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
    scan: Option<RowSelection>,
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

fn limit(column: &str) -> RowCondition {
    RowCondition::any_of([format!("{column} <= {ROWS}")].into_iter())
}

#[async_trait]
impl Survey for Model {
    type Extent = ();

    async fn describe(&self, _: &TableName) -> Reply<Option<TableDefinition>> {
        Ok(self.0.lock().definition.clone())
    }

    async fn infer_order(&self, _: &TableDefinition, _: &MySqlOptions) -> Result<Option<String>> {
        Ok(Some("time".to_owned()))
    }

    async fn limit_scan(&self, _: &TableName, order: Option<&str>) -> Reply<Option<RowCondition>> {
        Ok(order.map(limit))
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
        self.0.lock().scan = Some(selection.clone());
        Ok(self.run_statement()?)
    }

    async fn fetch(&self, _: &mut FetchSize) -> Result<Vec<StoredRow>> {
        self.run_statement()?;
        Ok(Vec::new())
    }
}

/// Starts the snapshot of an outbox, beside a position table that the table list matches too.
fn start(outbox: TableDefinition) -> (Model, TableSnapshot<Model>, Table, RowSelection) {
    let model = Model::default();
    model.0.lock().definition = Some(outbox.clone());

    let own = table("position");
    let mut outboxes = vec![outbox; 2];
    outboxes[0].name = own.clone();
    let options = MySqlOptions::example();
    let reader = Box::new(model.clone());
    let snapshot = TableSnapshot::new(reader, model.clone(), outboxes, Some(&own), &options);
    let snapshot = block_on(snapshot).unwrap();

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
fn scan_has_a_stable_order_and_ends_at_the_last_row() {
    for (is_numbered, is_time_updated, order) in [
        (true, false, Some("id")),
        (false, false, Some("time")),
        (false, true, None),
    ] {
        let mut definition = define("id time");
        definition.columns[0].is_auto_increment = is_numbered;
        definition.columns[1].has_on_update = is_time_updated;
        let (model, snapshot, outbox, selection) = start(definition);
        block_on(snapshot.open(&outbox, &selection)).unwrap();

        let scan = model.0.lock().scan.take().unwrap();
        assert_eq!(scan.order_by, Vec::from_iter(order));
        assert_eq!(scan.conditions, Vec::from_iter(order.map(limit)));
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
            columns: columns.split(' ').map(str::to_owned).collect(),
        });

    assert_eq!(find_key(&outbox, &indexes).unwrap().name, "id true");
}
