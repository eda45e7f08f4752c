//! The lifecycle of a connector's producer, which is kept across attempts and replaced on failure.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::connection::{SinkConnection, limit_batch_size};
use super::exactly_once::Guarantee;
use super::isolation::RowPosition;
use super::lifecycle::Inheritance;
use super::{Checkpoint, Delivery, HighWaterMark};
use crate::config::DeliveryOptions;
use crate::model::{Confirmed, ConfirmedLsn, Problem, quantity};
use crate::ops::ConnectorStatus;
use crate::relay::error::Failure;
use crate::sink::{RouteRefusal, SinkDriver, SinkError};

/// The owner of the current [`Delivery`] and of the state that its replacement inherits.
pub(crate) struct Producer {
    delivery: Option<Delivery>,
    /// The configured sink, with the batch size limits learned from rejections.
    driver: Arc<dyn SinkDriver>,
    /// The request for exactly-once delivery, if there is one.
    guarantee: Option<Guarantee>,
    /// What the next delivery takes over.
    inheritance: Inheritance,
}

/// Where a producer stands in the start of exactly-once delivery. To fence earlier producers is to
/// make the brokers refuse whatever they still send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fencing {
    /// Events are delivered at least once.
    Unneeded,
    /// Nothing may be sent before [`Producer::fence`].
    Pending,
    /// The current delivery writes in transactions.
    Done,
}

/// The final state of a delivery.
pub(crate) struct DeliveryOutcome {
    pub(crate) confirmed: Confirmed<Checkpoint>,
    /// The number of unacknowledged records.
    pub(crate) in_flight: usize,
    /// See [`Delivery::acknowledgements`].
    pub(crate) acknowledgements: Vec<bool>,
    /// The records that the broker may have rejected, as indexes among those in flight.
    pub(crate) suspect_indexes: Range<usize>,
    /// The records that the sink held back because their routes refuse records, likewise.
    pub(crate) held_indexes: Vec<(usize, RouteRefusal)>,
}

impl DeliveryOutcome {
    fn new(delivery: &Delivery) -> Self {
        Self {
            confirmed: delivery.checkpoint(),
            in_flight: delivery.in_flight(),
            acknowledgements: delivery.acknowledgements(),
            suspect_indexes: 0..0,
            held_indexes: delivery.held_indexes(),
        }
    }
}

impl Producer {
    /// The time to wait for in-flight records after a claim is lost. It is shorter than the
    /// interval at which other instances try to take over.
    const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

    pub(crate) fn new(driver: &Arc<dyn SinkDriver>) -> Self {
        Self {
            delivery: None,
            driver: driver.clone(),
            guarantee: None,
            inheritance: Inheritance::default(),
        }
    }

    pub(crate) fn with_guarantee(self, guarantee: Option<Guarantee>) -> Self {
        Self { guarantee, ..self }
    }

    /// Decides whether the window may grow beyond its configured size.
    pub(crate) fn with_window_growth(mut self, can_grow: bool) -> Self {
        self.inheritance.can_grow_window = can_grow;
        self
    }

    /// Returns whether events are to be delivered exactly once. Whenever the source's slot or lock
    /// is acquired, a new delivery is then needed, from [`Self::fence`].
    pub(crate) fn is_exactly_once(&self) -> bool {
        self.guarantee.is_some()
    }

    pub(crate) fn fencing(&self) -> Fencing {
        match (&self.guarantee, &self.delivery) {
            (None, _) => Fencing::Unneeded,
            (_, Some(delivery)) if delivery.is_transactional() => Fencing::Done,
            _ => Fencing::Pending,
        }
    }

    /// Returns whether a transactional producer has started in this process.
    pub(crate) fn has_fenced(&self) -> bool {
        self.guarantee.as_ref().is_some_and(Guarantee::has_started)
    }

    /// Replaces the delivery with a transactional one. The caller must hold the slot or lock of its
    /// source.
    ///
    /// # Errors
    /// See [`Guarantee::start`].
    pub(crate) async fn fence(
        &mut self,
        limits: &DeliveryOptions,
        status: &ConnectorStatus,
    ) -> Result<(), Failure> {
        if let Some(fenced) = self.start_guarantee(status).await? {
            self.delivery = Some(self.hand_over(fenced, limits, status));
        }
        Ok(())
    }

