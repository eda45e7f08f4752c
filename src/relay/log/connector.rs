//! The lifecycle of a WAL-streaming connector across connection attempts.

use std::time::Duration;

use tokio::task::JoinSet;

use super::backfill::Backfiller;
use super::findings::{SchemaGuard, SlotUse, WarningLog};
use super::first_start::PendingSnapshot;
use super::gaps::Gaps;
use super::monitor::ServerMonitor;
use super::pipeline::Pipeline;
use super::prepare::{PreparedStream, WAL_SENDER_TIMEOUT, prepare};
use super::publication_start::PublicationStartCache;
use super::resumption::{self, Resumption};
use super::shutdown_summary::ShutdownSummary;
use super::skip_state::SkipState;
use super::snapshot::InitialSnapshot;
use super::upstream::{FeedbackTimeouts, Upstream};
use crate::config::Config;
use crate::model::{ErrorChain, ErrorClass, Lsn, RateLimit, list_names, quantity};
use crate::ops;
use crate::relay::backoff::StreamProgress;
use crate::relay::delivery::exactly_once::{Guarantee, PositionKind, WalOrigin};
use crate::relay::delivery::heartbeat::Heartbeats;
use crate::relay::delivery::{DeliveryHealth, Producer};
use crate::relay::error::{EventLocation, RelayError};
use crate::relay::event::translation;
use crate::relay::stop::Stop;
use crate::relay::supervisor::{Relay, RunContext};
use crate::source::postgres::{Database, HeartbeatServer, KnownOutboxes, ReplicationStream};
use crate::translate::EventTranslator;

/// A WAL-streaming connector, with the state that persists across attempts.
pub(in crate::relay) struct WalConnector<'c> {
    config: &'c Config,
    stop: &'c Stop,
    status: &'c ops::ConnectorStatus,
    /// The server monitor, which runs regardless of the relay's state.
    monitor: ServerMonitor,
    /// The warnings logged by the last preflight.
    warning_log: WarningLog,
    /// The guard that defers schema errors until earlier events are delivered.
    schema_guard: SchemaGuard,
    /// The detector for events that were written but never streamed.
    gaps: Gaps,
    /// Known outboxes, kept across connections because OIDs survive a migration (rule R12).
    outboxes: KnownOutboxes,
    /// The run id for the context headers, equivalent to that of a Debezium task.
    run_id: String,
    /// The producer, which survives the loss of the database connection (rule R4).
    producer: Producer,
    resumption: Resumption,
    progress: StreamProgress,
    /// The time after which the server terminates an unresponsive session (`wal_sender_timeout`).
    session_timeout: Duration,
    /// The number of consecutive server timeouts with no position confirmed in between.
    consecutive_timeouts: u32,
    /// Whether any attempt has started streaming.
    has_streamed: bool,
    has_streamed_since_reset: bool,
    /// The PID of the last stream's server process.
    last_backend_pid: Option<i32>,
    /// Whether the slot was released since the last attempt. If another client acquired the slot
    /// first, that client may also exit soon.
    has_waited_for_slot: bool,
    /// The commit position of the event that stopped the connector.
    stopped_at: Option<Lsn>,
    publication_start: PublicationStartCache,
    /// A callback that starts the tasks that run for the duration of a stream.
    start_tasks: &'c (dyn Fn() -> JoinSet<()> + Sync),
    /// The event to skip, when the connector runs only for `outboxd skip`.
    skip_state: Option<SkipState>,
}

impl<'c> WalConnector<'c> {
    pub(in crate::relay) fn new(
        config: &'c Config,
        context: RunContext<'c>,
        gaps: Gaps,
        start_tasks: &'c (dyn Fn() -> JoinSet<()> + Sync),
        skip_state: Option<SkipState>,
    ) -> Self {
        let RunContext { stop, status, .. } = context;
        let schema_guard = SchemaGuard::default();
        Self {
            config,
            stop,
            status,
            monitor: ServerMonitor::start(config, status, schema_guard.clone(), gaps.clone()),
            warning_log: WarningLog::default(),
            schema_guard,
            gaps,
            outboxes: KnownOutboxes::default(),
            run_id: uuid::Uuid::now_v7().to_string(),
            producer: Producer::new(&config.sink)
                .with_guarantee(Guarantee::requested(config, PositionKind::Wal)),
            resumption: Resumption::default(),
            progress: StreamProgress::default(),
            session_timeout: WAL_SENDER_TIMEOUT,
            consecutive_timeouts: 0,
            has_streamed: false,
            has_streamed_since_reset: false,
            last_backend_pid: None,
            has_waited_for_slot: false,
            stopped_at: None,
            publication_start: PublicationStartCache::default(),
            start_tasks,
            skip_state,
        }
    }

