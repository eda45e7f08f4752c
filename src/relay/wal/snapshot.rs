//! The initial snapshot, which sends the rows that predate the slot.

mod deletions;

use futures_util::future::try_join;

use super::debt::{select_rows, sort_outboxes};
use super::first_start::{FirstStart, PendingSnapshot};
use super::prepare::PreparedStream;
use super::stored_rows::{ReaderWatch, SpaceLimit, StoredRows};
use crate::clock;
use crate::config::PostgresSettings;
use crate::model::{Begin, ErrorClass, Lsn, Predicate, UnsentReason, Xid};
use crate::ops;
use crate::relay::delivery::{BrokerWait, Delivery, DeliveryHealth};
use crate::relay::error::Failure;
use crate::relay::event::scan::{ScanActivity, SnapshotSender};
use crate::relay::gaps::ledger::OwedRows;
use crate::relay::stop::Stop;
use crate::source::postgres::{SlotReader, SlotServer, SlotSession, SourceError, StreamFacts};
use crate::source::table::OutboxFacts;
use crate::translate::EventTranslator;

/// The initial snapshot, which sends existing rows as if they had just been inserted
/// (`snapshot.mode=initial`). The slot is created only after every row is acknowledged, so the next
/// attempt after an interruption sends the rows again. It keeps the first attempt's position.
pub(super) struct InitialSnapshot<'c> {
    pub(super) config: &'c PostgresSettings,
    pub(super) servers: &'c dyn SlotServer,
    /// The oldest transaction whose rows are sent, if `snapshot.mode=no_data` leaves out the others.
    pub(super) since: Option<Xid>,
    pub(super) prepared: &'c PreparedStream,
    pub(super) space_limit: &'c SpaceLimit,
    pub(super) stop: &'c Stop,
    pub(super) status: &'c ops::ConnectorStatus,
    pub(super) health: DeliveryHealth<'c>,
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
        let activity = ScanActivity::default();
        let send = self.send_rows(
            &*reader,
            (lsn, &mut *first_start),
            delivery,
            translator,
            &activity,
        );
        let outcome = Box::pin(send).await;
        status.set_snapshot_running(false);
        *sent_rows = activity.rows_acknowledged();
        outcome?;

        let session = reader.session();
        status.alive_during(reader.end()).await?;
        let create_slot = first_start.end_snapshot(session, self.stop);
        status.alive_during(create_slot).await?;

        // From this point on, the rows are never resent.
        let sent_rows = std::mem::take(sent_rows);
        if self.filter().is_some() || self.since.is_some() {
            status.record_unsent(UnsentReason::NotInSnapshot, total.saturating_sub(sent_rows));
        }

        let source = &self.config.source;
        let release = first_start.holding_slot.release(session);
        status.alive_during(release).await?;
        if first_start.found_slot.exists() {
            // The marker would assert that the publication predates the slot.
            tracing::info!("Snapshot: {}.", activity.describe());
            return Ok(());
        }

        let store = first_start.holding_slot.gaps.store();
        status.alive_during(store.mark_slot(session)).await?;
        tracing::info!(
            slot = %source.slot,
            lsn = %lsn,
            "Snapshot: {}. Created replication slot {}.",
            activity.describe(),
            source.slot
        );
        Ok(())
    }

    /// Returns the condition on the rows to send (`outboxd.snapshot.filter`).
    fn filter(&self) -> Option<&Predicate> {
        self.config.capture.snapshot_filter.as_ref()
    }

    /// Secures the slot's position, and returns it with a reader for the rows.
    async fn begin(
        &self,
        first_start: &mut FirstStart<'_>,
        rows: PendingSnapshot,
    ) -> Result<(Lsn, Box<dyn SlotReader>), Failure> {
        let count = match (self.filter(), self.since) {
            (Some(_), _) => format!("those of {} that match outboxd.snapshot.filter", rows.count),
            (None, Some(_)) => format!("those of {} that are newer than the connector", rows.count),
            (None, None) => rows.count.clone(),
        };
        let is_resumed = rows.held.is_some();
        let has_rows = rows.total > 0;

        let start_snapshot = Box::pin(async {
            self.check_owed_rows(&mut first_start.holding_slot).await?;
            first_start.begin_snapshot(rows).await
        });
        let (lsn, reader) = tokio::select! {
            biased;
            result = self.status.alive_during(start_snapshot) => result?,
            () = self.stop.requested() => return Err(Failure::Overdue),
        };

        if first_start.found_slot.exists() {
            tracing::info!(
                "Snapshot: sending {count} before the existing slot is read. The rows that were written since it was created will be sent twice."
            );
        } else if is_resumed {
            tracing::info!(
                "Snapshot: sending {count} before the slot is created at {lsn}, which was secured earlier. The rows that were written since will be sent twice. Older rows that were deleted before any attempt sent them are not sent."
            );
        } else if has_rows {
            tracing::info!(
                "Snapshot: sending {count}, as of {lsn}. If interrupted, it starts again, without the rows that have been deleted by then."
            );
        }
        Ok((lsn, reader))
    }

    /// Inspects the outboxes again. A table can have been created while the snapshot waited for open
    /// transactions, and if the publication covers it, nothing else would send its first rows.
    async fn inspect_outboxes(&self, session: &dyn SlotSession) -> Result<StreamFacts, Failure> {
        let prepared = self.prepared;
        let mut stream = session.stream_facts(&self.config.source).await?;

        // A backfill sends the rows of a new outbox that is not published.
        let is_in_snapshot = |outbox: &OutboxFacts| {
            let mut known = prepared.tables.iter();
            let publication = stream.publication.as_ref();
            known.any(|known| known.table.id == outbox.table.id)
                || publication.is_some_and(|publication| publication.published_as(outbox).is_some())
        };
        stream.tables.retain(is_in_snapshot);

        // A migration that swaps in a copy of a table gives it rows that this snapshot cannot see.
        let is_gone =
            |known: &&OutboxFacts| stream.tables.iter().all(|it| it.table.id != known.table.id);
        if let Some(gone) = prepared.tables.iter().find(is_gone) {
            let name = &gone.table.name;
            let reason = format!("{name} was dropped or replaced, so the snapshot begins again");
            return Err(SourceError::NotYet(reason).into());
        }

        sort_outboxes(self.config, &mut stream.tables);
        Ok(stream)
    }

    async fn send_rows(
        &mut self,
        reader: &dyn SlotReader,
        (position, first_start): (Lsn, &mut FirstStart<'_>),
        delivery: &mut Delivery,
        translator: &mut EventTranslator,
        activity: &ScanActivity,
    ) -> Result<(), Failure> {
        let (config, status) = (self.config, self.status);
        let (source, session) = (&config.source, reader.session());

        let open = Box::pin(async {
            let observer = self
                .servers
                .connect(source, Some(&self.prepared.server))
                .await?;
            let stream = self.inspect_outboxes(&*observer).await?;

            let mut initial = None;
            if let Some(first) = stream
                .tables
                .first()
                .filter(|_| translator.can_show_source())
            {
                // A read-only transaction has no ID of its own.
                let transaction = Begin {
                    final_lsn: position,
                    commit_time: clock::wall_time().into(),
                    xid: session.horizon(source).await?.oldest_running,
                };
                initial = Some((transaction, first.table.id));
            }

            let next_xid = observer.observe(source, &[]).await?.next_xid;
            let outboxes = select_rows(config, &stream, session, self.since).await?;
            let rows = StoredRows::open(config, reader, outboxes, self.space_limit).await?;
            let owed = OwedRows {
                settings: self.hash_settings(),
                count: rows.owed,
                next_xid: Some(next_xid.0),
                first_id: None,
            };
            Ok::<_, Failure>((observer, initial, rows, owed))
        });
        let (observer, initial, rows, owed) = tokio::select! {
            biased;
            opened = status.alive_during(open) => opened?,
            () = self.stop.requested() => return Err(Failure::Overdue),
        };

        self.prepared.stored.gaps.recall_skips(status);
        let watch = ReaderWatch {
            observer: &*observer,
            claimant: first_start.claimant,
            servers: self.servers,
            source,
        };
        let sender = SnapshotSender {
            config,
            delivery,
            translator,
            waiter: BrokerWait {
                health: &mut self.health,
                stop: self.stop,
                status,
            },
            position: Some(position),
            initial,
        };

        // The store may have to wait for the brokers, which the reader must not do unwatched (rule R11).
        let holding_slot = &mut first_start.holding_slot;
        let note = async { Ok::<_, Failure>(holding_slot.note_owed_rows(&*observer, owed).await?) };
        let send = rows.send(sender, watch, activity);
        try_join(Box::pin(note), Box::pin(send)).await.map(drop)
    }
}
