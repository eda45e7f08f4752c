//! One attempt of a connector: preflight, snapshot and stream.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::WalRelay;
use crate::config::PostgresSettings;
use crate::model::list_names;
use crate::relay::delivery::exactly_once::WalOrigin;
use crate::relay::delivery::heartbeat::Heartbeats;
use crate::relay::delivery::{Delivery, DeliveryHealth};
use crate::relay::error::Failure;
use crate::relay::event::translation;
use crate::relay::stop::Stop;
use crate::relay::wal::backfill::Backfiller;
use crate::relay::wal::catch_up::CatchUp;
use crate::relay::wal::cluster;
use crate::relay::wal::findings::SlotUse;
use crate::relay::wal::first_start::PendingSnapshot;
use crate::relay::wal::hold::MessageHold;
use crate::relay::wal::live_stream::LiveStream;
use crate::relay::wal::prepare::{DueRows, PreparedStream, WalPreflight};
use crate::relay::wal::recovery_slot::retry_if_lost;
use crate::relay::wal::relations::UnappliedRelations;
use crate::relay::wal::repair::{Repair, RepairSink};
use crate::relay::wal::resumption::GuaranteeStart;
use crate::relay::wal::snapshot::InitialSnapshot;
use crate::relay::wal::upstream::{BatchSource, FeedbackTimeouts, RoundTimes, Upstream};
use crate::relay::wal::wal_loop::{SchemaTracker, TransactionTracker, UpdatePolicy, WalLoop};
use crate::sink::SinkDriver;
use crate::source::postgres::{
    BatchOwner, HeartbeatServer, Inbound, ReplicationStream, SlotSession, SnapshotMode,
    SourceOptions, SystemIdentity,
};
use crate::translate::EventTranslator;

/// The pause before the preflight is repeated, in case a client keeps taking the slot only briefly.
const LOST_RACE_DELAY: Duration = Duration::from_millis(100);

type Connection = (ReplicationStream, Inbound, SystemIdentity);

