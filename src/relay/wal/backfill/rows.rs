//! Sends the rows of newly published outboxes, with a producer of their own.

use super::Backfiller;
use crate::model::{UnsentReason, Xid, quantity, shell_word};
use crate::relay::delivery::{BrokerWait, DeliveryHealth, Producer};
use crate::relay::error::Failure;
use crate::relay::event::scan::{ScanActivity, SnapshotSender};
use crate::relay::event::translation;
use crate::relay::gaps::ledger::{Gap, KnownTables};
use crate::relay::recovery_command;
use crate::relay::wal::first_start::COUNT_LIMIT;
use crate::relay::wal::stored_rows::{OutboxRows, ReaderWatch, StoredRows};
use crate::source::postgres::{SlotReader, SnapshotMode, StreamFacts};
use crate::source::table::{RowCondition, RowSelection, Table};

/// The result of sending a gap's rows.
pub(super) struct BackfillOutcome {
    pub(super) rows: u64,
    /// Whether no table and no possible copy was left out.
    pub(super) is_complete: bool,
}

impl Backfiller<'_> {
    /// Sends the rows of the gap's tables and waits until they are acknowledged.
    pub(super) async fn send_rows(
        &self,
        gap: &Gap,
        stream: &StreamFacts,
        known: &KnownTables,
        reader: Box<dyn SlotReader>,
        health: &mut DeliveryHealth<'_>,
    ) -> Result<BackfillOutcome, Failure> {
        let (config, status) = (self.config, self.status);
        let observer = self.connect().await?;
        let (outboxes, has_copies) = self.select_rows(gap, stream, known, &*reader).await?;
        let is_complete = outboxes.len() == gap.tables.len() && !has_copies;

        let mut translator = translation::translator(config, self.run_id)?;
        let rows = StoredRows::open(config, &*reader, outboxes, self.space_limit).await?;
        let watch = ReaderWatch {
            observer: &*observer,
            claimant: None,
            servers: self.gaps.servers(),
            source: &config.source,
        };

        let mut producer = Producer::new(&config.sink);
        let sender = SnapshotSender {
            config,
            delivery: producer.open(&config.delivery, status).await?,
            translator: &mut translator,
            waiter: BrokerWait {
                health,
                stop: self.stop,
                status,
            },
            position: stream.slot.as_ref().and_then(|slot| slot.server_lsn),
            initial: None,
        };
        let activity = ScanActivity::default();
        let outcome = rows.send(sender, watch, &activity).await;
        producer.close().await;

        let rows = activity.rows_sent();
        outcome.map(|()| BackfillOutcome { rows, is_complete })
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
    async fn select_rows<'o>(
        &self,
        gap: &Gap,
        stream: &'o StreamFacts,
        known: &KnownTables,
        reader: &dyn SlotReader,
    ) -> Result<(Vec<OutboxRows<'o>>, bool), Failure> {
        let source = &self.config.source;
        let outboxes = stream.tables.iter().filter(|it| gap.covers(&it.table.name));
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
            tables.push(OutboxRows {
                outbox,
                table,
                selection,
            });
        }
        Ok((tables, has_copies))
    }
}
