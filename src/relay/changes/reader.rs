//! The lifecycle of a connector that reads a change log.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::gaps::{ChangeLedger, Listing};
use super::obstacle::record_skip;
use super::planner::Planner;
use super::preflight::{Preflight, ensure_readable};
use super::progress::Progress;
use super::read_loop::{ChangeReadLoop, PING_INTERVAL};
use super::recorder::Recorder;
use super::skip::ChangeSkip;
use super::snapshot;
use super::watch::CaptureMonitor;
use super::writer::Writer;
use crate::model::finding::Severity;
use crate::model::{Cause, ErrorClass, Problem, list_names, scale_interval};
use crate::relay::delivery::{DeliveryHealth, DeliveryOutcome, Producer, standby_check};
use crate::relay::error::Failure;
use crate::relay::ledger::{BackfillState, Gap, selection_hash};
use crate::relay::run_id::new_run_id;
use crate::relay::stop::Stop;
use crate::relay::supervisor::{Relay, RunContext};
use crate::source::changes::{ChangeSession, ChangeSource, SourcePosition};

/// The interval at which a standby tries to take over. It exceeds the time for which an instance
/// that has lost its claim waits for records in flight.
const CLAIM_INTERVAL: Duration = Duration::from_millis(500);

/// A connector that reads a change log, with the state that outlives an attempt.
pub(in crate::relay) struct ChangeReader<'c> {
    source: Arc<dyn ChangeSource>,
    context: RunContext<'c>,
    /// The run ID sent in the context headers, analogous to a Debezium task ID.
    run_id: String,
    /// The producer, used only while the session holds the connector's claim.
    producer: Producer,
    writer: Writer<'c>,
    /// `None` until a position has been loaded.
    progress: Option<Progress>,
    /// The obstacle that has ended the last attempt. A retry is not healthy until it has passed it.
    obstacle: Option<Problem>,
    /// Whether a position has been stored since the supervisor last checked.
    has_progressed: bool,
    has_started: bool,
    /// The request of `outboxd skip`, after which the connector is done.
    pub(super) skip: Option<ChangeSkip>,
    watch: CaptureMonitor,
}

impl<'c> ChangeReader<'c> {
    pub(in crate::relay) fn new(source: Arc<dyn ChangeSource>, context: RunContext<'c>) -> Self {
        Self {
            watch: CaptureMonitor::start(Arc::clone(&source), context.status),
            writer: Writer::new(context.config, &*source, context.status),
            source,
            context,
            run_id: new_run_id().to_string(),
            producer: Producer::new(&context.config.sink),
            progress: None,
            obstacle: None,
            has_progressed: false,
            has_started: false,
            skip: None,
        }
    }

    pub(in crate::relay) fn ledger(&self) -> ChangeLedger {
        self.writer.ledger.clone()
    }

    /// Claims and checks the log, and returns the stored position.
    async fn open(
        &mut self,
    ) -> Result<(Box<dyn ChangeSession>, Preflight<'c>, SourcePosition), Failure> {
        let settings = self.context.config;
        let mut session = self.source.connect().await?;
        self.claim(&mut *session).await?;
        let inspection = Preflight::inspect(settings, &*self.source, &mut *session, &self.run_id);
        let mut preflight = inspection.await?;
        if !preflight.is_disabled || preflight.bypass.is_some() {
            let position = Box::pin(self.locate(&mut *session, &mut preflight)).await;
            // The findings so far come first, because they can be the cause.
            if position.is_err() {
                ensure_readable(&preflight.findings)?;
            }
            position?;
        }
        preflight.report_gap();
        ensure_readable(&preflight.findings)?;
        let Some(start) = preflight.start.take() else {
            let location = self.source.location();
            let message = format!("{location} has no log position to start from yet");
            return Err(Failure::NotYet(message));
        };
        if preflight.stored.is_none() {
            tracing::info!(
                "This connector has not delivered any events yet. Starting after {start}."
            );
        }
        Box::pin(self.writer.positions.initialise(&mut *session, &start)).await?;
        self.watch.set_stored(Some(&start));

        self.check_coverage(&mut preflight, &start);
        self.writer.start_storing_gaps(&mut *session).await?.await?;
        Ok((session, preflight, start))
    }