impl WalRelay<'_> {
    /// Runs one attempt: prepare, connect, relay. Returns `Ok` only if a stop was requested, or the
    /// skip or a round of batches is complete.
    pub(super) async fn stream(&mut self, stop: &Stop) -> Result<(), Failure> {
        let config = self.config;
        let source = &config.source;
        let status = self.status;

        let Some((mut prepared, connection)) = Box::pin(self.acquire_slot(stop)).await? else {
            return Ok(());
        };
        let (stream, inbound, system) = connection;
        let translator = self.on_connected(&mut prepared, &system, stream.backend_pid())?;
        Box::pin(self.detect_skipped_event(&prepared)).await;

        let follows_round = self.catch_up.last_round.is_some();
        let batches = self.batch_source(&prepared, &system, stream.backend_pid());
        let timeouts = FeedbackTimeouts::new(source.status_interval, prepared.wal_sender_timeout);
        let mut upstream = Upstream::new(stream, timeouts, status.clone());
        let disconnect = self
            .monitor
            .disconnect(config.delivery.server_shutdown_grace);

        let sink = self.producer.options().clone();
        if self.producer.is_exactly_once() {
            let guarantee = self.guarantee_start(stop);
            guarantee.fence(&mut upstream, &disconnect).await?;
        }

        let delivery = self.producer.open(&config.delivery, status).await?;
        if let Some(reason) = delivery.on_connected(system.clone()).break_reason() {
            log_discontinuity(reason, delivery);
        }
        let origin = WalOrigin {
            system,
            database: source.database.clone(),
            slot: source.slot.to_string(),
            former_slots: self.gaps.former_slots(),
            start: prepared.start,
        };
        self.resumption.resume(delivery, origin)?;
        delivery.on_stream_start(prepared.start);

        let had_other_reader = std::mem::take(&mut self.has_stood_by);
        let mut tables = prepared.tables.iter().map(|outbox| &outbox.table.name);
        if tables.any(|table| !source.tables.wanted_operations(table).is_inserts_only()) {
            delivery.avoid_partial_repeat(prepared.start, had_other_reader);
        }

        let health =
            DeliveryHealth::start_stream(status, Some(&self.schema_guard), delivery.stall_reason());
        let is_start_notable = health.is_start_notable();

        // Decoding a table rewrite can exceed the timeout. Before PostgreSQL 16 the server sends
        // nothing during that time, and it would start over after every reconnect.
        let response_timeout =
            prepared.wal_sender_timeout * 2_u32.pow(self.consecutive_timeouts.min(6));
        let wal_loop = WalLoop {
            stream: LiveStream {
                upstream,
                start_lsn: prepared.start,
                response_timeout,
                stop,
                disconnect,
                monitor: &self.monitor,
                health,
            },
            catch_up: CatchUp::new(batches, &mut self.catch_up, &self.monitor),
            hold: MessageHold::new(&translator, prepared.update_evidence.clone()),
            translator,
            delivery,
            transactions: TransactionTracker::new(&self.gaps, self.skip_state.as_mut(), status),
            schemas: SchemaTracker {
                selection: &source.tables,
                outboxes: &mut self.outboxes,
                unapplied: UnappliedRelations::default(),
                current_columns: &prepared.current_columns,
                monitor: &self.monitor,
                server: &prepared.server,
            },
            updates: UpdatePolicy::new(config.router.on_update, status),
            backfiller: Backfiller {
                config,
                server: &prepared.server,
                gaps: &self.gaps,
                space_limit: &self.space_limit,
                run_id: &self.run_id,
                stop,
                status,
            },
            poison: &config.poison,
            status,
        };
        if std::mem::replace(&mut self.has_streamed, true) && !follows_round {
            status.metrics().reconnects.increment(1);
        }

        // These tasks end with the stream, when their handles are dropped.
        let _heartbeats = start_heartbeats(config, &prepared, &sink)?;
        let catch_up = &wal_loop.catch_up;
        let next_round = catch_up.is_due().then_some(catch_up.times().limit);
        let tasks = async {
            // Cleanup and audits would begin again with every round.
            if let Some(duration) = next_round {
                sleep(duration).await;
            }

            let mut tasks = (self.start_tasks)();
            if cluster::is_unrecorded(&prepared.stored, config) {
                let server = prepared.server.clone();
                tasks.spawn(cluster::record(self.gaps.clone(), config.clone(), server));
            }
            std::future::pending().await
        };

        if is_start_notable {
            log_stream_start(config, &prepared);
        }
        let outcome = tokio::select! {
            biased;
            never = tasks => never,
            outcome = Box::pin(wal_loop.run(inbound)) => outcome,
        };
        match outcome {
            Ok(()) => Ok(()),
            Err(error) => Err(self.annotate_error(error, &prepared).await),
        }
    }

    /// Prepares and opens the stream. A process that loses the race for the slot stands by like any
    /// other. Returns `None` if a stop is requested first.
    async fn acquire_slot(
        &mut self,
        stop: &Stop,
    ) -> Result<Option<(PreparedStream, Connection)>, Failure> {
        let status = self.status;
        loop {
            let acquire = async {
                let Some(prepared) = Box::pin(self.prepare(stop)).await? else {
                    return Ok(None);
                };
                let connect = status.alive_during(self.connect(&prepared));
                let connection = tokio::select! {
                    biased;
                    connection = connect => connection,
                    () = stop.requested() => return Ok(None),
                };
                match connection {
                    Ok(connection) => Ok(Some((prepared, connection))),
                    Err(error) => Err(retry_if_lost(error, &self.gaps, &self.config.source).await),
                }
            };

            match acquire.await {
                Err(Failure::SlotTaken) => {}
                outcome => return outcome,
            }
            self.has_stood_by = true;
            self.gaps.on_slot_taken();
            sleep(LOST_RACE_DELAY).await;
        }
    }

    /// Runs the preflight, and sends the stored rows that it calls for, until the slot can be streamed. Returns
    /// `None` if a stop interrupts the preflight, or the store has a pause.
    async fn prepare(&mut self, stop: &Stop) -> Result<Option<PreparedStream>, Failure> {
        let slot_use = if self.has_streamed {
            SlotUse::InThisProcess
        } else {
            SlotUse::Unknown
        };

        loop {
            let preflight = WalPreflight {
                config: self.config,
                status: self.status,
                gaps: &self.gaps,
                monitor: &self.monitor,
                schema_guard: &self.schema_guard,
                warning_log: &mut self.warning_log,
                slot_guard: &mut self.slot_guard,
                first_start: &mut self.first_start,
                older_rows_judge: self.older_rows_judge,
                slot_use,
                has_stood_by: &mut self.has_stood_by,
                last_backend_pid: self.last_backend_pid,
            };
            let mut prepared = tokio::select! {
                biased;
                prepared = self.status.alive_during(Box::pin(preflight.run())) => prepared?,
                () = stop.requested() => return Ok(None),
            };

            self.status.apply_stored_pause(prepared.stored.gaps.pause);
            if self.status.desired_state().paused {
                return Ok(None);
            }

            let outcome = match prepared.due_rows.take() {
                None => return Ok(Some(prepared)),
                Some(DueRows::Snapshot(rows)) => self.snapshot(&prepared, rows, stop).await,
                Some(DueRows::Repair(session)) => Box::pin(self.repair(session, stop)).await,
            };
            if let Err(error) = outcome {
                if error.class().is_transient() && error.preserves_producer() {
                    // Another instance may have the claim, so nothing more may arrive (rule R3).
                    self.producer.close().await;
                }
                return Err(error);
            }
        }
    }

    /// Opens the replication stream, on the server that the preflight has checked.
    async fn connect(&self, prepared: &PreparedStream) -> Result<Connection, Failure> {
        let servers = self.gaps.servers();
        let source = &self.config.source;
        let server = &prepared.server;

        let identity = self.config.identity();
        let timeout = prepared.wal_sender_timeout_override;
        let start = servers.start_stream(&identity, source, server, timeout);
        start.await.map_err(|error| {
            if error.is_slot_in_use() {
                Failure::SlotTaken
            } else {
                error.into()
            }
        })
    }

    /// Records that a stream has started, and returns a translator that knows its outboxes.
    fn on_connected(
        &mut self,
        prepared: &mut PreparedStream,
        system: &SystemIdentity,
        backend_pid: i32,
    ) -> Result<EventTranslator, Failure> {
        self.session_timeout = prepared.wal_sender_timeout;

        let mut translator = self.translator()?;
        self.outboxes.add(&system.system_id, &prepared.tables);
        translator.register_outboxes(self.outboxes.ids());

        self.last_backend_pid = Some(backend_pid);
        self.gaps.on_connected(backend_pid, system.timeline);
        self.monitor
            .stream_started(std::mem::take(&mut prepared.findings));
        Ok(translator)
    }

    fn batch_source(
        &self,
        prepared: &PreparedStream,
        system: &SystemIdentity,
        backend_pid: i32,
    ) -> BatchSource {
        let mut options = SourceOptions::clone(&self.config.source);
        // A skip reads one stream.
        if self.skip_state.is_some() {
            options.batch_bytes = 0;
        }

        BatchSource {
            servers: self.gaps.shared_servers(),
            options,
            owner: BatchOwner {
                server: prepared.server.clone(),
                system: system.clone(),
                backend_pid,
            },
            times: RoundTimes::new(prepared.wal_sender_timeout),
        }
    }

    /// Adds the publication's start to the error of a stream that began before it, and has a lost
    /// slot dealt with at once.
    async fn annotate_error(&mut self, error: Failure, prepared: &PreparedStream) -> Failure {
        let error = retry_if_lost(error, &self.gaps, &self.config.source).await;
        let error = match error.into_postgres() {
            Ok(error) => error,
            Err(other) => return other,
        };

        let annotate = self.publication_start.annotate_error(
            error,
            &self.config.source,
            &prepared.server,
            prepared.confirmed,
        );
        self.status.alive_during(annotate).await.into()
    }

    /// Sends the existing rows, then creates the slot if it is missing.
    async fn snapshot(
        &mut self,
        prepared: &PreparedStream,
        rows: PendingSnapshot,
        stop: &Stop,
    ) -> Result<(), Failure> {
        let mut translator = self.translator()?;
        let guarantee = self.guarantee_start(stop);
        guarantee.test_before_snapshot().await?;

        let limits = &self.config.delivery;
        let delivery = self.producer.open(limits, self.status).await?;
        let skips_history = self.config.source.snapshot == SnapshotMode::NoData;
        let snapshot = InitialSnapshot {
            config: self.config,
            servers: self.gaps.servers(),
            since: rows.awaited_since.filter(|_| skips_history),
            prepared,
            space_limit: &self.space_limit,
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

    /// Sends the rows that a lost slot may have had, after any records that are still in flight.
    async fn repair(&mut self, session: Box<dyn SlotSession>, stop: &Stop) -> Result<(), Failure> {
        let config = self.config;
        let status = self.status;
        status.set_starting();
        let mut translator = self.translator()?;
        let Some(repair) = status
            .alive_during(Repair::begin(&self.gaps, session))
            .await?
        else {
            return Ok(());
        };
        self.first_start.claimant = repair.claimant;

        let sink = RepairSink {
            config,
            delivery: self.producer.open(&config.delivery, status).await?,
            translator: &mut translator,
            health: DeliveryHealth::new(status, Some(&self.schema_guard)),
            space_limit: &self.space_limit,
            stop,
        };
        repair.run_unasked(sink).await
    }

    fn guarantee_start<'a>(&'a mut self, stop: &'a Stop) -> GuaranteeStart<'a> {
        GuaranteeStart {
            producer: &mut self.producer,
            config: self.config,
            stop,
            status: self.status,
        }
    }

    fn translator(&self) -> Result<EventTranslator, Failure> {
        translation::translator(self.config, &self.run_id)
    }
}

fn start_heartbeats(
    config: &PostgresSettings,
    prepared: &PreparedStream,
    sink: &Arc<dyn SinkDriver>,
) -> Result<Option<Heartbeats>, Failure> {
    let Some(heartbeat) = &config.heartbeat else {
        return Ok(None);
    };
    let server = HeartbeatServer::new(&config.source, &prepared.server);
    Heartbeats::start(heartbeat, config, sink, Box::new(server)).map(Some)
}

fn log_discontinuity(reason: &str, delivery: &Delivery) {
    let consequence = if delivery.is_transactional() {
        "position in Kafka"
    } else {
        "slot's position; later events are sent again unless this instance remembers sending them"
    };
    tracing::warn!(
        "The WAL does not continue from the WAL that was read earlier: {reason}. Resuming from the \
         {consequence}."
    );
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
        slot = %source.slot,
        "Streaming {} of database {} at {} to {}.",
        outboxes.join(", "),
        source.database,
        prepared.server,
        config.destination(),
    );
    tracing::debug!(
        "Publication: {}; {}.",
        source.publication,
        config.converters()
    );
}
