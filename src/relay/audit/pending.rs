//! Determines which rows are still to be delivered.

use std::collections::HashSet;
use std::ops::ControlFlow;
use std::time::{Duration, SystemTime};

use tokio::time::sleep;

use super::ledger::Ledger;
use super::proof::Digest;
use super::rows::{for_all_rows, id_column};
use super::verdict::Assumptions;
use crate::clock;
use crate::config::PostgresSettings;
use crate::convert;
use crate::model::{ErrorChain, Lsn, scale_interval};
use crate::relay::changes::ChangeConfig;
use crate::relay::changes::PositionSnapshot;
use crate::relay::error::Failure;
use crate::relay::event::RecordDecoder;
use crate::relay::event::ids::{IdHash, IdSet};
use crate::relay::gaps::wal::WalStore;
use crate::relay::poll::PolledOutboxes;
use crate::relay::replay::{Replay, StoredEvents};
use crate::relay::wal::{DueStart, PendingEvent, Survey, Trial, peek_copy};
use crate::source::poll::{Backlog, DeadSelection};
use crate::source::postgres::{Database, SlotCopy};
use crate::source::table::{RowCondition, StoredRow};
use crate::translate::Operation;

/// The time that an active slot is given to catch up, which makes a copy unnecessary.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);
/// The time that a capture job is given to reach the rows that have been read. It runs every 5 to 20 s.
const CAPTURE_TIME: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The connector's position, taken after the rows are read and before the topics are.
///
/// A row that is not in the topics is therefore either beyond this position or will never be sent.
pub(super) enum Bookmark<'c> {
    /// None of the rows is pending.
    Passed,
    /// Any of the rows may be pending.
    Unknown,
    Slot(Box<SlotBookmark>),
    /// A snapshot has yet to send the rows that meet these conditions. The bookmark is for the others.
    Snapshot(Vec<RowCondition>, Option<Box<SlotBookmark>>),
    Changes(Box<PositionSnapshot<'c>>),
}

/// A copy of a slot, and a WAL position that follows all the rows.
pub(super) struct SlotBookmark {
    config: PostgresSettings,
    database: Database,
    copy: SlotCopy,
    end: Lsn,
}

impl SlotBookmark {
    /// Returns `None` if the slot cannot be copied.
    async fn take(config: PostgresSettings, database: Database, end: Lsn) -> Option<Box<Self>> {
        match SlotCopy::create(&config.source, database.server()).await {
            Ok(copy) => Some(Box::new(Self {
                config,
                database,
                copy,
                end,
            })),
            Err(error) => {
                tracing::info!("Cannot list the pending events: {}.", ErrorChain(&error));
                None
            }
        }
    }

    async fn mark_pending(self, rows: &Replay, ledger: &mut Ledger) -> Result<(), Failure> {
        let mut decoder = rows.comparison().decoder();
        let mut remaining = ledger.absent_count();
        let mut on_event = |event: PendingEvent| {
            remaining -= usize::from(add_pending(&event, &mut decoder, ledger));
            match remaining {
                0 => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            }
        };

        let read = peek_copy(
            &self.config,
            self.database,
            self.copy,
            self.end,
            &mut on_event,
        );
        Box::pin(read).await?;
        decoder.check()
    }
}

impl<'c> Bookmark<'c> {
    pub(super) async fn take(config: &StoredEvents<'c>) -> Result<Self, Failure> {
        match *config {
            StoredEvents::Wal(config) => Box::pin(Self::of_slot(config)).await,
            StoredEvents::Changes(config) => Box::pin(Self::of_change_log(config)).await,
            // `exclude_unmarked` has removed the pending rows.
            StoredEvents::Polled(_) => Ok(Self::Passed),
        }
    }