    /// Opens the gaps of the outboxes that the position does not cover.
    fn check_coverage(&self, preflight: &mut Preflight<'_>, start: &SourcePosition) {
        let tables = preflight.tables.iter();
        let outboxes =
            Vec::from_iter(tables.map(|table| (table.relation.id, table.name().clone())));
        let listing = Listing {
            outboxes: &outboxes,
            selection: selection_hash(self.context.config, self.source.origin().tables),
            earlier_rows: self.source.earlier_rows(),
            time: start.time(),
        };

        self.writer.ledger.change(|record| match preflight.stored {
            Some(_) => record.on_start(&listing),
            None => record.on_first_start(&listing),
        });
        preflight.planner.ledger = Some(self.ledger());
    }

    /// Loads the position, brings it up to date, and checks that the log continues from it.
    async fn locate(
        &mut self,
        session: &mut dyn ChangeSession,
        preflight: &mut Preflight<'_>,
    ) -> Result<(), Failure> {
        let mut store_findings = Vec::new();
        let mut stored = self
            .writer
            .positions
            .load(session, &mut store_findings)
            .await?;
        store_findings.extend(self.writer.positions.check_writable(session).await?);
        let is_writable = ensure_readable(&store_findings).is_ok();
        for finding in store_findings.iter().filter(|_| !self.has_started) {
            if finding.severity < Severity::Wait {
                tracing::warn!("{finding}.");
            }
        }
        preflight.findings.extend(store_findings);
        if is_writable {
            Box::pin(self.load_gaps(session)).await?;
            stored = self.catch_up(session, stored).await?;
        }
        if let Some(stored) = stored.as_ref().filter(|_| is_writable) {
            let bypass = preflight.bypass.as_deref();
            self.writer
                .ledger
                .change(|record| record.set_bypass(bypass, stored.time()));
            // The attempt is about to fail, and the process may exit.
            if bypass.is_some() {
                self.writer.positions.initialise(session, stored).await?;
                self.writer.start_storing_gaps(session).await?.await?;
            }
        }
        if preflight.is_disabled {
            return Ok(());
        }

        let checked = preflight.findings.len();
        preflight.check_position(stored, session).await?;
        if let Some(resume) = self.pass_gap(session, preflight).await? {
            preflight.findings.truncate(checked);
            preflight.check_position(Some(resume), session).await?;
        }
        Ok(())
    }

    async fn load_gaps(&mut self, session: &mut dyn ChangeSession) -> Result<(), Failure> {
        let loaded = self.writer.ledger_store.load(session).await?;
        if !self.writer.ledger.on_loaded(loaded) {
            self.forget_progress().await;
        }
        Ok(())
    }

    /// Stores what earlier attempts have delivered, unless somebody else has changed the position.
    /// Returns the stored position.
    async fn catch_up(
        &mut self,
        session: &mut dyn ChangeSession,
        loaded: Option<SourcePosition>,
    ) -> Result<Option<SourcePosition>, Failure> {
        let Some(progress) = &mut self.progress else {
            return Ok(loaded);
        };
        match &loaded {
            Some(loaded) if progress.reconcile(loaded) => {}
            // The topic has lost the position. A first start could skip events.
            None if session.position_store().is_none() => {}
            _ => {
                self.forget_progress().await;
                return Ok(loaded);
            }
        }
        let is_held = self.writer.ledger.holds_position();
        if let Some(delivered) = progress.position_to_store().filter(|_| !is_held) {
            self.writer
                .positions
                .initialise(session, progress.stored())
                .await?;
            let (previous, position) = (progress.stored(), &delivered.position);
            self.writer.store(session, previous, position).await?;
            progress.on_stored(delivered);
        }
        Ok(Some(progress.stored().clone()))
    }

    /// Stores the gap and the position after it, if an operator or the settings accept it, and
    /// returns that position.
    async fn pass_gap(
        &mut self,
        session: &mut dyn ChangeSession,
        preflight: &Preflight<'_>,
    ) -> Result<Option<SourcePosition>, Failure> {
        let (Some(gap), Some(stored)) = (&preflight.gap, &preflight.stored) else {
            return Ok(None);
        };
        let skip = self.skip.as_mut().filter(|skip| skip.names(&gap.obstacle));
        if skip.is_none() && !gap.is_accepted {
            return Ok(None);
        }
        ensure_readable(&preflight.findings)?;
        self.writer.positions.initialise(session, stored).await?;

        let ledger = &self.writer.ledger;
        let status = self.context.status;
        if !skip.is_some_and(|skip| skip.pass(&gap.obstacle, ledger, status)) {
            ledger.change(|record| record.on_obstacle(&gap.obstacle));
            record_skip(status, &gap.obstacle, "snapshot.mode accepts gaps");
        }
        self.writer.store(session, stored, &gap.resume).await?;
        self.forget_progress().await;
        Ok(Some(gap.resume.clone()))
    }

