//! Contract tests for implementations of the polling interface.
//!
//! Each source implements [`Fixture`] and invokes `contract_tests!`.

pub(crate) mod cases;
mod memory;
mod mysql;
mod postgres;

use outboxd::internals::LoadedFile;
use outboxd::internals::model::Finding;
use outboxd::internals::poll::Table;
use outboxd::internals::poll::{
    Batch, Cursor, EventColumns, EventPlanner, HeldRows, PollSession, PollSource, PolledRow,
    Polling, ReadRequest, Rejection, RowFailure, RowHandle, RowSet, Share, Sharing, TableMapping,
};

use crate::support::eventually;
use crate::support::outboxd::Setup;

/// Number of rejections after which a row is dead.
const MAX_ATTEMPTS: i32 = 2;

/// An empty outbox table with methods for writing to it as an application would.
pub(crate) trait Fixture: Sized {
    /// Names of the event id, key and payload columns.
    const COLUMNS: [&str; 3];

    async fn create() -> Self;

    /// Returns the settings for a new instance.
    fn settings(&self) -> (Box<dyn PollSource>, Polling);

    /// Commits a pending row, and returns its id.
    async fn insert(&self, key: &str) -> String;

    async fn set_payload(&self, id: &str, payload: &str);
}

/// A table with conventional columns in a SQL database, whose states can also be configured.
pub(crate) trait SqlFixture: Fixture {
    /// Names of the processed, attempts and error columns.
    const STATE_COLUMNS: [&str; 3];

    fn connector(&self) -> Setup;

    fn load_settings(setup: Setup) -> (Box<dyn PollSource>, Polling);
}

/// Inspects the table with these `outboxd.poll.*` options.
async fn inspect_with<F: SqlFixture>(
    fixture: &F,
    options: &[(&str, String)],
) -> (Box<dyn PollSession>, TableMapping, Vec<Finding>) {
    let mut setup = fixture.connector();
    for (option, value) in options {
        setup.set(&format!("outboxd.poll.{option}"), value);
    }
    let (source, polling) = F::load_settings(setup);
    let session = source.connect().await.unwrap();
    let inspection = session
        .inspect(&polling, &mut AllColumnsPlanner(F::COLUMNS))
        .await
        .unwrap();
    let [table] = inspection.tables.try_into().expect("one table");
    (session, table, inspection.findings)
}

/// Declares each case as a test of this fixture.
macro_rules! contract_tests {
    ($fixture:ty) => {
        $crate::poll::contract::contract_tests!(
            $fixture:
            reads_preserve_key_order_and_skip_in_flight_rows,
            marked_row_is_never_read_or_marked_again,
            mark_and_rejection_skip_changed_row,
            blocked_rows_and_keys_are_skipped_until_cursor_restarts,
            held_rows_and_their_keys_are_skipped,
            keys_of_dead_rows_are_skipped_without_being_listed,
            row_dead_after_max_attempts_can_be_retried_or_discarded,
            standby_takes_over_released_table,
            instances_sharing_table_read_each_row_once,
            reader_distinguishes_delivered_from_pending_rows_and_retention_keeps_both
        );
    };
    ($fixture:ty: $($case:ident),*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $case() {
            Box::pin($crate::poll::contract::cases::$case::<$fixture>()).await;
        }
    )*};
}
pub(crate) use contract_tests;

/// Loads a connector's configuration as `outboxd run` would.
pub(crate) fn load(mut setup: Setup) -> LoadedFile {
    setup.set("outboxd.source.mode", "poll");
    setup.set("outboxd.poll.max.attempts", &MAX_ATTEMPTS.to_string());
    setup.load_config()
}