    /// Runs one attempt: prepare, connect, relay. Returns `Ok` only if a stop was requested.
    async fn stream(&mut self, stop: &Stop) -> Result<(), RelayError> {
        let source = &self.config.source;
        let slot_use = match self.has_streamed {
            true => SlotUse::InThisProcess,
            false => SlotUse::Unknown,
        };
        let mut prepared = loop {
            let preflight = prepare(
                self.config,
                (slot_use, self.last_backend_pid),
                &mut self.warning_log,
                &self.schema_guard,
                &self.gaps,
                self.status,
            );
            let mut prepared = tokio::select! {
                prepared = self.status.alive_during(preflight) => prepared?,
                () = stop.requested() => return Ok(()),
            };
            match prepared.pending_snapshot.take() {
                None => {
                    self.has_waited_for_slot |= prepared.has_waited_for_slot;
                    break prepared;
                }
                Some(rows) => self.snapshot(&prepared, rows, stop).await?,
            }
        };
        let start_stream = async {
            let (server, timeout) = (&prepared.server, prepared.wal_sender_timeout_override);
            Box::pin(self.resumption.prepare(source, server)).await?;
            Ok::<_, RelayError>(ReplicationStream::start(source, server, timeout).await?)
        };
        let (stream, inbound, system) = tokio::select! {
            result = self.status.alive_during(start_stream) => result?,
            () = stop.requested() => return Ok(()),
        };
        self.session_timeout = prepared.wal_sender_timeout;
        self.detect_skipped_event(prepared.confirmed);
        let mut translator = self.translator()?;
        self.outboxes.add(&system.system_id, &prepared.tables);
        translator.register_outboxes(self.outboxes.ids());
        let sink = self.producer.options().clone();
        let backend_pid = stream.backend_pid();
        self.last_backend_pid = Some(backend_pid);
        self.gaps.on_connected(backend_pid);
        self.has_streamed_since_reset = true;
        self.monitor
            .stream_started(std::mem::take(&mut prepared.findings));
        let timeouts = FeedbackTimeouts::new(source.status_interval, prepared.wal_sender_timeout);
        let mut upstream = Upstream::new(stream, timeouts, self.status.clone());
        let limits = &self.config.delivery;
        let disconnect = self.monitor.disconnect(limits.server_shutdown_grace);
        if self.producer.is_exactly_once() {
            let context = RunContext {
                stop,
                ..self.context()
            };
            let (source, stream) = ((self.config, &prepared), (&mut upstream, &disconnect));
            resumption::fence(&mut self.producer, context, source, stream).await?;
        }
        let delivery = self.producer.open(limits, self.status).await?;
        let start_lsn = prepared.confirmed.unwrap_or(Lsn::ZERO);
        let continuity = delivery.on_connected(system.clone());
        if let Some(reason) = continuity.break_reason() {
            self.progress.reset();
            let consequence = match delivery.exactly_once {
                Some(_) => "position in Kafka",
                None => "slot's position; events delivered after that position will be sent again",
            };
            tracing::warn!(
                "The WAL does not continue from the WAL that was read earlier: {reason}. Resuming from the \
                 {consequence}."
            );
        }
        let origin = WalOrigin {
            system,
            slot: source.slot.to_string(),
            start: start_lsn,
        };
        self.resumption.resume(delivery, origin)?;
        self.progress.on_stream_start(start_lsn);
        let health = DeliveryHealth::start_stream(
            self.status,
            Some(&self.schema_guard),
            delivery.stall_reason(),
        );
        let pipeline = Pipeline {
            server: &prepared.server,
            on_update: self.config.router.on_update,
            upstream,
            delivery,
            translator,
            selection: &source.tables,
            outboxes: &mut self.outboxes,
            stop,
            transaction: None,
            update_log_limit: RateLimit::default(),
            // Decoding a table rewrite can exceed the timeout. Before PostgreSQL 16 the server
            // sends nothing during that time, and it would start over after every reconnect.
            response_timeout: prepared.wal_sender_timeout
                * 2_u32.pow(self.consecutive_timeouts.min(6)),
            start_lsn,
            disconnect,
            monitor: &self.monitor,
            gaps: &self.gaps,
            status: self.status,
            health,
            poison: &self.config.poison,
            skip_state: self.skip_state.as_mut(),
            backfiller: Backfiller {
                config: self.config,
                server: &prepared.server,
                gaps: &self.gaps,
                run_id: &self.run_id,
                stop,
                status: self.status,
            },
        };
        if std::mem::replace(&mut self.has_streamed, true) {
            self.status.metrics().reconnects.increment(1);
        }
        let heartbeats = self.config.heartbeat.as_ref().map(|heartbeat| {
            let server = HeartbeatServer::new(source, &prepared.server);
            Heartbeats::start(heartbeat, self.config, &sink, Box::new(server))
        });
        let _heartbeats = heartbeats.transpose()?;
        let _tasks = (self.start_tasks)();
        log_stream_start(self.config, &prepared);
        match pipeline.run(inbound).await {
            Err(RelayError::Source(error)) => {
                let (server, slot) = (&prepared.server, prepared.confirmed);
                let annotate = self
                    .publication_start
                    .annotate_error(error, source, server, slot);
                Err(self.status.alive_during(annotate).await.into())
            }
            outcome => outcome,
        }
    }

