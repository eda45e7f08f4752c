//! Publishes new and recreated outboxes, and sends the rows that they already contain.
//!
//! The transaction that publishes the tables also stores a gap. Until that gap says that the rows were
//! acknowledged, every stream starts by sending them. `gaps::resolve` then checks whether any row had
//! been deleted.

use std::collections::HashSet;

use super::debt::GapDebt;
use super::findings::NewOutboxes;
use super::live_stream::LiveStream;
use super::stored_rows::{ReaderWatch, SpaceLimit, StoredRows};
use crate::clock;
use crate::config::PostgresSettings;
use crate::model::{ErrorChain, Lsn, RelationId, TableName, Xid, list_names};
use crate::ops::ConnectorStatus;
use crate::relay::delivery::{BrokerWait, Delivery, DeliveryHealth, Producer};
use crate::relay::error::Failure;
use crate::relay::event::scan::{ScanActivity, SnapshotSender};
use crate::relay::event::translation;
use crate::relay::gaps::ledger::{Backfill, DebtState, Gap};
use crate::relay::gaps::wal::{Gaps, Stored};
use crate::relay::stop::Stop;
use crate::source::postgres::{
    Server, SlotReader, SlotSession, SnapshotMode, SourceError, StreamFacts,
};
use crate::source::table::{OutboxFacts, RowCondition};

/// The maximum number of tables that one transaction locks.
const MAX_BATCH: usize = 200;

/// The backfill of one connector, which runs while this process holds the slot.
pub(crate) struct Backfiller<'c> {
    pub(super) config: &'c PostgresSettings,
    pub(super) server: &'c Server,
    pub(super) gaps: &'c Gaps,
    pub(super) space_limit: &'c SpaceLimit,
    pub(super) run_id: &'c str,
    pub(super) stop: &'c Stop,
    pub(super) status: &'c ConnectorStatus,
}

/// An open transaction that publishes tables.
struct Uncommitted<'o> {
    session: Box<dyn SlotSession>,
    outboxes: Vec<&'o OutboxFacts>,
    gap: Gap,
    /// A reader that sees exactly the rows that the stream will not contain.
    reader: Box<dyn SlotReader>,
}

