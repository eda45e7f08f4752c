//! The lifecycle of a connector that reads change tables.

use std::time::Instant;

use super::access::check_position_table;
use super::captured::CapturedTables;
use super::preflight::CdcPreflight;
use super::progress::CdcProgress;
use super::read_loop::{ChangeReadLoop, register_tables};
use super::skip::ChangeSkip;
use super::watch::CaptureMonitor;
use crate::config::SqlServerSettings;
use crate::relay::delivery::{DeliveryHealth, DeliveryOutcome, Producer};
use crate::relay::error::{Failure, PreflightError};
use crate::relay::stop::Stop;
use crate::relay::supervisor::{Relay, RunContext};
use crate::source::sqlserver::{ChangeLog, SqlServerError};

/// A connector that reads SQL Server change tables, with the state that outlives an attempt.
pub(in crate::relay) struct ChangeReader<'c> {
    config: &'c SqlServerSettings,
    context: RunContext<'c>,
    /// The run ID sent in the context headers, analogous to a Debezium task ID.
    run_id: String,
    /// The producer, used only while the session holds the connector's lock.
    producer: Producer,
    progress: CdcProgress,
    /// Whether a position has been stored since the supervisor last checked.
    has_progressed: bool,
    has_started: bool,
    /// The request of `outboxd skip`, after which the connector is done.
    pub(super) skip: Option<ChangeSkip>,
    _watch: CaptureMonitor,
}

impl<'c> ChangeReader<'c> {
    pub(in crate::relay) fn new(config: &'c SqlServerSettings, context: RunContext<'c>) -> Self {
        Self {
            config,
            context,
            run_id: uuid::Uuid::now_v7().to_string(),
            producer: Producer::new(&config.sink),
            progress: CdcProgress::default(),
            has_progressed: false,
            has_started: false,
            skip: None,
            _watch: CaptureMonitor::start(config, context.status),
        }
    }

    async fn open(&mut self) -> Result<(ChangeLog, CdcPreflight), Failure> {
        let config = self.config;
        let log = ChangeLog::connect(&config.source).await?;
        if !log.claim(&config.name).await? {
            return Err(SqlServerError::NotYet(format!(
                "connector {} is running on another instance; this instance will take over when that one stops",
                config.name
            ))
            .into());
        }
        let mut preflight = CdcPreflight::run(&log, config, &self.run_id).await?;
        preflight
            .findings
            .extend(check_position_table(&log, config).await?);
        if let Some(error) = PreflightError::from_findings(&preflight.findings) {
            return Err(error.into());
        }
        let newest = log
            .capture_progress()
            .await?
            .map(|captured| captured.position);
        let position = preflight.start_position(config, newest).ok_or_else(|| {
            let message =
                "the SQL Server capture job has not started, so no log position is available";
            SqlServerError::NotYet(message.to_owned())
        })?;
        if preflight.positions.is_empty() {
            tracing::info!(
                "This connector has not delivered any events yet. Starting after {position}."
            );
        }
        let CdcPreflight {
            tables, positions, ..
        } = &mut preflight;
        register_tables(&log, config, tables, positions, position).await?;
        if self.progress.stored() != position {
            // This is the first attempt, or another instance has advanced the position since.
            self.producer.reset().await;
            self.progress.start_at(position);
        }
        Ok((log, preflight))
    }

    /// Rewinds so that undelivered events are read again.
    fn rewind(&mut self, outcome: &DeliveryOutcome) {
        self.progress.on_acknowledged(outcome.confirmed.lsn());
        self.progress.rewind();
    }

    fn log_startup(&self, log: &ChangeLog, tables: &CapturedTables) {
        let names: Vec<&str> = tables
            .instances
            .iter()
            .map(|instance| instance.name.as_str())
            .collect();
        tracing::info!(
            connector = %self.config.name,
            "Reading the change tables of {} in database {} at {} and sending to {}, starting after {}.",
            names.join(", "),
            log.name(),
            log.server(),
            self.config.sink,
            self.progress.read(),
        );
    }
}

impl<'c> Relay<'c> for ChangeReader<'c> {
    const RESUME_POINT: &'static str = "after the position stored in the database";

    fn context(&self) -> RunContext<'c> {
        self.context
    }

    fn describe_pause(&self) -> &'static str {
        "Changes remain in their change tables until the cleanup job removes them"
    }

    /// Runs one attempt. Returns `Ok` only if a stop was requested or a skip is complete.
    async fn attempt(&mut self, stop: &Stop) -> Result<(), Failure> {
        let status = self.context.status;
        let open_future = Box::pin(self.open());
        let (log, preflight) = tokio::select! {
            result = status.alive_during(open_future) => result?,
            () = stop.requested() => return Ok(()),
        };
        // Another instance may have passed the events to skip.
        if self.is_done() {
            return Ok(());
        }
        self.log_startup(&log, &preflight.tables);
        let placeholders = preflight.tables.check_placeholders(&preflight.translator);
        for finding in placeholders.iter().chain(&preflight.left_behind) {
            tracing::warn!("{finding}.");
        }
        let delivery = self.producer.open(&self.config.delivery, status).await?;
        if std::mem::replace(&mut self.has_started, true) {
            status.metrics().reconnects.increment(1);
        }
        let health = DeliveryHealth::start_stream(status, None, delivery.stall_reason());
        let CdcPreflight {
            tables,
            translator,
            positions,
            ..
        } = preflight;
        let read_loop = ChangeReadLoop {
            config: self.config,
            log: &log,
            tables,
            translator,
            positions,
            delivery,
            progress: &mut self.progress,
            health,
            stop,
            status,
            has_stored: &mut self.has_progressed,
            skip: self.skip.as_mut(),
            next_poll: Instant::now(),
            next_store: Instant::now(),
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
        let last_commit = self.skip.as_ref().map(ChangeSkip::last_commit);
        last_commit.is_some_and(|last| last <= self.progress.stored())
    }

    async fn on_error(&mut self, error: &Failure) {
        if let Some(outcome) = self.producer.on_claim_lost(error).await {
            self.rewind(&outcome);
        }
    }

    async fn reset(&mut self) {
        if let Some(outcome) = self.producer.close().await {
            self.rewind(&outcome);
        }
        self.context.status.set_starting();
    }

    async fn shutdown(&mut self) {
        self.producer
            .shut_down("events will be resent after a restart")
            .await;
    }
}