    /// Sends the existing rows, then creates the slot.
    async fn snapshot(
        &mut self,
        prepared: &PreparedStream,
        rows: PendingSnapshot,
        stop: &Stop,
    ) -> Result<(), RelayError> {
        let source = &self.config.source;
        let mut translator = self.translator()?;
        let limits = &self.config.delivery;
        let context = RunContext {
            stop,
            ..self.context()
        };
        resumption::before_snapshot(&mut self.producer, context, (self.config, prepared)).await?;
        let delivery = self.producer.open(limits, self.status).await?;
        let snapshot = InitialSnapshot {
            source,
            prepared,
            poison: &self.config.poison,
            limits: self.config.delivery,
            stop,
            status: self.status,
            health: DeliveryHealth::new(self.status, Some(&self.schema_guard)),
        };
        snapshot.send(rows, delivery, &mut translator).await?;
        self.gaps.on_slot_created();
        Ok(())
    }

    /// Records the event that stopped the connector.
    fn record_stop_cause(&mut self, error: &RelayError) {
        if let RelayError::Event(event) = error {
            self.gaps.on_poison_event(&event.event);
        }
        self.stopped_at = match error {
            RelayError::Event(event) => match event.at {
                EventLocation::Transaction(lsn) | EventLocation::Message(lsn) => Some(lsn),
                EventLocation::Snapshot
                | EventLocation::Replay
                | EventLocation::Table
                | EventLocation::ChangeTable => None,
            },
            RelayError::Unreadable { lsn, .. } => Some(*lsn),
            _ => None,
        };
    }

    /// Counts the event that stopped the connector as skipped if another process (`outboxd skip`)
    /// has advanced the slot past it.
    fn detect_skipped_event(&mut self, slot_lsn: Option<Lsn>) {
        let Some(lsn) = self.stopped_at else {
            return;
        };
        let is_slot_past_event = slot_lsn.is_some_and(|confirmed| confirmed > lsn);
        if is_slot_past_event && self.producer.confirmed().lsn() <= lsn {
            self.status.metrics().skipped_events.increment(1);
            tracing::warn!(
                "The event that stopped the connector, in the transaction that commits at {lsn}, was skipped: \
                 the slot has advanced past that transaction."
            );
        }
        if is_slot_past_event {
            self.stopped_at = None;
        }
    }

    /// Records the slot's final position for the next process.
    async fn save_slot_position(&self) {
        if self.has_streamed {
            self.gaps.save_final_position().await;
        }
    }

    /// Drops the slot after a clean shutdown, as Debezium does with `slot.drop.on.stop`.
    async fn drop_slot(&self) {
        let source = &self.config.source;
        let slot = &source.slot;
        let drop_slot = async {
            let database = Database::connect(source).await?;
            database.drop_slot(slot).await
        };
        match drop_slot.await {
            Ok(()) => tracing::warn!(
                "Dropped replication slot {slot} because slot.drop.on.stop=true. Events written before the next \
                 start will not be streamed."
            ),
            Err(error) => tracing::error!(
                "Could not drop replication slot {slot}, so the server will keep retaining WAL for it: {error}. If \
                 outboxd will not run again, drop the slot: SELECT pg_drop_replication_slot('{slot}')"
            ),
        }
    }

    fn translator(&self) -> Result<EventTranslator, RelayError> {
        translation::translator(self.config, &self.run_id)
    }
}