    /// Decides like [`Self::fence`] whether the guarantee is provided, but leaves no delivery open.
    ///
    /// # Errors
    /// See [`Guarantee::start`].
    pub(crate) async fn test_guarantee(&mut self, status: &ConnectorStatus) -> Result<(), Failure> {
        if let Some(fenced) = self.start_guarantee(status).await? {
            fenced.close_unused().await;
        }
        Ok(())
    }

    /// Closes the delivery and opens a transactional connection. Returns `None` if events are to be
    /// delivered at least once.
    async fn start_guarantee(
        &mut self,
        status: &ConnectorStatus,
    ) -> Result<Option<SinkConnection>, Failure> {
        self.close().await;
        let Some(guarantee) = &mut self.guarantee else {
            return Ok(None);
        };

        let fenced = guarantee.start(&self.driver).await?;
        guarantee.distrusts_topics = false;

        status.metrics().exactly_once.set(1);
        Ok(Some(fenced))
    }

    /// Creates a delivery from what the closed ones have left.
    fn hand_over(
        &mut self,
        connection: SinkConnection,
        limits: &DeliveryOptions,
        status: &ConnectorStatus,
    ) -> Delivery {
        let mut inheritance = std::mem::take(&mut self.inheritance);
        if let Some(reason) = &inheritance.reason {
            inheritance.isolation.block_on_suspects(reason);
        }
        Delivery::new(connection, limits, status.clone(), inheritance)
    }

    pub(crate) fn options(&self) -> &Arc<dyn SinkDriver> {
        &self.driver
    }

    /// Returns the current delivery, or opens a new one, for an attempt that is about to read events.
    ///
    /// # Errors
    /// Fails if the sink cannot be opened.
    pub(crate) async fn open(
        &mut self,
        limits: &DeliveryOptions,
        status: &ConnectorStatus,
    ) -> Result<&mut Delivery, SinkError> {
        status.progress().on_reading();

        let delivery = match self.delivery.take() {
            Some(delivery) => delivery,
            None => {
                let connection = status
                    .alive_during(SinkConnection::open(&self.driver))
                    .await?;
                self.hand_over(connection, limits, status)
            }
        };
        Ok(self.delivery.insert(delivery))
    }

    pub(crate) fn current(&mut self) -> Option<&mut Delivery> {
        self.delivery.as_mut()
    }

    pub(crate) fn confirmed(&self) -> ConfirmedLsn {
        let delivery = self.delivery.as_ref();
        delivery.map_or(ConfirmedLsn::NONE, Delivery::confirmed)
    }

    /// Sets the problem that the next delivery reports until it proves to be healthy.
    pub(crate) fn set_rewind_reason(&mut self, reason: Problem) {
        self.inheritance.reason = Some(reason);
    }

    /// Closes the delivery because `error` leaves the outcome of its records unknown (rule R3).
    pub(crate) async fn discard(&mut self, error: &Failure) -> Option<DeliveryOutcome> {
        let delivery = self.delivery.take()?;
        let mut outcome = DeliveryOutcome::new(&delivery);
        if outcome.in_flight > 0 {
            self.inheritance
                .reason
                .get_or_insert_with(|| error.to_problem());
        }

        // The failure need not say which record was rejected, so the next delivery searches for it.
        let mut suspects = None;
        if error.has_poison_record_in_flight() {
            suspects = delivery.suspects();
            outcome.suspect_indexes = delivery.suspect_indexes();
            if let Some(guarantee) = &mut self.guarantee
                && let Some(exactly_once) = &delivery.connection.exactly_once
            {
                guarantee.distrusts_topics = exactly_once.rejected().is_none();
            }

            let count = outcome.in_flight.min(outcome.suspect_indexes.len());
            tracing::warn!(
                "One of the in-flight records was rejected: {error}. Resending {} one at a time to \
                 identify it.",
                quantity(count, "record", "records"),
            );
        }

        self.retire(delivery, suspects).await;
        if let Failure::Sink(SinkError::Refused(failure)) = error {
            limit_batch_size(&mut self.driver, failure);
        }
        Some(outcome)
    }