    /// Forgets what was sent, because the position is not the one that this instance has reached.
    async fn forget_progress(&mut self) {
        self.producer.reset().await;
        (self.progress, self.obstacle) = (None, None);
    }

    /// Sends the rows of all outboxes or of a backfill, and waits until they are acknowledged.
    async fn send_rows(
        &mut self,
        session: &mut dyn ChangeSession,
        planner: &mut Planner<'_>,
        (position, backfill): (&SourcePosition, Option<&Gap>),
        stop: &Stop,
    ) -> Result<(), Failure> {
        let RunContext { config, status, .. } = self.context;
        self.forget_progress().await;
        let delivery = self.producer.open(&config.delivery, status).await?;
        let context = RunContext {
            stop,
            ..self.context
        };

        let rows = snapshot::send(
            &*self.source,
            position,
            backfill,
            planner,
            delivery,
            context,
        );
        let outcome = while_claimed(session, Box::pin(rows)).await;
        status.set_snapshot_running(false);
        if outcome.is_err() {
            // Another instance may have the claim, so nothing more may arrive (rule R3).
            self.producer.reset().await;
        }
        outcome
    }

    /// Sends the rows of the outboxes that are new to the position, before any later event. If one is
    /// rejected, the gap stays open, and the other outboxes are still delivered.
    async fn send_backfills(
        &mut self,
        session: &mut dyn ChangeSession,
        preflight: &mut Preflight<'_>,
        position: &SourcePosition,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let mut gaps = self.writer.ledger.gaps().open;
        gaps.retain(|gap| gap.has_backfill(BackfillState::Pending));

        for gap in &gaps {
            let outboxes = preflight
                .tables
                .iter()
                .filter(|table| gap.covers(table.name()));
            let mut is_complete = outboxes.count() == gap.tables.len();

            // A snapshot that is due has these rows too.
            if position.after_snapshot().is_none() {
                tracing::info!("Snapshot: sending the rows of {}.", list_names(&gap.tables));
                let planner = &mut preflight.planner;
                match self
                    .send_rows(session, planner, (position, Some(gap)), stop)
                    .await
                {
                    Err(error) if error.class() == ErrorClass::Poison => {
                        tracing::error!("{error}. Gap {} has the rows that were not sent.", gap.id);
                        is_complete = false;
                    }
                    outcome => outcome?,
                }
            }

            let state = if is_complete {
                BackfillState::Sent
            } else {
                BackfillState::Failed
            };
            self.writer
                .ledger
                .change(|record| record.on_backfill_end(gap, state));
            let write = self.writer.start_storing_gaps(session).await?;
            self.context.status.alive_during(write).await?;
        }
        Ok(())
    }

    /// Sends the snapshot that is due at `start`, and then stores `end`.
    async fn send_snapshot(
        &mut self,
        session: &mut dyn ChangeSession,
        planner: &mut Planner<'_>,
        (start, end): (&SourcePosition, &SourcePosition),
        stop: &Stop,
    ) -> Result<(), Failure> {
        let status = self.context.status;
        tracing::info!(
            "Snapshot: sending the rows that exist at {end}. If interrupted, the snapshot will restart from the beginning."
        );
        self.send_rows(session, planner, (start, None), stop)
            .await?;

        // If the write fails, the next attempt repeats it instead of the snapshot.
        let progress = self.progress.insert(Progress::new(start.clone()));
        progress.advance_to(end.clone());
        let write = self.writer.store(session, start, end);
        status.alive_during(write).await?;
        self.progress = None;
        self.watch.set_stored(Some(end));
        self.has_progressed = true;
        Ok(())
    }

    /// Stands by until the session has the connector's claim.
    async fn claim(&self, session: &mut dyn ChangeSession) -> Result<(), Failure> {
        if session.claim().await? {
            return Ok(());
        }
        let RunContext { config, status, .. } = self.context;
        let reason = format!(
            "connector {} is running on another instance; this instance will take over when that one stops",
            config.name
        );
        // The other instance reports these.
        self.watch.set_stored(None);
        status.set_gaps(Vec::new(), true);
        status.set_awaited_table(None);

        let _broker_check = standby_check::start(&config.sink, status);
        status.report_standby(Problem::new(Cause::Standby, &reason));
        tracing::info!(cause = %Cause::Standby, "Standing by: {reason}.");
        loop {
            sleep(CLAIM_INTERVAL).await;
            if session.claim().await? {
                status.set_starting();
                return Ok(());
            }
        }
    }

