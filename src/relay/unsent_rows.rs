//! Lets commands count and skip the rows that a snapshot or a backfill has yet to send.

use std::time::Duration;

use tokio::time::timeout;

use super::changes::{ChangePreflight, LedgerAccess, store_row_skip};
use super::error::{Failure, RunFailure};
use super::event::scan::RowScan;
use super::gaps::ledger::{BackfillState, Gap, GapLedger, Skipped};
use super::gaps::wal::WalStore;
use super::replay::{Replay, Selection, StoredEvents};
use super::stop::Stop;
use crate::model::TableName;
use crate::ops::ConnectorStatus;
use crate::source::postgres::{Database, SnapshotMode};

/// The time for which `status` counts.
const COUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// The outboxes whose rows the next start will send.
struct DueRows {
    is_snapshot_due: bool,
    gaps: GapLedger,
}

impl DueRows {
    async fn read(events: &StoredEvents<'_>) -> Result<Self, Failure> {
        let (is_snapshot_due, gaps) = match *events {
            StoredEvents::Wal(config) => {
                let source = &config.source;
                let database = Database::connect(source).await?;
                let is_due = source.snapshot != SnapshotMode::NoData
                    && database.slot_facts(&source.slot).await?.is_none()
                    && database.slot_facts(&source.slot.holding()).await?.is_some();
                let state = WalStore::for_command(config).read(&database).await?;
                (is_due, GapLedger::clone(&state.stored.gaps))
            }
            StoredEvents::Changes(config) => {
                let (_, preflight) = ChangePreflight::connect(config).await?;
                if preflight.stored.is_none() {
                    (false, GapLedger::default())
                } else {
                    let gaps = LedgerAccess::open(config).await?.read().await?;
                    (preflight.is_snapshot_due(), gaps)
                }
            }
            StoredEvents::Polled(_) => (false, GapLedger::default()),
        };
        Ok(Self {
            is_snapshot_due,
            gaps,
        })
    }

    fn backfills(&self) -> impl Iterator<Item = &Gap> {
        let gaps = self.gaps.open.iter();
        gaps.filter(|gap| gap.has_backfill(BackfillState::Pending))
    }

    fn covers(&self, table: &TableName) -> bool {
        self.is_snapshot_due || self.backfills().any(|gap| gap.covers(table))
    }
}

/// Returns the number of rows that a snapshot would send now, unless that fails or takes too long.
pub(crate) async fn count_snapshot_rows(events: &StoredEvents<'_>) -> Option<u64> {
    let count = async {
        let mut rows = Replay::open(events, &Selection::default()).await?;
        let filter = match events {
            StoredEvents::Wal(config) => config.capture.snapshot_filter.as_ref(),
            _ => None,
        };
        let mut total = 0;
        for table in &mut rows.tables {
            table.selection.conditions.extend(filter.map(Into::into));
            total += rows.reader.count(&table.table, &table.selection).await?;
        }
        Ok::<_, Failure>(total)
    };
    timeout(COUNT_TIMEOUT, Box::pin(count)).await.ok()?.ok()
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
        let Some(skipped) = found.map_err(RunFailure::Preflight)? else {
            return Ok(false);
        };

        match *events {
            StoredEvents::Wal(config) => {
                let store = async {
                    let database = Database::connect(&config.source).await?;
                    let store = WalStore::for_command(config);
                    store
                        .update(&database, |stored| stored.gaps.add_skip(&skipped))
                        .await?;

                    let state = WalStore::for_command(config).read(&database).await?;
                    if state.stored.gaps.skipped.contains(&skipped) {
                        return Ok(());
                    }
                    Err(Failure::Unusable(
                        "nothing was skipped, because the connector has no store for the decision; start outboxd \
                         without outboxd.on.fatal=exit, and repeat the command while it runs"
                            .to_owned(),
                    ))
                };
                Box::pin(store).await.map_err(RunFailure::Preflight)?;
            }
            StoredEvents::Changes(config) => {
                Box::pin(store_row_skip(config, stop, status, skipped)).await?;
            }
            StoredEvents::Polled(_) => return Ok(false),
        }
        Ok(true)
    }

    async fn find(&self, events: &StoredEvents<'_>) -> Result<Option<Skipped>, Failure> {
        let due = DueRows::read(events).await?;
        if !due.is_snapshot_due && due.backfills().next().is_none() {
            return Ok(None);
        }

        let selection = Selection {
            ids: vec![self.id.to_owned()],
            ..Selection::default()
        };
        let mut rows = Replay::open(events, &selection).await?;
        let tables = rows.tables.iter().map(|it| (&it.table, &it.selection));
        let tables = tables.filter(|(table, _)| {
            let is_named = self
                .table
                .is_none_or(|name| name == table.name().to_string());
            is_named && due.covers(table.name())
        });

        let mut scan = RowScan::new(&*rows.reader, tables, events.delivery);
        let mut found = None;
        while let Some(row) = scan.next(&mut rows.translator).await? {
            let event = row.event()?;
            let Some((id, outbox)) = rows.translator.identify(&event) else {
                continue;
            };

            let checksum = rows.translator.row_checksum(&event);
            let skipped = Skipped::event(&id, &outbox.name(), self.reason, checksum);
            if found.replace(skipped).is_some() {
                return Err(Failure::Unusable(format!(
                    "nothing was skipped: several existing rows have the id {id}; add --table if their outboxes \
                     differ, or start outboxd, which then skips only the one that blocks it"
                )));
            }
        }
        Ok(found)
    }
}