    async fn of_slot(config: &'c PostgresSettings) -> Result<Self, Failure> {
        let source = &config.source;
        let database = Database::connect(source).await?;
        let end = database.horizon(source).await?.log_end;
        let started_at = clock::now();
        loop {
            let slot = database.slot_facts(&source.slot).await?;
            let Some(slot) = slot.filter(|slot| !slot.is_lost()) else {
                return Box::pin(Self::without_slot(database, config, end)).await;
            };
            if slot.confirmed_flush_lsn >= Some(end) {
                return Ok(Self::Passed);
            }
            if !slot.active || clock::elapsed(started_at) >= CATCH_UP_TIME {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        let slot = SlotBookmark::take(config.clone(), database, end).await;
        Ok(slot.map_or(Self::Unknown, Self::Slot))
    }

    async fn without_slot(
        database: Database,
        config: &PostgresSettings,
        end: Lsn,
    ) -> Result<Self, Failure> {
        let slot = &config.source.slot;
        let facts = database.facts(&config.source).await?;
        let mut survey =
            Survey::for_command(&database, &WalStore::for_command(config), facts).await?;
        survey.try_or_note(&database, Trial::Predecessor).await;

        // The snapshot that replaces a lost slot can be cancelled without a trace until it has begun, so
        // its rows must not yet close that slot's gap.
        let record = survey.situation.record;
        if (!record.has_position || record.has_unfinished_start)
            && let Some(start) = DueStart::find(&database, &survey).await?
        {
            return Ok(Box::pin(Self::of_first_start(start, config, database, end)).await);
        }

        if survey.situation.may_have_waiting_events() {
            tracing::warn!(
                "Replication slot {slot} is missing or lost, but events may be waiting in another slot of the \
                 connector. `outboxd check` shows the next step."
            );
            return Ok(Self::Unknown);
        }
        Ok(Self::nothing_pending(config))
    }

    async fn of_first_start(
        start: DueStart,
        config: &PostgresSettings,
        database: Database,
        end: Lsn,
    ) -> Self {
        let conditions = start.snapshot.map(|snapshot| snapshot.conditions(config));
        let has_all_rows = conditions.as_ref().is_some_and(Vec::is_empty);

        let mut slot = None;
        if let Some(holding) = start.holding.filter(|_| !has_all_rows) {
            slot = SlotBookmark::take(holding, database, end).await;
            if slot.is_none() {
                return Self::Unknown;
            }
        }

        match (conditions, slot) {
            (Some(conditions), slot) => Self::Snapshot(conditions, slot),
            (None, Some(slot)) => Self::Slot(slot),
            (None, None) => Self::nothing_pending(config),
        }
    }

    fn nothing_pending(config: &PostgresSettings) -> Self {
        tracing::warn!(
            "Replication slot {} is missing or lost, so no events are pending. Follow `outboxd check` before you \
             send missing events; otherwise the events written in the meantime will be missing too.",
            config.source.slot
        );
        Self::Passed
    }

    async fn of_change_log(config: &'c dyn ChangeConfig) -> Result<Self, Failure> {
        let Some(snapshot) = PositionSnapshot::read(config).await? else {
            tracing::warn!(
                "The outbox has no change table or binlog, so no events are pending. Enable it before you send \
                 missing events (outboxd check says how); otherwise the events written in the meantime will be \
                 missing too."
            );
            return Ok(Self::Passed);
        };
        Ok(Self::Changes(Box::new(snapshot)))
    }

    /// Marks the pending rows in the ledger.
    pub(super) async fn mark_pending(
        self,
        rows: &mut Replay,
        ledger: &mut Ledger,
        assumptions: &Assumptions,
    ) -> Result<(), Failure> {
        let backfilled = &assumptions.backfilled;
        if !backfilled.is_empty() && ledger.absent_count() > 0 {
            let mark = for_all_rows(rows, |row| {
                if backfilled.contains(&row.table.table.name().to_string()) {
                    ledger.add_pending_row(row.digest);
                }
            });
            Box::pin(mark).await?;
        }

        match self {
            _ if ledger.absent_count() == 0 => Ok(()),
            Self::Passed | Self::Unknown => Ok(()),
            Self::Slot(slot) => slot.mark_pending(rows, ledger).await,
            Self::Snapshot(conditions, slot) => {
                Box::pin(read_snapshot(&conditions, rows, ledger)).await?;
                match slot.filter(|_| ledger.absent_count() > 0) {
                    Some(slot) => slot.mark_pending(rows, ledger).await,
                    None => Ok(()),
                }
            }
            Self::Changes(snapshot) => {
                Box::pin(read_changes(
                    *snapshot,
                    rows,
                    ledger,
                    assumptions.waits_for_capture,
                ))
                .await
            }
        }
    }
}

/// Marks the selected rows that also meet a snapshot's conditions.
async fn read_snapshot(
    conditions: &[RowCondition],
    rows: &mut Replay,
    ledger: &mut Ledger,
) -> Result<(), Failure> {
    for table in &mut rows.tables {
        table.selection.conditions.extend_from_slice(conditions);
    }
    let result = for_all_rows(rows, |row| ledger.add_pending_row(row.digest)).await;

    for table in &mut rows.tables {
        let own = &mut table.selection.conditions;
        own.truncate(own.len() - conditions.len());
    }
    result
}

/// Credits a pending event to a row, and returns whether there was one.
fn add_pending(event: &PendingEvent, decoder: &mut RecordDecoder, ledger: &mut Ledger) -> bool {
    let id = event.id.as_bytes();
    let is_insert = event.operation == Some(Operation::Insert);
    let Ok(record) = &event.record else {
        return match event.operation {
            Some(_) => is_insert && ledger.add_pending_unsendable(id, event.checksum),
            None => ledger.add_pending(IdHash::new(id), None, event.checksum),
        };
    };

    let parts @ [key, value] = [record.key.as_deref(), record.value.as_deref()];
    let headers = || {
        record
            .headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_deref()))
    };
    if event.operation.is_none() {
        let digest = Digest::new(id, &record.topic, key, value);
        return ledger.add_pending(digest.id, Some(digest.content), event.checksum);
    }