    /// Rewinds so that undelivered events are read again.
    fn rewind(&mut self, outcome: Option<DeliveryOutcome>) {
        if let Some((progress, outcome)) = self.progress.as_mut().zip(outcome) {
            progress.on_acknowledged(outcome.confirmed);
            progress.rewind();
        }
    }
}

/// Awaits work that does not use the session, and abandons it if the session's claim is lost.
async fn while_claimed(
    session: &dyn ChangeSession,
    mut work: impl Future<Output = Result<(), Failure>> + Unpin,
) -> Result<(), Failure> {
    loop {
        tokio::select! {
            biased;
            () = sleep(scale_interval(PING_INTERVAL)) => session.ping().await?,
            outcome = &mut work => return outcome,
        }
    }
}

impl<'c> Relay<'c> for ChangeReader<'c> {
    const RESUME_POINT: &'static str = "after the stored position";

    fn context(&self) -> RunContext<'c> {
        self.context
    }

    fn describe_pause(&self) -> &'static str {
        self.source.describe_retention()
    }

    /// Runs one attempt. Returns `Ok` only if a stop was requested or a skip is complete.
    async fn attempt(&mut self, stop: &Stop) -> Result<(), Failure> {
        let RunContext { config, status, .. } = self.context;
        let open_future = Box::pin(self.open());
        let (mut session, mut preflight, mut start) = tokio::select! {
            biased;
            result = status.alive_during(open_future) => result?,
            () = stop.requested() => return Ok(()),
        };
        // A gap is passed by now, and another instance may have passed the events to skip.
        if (self.skip.as_ref()).is_some_and(|skip| skip.ends_by(&start)) {
            self.progress = Some(Progress::new(start));
            return Ok(());
        }
        Box::pin(self.send_backfills(&mut *session, &mut preflight, &start, stop)).await?;
        if let Some(end) = start.after_snapshot() {
            let planner = &mut preflight.planner;
            Box::pin(self.send_snapshot(&mut *session, planner, (&start, &end), stop)).await?;
            start = end;
        }
        let progress = self.progress.get_or_insert_with(|| Progress::new(start));
        let follow = session.follow(progress.read(), config.delivery.max_read_bytes());
        status.alive_during(follow).await?;
        let delivery = self.producer.open(&config.delivery, status).await?;
        if std::mem::replace(&mut self.has_started, true) {
            status.metrics().reconnects.increment(1);
        }
        let reason = delivery.stall_reason().or_else(|| self.obstacle.clone());
        let health = DeliveryHealth::start_stream(status, None, reason);
        if health.is_start_notable() {
            tracing::info!(
                connector = %config.name,
                "Reading {} and sending to {}, starting after {}.",
                session.describe(),
                config.sink,
                progress.read(),
            );
            let placeholders = preflight.planner.check_placeholders(&preflight.tables);
            for finding in placeholders.iter().chain(&session.warnings()) {
                tracing::warn!("{finding}.");
            }
        }
        let read_loop = ChangeReadLoop {
            recorder: Recorder::new(&self.writer, &self.watch, &mut self.has_progressed),
            ledger: &self.writer.ledger,
            has_outbox: None,
            session,
            planner: preflight.planner,
            delivery,
            progress,
            transaction: None,
            health,
            stop,
            status,
            obstacle: &mut self.obstacle,
            skip: self.skip.as_mut(),
            next_tick: Instant::now(),
            next_ping: Instant::now().into(),
        };
        Box::pin(read_loop.run()).await
    }

    fn has_started(&self) -> bool {
        self.has_started
    }

    fn has_progressed(&mut self) -> bool {
        std::mem::take(&mut self.has_progressed)
    }

    fn is_done(&self) -> bool {
        let skip = self.skip.as_ref().zip(self.progress.as_ref());
        skip.is_some_and(|(skip, progress)| skip.ends_by(progress.stored()))
    }

    async fn on_error(&mut self, error: &Failure) {
        let outcome = self.producer.on_claim_lost(error).await;
        self.rewind(outcome);
    }

    async fn reset(&mut self) {
        let outcome = self.producer.close().await;
        self.rewind(outcome);
        self.context.status.set_starting();
    }

    async fn shutdown(&mut self) {
        self.producer
            .shut_down("events will be resent after a restart")
            .await;
    }
}
