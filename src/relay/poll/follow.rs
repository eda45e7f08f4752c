//! Shows the rows of polled tables as they become pending, without claiming or marking them.
//!
//! Transactions commit out of order, so no position tells which rows are new. Each scan therefore
//! reads all pending rows, and shows those that the earlier scans have not found.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use foldhash::{HashMap, HashSet};
use tokio::time::sleep;

use super::outboxes::PolledOutboxes;
use super::peek::{PendingScan, ScanEnd, preview_row};
use crate::clock;
use crate::config::PollConfig;
use crate::model::{TableName, list_names, quantity};
use crate::relay::error::Failure;
use crate::relay::event::{FollowQueue, FollowUpdate};
use crate::source::poll::{PolledRow, RowId, TableMapping};

/// The number of a table's pending rows that can be followed. Each scan reads them all, and its
/// statements can list them.
const MAX_PENDING_ROWS: usize = 20_000;
/// The pause after a scan is at least this many times its duration.
const PAUSE_FACTOR: u32 = 3;
/// The interval at which the tables are checked for migrations.
const CATALOG_INTERVAL: Duration = Duration::from_secs(1);
/// The number of complete scans that must miss a row before it is forgotten. One can miss a row that
/// is only locked.
const MAX_MISSES: u8 = 3;

/// Passes each row that becomes pending from now on to the follower. `min_pause` separates scans.
///
/// # Errors
/// Fails if a table cannot be read, or has too many pending rows.
pub(crate) async fn follow_pending_rows(
    config: PollConfig<'_>,
    min_pause: Duration,
    follower: &FollowQueue,
) -> Result<Infallible, Failure> {
    let outboxes = PolledOutboxes::open(config).await?;
    let mut tables = FollowedTables {
        catalog_version: outboxes.session.catalog_version().await?,
        next_check: clock::now(),
        outboxes,
        known: BTreeMap::new(),
    };
    while !tables.scan(None).await? {}

    let description = tables.describe(config);
    follower.send(FollowUpdate::Listening(description)).await;
    tables.report_unusable(follower).await;

    let mut pause = min_pause;
    loop {
        sleep(pause).await;
        let started = clock::now();

        // A migration can also make a read fail. Any other error recurs.
        let is_current = tables.is_current().await;
        if !is_current || tables.scan(Some(follower)).await.is_err() {
            Box::pin(tables.reopen(config, follower)).await?;
            tables.scan(Some(follower)).await?;
        }
        pause = min_pause.max(clock::elapsed(started) * PAUSE_FACTOR);
    }
}

struct FollowedTables {
    outboxes: PolledOutboxes,
    catalog_version: Option<String>,
    next_check: Instant,
    known: BTreeMap<TableName, KnownRows>,
}

impl FollowedTables {
    fn describe(&self, config: PollConfig<'_>) -> String {
        let names = list_names(self.outboxes.tables.iter().map(TableMapping::name));
        let mut text = format!(
            "{names} in {}; a running relay can take rows first, and those are not shown",
            config.source.location()
        );

        let earlier: usize = self.known.values().map(|rows| rows.current.len()).sum();
        if earlier > 0 {
            let rows = quantity(earlier, "row", "rows");
            text += &format!("; `outboxd peek FILE` shows the {rows} already pending");
        }
        text
    }

    /// Reports the tables that cannot be polled, although others can.
    async fn report_unusable(&self, follower: &FollowQueue) {
        let findings = self.outboxes.findings.iter();
        for finding in findings.filter(|finding| finding.is_failure()) {
            let notice = FollowUpdate::Notice(finding.to_string());
            follower.send(notice).await;
        }
    }

    /// Returns whether the tables are as they were inspected, unless the last check is recent.
    async fn is_current(&mut self) -> bool {
        if clock::now() < self.next_check {
            return true;
        }
        self.next_check = clock::now() + CATALOG_INTERVAL;

        let version = self.outboxes.session.catalog_version().await;
        version.is_ok_and(|version| version == self.catalog_version)
    }

    /// Inspects the tables again. Fails if one of them can no longer be read.
    async fn reopen(
        &mut self,
        config: PollConfig<'_>,
        follower: &FollowQueue,
    ) -> Result<(), Failure> {
        let outboxes = PolledOutboxes::open(config)
            .await
            .map_err(|error| Failure::Unusable(format!("events can no longer be seen: {error}")))?;

        for former in &self.outboxes.tables {
            let name = former.name();
            let Some(table) = outboxes.tables.iter().find(|table| table.name() == name) else {
                return Err(Failure::Unusable(format!(
                    "table {name} was dropped, renamed or altered, so its events can no longer be \
                     seen; `outboxd check FILE` says why"
                )));
            };
            if table.relation().id != former.relation().id {
                let notice = format!("table {name} was recreated; the new table is followed");
                follower.send(FollowUpdate::Notice(notice)).await;
                self.known.remove(name);
            }
        }
        self.known.values_mut().for_each(KnownRows::end_session);

        self.catalog_version = outboxes.session.catalog_version().await?;
        self.outboxes = outboxes;
        self.report_unusable(follower).await;
        Ok(())
    }

