//! Opening, replacing and closing a delivery.

use std::mem::{replace, take};
use std::sync::Arc;
use std::time::Instant;

use super::ack::AckWindow;
use super::blockers::Blockers;
use super::broker_health::BrokerHealth;
use super::connection::SinkConnection;
use super::limits::window_limits;
use super::replacement::{Facts, Reason, ReplacementRule};
use super::resume::ResumeHistory;
use super::{Delivery, HighWaterMark, Isolation, Monitoring, ReportWait, RowPosition, Schemas};
use crate::config::DeliveryOptions;
use crate::model::{Blocker, Cause, ErrorClass, Problem};
use crate::ops::ConnectorStatus;
use crate::relay::error::Failure;
use crate::sink::{DeliveryFailure, ProbeSchedule, SinkDriver, SinkError};
use crate::translate::avro::SchemaCache;

/// What a delivery takes over from its predecessors.
#[derive(Default)]
pub(super) struct Inheritance {
    /// The reason the last one was discarded, which is reported until a record is acknowledged.
    pub(super) reason: Option<Problem>,
    /// The rows that are not sent again.
    pub(super) history: Option<ResumeHistory>,
    pub(super) high_water: HighWaterMark,
    pub(super) isolation: Isolation,
    /// The known schema IDs, which let delivery resume while the registry is unavailable.
    schemas: SchemaCache,
    /// The events that an operator has skipped, and that the source can send again.
    skipped: Vec<(RowPosition, Blocker)>,
    probe_schedule: ProbeSchedule,
    /// See [`ReplacementRule::stalls`].
    stalls: u32,
    /// See [`Settings::can_grow_window`](crate::config::Settings::can_grow_window).
    pub(super) can_grow_window: bool,
}

impl Delivery {
    /// Opens a delivery that has no predecessor.
    pub(crate) async fn open(
        driver: &Arc<dyn SinkDriver>,
        limits: &DeliveryOptions,
        status: ConnectorStatus,
    ) -> Result<Self, SinkError> {
        let connection = SinkConnection::open(driver).await?;
        Ok(Self::new(
            connection,
            limits,
            status,
            Inheritance::default(),
        ))
    }

    /// Creates a delivery on a connection that has not sent anything yet.
    pub(super) fn new(
        mut connection: SinkConnection,
        limits: &DeliveryOptions,
        status: ConnectorStatus,
        inherited: Inheritance,
    ) -> Self {
        let broker_health = BrokerHealth::new(limits.ready_max_unacknowledged, inherited.reason);
        connection.start(inherited.probe_schedule, &broker_health);

        let mut delivery = Self {
            window: AckWindow::new(window_limits(limits, connection.exactly_once.is_some())),
            limits: *limits,
            growth: None,
            producer_bytes: 0,
            deferred: None,
            gathering: None,
            report_wait: ReportWait::new(connection.reports.clone(), broker_health.clone()),
            replacement: ReplacementRule::new(connection.producer.probe(), inherited.stalls),
            connection,
            resume: inherited
                .history
                .unwrap_or_else(|| ResumeHistory::new(limits.resume_transactions)),
            high_water: inherited.high_water,
            disconnected_at: None,
            isolation: inherited.isolation,
            blockers: Blockers::new(inherited.skipped),
            schemas: Schemas {
                cache: inherited.schemas,
                ..Schemas::default()
            },
            broker_health,
            monitoring: Monitoring::new(&status),
            status,
        };
        delivery.update_limits();
        delivery.reset_window(inherited.can_grow_window);
        delivery
    }