/// An event planner that selects all columns and uses the fixture's id and key columns. The payload
/// is also the route.
struct AllColumnsPlanner([&'static str; 3]);

impl EventPlanner for AllColumnsPlanner {
    fn plan(&mut self, table: &Table, _: &mut Vec<Finding>) -> Option<EventColumns> {
        let [id, key, payload] = self.0;
        Some(EventColumns {
            id: id.to_owned(),
            key: key.to_owned(),
            key_index: column_index(table, key),
            key_source: Default::default(),
            route: payload.to_owned(),
            used: (0..table.relation.columns.len()).collect(),
        })
    }
}

fn column_index(table: &Table, name: &str) -> usize {
    let mut columns = table.relation.columns.iter();
    columns.position(|column| column.name == name).expect(name)
}

/// A row returned by a read.
struct PolledEvent {
    handle: RowHandle,
    id: String,
    key: String,
    payload: String,
}

/// An instance that polls the table, with the same state as the poll loop.
struct Instance {
    session: Box<dyn PollSession>,
    table: TableMapping,
    share: Share,
    cursor: Cursor,
    in_flight: RowSet,
    columns: [&'static str; 3],
}

impl Instance {
    /// Connects and claims any unclaimed share of the table.
    async fn start<F: Fixture>(fixture: &F, sharing: Sharing) -> Self {
        let (source, polling) = fixture.settings();
        let session = source.connect().await.unwrap();
        session
            .prepare_for_delivery(uuid::Uuid::new_v4())
            .await
            .unwrap();
        let inspection = session
            .inspect(&polling, &mut AllColumnsPlanner(F::COLUMNS))
            .await;
        let [table] = inspection.unwrap().tables.try_into().expect("one table");
        let mut share = session.register(&table, sharing).await.unwrap();
        session.claim(&mut share).await.unwrap();
        Self {
            session,
            table,
            share,
            cursor: Cursor::default(),
            in_flight: RowSet::default(),
            columns: F::COLUMNS,
        }
    }

    /// Reads small batches until there are at least `count` rows and the source is exhausted. The
    /// returned rows are in flight.
    async fn read_except(
        &mut self,
        count: usize,
        blocked_rows: &[&RowHandle],
        blocked_keys: &[&str],
        held: &HeldRows<'_>,
    ) -> Vec<PolledEvent> {
        const LIMIT: usize = 3;
        let mut events = Vec::new();
        eventually("the rows are read", async || {
            let request = ReadRequest {
                blocked_rows: blocked_rows.iter().map(|row| row.id()).collect(),
                blocked_keys: blocked_keys.to_vec(),
                held: held.clone(),
                ..ReadRequest::new(LIMIT, &self.in_flight)
            };
            let batch = self
                .session
                .read(&self.table, &self.share, &mut self.cursor, request);
            let Batch::Rows { rows, has_more } = batch.await.unwrap() else {
                panic!("the batch is stale, although no row changed");
            };
            let is_done = rows.is_empty() && !has_more && events.len() >= count;
            for row in rows {
                self.in_flight.insert(row.id());
                events.push(self.event(row));
            }
            is_done.then_some(())
        })
        .await;
        events
    }

    async fn read(&mut self, count: usize) -> Vec<PolledEvent> {
        self.read_except(count, &[], &[], &HeldRows::default())
            .await
    }

    /// Reads from the start, and returns the ids of the rows that are not held, in ascending order.
    async fn read_unheld(&mut self, count: usize, held: &HeldRows<'_>) -> Vec<String> {
        self.reset();
        let events = self.read_except(count, &[], &[], held).await;
        let mut ids: Vec<String> = events.into_iter().map(|event| event.id).collect();
        ids.sort();
        ids
    }

    fn event(&self, row: PolledRow) -> PolledEvent {
        let [id, key, payload] = self.columns.map(|name| {
            let value = row.values.get(column_index(self.table.table(), name));
            value.unwrap().expect(name).to_owned()
        });
        PolledEvent {
            handle: row.handle,
            id,
            key,
            payload,
        }
    }

    /// Clears the in-flight rows, as the poll loop does after rows have changed.
    fn reset(&mut self) {
        self.in_flight = RowSet::default();
        self.cursor.reset();
    }

    async fn mark(&self, events: &[PolledEvent]) -> u64 {
        let rows: Vec<RowHandle> = events.iter().map(|event| event.handle.clone()).collect();
        eventually("no row is locked", async || {
            match self.session.mark_delivered(&self.table, &rows).await {
                Err(error) if error.row_failure() == Some(&RowFailure::Locked) => None,
                result => Some(result.unwrap()),
            }
        })
        .await
    }

    async fn reject(&mut self, event: &PolledEvent) -> Option<i32> {
        self.cursor.expect_change(event.handle.id());
        let (reason, count) = ("too large", 1);
        let rejection = Rejection { reason, count };
        let rejection = self
            .session
            .record_rejection(&self.table, &event.handle, rejection);
        rejection.await.unwrap()
    }
}
