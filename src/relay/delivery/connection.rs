//! The connection to the sink: one producer, and the reports that it sends back.

use std::mem::{replace, take};
use std::sync::Arc;

use tokio::task::JoinSet;

use super::broker_health::BrokerHealth;
use super::broker_watch::watch_brokers;
use super::exactly_once::ExactlyOnce;
use crate::model::{Record, Sequence};
use crate::ops::ConnectorStatus;
use crate::relay::error::Failure;
use crate::sink::{
    DeliveryFailure, DeliveryReport, ProbeSchedule, Reports, SinkDriver, SinkError, SinkProducer,
    SizeLimits,
};

/// An open producer and its reports. Sequence numbers can repeat, so each producer has its own
/// [`Reports`], and a late report cannot acknowledge a record of its successor.
pub(super) struct SinkConnection {
    /// The driver, which opens a replacement.
    driver: Arc<dyn SinkDriver>,
    pub(super) producer: Box<dyn SinkProducer>,
    pub(super) reports: Arc<Reports>,
    /// The reports that have been taken and not yet applied. It is reused to avoid allocation.
    pub(super) taken_reports: Vec<DeliveryReport>,
    /// Present if the producer writes in transactions, and has fenced its predecessors.
    pub(super) exactly_once: Option<Box<ExactlyOnce>>,
    pub(super) size_limits: SizeLimits,
    pub(super) probe_schedule: ProbeSchedule,
    /// The task that probes the brokers. It stops when the connection is dropped.
    broker_watch: JoinSet<()>,
}

impl SinkConnection {
    pub(super) fn new(
        driver: &Arc<dyn SinkDriver>,
        producer: Box<dyn SinkProducer>,
        reports: Arc<Reports>,
        exactly_once: Option<Box<ExactlyOnce>>,
    ) -> Self {
        Self {
            driver: driver.clone(),
            producer,
            reports,
            taken_reports: Vec::new(),
            exactly_once,
            size_limits: SizeLimits::default(),
            probe_schedule: ProbeSchedule::default(),
            broker_watch: JoinSet::new(),
        }
    }

    /// Opens a producer that uses no transactions.
    pub(super) async fn open(driver: &Arc<dyn SinkDriver>) -> Result<Self, SinkError> {
        driver.ready().await?;

        let reports = Arc::new(Reports::default());
        let producer = driver.open(reports.clone())?;
        Ok(Self::new(driver, producer, reports, None))
    }

    /// Continues the retries of earlier producers, and starts to probe the brokers. Must be called
    /// before the first record.
    pub(super) fn start(&mut self, probe_schedule: ProbeSchedule, health: &BrokerHealth) {
        self.producer.set_probe_schedule(probe_schedule.clone());
        self.probe_schedule = probe_schedule;

        if let Some(probe) = self.producer.probe() {
            self.broker_watch
                .spawn(watch_brokers(probe, health.clone()));
        }
    }

    /// Passes a record to the producer. An isolated record gets a Kafka transaction of its own.
    ///
    /// # Errors
    /// See [`SinkProducer::enqueue`].
    pub(super) fn enqueue(
        &mut self,
        sequence: Sequence,
        record: &Record<'_>,
        is_isolated: bool,
    ) -> Result<(), SinkError> {
        let producer = &mut *self.producer;
        match &mut self.exactly_once {
            None => producer.enqueue(sequence, record),
            Some(exactly_once) => {
                exactly_once.enqueue(producer, &self.reports, sequence, record, is_isolated)
            }
        }
    }

    /// Polls the producer and takes its reports. Returns whether there are any.
    pub(super) fn take_reports(&mut self) -> bool {
        self.producer.poll();
        self.reports.take(&mut self.taken_reports);
        !self.taken_reports.is_empty()
    }

    /// With exactly-once delivery, withholds the acknowledgements among the taken reports until
    /// their transaction is committed. Returns whether one has just been committed.
    pub(super) fn advance_transaction(&mut self) -> bool {
        self.exactly_once.as_mut().is_some_and(|exactly_once| {
            exactly_once.advance(&mut *self.producer, &self.reports, &mut self.taken_reports)
        })
    }

    /// Fails if a record has failed permanently, or the client has had a fatal error.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let Some(mut failure) = self.producer.terminal_failure() else {
            return Ok(());
        };

        if let Some(exactly_once) = &self.exactly_once {
            failure = exactly_once.attribute(failure);
        }
        Err(SinkError::Refused(failure).into())
    }

    /// Returns the error for a rejected record, with its destination and any advice about its size.
    #[cold]
    pub(super) fn unsendable(&self, record: &Record<'_>, failure: DeliveryFailure) -> Failure {
        let mut failure = self.size_limits.explain(&*self.driver, record, failure);
        failure.destination.get_or_insert(record.topic.to_owned());
        Failure::Unsendable(failure)
    }

    /// Learns the size limits that caused a failure, so that a replacement stays within them.
    pub(super) async fn learn_limits(&mut self, failure: &DeliveryFailure) {
        limit_batch_size(&mut self.driver, failure);
        self.size_limits.learn(&*self.producer, failure).await;
    }

    /// Opens the connection that takes over from this one, which the caller must then close.
    pub(super) async fn open_replacement(
        &mut self,
        status: &ConnectorStatus,
    ) -> Result<Self, Failure> {
        let mut replacement = match &mut self.exactly_once {
            None => Self::open(&self.driver).await?,
            Some(exactly_once) => {
                status
                    .alive_during(Box::pin(exactly_once.replace(&self.driver)))
                    .await?
            }
        };
        replacement.size_limits = take(&mut self.size_limits);
        Ok(replacement)
    }

    /// Replaces a producer that holds no record and uses no transactions. It has nothing to send, so
    /// its successor need not wait until it is closed.
    pub(super) fn swap_producer(&mut self, health: &BrokerHealth) -> Result<(), SinkError> {
        let reports = Arc::new(Reports::default());
        let previous = replace(&mut self.producer, self.driver.open(reports.clone())?);
        self.reports = reports;

        self.broker_watch = JoinSet::new();
        self.start(self.probe_schedule.clone(), health);
        tokio::spawn(previous.close());
        Ok(())
    }

    /// Aborts the open transaction, if any, and closes the producer.
    pub(super) async fn close(self) {
        // A probe would keep the client open.
        drop(self.broker_watch);

        if let Some(exactly_once) = self.exactly_once {
            exactly_once.abort().await;
        }
        self.producer.close().await;
    }

    /// Closes a producer that has sent nothing.
    pub(super) async fn close_unused(self) {
        // The producer must be the last owner of the client, whose threads it stops when it closes.
        drop(self.exactly_once);
        self.producer.close().await;
    }
}

/// Gives subsequent producers smaller batches, if the failure asks for them.
pub(super) fn limit_batch_size(driver: &mut Arc<dyn SinkDriver>, failure: &DeliveryFailure) {
    if let Some(bytes) = failure.next_batch_bytes
        && let Some(smaller) = driver.with_smaller_batches(bytes as usize)
    {
        *driver = smaller;
    }
}