impl<'c> Relay<'c> for WalConnector<'c> {
    const RESUME_POINT: &'static str = "from the slot's confirmed position";

    fn context(&self) -> RunContext<'c> {
        let Self {
            config,
            stop,
            status,
            ..
        } = *self;
        RunContext {
            config,
            stop,
            status,
        }
    }

    fn describe_pause(&self) -> &'static str {
        match self.gaps.retains_wal() {
            Some(false) => "There is no usable replication slot, so the server retains no WAL",
            _ => "The server retains all WAL from the slot's position onwards",
        }
    }

    async fn attempt(&mut self, stop: &Stop) -> Result<(), RelayError> {
        let outcome = Box::pin(self.stream(stop)).await;
        self.gaps.on_disconnected(self.producer.confirmed().lsn());
        outcome
    }

    fn has_started(&self) -> bool {
        self.has_streamed
    }

    fn has_progressed(&mut self) -> bool {
        let has_waited_for_slot = std::mem::take(&mut self.has_waited_for_slot);
        let has_progressed =
            self.progress.on_attempt_end(self.producer.confirmed()) || has_waited_for_slot;
        if has_progressed {
            self.consecutive_timeouts = 0;
        }
        has_progressed
    }

    fn is_done(&self) -> bool {
        let skip_state = self.skip_state.as_ref();
        skip_state.is_some_and(SkipState::is_done)
    }

    async fn on_error(&mut self, error: &RelayError) {
        if error.class() == ErrorClass::Poison {
            self.record_stop_cause(error);
        }
        if error.class() == ErrorClass::Rewind {
            self.producer
                .set_rewind_reason(ErrorChain(error).to_string());
        }
        if matches!(error, RelayError::Silent { .. }) {
            self.consecutive_timeouts += 1;
        }
        let Some(delivery) = self.producer.current() else {
            return;
        };
        self.resumption.on_stream_end(delivery);
        let confirmed = delivery.confirmed().lsn();
        if !error.preserves_producer() {
            self.gaps.on_abandoned(confirmed);
            self.producer.discard(error).await;
            return;
        }
        delivery.on_disconnected();
        if delivery.exactly_once.is_some() {
            // Another instance may take the slot, and would fence this producer.
            self.gaps.on_abandoned(confirmed);
            self.producer.close().await;
        } else if delivery.is_stuck_for(self.session_timeout) {
            // By now the server may have handed the slot to a waiting instance. Records that
            // reached the brokers late would then follow newer events with the same keys.
            tracing::warn!(
                "{} not been acknowledged or resent for {} s while the brokers and the database were \
                 unavailable. They have been purged from the producer and will be read again.",
                quantity(delivery.in_flight(), "event has", "events have"),
                self.session_timeout.as_secs()
            );
            self.gaps.on_abandoned(confirmed);
            self.producer.close().await;
        }
    }

    async fn reset(&mut self) {
        if let Some(delivery) = self.producer.current() {
            self.gaps.on_abandoned(delivery.confirmed().lsn());
            match delivery.in_flight() {
                0 => {}
                in_flight => tracing::warn!(
                    "{} not acknowledged in time, and will be sent again.",
                    quantity(in_flight, "event was", "events were")
                ),
            }
            self.producer.close().await;
        }
        // Another instance may be the next to read the slot.
        if std::mem::take(&mut self.has_streamed_since_reset) {
            self.save_slot_position().await;
        }
        self.status.set_starting();
    }

    async fn shutdown(&mut self) {
        let Some(delivery) = self.producer.current() else {
            return self.save_slot_position().await;
        };
        let in_flight = delivery.in_flight();
        let summary = ShutdownSummary {
            slot: &self.config.source.slot,
            retains_wal: self.gaps.retains_wal(),
            has_streamed: self.has_streamed,
            confirmed: delivery.confirmed(),
            in_flight,
            // Skipping one event does not count as stopping the connector.
            drops_slot: self.config.source.drop_on_stop
                && self.skip_state.is_none()
                && self.has_streamed
                && in_flight == 0,
        };
        match summary.is_complete() {
            true => tracing::info!("{summary}"),
            false => tracing::warn!("{summary}"),
        }
        let drops_slot = summary.drops_slot;
        self.producer.close().await;
        match drops_slot {
            true => self.drop_slot().await,
            false => self.save_slot_position().await,
        }
    }
}

/// Logs a one-line summary of the source and destination.
fn log_stream_start(config: &Config, prepared: &PreparedStream) {
    let source = &config.source;
    let tables = prepared.tables.iter().map(|outbox| &outbox.table.name);
    let mut outboxes = Vec::from_iter((!prepared.tables.is_empty()).then(|| list_names(tables)));
    if source.messages.is_some() {
        outboxes.push("logical decoding messages".to_owned());
    }
    tracing::info!(
        connector = %config.name,
        "Streaming {} of database {} at {} (slot {}, publication {}) to {}; {}.",
        outboxes.join(", "),
        source.database,
        prepared.server,
        source.slot,
        source.publication,
        config.destination(),
        config.converters(),
    );
}
