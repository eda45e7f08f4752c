//! The initial snapshot, which sends the rows that predate the slot.

use super::claim_watch::wait_for_lost_claim;
use super::first_start::{FirstStart, PendingSnapshot};
use super::prepare::PreparedStream;
use crate::clock;
use crate::config::{DeliveryOptions, PoisonPolicy};
use crate::model::{Begin, ErrorClass, Lsn, Predicate, UnsentReason, Xid, quantity};
use crate::ops;
use crate::relay::delivery::{BrokerWait, Delivery, DeliveryHealth};
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::EventSender;
use crate::relay::event::scan::{RowScan, ScanProgress, ScanSender};
use crate::relay::stop::Stop;
use crate::source::postgres::{
    OutboxFacts, RowCondition, RowSelection, SlotReader, SlotServer, SlotSession, SourceOptions,
    StreamFacts,
};
use crate::source::table::Table;
use crate::translate::EventTranslator;

/// The initial snapshot, which sends existing rows as if they had just been inserted
/// (`snapshot.mode=initial`). The slot is created only after every row is acknowledged, so the next
/// attempt after an interruption sends the rows again. It keeps the first attempt's position.
pub(crate) struct InitialSnapshot<'c> {
    pub(crate) servers: &'c dyn SlotServer,
    pub(crate) source: &'c SourceOptions,
    /// The condition on the rows to send (`outboxd.snapshot.filter`).
    pub(crate) filter: Option<&'c Predicate>,
    /// The oldest transaction whose rows are sent, if `snapshot.mode=no_data` leaves out the others.
    pub(crate) since: Option<Xid>,
    pub(crate) prepared: &'c PreparedStream,
    pub(crate) poison: &'c PoisonPolicy,
    pub(crate) limits: DeliveryOptions,
    pub(crate) stop: &'c Stop,
    pub(crate) status: &'c ops::ConnectorStatus,
    pub(crate) health: DeliveryHealth<'c>,
}