    /// Reads the pending rows, and passes the new ones to the follower, if there is one. Returns
    /// whether all rows were read.
    async fn scan(&mut self, follower: Option<&FollowQueue>) -> Result<bool, Failure> {
        let PolledOutboxes {
            session,
            tables,
            translator,
            ..
        } = &mut self.outboxes;

        let mut is_complete = true;
        for table in tables {
            let known = self.known.entry(table.name().clone()).or_default();
            let mut scan = PendingScan::new(usize::MAX, Vec::new());
            while let Some(rows) = scan.next(&**session, table).await? {
                for row in &rows {
                    let digest = digest(table, row);
                    if let Some(follower) = follower.filter(|_| known.is_new(row.id(), digest))
                        && let Some(record) = preview_row(translator, table, row)?
                    {
                        let position = None;
                        follower
                            .send(FollowUpdate::Event { record, position })
                            .await;
                    }
                    known.insert(row.id(), digest);
                }
                known.ensure_bounded(table.name())?;
            }

            match scan.end {
                Some(ScanEnd::Complete) => known.end_scan(|row| session.forget_row(row)),
                Some(ScanEnd::Doubt(finding)) => {
                    return Err(Failure::Unusable(finding.to_string()));
                }
                Some(ScanEnd::Stale) | None => is_complete = false,
            }
        }
        Ok(is_complete)
    }
}

/// Returns a hash of the values that make up a row's event. The row's version would also change with
/// a recorded attempt, and its ID alone can be reused after the table was emptied.
fn digest(table: &TableMapping, row: &PolledRow) -> u64 {
    let mut hasher = DefaultHasher::new();
    for index in &table.event_columns().used {
        row.values.get(*index).ok().hash(&mut hasher);
    }
    hasher.finish()
}

/// The rows of one table that recent scans have found.
#[derive(Default)]
struct KnownRows {
    current: HashMap<RowId, KnownRow>,
    /// The digests that an earlier session has found, until a scan is complete. Cosmos DB's row IDs
    /// last for only one session.
    former: HashSet<u64>,
}

struct KnownRow {
    digest: u64,
    /// The number of complete scans that have ended since the row was last found.
    age: u8,
}

impl KnownRows {
    fn is_new(&self, id: &RowId, digest: u64) -> bool {
        let is_known = self.current.get(id).is_some_and(|row| row.digest == digest);
        !is_known && !self.former.contains(&digest)
    }

    fn insert(&mut self, id: &RowId, digest: u64) {
        self.current.insert(id.clone(), KnownRow { digest, age: 0 });
    }

    fn end_session(&mut self) {
        self.former
            .extend(self.current.values().map(|row| row.digest));
    }

    /// Forgets the rows that are no longer pending, after a complete scan.
    fn end_scan(&mut self, mut on_forgotten: impl FnMut(&RowId)) {
        self.former.clear();
        self.current.retain(|id, row| {
            row.age += 1;
            let is_kept = row.age <= MAX_MISSES;
            if !is_kept {
                on_forgotten(id);
            }
            is_kept
        });
    }

    fn ensure_bounded(&self, table: &TableName) -> Result<(), Failure> {
        if self.current.len() <= MAX_PENDING_ROWS {
            return Ok(());
        }
        Err(Failure::Unusable(format!(
            "table {table} has more than {MAX_PENDING_ROWS} pending rows, among which new events \
             cannot be recognised; let `outboxd run FILE` deliver them first"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_is_new_once_until_it_changes_or_is_forgotten() {
        let mut rows = KnownRows::default();
        let id = RowId::from_bytes(b"1");
        assert!(rows.is_new(&id, 2));
        rows.insert(&id, 2);
        assert!(rows.is_new(&id, 3));

        for _ in 0..MAX_MISSES {
            rows.end_scan(|_| panic!("the row may only be locked"));
        }
        assert!(!rows.is_new(&id, 2));

        rows.end_scan(|_| {});
        assert!(rows.current.is_empty());
    }

    #[test]
    fn row_is_not_new_under_the_id_of_another_session() {
        let mut rows = KnownRows::default();
        rows.insert(&RowId::from_bytes(b"2"), 7);
        rows.end_session();

        let id = RowId::from_bytes(b"1");
        assert!(!rows.is_new(&id, 7));
        rows.end_scan(|_| {});
        assert!(rows.is_new(&id, 7));
    }

    #[test]
    fn too_many_pending_rows_are_refused() {
        let table = TableName {
            schema: "public".to_owned(),
            name: "outbox".to_owned(),
        };
        let mut rows = KnownRows::default();
        for number in 0..MAX_PENDING_ROWS {
            rows.insert(&RowId::from_bytes(&number.to_le_bytes()), 0);
        }
        assert!(rows.ensure_bounded(&table).is_ok());

        rows.insert(&RowId::from_bytes(b"one more"), 0);
        assert!(rows.ensure_bounded(&table).is_err());
    }
}