    match decoder.read_change(&record.topic, parts, headers) {
        Some(change) => ledger.add_pending_change(Digest::of_change(id, &change), &change),
        // The row's own record cannot be read back either.
        None => is_insert && ledger.add_pending_unsendable(id, event.checksum),
    }
}

async fn read_changes(
    snapshot: PositionSnapshot<'_>,
    rows: &mut Replay,
    ledger: &mut Ledger,
    waits_for_capture: bool,
) -> Result<(), Failure> {
    if waits_for_capture && snapshot.is_captured_late().await? {
        sleep(scale_interval(CAPTURE_TIME)).await;
    }

    let mut captured = HashSet::new();
    let on_event = |id: &[u8], checksum, is_pending| {
        let id = IdHash::new(id);
        captured.insert((id, checksum));
        if is_pending {
            ledger.add_pending(id, None, checksum);
        }
    };
    let boundary = snapshot.for_each_event(on_event).await?;
    let Some(captured_from) = boundary.filter(|_| !waits_for_capture) else {
        return Ok(());
    };
    let captured_from = captured_from.duration_since(SystemTime::UNIX_EPOCH);
    let captured_from = i64::try_from(captured_from.unwrap_or_default().as_micros()).ok();
    // The capture job has not reached the newest rows yet.
    for table in &rows.tables {
        if let Some(time) = &table.time_column {
            let columns = [&*id_column(&mut rows.translator, table)?, time];
            let checksum = rows.translator.outbox_checksum(table.table.relation.id);
            let mut on_row = |row: &StoredRow| {
                let id = IdHash::new(row.get(0)?.unwrap_or_default().as_bytes());
                if row.get(1)?.and_then(convert::unix_micros) > captured_from
                    && !captured.contains(&(id, checksum))
                {
                    ledger.add_pending(id, None, checksum);
                }
                Ok(())
            };
            let reader = &rows.reader;
            reader
                .visit(&table.table, &columns, &table.selection, &mut on_row)
                .await?;
        }
    }
    Ok(())
}

/// Removes the unmarked rows of polled tables from the selection, and returns their number.
pub(super) async fn exclude_unmarked(rows: &mut Replay) -> Result<u64, Failure> {
    let (mut all, mut marked) = (0, 0);
    for table in &mut rows.tables {
        let Some(condition) = table.delivered_condition.take() else {
            return Ok(0);
        };
        all += rows.reader.count(&table.table, &table.selection).await?;
        table.selection.conditions.push(condition);
        marked += rows.reader.count(&table.table, &table.selection).await?;
    }
    Ok(all.saturating_sub(marked))
}

/// Returns the selected rows that are dead. They are unmarked, but not pending.
pub(super) async fn dead_rows(
    config: &StoredEvents<'_>,
    rows: &mut Replay,
) -> Result<IdSet, Failure> {
    let StoredEvents::Polled(polled) = *config else {
        return Ok(IdSet::default());
    };
    // The second session must not queue behind DDL that waits for the first.
    rows.reader.release_locks().await?;
    let PolledOutboxes {
        session, tables, ..
    } = Box::pin(PolledOutboxes::open(polled)).await?;
    let mut dead = Vec::new();
    for table in &tables {
        let limit = Backlog::MAX_COUNT as usize;
        let found = session.dead_rows(table, &DeadSelection::All, limit).await?;
        dead.extend(found.iter().map(|row| IdHash::new(row.id.as_bytes())));
    }
    let (dead, mut selected) = (IdSet::new(dead), Vec::new());
    let mut on_row = |row: &StoredRow| {
        let id = IdHash::new(row.get(0)?.unwrap_or_default().as_bytes());
        selected.extend(dead.contains(id).then_some(id));
        Ok(())
    };
    for table in rows.tables.iter().filter(|_| dead.len() > 0) {
        let columns = [&*id_column(&mut rows.translator, table)?];
        let reader = &rows.reader;
        reader
            .visit(&table.table, &columns, &table.selection, &mut on_row)
            .await?;
    }
    Ok(IdSet::new(selected))
}
