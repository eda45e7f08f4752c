//! `outboxd skip` for a row that a snapshot or a backfill has yet to send, while no instance is running.
//!
//! The command only stores the decision, and the next start leaves the row out.

use super::changes::{ChangeConfig, ChangePreflight, LedgerAccess, store_row_skip};
use super::error::{Failure, RunFailure};
use super::event::scan::RowScan;
use super::gaps::ledger::{GapLedger, MAX_SKIPS, Skipped};
use super::gaps::wal::{SnapshotExtent, WalStore};
use super::replay::{Replay, Selection, StoredEvents};
use super::stop::Stop;
use crate::config::PostgresSettings;
use crate::model::TableName;
use crate::ops::ConnectorStatus;
use crate::source::postgres::Database;

/// The outboxes whose rows the next start will send.
#[derive(Default)]
struct DueRows {
    is_snapshot_due: bool,
    gaps: GapLedger,
    /// Whether an instance is sending them. It reads the stored skips only when it begins.
    is_running: bool,
}

impl DueRows {
    async fn of_wal(config: &PostgresSettings) -> Result<Self, Failure> {
        let source = &config.source;
        let database = Database::connect(source).await?;
        let state = WalStore::for_command(config).read(&database).await?;
        let mut due = Self {
            gaps: GapLedger::clone(&state.stored.gaps),
            ..Self::default()
        };

        if let Some(slot) = database.slot_facts(&source.slot).await? {
            due.is_running = slot.active;
        } else if database.slot_facts(&source.slot.holding()).await?.is_some() {
            let awaited_since = database.read_wait_marker(source).await?;
            due.is_snapshot_due =
                SnapshotExtent::select(source.snapshot, awaited_since) != SnapshotExtent::None;
            due.is_running = database.slot_claimant(&source.slot).await?.is_some();
        }
        Ok(due)
    }

    async fn of_change_log(config: &dyn ChangeConfig) -> Result<Self, Failure> {
        let (session, preflight) = ChangePreflight::connect(config).await?;
        if preflight.stored.is_none() {
            return Ok(Self::default());
        }

        Ok(Self {
            is_snapshot_due: preflight.is_snapshot_due(),
            gaps: LedgerAccess::open(config).await?.read().await?,
            // If the server does not tell, the command waits for the claim.
            is_running: session.is_claimed().await.unwrap_or(false),
        })
    }

    fn covers(&self, table: &TableName) -> bool {
        let name = table.to_string();
        self.is_snapshot_due || self.gaps.backfilled_tables().any(|it| *it == name)
    }

    /// Returns whether another skip would replace one that these tables' rows may still need.
    fn is_out_of_skips<'t>(&self, mut tables: impl Iterator<Item = &'t TableName>) -> bool {
        let skips = &self.gaps.skipped;
        let oldest = skips.first().filter(|_| skips.len() >= MAX_SKIPS);
        oldest.is_some_and(|oldest| tables.any(|table| oldest.event_in(table).is_some()))
    }
}

/// A request to leave a row out of the snapshot or the backfill that is due.
pub(crate) struct RowSkip<'r> {
    pub(crate) id: &'r str,
    pub(crate) table: Option<&'r str>,
    pub(crate) reason: &'r str,
}

impl RowSkip<'_> {
    /// Stores the skip without sending anything. Returns `false` if no such row is due.
    pub(crate) async fn store(
        &self,
        events: &StoredEvents<'_>,
        stop: &Stop,
        status: &ConnectorStatus,
    ) -> Result<bool, RunFailure> {
        let found = Box::pin(self.find(events)).await;
        match (events, found.map_err(RunFailure::Preflight)?) {
            (StoredEvents::Wal(config), Some(skipped)) => {
                let stored = Box::pin(store_for_wal(config, &skipped)).await;
                stored.map_err(RunFailure::Preflight)?;
            }
            (StoredEvents::Changes(config), Some(skipped)) => {
                Box::pin(store_row_skip(*config, stop, status, skipped)).await?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    async fn find(&self, events: &StoredEvents<'_>) -> Result<Option<Skipped>, Failure> {
        let due = match *events {
            StoredEvents::Wal(config) => DueRows::of_wal(config).await?,
            StoredEvents::Changes(config) => DueRows::of_change_log(config).await?,
            StoredEvents::Polled(_) => DueRows::default(),
        };
        if !due.is_snapshot_due && due.gaps.backfilled_tables().next().is_none() {
            return Ok(None);
        }

        let selection = Selection {
            ids: vec![self.id.to_owned()],
            ..Selection::default()
        };
        let mut rows = Replay::open(events, &selection).await?;
        rows.tables.retain(|it| due.covers(it.table.name()));
        let Some(skipped) = self.read_row(&mut rows).await? else {
            // Without its slot, the WAL has no event to skip instead.
            if due.is_snapshot_due && matches!(events, StoredEvents::Wal(_)) {
                return Err(refusal(
                    "no existing row has this id; take the id, and any --table with its schema, from the error message",
                ));
            }
            return Ok(None);
        };

        if due.is_running {
            return Err(refusal(
                "an instance is sending the existing rows; repeat the command with its address in --http, or stop it first",
            ));
        }
        if due.is_out_of_skips(rows.tables.iter().map(|it| it.table.name())) {
            return Err(refusal(&format!(
                "only {MAX_SKIPS} skips are stored; start outboxd without outboxd.on.fatal=exit and skip while it runs, \
                 or set outboxd.poison.policy=dead-letter"
            )));
        }
        Ok(Some(skipped))
    }

    async fn read_row(&self, rows: &mut Replay) -> Result<Option<Skipped>, Failure> {
        let tables = rows.tables.iter().map(|it| (&it.table, &it.selection));
        let is_named = |name: &TableName| self.table.is_none_or(|table| table == name.to_string());
        let tables = tables.filter(|(table, _)| is_named(table.name()));

        let mut scan = RowScan::new(&*rows.reader, tables, rows.config.delivery);
        let mut found = None;
        while let Some(row) = scan.next(&mut rows.translator).await? {
            let event = row.event()?;
            let Some((id, outbox)) = rows.translator.identify(&event) else {
                continue;
            };

            let checksum = rows.translator.row_checksum(&event);
            let skipped = Skipped::event(&id, &outbox.name(), self.reason, checksum);
            if found.replace(skipped).is_some() {
                return Err(refusal(&format!(
                    "several existing rows have the id {id}; add --table if their outboxes differ, or start outboxd, \
                     which then skips only the one that blocks it"
                )));
            }
        }
        Ok(found)
    }
}

async fn store_for_wal(config: &PostgresSettings, skipped: &Skipped) -> Result<(), Failure> {
    let database = Database::connect(&config.source).await?;
    let store = WalStore::for_command(config);
    store
        .update(&database, |stored| stored.gaps.add_skip(skipped))
        .await?;

    // The decision counts only if the next start can read it.
    let state = WalStore::for_command(config).read(&database).await?;
    if state.stored.gaps.skipped.contains(skipped) {
        return Ok(());
    }
    Err(refusal(
        "the connector has no store for the decision; start outboxd without outboxd.on.fatal=exit, and repeat the \
         command while it runs",
    ))
}

fn refusal(reason: &str) -> Failure {
    Failure::Unusable(format!("nothing was skipped: {reason}"))
}
