//! Sends the rows of newly published outboxes, with a producer of their own.

use super::Backfiller;
use crate::model::{UnsentReason, Xid, quantity};
use crate::relay::delivery::{BrokerWait, DeliveryHealth, Producer};
use crate::relay::error::{EventError, EventLocation, Failure};
use crate::relay::event::scan::{RowScan, ScanProgress, ScanSender};
use crate::relay::event::{EventSender, translation};
use crate::relay::log::first_start::COUNT_LIMIT;
use crate::relay::log::gaps::Gap;
use crate::relay::log::row_order::RowOrder;
use crate::source::postgres::{RowCondition, RowReader, RowSelection, SnapshotMode, StreamFacts};
use crate::source::table::Table;

/// The result of sending a gap's rows.
pub(super) struct Sent {
    pub(super) rows: u64,
    /// Whether every table was found, and no event was rejected.
    pub(super) is_complete: bool,
}

impl Backfiller<'_> {
    /// Sends the rows of the gap's tables and waits until they are acknowledged.
    pub(super) async fn send_rows(
        &self,
        gap: &Gap,
        stream: &StreamFacts,
        reader: &RowReader,
        health: &mut DeliveryHealth<'_>,
    ) -> Result<Sent, Failure> {
        let (config, status) = (self.config, self.status);
        let tables = self.select_rows(gap, stream, reader).await?;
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
        let (mut rows, mut is_complete) = (0, tables.len() == gap.tables.len());
        let mut on_progress = |progress: ScanProgress<'_>| rows = progress.rows_acknowledged;
        // The row stays in its table and the gap stays open, so the other outboxes need not stop.
        let mut on_rejected = |error: &EventError| {
            if std::mem::take(&mut is_complete) {
                tracing::error!("{error}. The event is recorded in gap {}.", gap.id);
            }
        };
        let scan = RowScan::new(
            reader,
            tables.iter().map(|(table, selection)| (table, selection)),
            config.delivery,
        );
        let outcome = sender
            .wait_for_destination()
            .send_all(scan, &mut on_progress, Some(&mut on_rejected))
            .await;
        producer.close().await;
        outcome.map(|()| Sent { rows, is_complete })
    }

    fn report_history(&self, table: &Table, rows: u64) {
        if rows > 0 {
            self.status.record_unsent(UnsentReason::NotInSnapshot, rows);
            tracing::warn!(
                "Leaving out at least {} that {} had before it became an outbox (snapshot.mode=no_data). To send \
                 such rows, use outboxd replay.",
                quantity(rows, "row", "rows"),
                table.name()
            );
        }
    }

    /// With `snapshot.mode=no_data`, the history of a table that has only now been added to the table
    /// lists is left out.
    async fn select_rows(
        &self,
        gap: &Gap,
        stream: &StreamFacts,
        reader: &RowReader,
    ) -> Result<Vec<(Table, RowSelection)>, Failure> {
        let (source, router) = (&self.config.source, &self.config.router);
        let outboxes = stream.tables.iter().filter(|it| gap.covers(&it.table.name));
        let ids = outboxes.clone().map(|outbox| outbox.table.id);
        let mut order_facts = reader.session().order_facts(ids).await?;
        let first_xid = gap
            .since
            .xid
            .filter(|_| source.snapshot == SnapshotMode::NoData);
        let mut tables = Vec::new();
        for outbox in outboxes {
            let table = outbox.to_table();
            let mut selection = RowSelection {
                conditions: Vec::from_iter(first_xid.map(Xid).map(RowCondition::SinceTransaction)),
                order_by: Vec::new(),
            };
            if first_xid.is_some() {
                let total = reader
                    .session()
                    .count_rows(&outbox.table, COUNT_LIMIT)
                    .await?;
                let selected = reader.count_rows(&table, &selection).await?;
                self.report_history(&table, total.unsigned_abs().saturating_sub(selected));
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
        Ok(tables)
    }
}