    /// Replaces the producer if [the rule](super::replacement) demands that. Never blocks.
    pub(super) fn apply_replacement_rule(&mut self, now: Instant) {
        let Some(reason) = self.find_reason_to_replace(now) else {
            return;
        };

        // Records must be read again, and a transactional successor must first read the position.
        // The loops do both after any failure.
        if self.in_sink() > 0 || self.is_transactional() {
            let cause = match reason {
                Reason::NewCredentials => Cause::Starting,
                Reason::Stalled(_) => Cause::ProducerFailed,
            };
            let failure = DeliveryFailure::unrelated_to_events(
                "the producer is being replaced",
                reason.to_string(),
                ErrorClass::Rewind,
                cause,
            );
            return self.connection.reports.fail_producer(failure);
        }

        self.send_gathered();
        match self.connection.swap_producer(&self.broker_health) {
            Ok(()) => tracing::info!("Replaced the producer, because {reason}."),
            Err(error) => tracing::warn!("Cannot replace the producer: {error}. Retrying later."),
        }
        self.replacement.restart(self.connection.producer.probe());
        self.report_wait =
            ReportWait::new(self.connection.reports.clone(), self.broker_health.clone());
    }

    fn find_reason_to_replace(&mut self, now: Instant) -> Option<Reason> {
        if self.is_finished() {
            return None;
        }
        if self.replacement.has_new_credentials() && self.in_sink() == 0 {
            return Some(Reason::NewCredentials);
        }
        if !self.replacement.is_due(now) {
            return None;
        }

        let oldest = self.monitoring.batches.oldest().map(|(topic, _)| &**topic);
        let facts = Facts {
            acknowledged: self.window.acknowledged(),
            in_flight: self.window.in_flight(),
            topic: oldest.or(self.deferred.as_ref().map(|record| &*record.topic)),
            is_unhealthy: self.broker_health.reason().is_some(),
        };
        self.replacement.evaluate(&facts, now)
    }

    /// Replaces a failed producer. The history of sent records is kept, including those of the open
    /// transaction, so the caller must resend or replace the records that were in flight.
    pub(crate) async fn replace_producer(
        &mut self,
        failure: &DeliveryFailure,
    ) -> Result<(), Failure> {
        self.connection.learn_limits(failure).await;
        self.reopen(failure.to_problem()).await
    }

    pub(super) async fn reopen(&mut self, reason: Problem) -> Result<(), Failure> {
        let connection = self.connection.open_replacement(&self.status).await?;

        self.resume.set_oldest_in_flight(None);
        let inheritance = self.take_inheritance(Some(reason));
        let replacement = Self::new(connection, &self.limits, self.status.clone(), inheritance);
        let previous = replace(self, replacement);

        // The source is not read again, so the new window continues at the same point.
        self.monitoring.continue_from(&previous.monitoring);
        self.window.idle_position(previous.checkpoint().position());
        if previous.window.in_transaction() {
            self.window.begin()?;
        }

        previous.close().await;
        Ok(())
    }

    fn take_inheritance(&mut self, reason: Option<Problem>) -> Inheritance {
        Inheritance {
            reason,
            history: Some(replace(&mut self.resume, ResumeHistory::new(0))),
            high_water: take(&mut self.high_water),
            isolation: take(&mut self.isolation),
            schemas: take(&mut self.schemas.cache),
            skipped: take(&mut self.blockers.skipped),
            probe_schedule: self.connection.probe_schedule.clone(),
            stalls: self.replacement.stalls,
            can_grow_window: self.growth.is_some(),
        }
    }

    /// Returns what remains valid once the source starts again from the confirmed position: the
    /// history only as far as the broker has acknowledged it (rule R3).
    pub(super) fn rewind(&mut self, reason: Option<Problem>) -> Inheritance {
        self.resume.rewind();
        if !self.passes_on_isolation() {
            self.isolation = Isolation::default();
        }

        // A history that may list an undelivered row is dropped, which at worst causes duplicates.
        let is_unreliable = self.window.has_unreliable_acknowledgements() || self.is_tentative();
        let mut inheritance = self.take_inheritance(reason);
        if is_unreliable {
            inheritance.history = None;
        }
        inheritance
    }

    /// Closes the producer. Undelivered records are discarded and will be read again.
    pub(crate) async fn close(mut self) {
        self.update_limits();
        self.producer_bytes = 0;
        self.reset_window(false);
        self.status.set_in_flight(0, 0, None);
        self.connection.close().await;
    }
}
