//! The lifecycle of a WAL-streaming connector across connection attempts.
//!
//! - `attempt` runs the preflight, the snapshot and one stream.
//! - `stop_cause` remembers the event that has stopped the connector.
//! - `shutdown` logs the final state, and records or drops the slot.

mod attempt;
mod shutdown;
mod stop_cause;

use std::time::Duration;

use tokio::task::JoinSet;

use super::catch_up::CatchUpHistory;
use super::findings::{SchemaGuard, WarningLog};
use super::first_start::FirstStart;
use super::monitor::ServerMonitor;
use super::prepare::WAL_SENDER_TIMEOUT;
use super::publication_start::PublicationStartCache;
use super::resumption::Resumption;
use super::skip_state::SkipState;
use super::slot_guard::SlotGuard;
use super::stored_rows::SpaceLimit;
use super::unread_slot::OlderRowsJudge;
use crate::config::PostgresSettings;
use crate::model::{ErrorClass, Lsn, quantity};
use crate::ops;
use crate::relay::delivery::Producer;
use crate::relay::delivery::exactly_once::Guarantee;
use crate::relay::error::Failure;
use crate::relay::gaps::wal::Gaps;
use crate::relay::run_id::new_run_id;
use crate::relay::stop::Stop;
use crate::relay::supervisor::{Relay, RunContext};
use crate::source::postgres::KnownOutboxes;

/// A WAL-streaming connector, with the state that persists across attempts.
pub(in crate::relay) struct WalRelay<'c> {
    config: &'c PostgresSettings,
    stop: &'c Stop,
    status: &'c ops::ConnectorStatus,
    /// The server monitor, which runs regardless of the relay's state.
    monitor: ServerMonitor,
    /// The warnings logged by the last preflight.
    warning_log: WarningLog,
    slot_guard: SlotGuard,
    first_start: FirstStart<'c>,
    space_limit: SpaceLimit,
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
    catch_up: CatchUpHistory,
    /// The time after which the server terminates an unresponsive session (`wal_sender_timeout`).
    session_timeout: Duration,
    /// The number of consecutive server timeouts without progress in between.
    consecutive_timeouts: u32,
    /// Whether any attempt has started streaming.
    has_streamed: bool,
    /// Whether an attempt since the last stream has waited while another instance read the slot.
    has_stood_by: bool,
    /// The PID of the last stream's server process.
    last_backend_pid: Option<i32>,
    /// The commit position of the event that stopped the connector.
    stopped_at: Option<Lsn>,
    publication_start: PublicationStartCache,
    /// A callback that starts the tasks that run for the duration of a stream.
    start_tasks: &'c (dyn Fn() -> JoinSet<()> + Sync),
    older_rows_judge: Option<OlderRowsJudge>,
    /// The event to skip, when the connector runs only for `outboxd skip`.
    skip_state: Option<SkipState>,
}

impl<'c> WalRelay<'c> {
    pub(in crate::relay) fn new(
        config: &'c PostgresSettings,
        context: RunContext<'c>,
        gaps: Gaps,
        start_tasks: &'c (dyn Fn() -> JoinSet<()> + Sync),
        older_rows_judge: Option<OlderRowsJudge>,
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
            slot_guard: SlotGuard::default(),
            first_start: FirstStart::new(config, gaps.clone(), status),
            space_limit: SpaceLimit::default(),
            schema_guard,
            gaps,
            outboxes: KnownOutboxes::default(),
            run_id: new_run_id().to_string(),
            producer: Producer::new(&config.sink)
                .with_guarantee(Guarantee::for_wal(config))
                .with_window_growth(config.can_grow_window),
            resumption: Resumption::default(),
            catch_up: CatchUpHistory::default(),
            session_timeout: WAL_SENDER_TIMEOUT,
            consecutive_timeouts: 0,
            has_streamed: false,
            has_stood_by: false,
            last_backend_pid: None,
            stopped_at: None,
            publication_start: PublicationStartCache::default(),
            start_tasks,
            older_rows_judge,
            skip_state,
        }
    }

    /// Keeps the producer for the next attempt, which avoids duplicates (rule R4), unless the error
    /// has invalidated it or another instance may have taken over.
    async fn keep_or_close_producer(&mut self, error: &Failure) {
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
        if delivery.is_transactional() {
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
}

impl<'c> Relay<'c> for WalRelay<'c> {
    const RESUME_POINT: &'static str = "from the slot's confirmed position";

    fn context(&self) -> RunContext<'c> {
        RunContext {
            config: self.config,
            stop: self.stop,
            status: self.status,
        }
    }

    fn describe_pause(&self) -> &'static str {
        match self.gaps.retains_wal() {
            Some(false) if !self.has_other_slot() => {
                "There is no usable replication slot, so the server retains no WAL"
            }
            _ => "The server retains all WAL from the slot's position onwards",
        }
    }

    async fn attempt(&mut self, stop: &Stop) -> Result<(), Failure> {
        loop {
            let outcome = Box::pin(self.stream(stop)).await;
            self.gaps.on_disconnected(self.producer.confirmed().lsn());

            let is_after_round = self.catch_up.last_round.is_some() && !stop.is_requested();
            if outcome.is_err() || !is_after_round {
                self.catch_up.last_round = None;
                return outcome;
            }
            self.keep_or_close_producer(&Failure::StreamEnded).await;
        }
    }

    fn has_started(&self) -> bool {
        // A migration can pass through states that are errors, such as a table without its grant.
        self.has_streamed || self.has_stood_by || self.first_start.has_waited()
    }

    fn on_progress(&mut self) {
        self.consecutive_timeouts = 0;
    }

    fn is_done(&self) -> bool {
        self.skip_state.as_ref().is_some_and(SkipState::is_done)
    }

    async fn on_error(&mut self, error: &Failure) {
        if error.class() == ErrorClass::Poison {
            self.record_stop_cause(error);
        }
        if error.class() == ErrorClass::Rewind {
            self.producer.set_rewind_reason(error.to_problem());
        }
        if matches!(error, Failure::Silent { .. }) {
            self.consecutive_timeouts += 1;
        }

        self.keep_or_close_producer(error).await;

        // The slot now waits for a person, who may advance it. That must not look like a kill.
        let is_blocked = matches!(error.class(), ErrorClass::Poison | ErrorClass::Fatal);
        if is_blocked && !error.is_auth_failure() {
            self.gaps.save_final_position().await;
        }
    }

    async fn reset(&mut self) {
        if let Some(delivery) = self.producer.current() {
            self.gaps.on_abandoned(delivery.confirmed().lsn());
            let in_flight = delivery.in_flight();
            if in_flight > 0 {
                tracing::warn!(
                    "{} not acknowledged in time, and will be sent again.",
                    quantity(in_flight, "event was", "events were")
                );
            }
            self.producer.close().await;
        }

        // Another instance may be the next to read the slot.
        self.gaps.save_final_position().await;
        self.status.set_starting();
    }

    async fn shutdown(&mut self) {
        self.shut_down().await;
    }
}
