//! One attempt of a connector: preflight, snapshot and stream.

use super::WalRelay;
use crate::config::PostgresSettings;
use crate::model::{RateLimit, list_names};
use crate::relay::delivery::DeliveryHealth;
use crate::relay::delivery::exactly_once::WalOrigin;
use crate::relay::delivery::heartbeat::Heartbeats;
use crate::relay::error::Failure;
use crate::relay::event::translation;
use crate::relay::stop::Stop;
use crate::relay::supervisor::{Relay, RunContext};
use crate::relay::wal::backfill::Backfiller;
use crate::relay::wal::cluster;
use crate::relay::wal::findings::SlotUse;
use crate::relay::wal::first_start::PendingSnapshot;
use crate::relay::wal::prepare::{PreparedStream, WalPreflight};
use crate::relay::wal::resumption;
use crate::relay::wal::snapshot::InitialSnapshot;
use crate::relay::wal::upstream::{FeedbackTimeouts, Upstream};
use crate::relay::wal::wal_loop::WalLoop;
use crate::source::postgres::HeartbeatServer;
use crate::translate::EventTranslator;

impl WalRelay<'_> {
    /// Runs one attempt: prepare, connect, relay. Returns `Ok` only if a stop was requested.
    pub(super) async fn stream(&mut self, stop: &Stop) -> Result<(), Failure> {
        let source = &self.config.source;
        let slot_use = match self.has_streamed {
            true => SlotUse::InThisProcess,
            false => SlotUse::Unknown,
        };
        let mut prepared = loop {
            let preflight = WalPreflight {
                config: self.config,
                status: self.status,
                gaps: &self.gaps,
                schema_guard: &self.schema_guard,
                warning_log: &mut self.warning_log,
                slot_guard: &mut self.slot_guard,
                first_start: &mut self.first_start,
                slot_use,
                last_backend_pid: self.last_backend_pid,
            };
            let mut prepared = tokio::select! {
                biased;
                prepared = self.status.alive_during(Box::pin(preflight.run())) => prepared?,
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
        let servers = self.gaps.servers();
        let start_stream = async {
            let (server, timeout) = (&prepared.server, prepared.wal_sender_timeout_override);
            Box::pin(self.resumption.prepare(servers, source, server)).await?;
            let identity = self.config.identity();
            let start = servers.start_stream(&identity, source, server, timeout);
            Ok::<_, Failure>(start.await?)
        };
        let (stream, inbound, system) = tokio::select! {
            biased;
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
        self.gaps.on_connected(backend_pid, system.timeline);
        self.has_streamed_since_reset = true;
        self.monitor
            .stream_started(std::mem::take(&mut prepared.findings));
        let timeouts = FeedbackTimeouts::new(source.status_interval, prepared.wal_sender_timeout);
        let mut upstream = Upstream::new(stream, timeouts, self.status.clone());
        let limits = &self.config.delivery;
        let disconnect = self.monitor.disconnect(limits.server_shutdown_grace);
        let _note = if self.producer.is_exactly_once() {
            let context = RunContext {
                stop,
                ..self.context()
            };
            let (source, stream) = ((self.config, &prepared), (&mut upstream, &disconnect));
            Some(resumption::fence(&mut self.producer, &self.gaps, context, source, stream).await?)
        } else {
            None
        };
        let delivery = self.producer.open(limits, self.status).await?;
        let continuity = delivery.on_connected(system.clone());
        if let Some(reason) = continuity.break_reason() {
            self.progress.reset();
            let consequence = match delivery.is_transactional() {
                true => "position in Kafka",
                false => "slot's position; events delivered after that position will be sent again",
            };
            tracing::warn!(
                "The WAL does not continue from the WAL that was read earlier: {reason}. Resuming from the \
                 {consequence}."
            );
        }
        let origin = WalOrigin {
            system,
            slot: source.slot.to_string(),
            former_slots: self.gaps.former_slots(),
            start: prepared.start,
        };
        self.resumption.resume(delivery, origin)?;
        self.progress.on_stream_start(prepared.start);
        let health = DeliveryHealth::start_stream(
            self.status,
            Some(&self.schema_guard),
            delivery.stall_reason(),
        );
        let is_start_notable = health.is_start_notable();
        let pipeline = WalLoop {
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
            start_lsn: prepared.start,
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
        let mut tasks = (self.start_tasks)();
        if cluster::is_unrecorded(prepared.publication.as_ref(), self.config) {
            let server = prepared.server.clone();
            tasks.spawn(cluster::record(
                self.gaps.clone(),
                self.config.clone(),
                server,
            ));
        }
        if is_start_notable {
            log_stream_start(self.config, &prepared);
        }
        match Box::pin(pipeline.run(inbound))
            .await
            .map_err(Failure::into_postgres)
        {
            Err(Ok(error)) => {
                let (server, slot) = (&prepared.server, prepared.confirmed);
                let annotate = self
                    .publication_start
                    .annotate_error(error, source, server, slot);
                Err(self.status.alive_during(annotate).await.into())
            }
            Err(Err(other)) => Err(other),
            Ok(()) => Ok(()),
        }
    }

    /// Sends the existing rows, then creates the slot.
    async fn snapshot(
        &mut self,
        prepared: &PreparedStream,
        rows: PendingSnapshot,
        stop: &Stop,
    ) -> Result<(), Failure> {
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
            servers: self.gaps.servers(),
            source,
            filter: self.config.snapshot_filter.as_ref(),
            prepared,
            poison: &self.config.poison,
            limits: self.config.delivery,
            stop,
            status: self.status,
            health: DeliveryHealth::new(self.status, Some(&self.schema_guard)),
        };
        snapshot
            .send(&mut self.first_start, rows, delivery, &mut translator)
            .await?;
        self.gaps.on_slot_created();
        Ok(())
    }

    fn translator(&self) -> Result<EventTranslator, Failure> {
        translation::translator(self.config, &self.run_id)
    }
}

/// Logs a one-line summary of the source and destination.
fn log_stream_start(config: &PostgresSettings, prepared: &PreparedStream) {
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