    /// Handles the loss of the database session that held this instance's claim on the events: its
    /// lock or lease.
    ///
    /// Another instance may now deliver them, and records from this instance must not arrive after
    /// later ones, so the delivery is kept only if it has nothing in flight. The WAL relay's
    /// producer, in contrast, survives a lost connection (rule R4).
    pub(crate) async fn on_claim_lost(&mut self, error: &Failure) -> Option<DeliveryOutcome> {
        let delivery = self.delivery.as_mut()?;
        delivery.on_disconnected();

        let drained = timeout(Self::DRAIN_TIMEOUT, delivery.drain()).await;
        let collected = drained.unwrap_or_else(|_| delivery.collect());

        let failure = match &collected {
            Err(drain_error) => drain_error,
            Ok(()) if !error.preserves_producer() => error,
            Ok(()) if delivery.in_flight() == 0 && !delivery.is_transactional() => {
                return Some(DeliveryOutcome::new(delivery));
            }
            Ok(()) => return self.close().await,
        };
        self.set_rewind_reason(failure.to_problem());
        self.discard(failure).await
    }

    /// Closes the delivery once acknowledgements have stopped arriving, to withdraw the records for
    /// a topic or route that does not accept them.
    pub(crate) async fn withdraw(&mut self) -> Option<DeliveryOutcome> {
        const QUIET_PERIOD: Duration = Duration::from_millis(250);

        let delivery = self.delivery.as_mut()?;
        delivery.on_disconnected();
        delivery.connection.reports.start_withdrawal();

        // A failed record is read and sent again, and its error is reported then.
        let mut acknowledgements = Vec::new();
        while delivery.collect().is_ok() && acknowledgements != delivery.acknowledgements() {
            acknowledgements = delivery.acknowledgements();
            let _ = timeout(QUIET_PERIOD, delivery.drain()).await;
        }

        self.close().await
    }

    /// Closes the delivery. Records in flight are withdrawn.
    pub(crate) async fn close(&mut self) -> Option<DeliveryOutcome> {
        let delivery = self.delivery.take()?;
        let outcome = DeliveryOutcome::new(&delivery);
        self.retire(delivery, None).await;
        Some(outcome)
    }

    /// Closes the delivery and forgets what was sent, because the source's positions have changed.
    pub(crate) async fn reset(&mut self) {
        self.close().await;
        self.inheritance.history = None;
        self.inheritance.high_water = HighWaterMark::default();
        self.forget_suspects();
    }

    /// Keeps the next delivery from isolating records by their positions in the source.
    pub(crate) fn forget_suspects(&mut self) {
        self.inheritance.isolation.search(None);
    }

    /// Closes a delivery, and keeps what the next one takes over. That one sends the rows from the
    /// first to the last of `suspects` one at a time.
    async fn retire(
        &mut self,
        mut delivery: Delivery,
        suspects: Option<(RowPosition, RowPosition)>,
    ) {
        if let Some(guarantee) = &mut self.guarantee
            && let Some(exactly_once) = &delivery.connection.exactly_once
        {
            exactly_once.pass_on_limit(guarantee);
        }

        self.inheritance = delivery.rewind(self.inheritance.reason.take());
        if suspects.is_some() {
            self.inheritance.isolation.search(suspects);
        }

        delivery.close().await;
    }

    /// Closes the delivery at shutdown. The argument describes what happens to unacknowledged
    /// events.
    pub(crate) async fn shut_down(&mut self, consequence: &str) {
        match self.close().await.map(|outcome| outcome.in_flight) {
            None => {}
            Some(0) => tracing::info!("Stopped. All sent events were acknowledged."),
            Some(unacknowledged) => {
                tracing::warn!(
                    "Stopped before all events were acknowledged: {unacknowledged} {consequence}."
                );
            }
        }
    }
}