impl InitialSnapshot<'_> {
    /// Sends the rows, waits until all are acknowledged, and creates the slot.
    ///
    /// # Errors
    /// Returns the error that interrupted the snapshot, wrapped in [`Failure::Snapshot`] if it
    /// is permanent and rows were already sent.
    pub(super) async fn send(
        mut self,
        first_start: &mut FirstStart<'_>,
        rows: PendingSnapshot,
        delivery: &mut Delivery,
        translator: &mut EventTranslator,
    ) -> Result<(), Failure> {
        let mut sent_rows = 0;
        let outcome = self
            .send_and_create_slot(first_start, rows, delivery, translator, &mut sent_rows)
            .await;

        outcome.map_err(|error| {
            if !error.class().is_transient() {
                first_start.holding_slot.log_retention();
            }
            match error.class() {
                ErrorClass::Fatal if sent_rows > 0 => Failure::Snapshot {
                    rows: sent_rows,
                    why: Box::new(error),
                },
                _ => error,
            }
        })
    }

    async fn send_and_create_slot(
        &mut self,
        first_start: &mut FirstStart<'_>,
        rows: PendingSnapshot,
        delivery: &mut Delivery,
        translator: &mut EventTranslator,
        sent_rows: &mut u64,
    ) -> Result<(), Failure> {
        let status = self.status;
        let total = rows.total;
        let (lsn, reader) = self.begin(first_start, rows).await?;

        status.set_snapshot_running(true);
        let outcome = self
            .send_while_claimed(&*reader, lsn, delivery, translator, sent_rows)
            .await;
        status.set_snapshot_running(false);
        outcome?;

        let session = reader.session();
        status.alive_during(reader.end()).await?;
        let create_slot = first_start.end_snapshot(session, self.stop);
        status.alive_during(create_slot).await?;

        // From this point on, the rows are never resent.
        let sent_rows = std::mem::take(sent_rows);
        if self.filter.is_some() || self.since.is_some() {
            status.record_unsent(UnsentReason::NotInSnapshot, total.saturating_sub(sent_rows));
        }

        let source = self.source;
        let release = first_start.holding_slot.release(session);
        status.alive_during(release).await?;
        let store = first_start.holding_slot.gaps.store();
        status.alive_during(store.mark_slot(session)).await?;

        tracing::info!(
            slot = %source.slot,
            lsn = %lsn,
            "Snapshot: {} sent and acknowledged. Created replication slot {}.",
            quantity(sent_rows, "row", "rows"),
            source.slot
        );
        Ok(())
    }

    /// Secures the slot's position, and returns it with a reader for the rows.
    async fn begin(
        &self,
        first_start: &mut FirstStart<'_>,
        rows: PendingSnapshot,
    ) -> Result<(Lsn, Box<dyn SlotReader>), Failure> {
        let count = match (self.filter, self.since) {
            (Some(_), _) => format!("those of {} that match outboxd.snapshot.filter", rows.count),
            (None, Some(_)) => format!("those of {} that are newer than the connector", rows.count),
            (None, None) => rows.count.clone(),
        };
        let is_resumed = rows.held.is_some();
        let has_rows = rows.total > 0;

        let start_snapshot = Box::pin(first_start.begin_snapshot(rows));
        let (lsn, reader) = tokio::select! {
            biased;
            result = self.status.alive_during(start_snapshot) => result?,
            () = self.stop.requested() => return Err(Failure::Overdue),
        };

        if is_resumed {
            tracing::info!(
                "Snapshot: sending {count} before the slot is created at {lsn}, which was secured earlier. The rows that were written since will be sent twice."
            );
        } else if has_rows {
            tracing::info!(
                "Snapshot: sending {count}, as of {lsn}. If interrupted, it starts again."
            );
        }
        Ok((lsn, reader))
    }

    /// Inspects the outboxes again. A table can have been created while the snapshot waited for open
    /// transactions, and if the publication covers it, nothing else would send its first rows.
    async fn inspect_outboxes(&self, session: &dyn SlotSession) -> Result<StreamFacts, Failure> {
        let prepared = self.prepared;
        let mut stream = session.stream_facts(self.source).await?;

        // A backfill sends the rows of a new outbox that is not published.
        let is_in_snapshot = |outbox: &OutboxFacts| {
            let mut known = prepared.tables.iter();
            let publication = stream.publication.as_ref();
            known.any(|known| known.table.id == outbox.table.id)
                || publication.is_some_and(|publication| publication.published_as(outbox).is_some())
        };
        stream.tables.retain(is_in_snapshot);

        // Debezium reads the tables in the order of the list, which its markers show.
        let selection = &self.source.tables;
        if stream
            .tables
            .iter()
            .any(|outbox| selection.is_unrouted(&outbox.table.name))
        {
            stream
                .tables
                .sort_by_cached_key(|outbox| selection.position(&outbox.table.name));
        }
        Ok(stream)
    }

    /// Returns the table to read. Like Debezium's, a snapshot without the router also has the
    /// generated columns, which the stream lacks. A publication's column list still applies.
    fn to_table(&self, outbox: &OutboxFacts, stream: &StreamFacts) -> Table {
        let publication = stream.publication.as_ref();
        let published = publication.and_then(|publication| publication.published_as(outbox));
        let has_column_list = published
            .iter()
            .flatten()
            .any(|table| table.has_column_list);

        let mut table = outbox.to_table();
        if self.source.tables.is_unrouted(&outbox.table.name) && !has_column_list {
            let columns = outbox.columns.iter().map(|column| column.column.clone());
            table.relation.columns = columns.collect();
        }
        table
    }

    /// Sends the rows, and watches the claim if a late row could undo a change. A late copy of an
    /// insert is only a duplicate.
    async fn send_while_claimed(
        &mut self,
        reader: &dyn SlotReader,
        position: Lsn,
        delivery: &mut Delivery,
        translator: &mut EventTranslator,
        sent_rows: &mut u64,
    ) -> Result<(), Failure> {
        let (source, status) = (self.source, self.status);
        let connect = self.servers.connect(source, Some(&self.prepared.server));
        let observer = status.alive_during(connect).await?;
        let inspect = self.inspect_outboxes(&*observer);
        let stream = status.alive_during(inspect).await?;

        let send = self.send_rows(reader, &stream, position, delivery, translator, sent_rows);
        let send = Box::pin(send);
        if source.wanted_operations(&stream.tables).is_inserts_only() {
            drop(observer);
            return send.await;
        }

        let claimant = reader.session().slot_claimant(&source.slot).await?;
        tokio::select! {
            biased;
            error = wait_for_lost_claim(&*observer, &source.slot, claimant) => Err(error),
            outcome = send => outcome,
        }
    }

    async fn send_rows(
        &mut self,
        reader: &dyn SlotReader,
        stream: &StreamFacts,
        position: Lsn,
        delivery: &mut Delivery,
        translator: &mut EventTranslator,
        sent_rows: &mut u64,
    ) -> Result<(), Failure> {
        let publication = stream.publication.as_ref();
        let session = reader.session();
        let outboxes = session.outboxes_with_data(&stream.tables).await?;

        // The snapshot must not send a row that the publication would filter out (rule R16).
        let selections = outboxes.iter().map(|outbox| {
            let row_filter = publication.and_then(|publication| publication.row_filter(outbox));
            let snapshot_filter = self.filter.map(Into::into);
            let recent = self.since.map(RowCondition::SinceTransaction);
            let conditions = [row_filter, snapshot_filter, recent];
            RowSelection {
                conditions: conditions.into_iter().flatten().collect(),
                order_by: self.source.snapshot_order.clone(),
            }
        });
        let selections: Vec<RowSelection> = selections.collect();
        let tables: Vec<_> = outboxes
            .iter()
            .map(|outbox| self.to_table(outbox, stream))
            .collect();

        let can_show_source = translator.can_show_source();
        let sender = EventSender {
            delivery,
            translator,
            poison: self.poison,
            status: self.status,
            waiter: BrokerWait {
                health: &mut self.health,
                stop: self.stop,
                status: self.status,
            },
        };
        let mut scan_sender = ScanSender::new(sender, EventLocation::Snapshot, Some(position));
        if can_show_source && let Some(first) = stream.tables.first() {
            // A read-only transaction has no ID of its own.
            let transaction = Begin {
                final_lsn: position,
                commit_time: clock::wall_time().into(),
                xid: session.horizon(self.source).await?.oldest_running,
            };
            scan_sender.mark_as_initial(transaction, first.table.id);
        }

        let mut rows_read = 0;
        let mut on_progress = |progress: ScanProgress| {
            *sent_rows = progress.rows_acknowledged;
            for _ in rows_read..progress.rows_read {
                self.status.metrics().snapshot_rows.increment(1);
            }
            rows_read = progress.rows_read;
        };

        let rows = RowScan::new(reader, tables.iter().zip(&selections), self.limits);
        scan_sender.send_all(rows, &mut on_progress, None).await
    }
}
