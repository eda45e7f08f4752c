use std::ops::ControlFlow;
use std::time::SystemTime;

use super::table;
use crate::config::{AnyConfig, Config, RelayMode, SqlServerConfig};
use crate::convert;
use crate::relay::changes::PositionSnapshot;
use crate::relay::error::RelayError;
use crate::relay::event::ids::{IdHash, IdSet};
use crate::relay::log::{PeekedEvent, peek_copy};
use crate::relay::poll::PolledOutboxes;
use crate::relay::replay::Replay;
use crate::source::poll::{Backlog, DeadSelection};
use crate::source::postgres::{Database, SlotCopy};
use crate::source::table::StoredRow;

/// Where a connector stood in its log before anything else was looked at.
pub(super) enum Bookmark<'c> {
    Slot(&'c Config, Box<(Database, SlotCopy)>),
    ChangeTables(Box<PositionSnapshot>),
}

impl<'c> Bookmark<'c> {
    /// `None` where no log delivers anything.
    pub(super) async fn of(config: &'c AnyConfig) -> Result<Option<Self>, RelayError> {
        match config.mode() {
            RelayMode::Log(config) => Box::pin(Self::of_slot(config)).await,
            RelayMode::Cdc(config) => Box::pin(Self::of_changes(config)).await,
            RelayMode::Poll(_) => Ok(None),
        }
    }

    async fn of_slot(config: &'c Config) -> Result<Option<Self>, RelayError> {
        let source = &config.source;
        let database = Database::connect(source).await?;
        let slot = database.slot_facts(&source.slot).await?;
        if slot.is_none_or(|slot| slot.is_lost()) {
            tracing::warn!(
                "Replication slot {} is missing or lost, so nothing waits there. Recreate it before missing events are sent, or what is written meanwhile will be missing, too.",
                source.slot
            );
            return Ok(None);
        }
        let copy = SlotCopy::create(source, database.server()).await?;
        Ok(Some(Self::Slot(config, Box::new((database, copy)))))
    }

    async fn of_changes(config: &SqlServerConfig) -> Result<Option<Self>, RelayError> {
        let kept = PositionSnapshot::read(config).await?;
        if kept.is_none() {
            tracing::warn!(
                "The outbox has no change table, so nothing waits there. Make one before missing events are sent (outboxd check prints the SQL), or what is written meanwhile will be missing, too."
            );
        }
        Ok(kept.map(Box::new).map(Self::ChangeTables))
    }

    /// Meets those of the `absent` events that were still to be delivered.
    pub(super) async fn find(self, rows: &Replay, absent: &mut IdSet) -> Result<(), RelayError> {
        match self {
            Self::Slot(config, slot) => Box::pin(in_slot(config, *slot, absent)).await,
            Self::ChangeTables(kept) => Box::pin(in_change_tables(&kept, rows, absent)).await,
        }
    }
}

async fn in_slot(
    config: &Config,
    (database, copy): (Database, SlotCopy),
    absent: &mut IdSet,
) -> Result<(), RelayError> {
    tracing::info!("Reading what the slot has still to deliver.");
    let end = database.horizon(&config.source).await?.log_end;
    let mut left = absent.len();
    let mut tell = |peeked: PeekedEvent| {
        if absent.mark_seen(IdHash::new(peeked.id.as_bytes())) == Some(0) {
            left -= 1;
        }
        match left {
            0 => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    };
    peek_copy(config, database, copy, end, &mut tell).await
}

async fn in_change_tables(
    kept: &PositionSnapshot,
    rows: &Replay,
    absent: &mut IdSet,
) -> Result<(), RelayError> {
    tracing::info!("Reading what the change tables have still to deliver.");
    let mut passed = Vec::new();
    let sort = |id: &[u8], waits| {
        let print = IdHash::new(id);
        if waits {
            absent.mark_seen(print);
        } else if absent.contains(print) {
            passed.push(print);
        }
    };
    let captured_from = kept
        .for_each_event(sort)
        .await?
        .duration_since(SystemTime::UNIX_EPOCH);
    let captured_from = i64::try_from(captured_from.unwrap_or_default().as_micros()).ok();
    let passed = IdSet::new(passed);
    // The capture job has yet to come to the youngest rows.
    let mut tell = |row: &StoredRow| {
        let print = IdHash::new(row.get(0)?.unwrap_or_default().as_bytes());
        if row.get(1)?.and_then(convert::unix_micros) > captured_from && !passed.contains(print) {
            absent.mark_seen(print);
        }
        Ok(())
    };
    for chosen in &rows.tables {
        let Some(time) = &chosen.time_column else {
            continue;
        };
        let relation = &chosen.table.relation;
        let (id, _) = table::columns(&rows.translator, relation)?;
        rows.reader
            .visit(&chosen.table, &[id, time], &chosen.selection, &mut tell)
            .await?;
    }
    Ok(())
}

/// Rows of polled tables that are not marked yet are still to be delivered; how many there are.
pub(super) async fn leave_out_unmarked(rows: &mut Replay) -> Result<u64, RelayError> {
    let (mut all, mut marked) = (0, 0);
    for table in &mut rows.tables {
        let Some(condition) = table.delivered_condition.take() else {
            return Ok(0);
        };
        all += rows.reader.count(&table.table, &table.selection).await?;
        table.selection.conditions.push(condition);
        marked += rows.reader.count(&table.table, &table.selection).await?;
    }
    rows.total = marked;
    Ok(all.saturating_sub(marked))
}

/// Those of the chosen rows that were refused too often. They are not marked, and yet do not wait.
pub(super) async fn dead_among(config: &AnyConfig, rows: &mut Replay) -> Result<IdSet, RelayError> {
    let mut dead = Vec::new();
    if let RelayMode::Poll(polled) = config.mode() {
        // Another session must not wait behind somebody who waits for this one.
        rows.reader.release_locks().await?;
        let PolledOutboxes {
            session, tables, ..
        } = Box::pin(PolledOutboxes::open(polled)).await?;
        for table in &tables {
            let found = session
                .dead_rows(table, &DeadSelection::All, Backlog::MAX_COUNT as usize)
                .await?;
            dead.extend(found.iter().map(|row| IdHash::new(row.id.as_bytes())));
        }
    }
    if !dead.is_empty() {
        let chosen = table::ids(rows, 0, 1).await?.ids;
        dead.retain(|print| chosen.contains(*print));
    }
    Ok(IdSet::new(dead))
}
