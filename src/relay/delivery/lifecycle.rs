//! Opening, replacing and closing a delivery.

use std::sync::Arc;

use tokio::task::JoinSet;

use super::Delivery;
use super::ack::{AckWindow, Limits};
use super::batches::Batches;
use super::broker_health::BrokerHealth;
use super::broker_watch::watch_brokers;
use super::exactly_once::FencedSink;
use super::resume::ResumeHistory;
use super::spans::Spans;
use crate::clock;
use crate::config::DeliveryOptions;
use crate::model::{Confirmed, Problem};
use crate::ops::ConnectorStatus;
use crate::relay::error::Failure;
use crate::sink::{DeliveryFailure, Reports, SinkDriver, SinkError, SinkProducer, SizeLimits};
use crate::translate::avro::SchemaCache;

impl Delivery {
    pub(crate) async fn open(
        options: &Arc<dyn SinkDriver>,
        limits: &DeliveryOptions,
        status: ConnectorStatus,
        previous_error: Option<Problem>,
    ) -> Result<Self, SinkError> {
        options.ready().await?;
        let reports = Arc::new(Reports::default());
        let sink = options.open(Arc::clone(&reports))?;
        Ok(Self::new(
            (sink, reports),
            options,
            limits,
            status,
            previous_error,
        ))
    }

    /// Creates a delivery whose records are acknowledged when their transaction is committed.
    pub(super) fn transactional(
        fenced: FencedSink,
        options: &Arc<dyn SinkDriver>,
        limits: &DeliveryOptions,
        status: ConnectorStatus,
        previous_error: Option<Problem>,
    ) -> Self {
        let sink = (fenced.sink, fenced.reports);
        Self {
            exactly_once: Some(fenced.exactly_once),
            // One transaction is read while another is committed, whose records need no memory.
            window: AckWindow::new(Limits {
                events: limits.max_queue_size.saturating_mul(2),
                bytes: limits.max_queue_bytes,
            }),
            ..Self::new(sink, options, limits, status, previous_error)
        }
    }

    fn new(
        (sink, reports): (Box<dyn SinkProducer>, Arc<Reports>),
        options: &Arc<dyn SinkDriver>,
        limits: &DeliveryOptions,
        status: ConnectorStatus,
        previous_error: Option<Problem>,
    ) -> Self {
        let broker_health = BrokerHealth::new(limits.ready_max_unacknowledged, previous_error);
        let mut broker_watch = JoinSet::new();
        if let Some(probe) = sink.probe() {
            broker_watch.spawn(watch_brokers(probe, broker_health.clone()));
        }
        Self {
            options: options.clone(),
            limits: *limits,
            sink,
            exactly_once: None,
            size_limits: SizeLimits::default(),
            reports,
            window: AckWindow::new(Limits {
                events: limits.max_queue_size,
                bytes: limits.max_queue_bytes,
            }),
            resume: ResumeHistory::new(limits.resume_transactions),
            pending: None,
            schema_wait: None,
            schemas: SchemaCache::default(),
            last_polled: clock::now(),
            empty_waits: 0,
            report_buffer: Vec::new(),
            batches: Batches::new(clock::now()),
            spans: Spans::new(status.tracer()),
            status,
            stall_reason: broker_health,
            rejected: None,
            stuck: None,
            suspects: None,
            is_sent: false,
            _broker_watch: broker_watch,
            last_reported: Confirmed::default(),
            disconnected_at: None,
        }
    }

    /// Replaces a failed producer. The history of sent records is kept, including those of the open
    /// transaction, so the caller must resend or replace the records that were in flight.
    pub(crate) async fn replace_producer(
        &mut self,
        failure: &DeliveryFailure,
    ) -> Result<(), Failure> {
        limit_batch_size(&mut self.options, failure).await;
        self.size_limits.learn(&*self.sink, failure).await;
        self.reopen(failure.to_problem()).await
    }

    pub(super) async fn reopen(&mut self, reason: Problem) -> Result<(), Failure> {
        let (status, reason) = (self.status.clone(), Some(reason));
        let (options, limits) = (&self.options, &self.limits);
        let replacement = match &mut self.exactly_once {
            None => Self::open(options, limits, status, reason).await?,
            Some(exactly_once) => {
                let fenced = status.alive_during(Box::pin(exactly_once.replace(options)));
                Self::transactional(fenced.await?, options, limits, status.clone(), reason)
            }
        };
        let mut previous = std::mem::replace(self, replacement);
        self.suspects = previous.suspects;
        self.resume = std::mem::replace(&mut previous.resume, ResumeHistory::new(0));
        self.resume.set_oldest_in_flight(None);
        self.batches = previous.batches.successor(clock::now());
        self.size_limits = std::mem::take(&mut previous.size_limits);
        self.stuck = previous.stuck.take();
        self.window.idle_position(previous.checkpoint().position());
        if previous.window.in_transaction() {
            self.window.begin()?;
        }
        previous.close().await;
        Ok(())
    }

    /// Removes the history of what the broker has acknowledged, for the next producer.
    pub(super) fn take_acknowledged_history(&mut self) -> Option<ResumeHistory> {
        let mut history = std::mem::replace(&mut self.resume, ResumeHistory::new(0));
        history.rewind();
        (!self.window.has_doubtful_acknowledgements() && !self.is_tentative()).then_some(history)
    }

    /// Closes the producer. Undelivered records are discarded and will be read again.
    pub(crate) async fn close(self) {
        self.status.set_in_flight(0, 0, None);
        if let Some(exactly_once) = self.exactly_once {
            exactly_once.abort().await;
        }
        self.sink.close().await;
    }
}

/// Limits the batch size of subsequent producers to the topic's maximum if a batch was rejected as
/// too large.
pub(super) async fn limit_batch_size(options: &mut Arc<dyn SinkDriver>, failure: &DeliveryFailure) {
    if let Some(smaller) = options.with_smaller_batches(failure).await {
        let (topic, bytes) = (smaller.topic, smaller.max_bytes);
        *options = smaller.driver;
        tracing::warn!(
            "Topic {topic} accepts batches of at most {bytes} bytes (max.message.bytes); subsequent batches \
             will be kept below this limit."
        );
    }
}