impl Backfiller<'_> {
    /// Runs a backfill between two transactions of a stream. The stream is not read meanwhile, so the
    /// streamed events of the new outboxes follow their rows. It stays open, so no other instance can
    /// take the slot.
    pub(super) async fn run_during(
        &self,
        stream: &mut LiveStream<'_>,
        delivery: &mut Delivery,
    ) -> Result<(), Failure> {
        delivery.send_gathered();
        if delivery.is_transactional() {
            // An open Kafka transaction would block consumers for the whole time.
            stream.drain(delivery).await?;
        }

        let delivered = stream.delivered(delivery);
        let backfill = self.run(delivered, &mut stream.health);
        let backfill = stream.upstream.report_while(delivery.confirmed(), backfill);
        let outcome = tokio::select! {
            biased;
            outcome = self.status.alive_during(backfill) => outcome,
            error = stream.disconnect.wait(Some(clock::now())) => Err(error),
            () = self.stop.requested() => Ok(()),
        };
        stream.upstream.reset_idle_timer();
        stream.health.set_blockage(None);

        match outcome {
            // The stored gap makes the next stream start with the same rows.
            Err(Failure::Overdue) => Ok(()),
            outcome => outcome,
        }
    }

    /// Finishes any interrupted backfill, then publishes the new outboxes. The broker has the events
    /// before `delivered`.
    ///
    /// # Errors
    /// Fails only if a published table may have unsent rows, so that the stream must not continue.
    async fn run(&self, delivered: Lsn, health: &mut DeliveryHealth<'_>) -> Result<(), Failure> {
        let (stream, stored) = match self.inspect().await {
            Ok(inspection) => inspection,
            Err(error) if self.gaps.has_pending_backfill() => return Err(error.into()),
            Err(error) => {
                self.report_failure(&self.gaps.publishable(), &ErrorChain(&error).to_string());
                return Ok(());
            }
        };
        let known = stored.gaps.known_tables().cloned().unwrap_or_default();
        let gaps = stored.gaps.open.iter();
        for gap in gaps.filter(|gap| gap.awaits_backfill()) {
            // The original snapshot is gone, so rows that are also in the stream become duplicates.
            let reader = self.connect().await?.begin_reading(None).await?;
            self.complete(gap, &stream, &stored, reader, health).await?;
        }
        let new_outboxes = NewOutboxes::find(&stream, &stored, self.config);
        let is_recreated =
            |it: &OutboxFacts| known.origin(it.table.id, &it.table.name).is_recreated();
        let is_due = |outbox: &&OutboxFacts| {
            let id = outbox.table.id;
            new_outboxes.contains(outbox)
                // The stored state may not show yet that it was published, and then removed.
                && !self.gaps.has_published(id)
                && (!is_recreated(outbox) || self.gaps.is_predecessor_delivered(id, delivered))
        };
        let due = Vec::from_iter(stream.tables.iter().filter(is_due));
        for batch in due.chunks(MAX_BATCH) {
            let recreated = batch.iter().filter(|it| is_recreated(it));
            let gap = Gap {
                recreated: recreated.map(|it| it.table.name.to_string()).collect(),
                is_routine: batch.iter().all(|it| is_recreated(it)),
                since: known.since.clone(),
                ..Gap::default()
            };
            Box::pin(self.publish(batch, gap, &stream, &stored, health)).await?;
        }
        Ok(())
    }

    async fn connect(&self) -> Result<Box<dyn SlotSession>, SourceError> {
        let servers = self.gaps.servers();
        servers
            .connect(&self.config.source, Some(self.server))
            .await
    }

    async fn inspect(&self) -> Result<(StreamFacts, Stored), SourceError> {
        let database = self.connect().await?;
        let stream = database.stream_facts(&self.config.source).await?;
        let stored = self.gaps.store().read(&*database).await?.about(&stream);
        Ok((stream, stored))
    }

    async fn publish(
        &self,
        batch: &[&OutboxFacts],
        gap: Gap,
        stream: &StreamFacts,
        stored: &Stored,
        health: &mut DeliveryHealth<'_>,
    ) -> Result<(), Failure> {
        let (uncommitted, reason) = match self.begin(batch, gap).await {
            Ok(uncommitted) => (uncommitted, "it is locked by a long transaction".to_owned()),
            Err(error) => (None, ErrorChain(&error).to_string()),
        };
        let added = uncommitted.iter().flat_map(|it| &it.outboxes);
        let added: HashSet<RelationId> = added.map(|outbox| outbox.table.id).collect();
        let (added, failed): (Vec<_>, Vec<_>) = batch
            .iter()
            .map(|outbox| &outbox.table)
            .partition(|table| added.contains(&table.id));
        if let Some(uncommitted) = &uncommitted {
            uncommitted.session.commit_addition().await?;
            self.gaps.on_published(added.iter().map(|table| table.id));
        }
        let failed: Vec<TableName> = failed.iter().map(|table| table.name.clone()).collect();
        self.report_failure(&failed, &reason);
        let Some(Uncommitted {
            session,
            gap,
            reader,
            ..
        }) = uncommitted
        else {
            return Ok(());
        };
        drop(session);
        tracing::info!(
            "Added {} to publication {}.",
            list_names(added.iter().map(|table| &table.name)),
            self.config.source.publication
        );
        match gap.awaits_backfill() {
            true => self.complete(&gap, stream, stored, reader, health).await,
            false => Ok(()),
        }
    }

    /// Publishes the tables that can be locked and stores their gap, without committing.
    async fn begin<'o>(
        &self,
        batch: &[&'o OutboxFacts],
        gap: Gap,
    ) -> Result<Option<Uncommitted<'o>>, SourceError> {
        let source = &self.config.source;
        // Everything that does not need the locks comes first.
        let (session, reader) = (self.connect().await?, self.connect().await?);
        let now = reader.observe(source, &[]).await?;
        let Some(addition) = session.begin_addition(source, batch).await? else {
            return Ok(None);
        };
        let reader = reader.begin_reading(Some(&addition.snapshot)).await?;
        let tables = addition.outboxes.iter().map(|outbox| &outbox.table);
        let ids: Vec<RelationId> = tables.clone().map(|table| table.id).collect();
        let unused = session.unused_tables(&ids).await?;
        let used = tables.filter(|table| !unused.contains(&table.id));
        let tables: Vec<String> = used.map(|table| table.name.to_string()).collect();
        let gap = Gap {
            id: self.gaps.allocate_id(now.time),
            cause: format!(
                "rows were written to {} before it was published",
                list_names(&tables)
            ),
            system: now.reads.system,
            until_xid: addition.xid.0,
            until_time: Some(now.time),
            is_tentative: true,
            has_only_new_tables: true,
            backfill: Some(Backfill {
                xid: addition.xid.0,
                state: match tables.is_empty() {
                    true => DebtState::Sent,
                    false => DebtState::Pending,
                },
            }),
            tables,
            ..gap
        };
        self.gaps
            .store()
            .update(&*session, |stored| stored.gaps.put(&gap))
            .await?;
        Ok(Some(Uncommitted {
            session,
            outboxes: addition.outboxes,
            gap,
            reader,
        }))
    }

    /// Sends the rows of a gap's tables, and stores the result.
    async fn complete(
        &self,
        gap: &Gap,
        stream: &StreamFacts,
        stored: &Stored,
        reader: Box<dyn SlotReader>,
        health: &mut DeliveryHealth<'_>,
    ) -> Result<(), Failure> {
        let names = list_names(&gap.tables);
        let position = stream.slot.as_ref().and_then(|slot| slot.server_lsn);
        self.gaps.on_backfill(position.unwrap_or_default());
        let debt = GapDebt {
            gaps: self.gaps,
            gap,
            stream,
            stored,
            reader: &*reader,
        };
        let state = match Box::pin(self.send_rows(&debt, health)).await {
            Ok(state) => state,
            Err(error @ (Failure::Sink(_) | Failure::Event(_))) => return Err(error),
            Err(error) if error.class().is_transient() => return Err(error),
            Err(error) => {
                tracing::error!(
                    "Could not send the rows that were written to {names} before it was published: {}. \
                     Delivery continues, and gap {} will list the missing events.",
                    ErrorChain(&error),
                    gap.id
                );
                DebtState::Failed
            }
        };
        drop(reader);

        let finish = |stored: &mut Stored| {
            for open in stored.gaps.open.iter_mut().filter(|open| open.id == gap.id) {
                open.backfill = open.backfill.map(|backfill| Backfill { state, ..backfill });
                open.is_tentative = state == DebtState::Sent;
                open.is_routine &= open.is_tentative;
            }
        };
        let database = self.connect().await?;
        self.gaps.store().update(&*database, finish).await?;
        Ok(())
    }

    /// Sends the rows with a producer of their own, and waits until they are acknowledged.
    async fn send_rows(
        &self,
        debt: &GapDebt<'_>,
        health: &mut DeliveryHealth<'_>,
    ) -> Result<DebtState, Failure> {
        let config = self.config;
        let status = self.status;
        let gap = debt.gap;
        let omits_older_rows = config.source.snapshot == SnapshotMode::NoData;
        let first = gap.since.xid.filter(|_| omits_older_rows).map(Xid);

        let mut outboxes = Vec::new();
        let mut has_copies = false;
        let tables = debt.stream.tables.iter();
        for outbox in tables.filter(|outbox| gap.covers(&outbox.table.name)) {
            if let Some(first) = first {
                debt.report_older_rows(outbox, first).await?;
            }
            let period = Vec::from_iter(first.map(RowCondition::SinceTransaction));
            let (rows, may_have_copies) = debt.select(outbox, period).await?;
            outboxes.push(rows);
            has_copies |= may_have_copies;
        }
        let is_complete = outboxes.len() == gap.tables.len() && !has_copies;

        let observer = self.connect().await?;
        let mut translator = translation::translator(config, self.run_id)?;
        let rows = StoredRows::open(config, debt.reader, outboxes, self.space_limit).await?;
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
            position: debt.stream.slot.as_ref().and_then(|slot| slot.server_lsn),
            initial: None,
        };
        let activity = ScanActivity::default();
        let outcome = rows.send(sender, watch, &activity).await;
        producer.close().await;
        outcome?;

        tracing::info!(
            "Rows sent that were written to {} before it was published: {}.",
            list_names(&gap.tables),
            activity.rows_sent()
        );
        Ok(if is_complete {
            DebtState::Sent
        } else {
            DebtState::Failed
        })
    }

    /// Records that these tables are still unpublished. The next check tries again.
    fn report_failure(&self, tables: &[TableName], reason: &str) {
        let tables = tables.iter();
        let tables: Vec<_> = tables
            .filter(|it| self.gaps.on_publish_failure(it))
            .collect();
        if !tables.is_empty() {
            tracing::warn!(
                "Could not add {} to publication {}: {reason}. Retrying at every check.",
                list_names(tables),
                self.config.source.publication
            );
        }
    }
}
