//! Sends the rows that a lost slot may have had, before any later event (rules R3 and R8).
//!
//! The recovery slot holds the later events meanwhile, and the configured slot is copied from it last. An
//! interrupted repair therefore begins again, and a 0.1.6 replica finds a lost slot, at which it waits.
//!
//! - `period` selects the rows, and finds the signs that old ones are among them.
//! - `command` does the same for `setup --resume`.

mod command;
mod period;

pub(crate) use command::SlotResumption;

use super::cluster::resolve_destination;
use super::debt::GapDebt;
use super::plan::Move;
use super::recovery_slot::{apply_move, keep_failover};
use super::stored_rows::{ReaderWatch, SpaceLimit, StoredRows};
use crate::config::PostgresSettings;
use crate::model::finding::Finding;
use crate::model::{Cause, Lsn, advice, quantity};
use crate::relay::delivery::{BrokerWait, Delivery, DeliveryHealth};
use crate::relay::error::Failure;
use crate::relay::event::scan::{ScanActivity, SnapshotSender};
use crate::relay::gaps::ledger::Gap;
use crate::relay::gaps::wal::{Gaps, Stored};
use crate::relay::stop::Stop;
use crate::source::postgres::{SlotReader, SlotSession, StreamFacts};
use crate::translate::EventTranslator;
use period::Period;

/// One attempt to send the rows of the gap that ends at the recovery slot's position.
pub(super) struct Repair<'r> {
    gaps: &'r Gaps,
    gap: Gap,
    stream: StreamFacts,
    stored: Stored,
    /// A session beside the reader's, which can have unread rows.
    observer: Box<dyn SlotSession>,
    reader: Box<dyn SlotReader>,
    /// The server process whose claim keeps other instances from resuming.
    pub(super) claimant: Option<i32>,
}

/// What the rows are sent with.
pub(super) struct RepairSink<'s, 'c> {
    pub(super) config: &'s PostgresSettings,
    pub(super) delivery: &'s mut Delivery,
    pub(super) translator: &'s mut EventTranslator,
    pub(super) health: DeliveryHealth<'c>,
    pub(super) space_limit: &'s SpaceLimit,
    pub(super) stop: &'s Stop,
}

impl<'r> Repair<'r> {
    /// Begins to read through this session. Returns `None` if somebody has closed the gap.
    pub(super) async fn begin(
        gaps: &'r Gaps,
        session: Box<dyn SlotSession>,
    ) -> Result<Option<Self>, Failure> {
        let Some(gap) = gaps.held_loss() else {
            return Ok(None);
        };
        let source = &gaps.store().config().source;
        let server = Some(session.server());
        let observer = gaps.servers().connect(source, server).await?;

        let claimant = session.slot_claimant(&source.slot).await?;
        let reader = session.begin_reading(None).await?;
        let stream = observer.stream_facts(source).await?;
        let stored = gaps.store().read(&*observer).await?.about(&stream);
        Ok(Some(Self {
            gaps,
            gap,
            stream,
            stored,
            observer,
            reader,
            claimant,
        }))
    }

    fn config(&self) -> &'r PostgresSettings {
        self.gaps.store().config()
    }

    fn period(&self) -> Period<'_> {
        let debt = GapDebt {
            gaps: self.gaps,
            gap: &self.gap,
            stream: &self.stream,
            stored: &self.stored,
            reader: &*self.reader,
        };
        Period::new(debt)
    }

    /// Sends the rows and replaces the slot, unless something shows that a person has to decide after all.
    /// The reader's session must have claimed the slot.
    ///
    /// # Errors
    /// After any error, the next attempt sends the rows again.
    pub(super) async fn run_unasked(&self, sink: RepairSink<'_, '_>) -> Result<(), Failure> {
        let status = self.gaps.status();
        let objection = tokio::select! {
            biased;
            objection = status.alive_during(Box::pin(self.find_objection())) => objection?,
            () = sink.stop.requested() => return Err(Failure::Overdue),
        };
        if let Some(reason) = objection {
            tracing::warn!(
                "The rows of gap {} are not sent unasked, because {reason}.",
                self.gap.id
            );
            let end = async {
                let gap = self.gap.clone();
                self.gaps.end_repair(&*self.observer, gap, false).await?;
                self.reader.end().await?;
                self.reader.session().release_claim().await
            };
            return Ok(status.alive_during(end).await?);
        }

        tracing::info!(
            "Sending the rows of gap {} before any later event. Some have been delivered already.",
            self.gap.id
        );
        status.set_snapshot_running(true);
        let outcome = Box::pin(self.send(sink)).await;
        status.set_snapshot_running(false);
        let count = outcome?;

        let source = keep_failover(&self.config().source, &self.stream);
        let resume = apply_move(self.reader.session(), &source, Move::ResumeFromRecovery);
        status.alive_during(resume).await?;
        tracing::info!(
            "Sent {} of gap {}, and replaced replication slot {}.",
            quantity(count, "row", "rows"),
            self.gap.id,
            source.slot
        );
        Ok(())
    }

    /// Returns a reason against the repair that its verdict could not know.
    async fn find_objection(&self) -> Result<Option<String>, Failure> {
        let known = self.stored.gaps.cluster.map(|cluster| cluster.resolved);
        let cluster = resolve_destination(self.config()).await;
        if known.is_some() && cluster.is_none() {
            let finding = Finding::wait(
                "The rows of the lost slot wait for the brokers, which have not named their cluster.",
                advice("check the connection to the brokers"),
            );
            return Err(finding.with_cause(Cause::BrokerUnavailable).into());
        }
        if known != cluster {
            let reason = "the brokers' cluster is not the one on record";
            return Ok(Some(reason.to_owned()));
        }

        let source = &self.config().source;
        let now = self
            .observer
            .observe(source, &self.gaps.table_ids())
            .await?;
        self.period().find_older_rows(&now).await
    }

    /// Sends the rows, stores that, and returns their number.
    async fn send(&self, mut sink: RepairSink<'_, '_>) -> Result<u64, Failure> {
        let config = sink.config;
        let status = self.gaps.status();
        let open = Box::pin(async {
            let (outboxes, has_copies) = self.period().select_in_order().await?;
            let rows = StoredRows::open(config, &*self.reader, outboxes, sink.space_limit).await?;
            Ok::<_, Failure>((rows, has_copies))
        });
        let (rows, has_copies) = tokio::select! {
            biased;
            opened = status.alive_during(open) => opened?,
            () = sink.stop.requested() => return Err(Failure::Overdue),
        };

        let watch = ReaderWatch {
            observer: &*self.observer,
            claimant: self.claimant,
            servers: self.gaps.servers(),
            source: &config.source,
        };
        let position = self.gap.moved_to.map(Lsn::new);
        let sender = SnapshotSender {
            config,
            delivery: sink.delivery,
            translator: sink.translator,
            waiter: BrokerWait {
                health: &mut sink.health,
                stop: sink.stop,
                status,
            },
            position,
            initial: None,
        };
        let activity = ScanActivity::default();
        self.gaps.on_backfill(position.unwrap_or_default());
        rows.send(sender, watch, &activity).await?;
        status.alive_during(self.reader.end()).await?;

        let end = self
            .gaps
            .end_repair(&*self.observer, self.gap.clone(), !has_copies);
        status.alive_during(end).await?;
        Ok(activity.rows_sent())
    }
}
