//! The lifecycle of a connector that reads a change log.
//!
//! An attempt finds its position in `start`, sends any `rows` that precede the log, and then reads.

mod rows;
mod start;

use std::sync::Arc;
use std::time::Duration;

use super::change_loop::{AttemptState, ChangeLoop};
use super::preflight::ChangePreflight;
use super::progress::Progress;
use super::recorder::Recorder;
use super::skip::ChangeSkip;
use super::watch::CaptureMonitor;
use super::writer::StateWriter;
use crate::model::Problem;
use crate::model::finding::Severity;
use crate::relay::delivery::{DeliveryHealth, DeliveryOutcome, Producer};
use crate::relay::error::Failure;
use crate::relay::gaps::changes::ChangeLedger;
use crate::relay::run_id::new_run_id;
use crate::relay::stop::Stop;
use crate::relay::supervisor::{Relay, RunContext};
use crate::source::changes::{ChangeSession, ChangeSource, SourcePosition};

/// A connector that reads a change log, with the state that outlives an attempt.
pub(in crate::relay) struct ChangeRelay<'c> {
    source: Arc<dyn ChangeSource>,
    context: RunContext<'c>,
    /// The run ID sent in the context headers, analogous to a Debezium task ID.
    run_id: String,
    /// The producer, used only while the session holds the connector's claim.
    producer: Producer,
    writer: StateWriter<'c>,
    /// `None` until a position has been loaded.
    progress: Option<Progress>,
    /// The unreadable place in the log that has ended the last attempt. A retry is not healthy until it
    /// has passed that place.
    obstacle: Option<Problem>,
    has_started: bool,
    /// The time to wait before the next snapshot, if the last one lacked an order.
    snapshot_pause: Duration,
    /// The request of `outboxd skip`, after which the connector is done.
    pub(super) skip: Option<ChangeSkip>,
    watch: CaptureMonitor,
}

impl<'c> ChangeRelay<'c> {
    pub(in crate::relay) fn new(source: Arc<dyn ChangeSource>, context: RunContext<'c>) -> Self {
        Self {
            watch: CaptureMonitor::start(Arc::clone(&source), context.status),
            writer: StateWriter::new(context.config, &*source, context.status),
            source,
            context,
            run_id: new_run_id().to_string(),
            producer: Producer::new(&context.config.sink)
                .with_window_growth(context.config.can_grow_window),
            progress: None,
            obstacle: None,
            has_started: false,
            snapshot_pause: Duration::ZERO,
            skip: None,
        }
    }

    pub(in crate::relay) fn ledger(&self) -> ChangeLedger {
        self.writer.ledger.clone()
    }

    /// Runs the loop, from `start` or from the later position that an earlier attempt has read.
    async fn follow_log(
        &mut self,
        mut session: Box<dyn ChangeSession>,
        preflight: ChangePreflight<'c>,
        start: SourcePosition,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let RunContext { config, status, .. } = self.context;
        let progress = self.progress.get_or_insert_with(|| Progress::new(start));
        let delivery = self.producer.open(&config.delivery, status).await?;

        let follow = session.follow(progress.read(), config.delivery.max_read_bytes());
        status.alive_during(follow).await?;
        if std::mem::replace(&mut self.has_started, true) {
            status.metrics().reconnects.increment(1);
        }

        let reason = delivery.stall_reason().or_else(|| self.obstacle.clone());
        let health = DeliveryHealth::start_stream(status, None, reason);
        if health.is_start_notable() {
            log_start(&*session, &preflight, progress.read());
        }

        let change_loop = ChangeLoop {
            session,
            planner: preflight.planner,
            delivery,
            progress,
            recorder: Recorder::new(&self.writer, &self.watch),
            ledger: &self.writer.ledger,
            health,
            stop,
            status,
            obstacle: &mut self.obstacle,
            skip: self.skip.as_mut(),
            state: AttemptState::new(),
        };
        Box::pin(change_loop.run()).await
    }

    /// Forgets what was sent, because the position is not the one that this instance has reached.
    async fn forget_progress(&mut self) {
        self.producer.reset().await;
        self.progress = None;
        self.obstacle = None;
    }

    /// Rewinds so that undelivered events are read again.
    fn rewind(&mut self, outcome: Option<DeliveryOutcome>) {
        if let Some((progress, outcome)) = self.progress.as_mut().zip(outcome) {
            progress.on_acknowledged(outcome.confirmed);
            progress.rewind();
        }
    }
}

impl<'c> Relay<'c> for ChangeRelay<'c> {
    const RESUME_POINT: &'static str = "after the stored position";

    fn context(&self) -> RunContext<'c> {
        self.context
    }

    fn describe_pause(&self) -> &'static str {
        self.source.describe_retention()
    }

    /// Runs one attempt. Returns `Ok` only if a stop was requested or a skip is complete.
    async fn attempt(&mut self, stop: &Stop) -> Result<(), Failure> {
        let status = self.context.status;
        let open = Box::pin(self.open());
        let (mut session, mut preflight, mut start) = tokio::select! {
            biased;
            result = status.alive_during(open) => result?,
            () = stop.requested() => return Ok(()),
        };
        // The store may have had a pause.
        if status.desired_state().paused {
            return Ok(());
        }

        if let Some(row) = self.skip.as_ref().and_then(|skip| skip.row.as_ref()) {
            self.writer
                .ledger
                .change(|record| record.gaps.add_skip(row));
            self.writer.start_storing_gaps(&mut *session).await?.await?;
        }

        // A gap is passed by now, and another instance may have passed the events to skip.
        if self.skip.as_ref().is_some_and(|skip| skip.ends_by(&start)) {
            self.progress = Some(Progress::new(start));
            return Ok(());
        }

        Box::pin(self.send_backfills(&mut *session, &mut preflight, &start, stop)).await?;
        if let Some(end) = start.after_snapshot() {
            let planner = &mut preflight.planner;
            Box::pin(self.send_snapshot(&mut *session, planner, &start, &end, stop)).await?;
            start = end;
        }

        Box::pin(self.follow_log(session, preflight, start, stop)).await
    }

    fn has_started(&self) -> bool {
        self.has_started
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

/// Logs where reading starts, and the warnings about the tables and the server.
fn log_start(session: &dyn ChangeSession, preflight: &ChangePreflight<'_>, start: &SourcePosition) {
    let config = preflight.planner.settings;
    tracing::info!(
        connector = %config.name,
        "Reading {} and sending to {}, starting after {start}.",
        session.describe(),
        config.sink,
    );

    for finding in &preflight.findings {
        if finding.severity == Severity::Unknown {
            tracing::info!("{finding}.");
        }
    }

    let placeholders = preflight.planner.check_placeholders(&preflight.tables);
    for finding in placeholders.iter().chain(&session.warnings()) {
        tracing::warn!("{finding}.");
    }
}
