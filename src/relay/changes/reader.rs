//! The lifecycle of a connector that reads a change log.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::preflight::{Preflight, ensure_readable};
use super::progress::Progress;
use super::read_loop::ChangeReadLoop;
use super::skip::ChangeSkip;
use super::watch::CaptureMonitor;
use crate::model::{Cause, Problem};
use crate::relay::delivery::{DeliveryHealth, DeliveryOutcome, Producer, standby_check};
use crate::relay::error::Failure;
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
    /// `None` until a position has been loaded.
    progress: Option<Progress>,
    /// Whether a position has been stored since the supervisor last checked.
    has_progressed: bool,
    has_started: bool,
    /// The request of `outboxd skip`, after which the connector is done.
    pub(super) skip: Option<ChangeSkip>,
    _watch: CaptureMonitor,
}

impl<'c> ChangeReader<'c> {
    pub(in crate::relay) fn new(source: Arc<dyn ChangeSource>, context: RunContext<'c>) -> Self {
        Self {
            _watch: CaptureMonitor::start(Arc::clone(&source), context.status),
            source,
            context,
            run_id: new_run_id().to_string(),
            producer: Producer::new(&context.config.sink),
            progress: None,
            has_progressed: false,
            has_started: false,
            skip: None,
        }
    }

    /// Claims and checks the log, and returns the stored position.
    async fn open(
        &mut self,
    ) -> Result<(Box<dyn ChangeSession>, Preflight<'c>, SourcePosition), Failure> {
        let settings = self.context.config;
        let mut session = self.source.connect().await?;
        self.claim(&mut *session).await?;
        let origin = self.source.origin();
        let mut preflight = Preflight::run(settings, origin, &mut *session, &self.run_id).await?;
        let store = session.position_store();
        preflight.findings.extend(store.check_writable().await?);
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
        store.initialise(&start).await?;
        if self.progress.as_ref().map(Progress::stored) != Some(&start) {
            // This is the first attempt, or another instance has advanced the position since.
            self.producer.reset().await;
            self.progress = None;
        }
        Ok((session, preflight, start))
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

impl<'c> Relay<'c> for ChangeReader<'c> {
    const RESUME_POINT: &'static str = "after the position stored in the database";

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
        let (mut session, preflight, start) = tokio::select! {
            biased;
            result = status.alive_during(open_future) => result?,
            () = stop.requested() => return Ok(()),
        };
        let progress = self.progress.get_or_insert_with(|| Progress::new(start));
        // Another instance may have passed the events to skip.
        if (self.skip.as_ref()).is_some_and(|skip| skip.ends_by(progress.stored())) {
            return Ok(());
        }
        let follow = session.follow(progress.read(), config.delivery.max_read_bytes());
        status.alive_during(follow).await?;
        let delivery = self.producer.open(&config.delivery, status).await?;
        if std::mem::replace(&mut self.has_started, true) {
            status.metrics().reconnects.increment(1);
        }
        let health = DeliveryHealth::start_stream(status, None, delivery.stall_reason());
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
            session,
            planner: preflight.planner,
            delivery,
            progress,
            transaction: None,
            health,
            stop,
            status,
            has_stored: &mut self.has_progressed,
            skip: self.skip.as_mut(),
            next_store: Instant::now(),
            next_ping: Instant::now().into(),
        };
        read_loop.run().await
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
