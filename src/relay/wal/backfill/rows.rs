//! Sends the rows of newly published outboxes, with a producer of their own.

use super::Backfiller;
use crate::model::{UnsentReason, Xid, quantity, shell_word};
use crate::relay::delivery::{BrokerWait, DeliveryHealth, Producer};
use crate::relay::error::{EventError, EventLocation, Failure};
use crate::relay::event::scan::{RowScan, ScanProgress, ScanSender};
use crate::relay::event::{EventSender, translation};
use crate::relay::gaps::ledger::{Gap, KnownTables};
use crate::relay::recovery_command;
use crate::relay::wal::first_start::COUNT_LIMIT;
use crate::relay::wal::row_order::RowOrder;
use crate::source::postgres::{
    RowCondition, RowSelection, SlotReader, SnapshotMode, StreamFacts, written_before,
};
use crate::source::table::Table;

/// The result of sending a gap's rows.
pub(super) struct BackfillOutcome {
    pub(super) rows: u64,
    /// Whether no table and no possible copy was left out, and no event was rejected.
    pub(super) is_complete: bool,
}

/// The rows that a reader sees.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum VisibleRows {
    /// Exactly those that the stream does not contain.
    Unpublished,
    /// Also those that were written since the table was published.
    All,
}

impl Backfiller<'_> {
    /// Sends the rows of the gap's tables and waits until they are acknowledged.
    ///
    /// A rejected row stays in its table and the gap stays open, so the other rows are still sent.
    /// But a row that is also in the stream must hold back its key (rule R3). After a rejection,
    /// only rows from before the publication are therefore sent. The gap's audit finds any that an
    /// update has made look newer.
    pub(super) async fn send_rows(
        &self,
        gap: &Gap,
        stream: &StreamFacts,
        known: &KnownTables,
        mut reader: Box<dyn SlotReader>,
        extent: VisibleRows,
        health: &mut DeliveryHealth<'_>,
    ) -> Result<BackfillOutcome, Failure> {
        let (mut tables, has_copies) = self.select_rows(gap, stream, known, &*reader).await?;
        let mut is_complete = tables.len() == gap.tables.len() && !has_copies;

        if extent == VisibleRows::All {
            match Box::pin(self.send_tables(&tables, stream, &*reader, health, None)).await {
                Err(Failure::Event(_)) => is_complete = false,
                outcome => return outcome.map(|rows| BackfillOutcome { rows, is_complete }),
            }

            // Its scan may still be open.
            drop(reader);
            reader = self.connect().await?.begin_reading(None).await?;
            let earlier = gap
                .backfill
                .map(|backfill| written_before(Xid(backfill.xid)));
            for (_, selection) in &mut tables {
                selection.conditions.extend(earlier.clone());
            }
        }

        let mut has_rejected = false;
        let mut on_rejected = |error: &EventError| {
            if !std::mem::replace(&mut has_rejected, true) {
                tracing::error!("{error}. The event is recorded in gap {}.", gap.id);
            }
        };
        let rows = self.send_tables(&tables, stream, &*reader, health, Some(&mut on_rejected));

        Ok(BackfillOutcome {
            rows: Box::pin(rows).await?,
            is_complete: is_complete && !has_rejected,
        })
    }

    /// Returns the number of acknowledged rows. Without a callback, a rejected event is an error.
    async fn send_tables(
        &self,
        tables: &[(Table, RowSelection)],
        stream: &StreamFacts,
        reader: &dyn SlotReader,
        health: &mut DeliveryHealth<'_>,
        on_rejected: Option<&mut dyn FnMut(&EventError)>,
    ) -> Result<u64, Failure> {
        let (config, status) = (self.config, self.status);
        let mut translator = translation::translator(config, self.run_id)?;
        let mut producer = Producer::new(&config.sink);
        let sender = EventSender {
            delivery: producer.open(&config.delivery, status).await?,
            translator: &mut translator,
            poison: &config.poison,
            status,
            waiter: BrokerWait {
                health,
                stop: self.stop,
                status,
            },
        };
        let position = stream.slot.as_ref().and_then(|slot| slot.server_lsn);
        let sender = ScanSender::new(sender, EventLocation::Snapshot, position);
        let mut rows = 0;
        let mut on_progress = |progress: ScanProgress| rows = progress.rows_acknowledged;
        let scan = RowScan::new(
            reader,
            tables.iter().map(|(table, selection)| (table, selection)),
            config.delivery,
        );
        let outcome = sender
            .wait_for_destination()
            .send_all(scan, &mut on_progress, on_rejected)
            .await;
        producer.close().await;
        outcome.map(|()| rows)
    }

    /// Reports rows that are left out on purpose. `rows` describes them.
    fn report_history(&self, table: &Table, count: u64, rows: &str) {
        self.status
            .record_unsent(UnsentReason::NotInSnapshot, count);
        let pattern = regex_syntax::escape(&table.name().to_string());
        let setting = format!("table.include.list={pattern}");
        let only_table = shell_word(&setting);
        // An audit spares the rows that have a record.
        let (name, flags) = match self.config.sink.records() {
            Ok(_) => ("audit", "--send --send-unknown"),
            Err(_) => ("replay", "--apply"),
        };
        let arguments = format!("--set {only_table} --all {flags}");
        tracing::warn!(
            "Leaving out {rows}. To send such rows, run: {}",
            recovery_command::command(self.config, name, &arguments)
        );
    }

    /// Returns the rows to send. Those that a restore has loaded are left out, and with
    /// `snapshot.mode=no_data` also those from before a table became an outbox. So are possible copies,
    /// which have to be audited: the flag says whether there are any.
    async fn select_rows(
        &self,
        gap: &Gap,
        stream: &StreamFacts,
        known: &KnownTables,
        reader: &dyn SlotReader,
    ) -> Result<(Vec<(Table, RowSelection)>, bool), Failure> {
        let (source, router) = (&self.config.source, &self.config.router);
        let outboxes = stream.tables.iter().filter(|it| gap.covers(&it.table.name));
        let ids = Vec::from_iter(outboxes.clone().map(|outbox| outbox.table.id));
        let mut order_facts = reader.session().order_facts(&ids).await?;
        let first_xid = gap
            .since
            .xid
            .filter(|_| source.snapshot == SnapshotMode::NoData);
        let (mut tables, mut has_copies) = (Vec::new(), false);
        for outbox in outboxes {
            let (table, name) = (outbox.to_table(), &outbox.table.name);
            let mut selection = RowSelection {
                conditions: Vec::from_iter(first_xid.map(Xid).map(RowCondition::SinceTransaction)),
                order_by: Vec::new(),
            };
            if first_xid.is_some() {
                let total = reader
                    .session()
                    .count_rows(&outbox.table, COUNT_LIMIT)
                    .await?;
                let selected = reader.count(&table, &selection).await?;
                let count = total.unsigned_abs().saturating_sub(selected);
                if count > 0 {
                    let bound = if total < COUNT_LIMIT { "" } else { "at least " };
                    let rows = format!(
                        "{bound}{} that {name} had before it became an outbox (snapshot.mode=no_data)",
                        quantity(count, "row", "rows")
                    );
                    self.report_history(&table, count, &rows);
                }
            }
            if gap.recreated.contains(&name.to_string()) {
                // The rows of a connector's only outbox are audited even if they look restored.
                let restored = match stream.tables.len() {
                    1 => None,
                    _ => reader.session().restored_rows(&table).await?,
                };
                let is_restored = restored.is_some();
                if let Some(restored) = restored {
                    let rows = format!(
                        "{} rows that were restored into {name}, which has been streamed before",
                        restored.count
                    );
                    self.report_history(&table, restored.count, &rows);
                    selection.conditions.push(restored.others);
                }

                // No check has seen the name unused, so the two tables may have existed side by side.
                if known.contains(name) || stream.tables.len() == 1 {
                    let total = reader.count(&table, &selection).await?;
                    let originals = reader.session().original_rows(&table, is_restored);
                    selection.conditions.push(originals.await?);
                    let copies = total.saturating_sub(reader.count(&table, &selection).await?);
                    if copies > 0 {
                        has_copies = true;
                        tracing::warn!(
                            "{name} has replaced a streamed table, and {} may have been copied or restored from it. Such rows \
                             are not sent, but audited in gap {}.",
                            quantity(copies, "row", "rows"),
                            gap.id
                        );
                    }
                }
            }
            let order = RowOrder::for_rows(
                reader,
                (&table, &selection),
                &source.snapshot_order,
                order_facts.remove(&outbox.table.id).unwrap_or_default(),
                router.timestamp_column.as_deref(),
            );
            selection.order_by = order.await?.order_by;
            tables.push((table, selection));
        }
        Ok((tables, has_copies))
    }
}
