//! Opening, replacing and closing a delivery.

use std::mem::{replace, take};
use std::sync::Arc;

use tokio::task::JoinSet;

use super::ack::AckWindow;
use super::batches::Batches;
use super::blockers::Blockers;
use super::broker_health::BrokerHealth;
use super::broker_watch::watch_brokers;
use super::exactly_once::ExactlyOnce;
use super::limits::window_limits;
use super::resume::ResumeHistory;
use super::spans::Spans;
use super::{Delivery, Isolation, RowPosition};
use crate::clock;
use crate::config::DeliveryOptions;
use crate::model::{Blocker, Confirmed, Problem, RateLimit};
use crate::ops::ConnectorStatus;
use crate::relay::error::Failure;
use crate::sink::{
    DeliveryFailure, ProbeSchedule, Reports, SinkDriver, SinkError, SinkProducer, SizeLimits,
};
use crate::translate::avro::SchemaCache;

/// A producer that has not sent anything yet.
pub(super) struct OpenSink {
    pub(super) sink: Box<dyn SinkProducer>,
    pub(super) reports: Arc<Reports>,
    /// Present if the producer writes in transactions, and has fenced its predecessors.
    pub(super) exactly_once: Option<Box<ExactlyOnce>>,
}

impl OpenSink {
    /// Opens a producer that uses no transactions.
    pub(super) async fn open(options: &Arc<dyn SinkDriver>) -> Result<Self, SinkError> {
        options.ready().await?;
        let reports = Arc::new(Reports::default());
        Ok(Self {
            sink: options.open(Arc::clone(&reports))?,
            reports,
            exactly_once: None,
        })
    }

    /// Closes the sink unused.
    pub(super) async fn close(self) {
        // The sink is the last owner of the client, whose threads are stopped when it is closed.
        drop(self.exactly_once);
        self.sink.close().await;
    }
}

/// What a delivery takes over from its predecessors.
#[derive(Default)]
pub(super) struct Inheritance {
    /// The reason the last one was discarded, which is reported until a record is acknowledged.
    pub(super) reason: Option<Problem>,
    /// The rows that are not sent again.
    pub(super) history: Option<ResumeHistory>,
    /// The known schema IDs, which let delivery resume while the registry is unavailable.
    pub(super) schemas: SchemaCache,
    pub(super) isolation: Isolation,
    skipped: Vec<(RowPosition, Blocker)>,
    probe_schedule: ProbeSchedule,
}

impl Delivery {
    /// Opens a delivery that has no predecessor.
    pub(crate) async fn open(
        options: &Arc<dyn SinkDriver>,
        limits: &DeliveryOptions,
        status: ConnectorStatus,
    ) -> Result<Self, SinkError> {
        let sink = OpenSink::open(options).await?;
        Ok(Self::new(
            sink,
            options,
            limits,
            status,
            Inheritance::default(),
        ))
    }

    pub(super) fn new(
        OpenSink {
            mut sink,
            reports,
            exactly_once,
        }: OpenSink,
        options: &Arc<dyn SinkDriver>,
        limits: &DeliveryOptions,
        status: ConnectorStatus,
        Inheritance {
            reason,
            history,
            schemas,
            isolation,
            skipped,
            probe_schedule,
        }: Inheritance,
    ) -> Self {
        sink.set_probe_schedule(probe_schedule.clone());
        let broker_health = BrokerHealth::new(limits.ready_max_unacknowledged, reason);
        let window = AckWindow::new(window_limits(limits, exactly_once.is_some()));
        let mut broker_watch = JoinSet::new();
        if let Some(probe) = sink.probe() {
            broker_watch.spawn(watch_brokers(probe, broker_health.clone()));
        }
        let mut delivery = Self {
            options: options.clone(),
            limits: *limits,
            sink,
            exactly_once,
            size_limits: SizeLimits::default(),
            reports,
            probe_schedule,
            window,
            resume: history.unwrap_or_else(|| ResumeHistory::new(limits.resume_transactions)),
            pending: None,
            gathering: None,
            schema_wait: None,
            schemas,
            last_polled: clock::now(),
            empty_waits: 0,
            report_buffer: Vec::new(),
            batches: Batches::new(clock::now()),
            spans: Spans::new(status.tracer()),
            status,
            stall_reason: broker_health,
            isolation,
            blockers: Blockers::new(skipped),
            unsent_count: 0,
            unsent_log: RateLimit::default(),
            _broker_watch: broker_watch,
            last_reported: Confirmed::default(),
            disconnected_at: None,
        };
        delivery.update_limits();
        delivery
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
        let status = self.status.clone();
        let sink = match &mut self.exactly_once {
            None => OpenSink::open(&self.options).await?,
            Some(it) => {
                status
                    .alive_during(Box::pin(it.replace(&self.options)))
                    .await?
            }
        };
        self.resume.set_oldest_in_flight(None);
        let inheritance = self.take_inheritance(Some(reason));
        let replacement = Self::new(sink, &self.options, &self.limits, status, inheritance);
        let mut previous = replace(self, replacement);
        self.batches = previous.batches.successor(clock::now());
        self.size_limits = take(&mut previous.size_limits);
        self.unsent_count = previous.unsent_count;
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
            schemas: take(&mut self.schemas),
            isolation: take(&mut self.isolation),
            skipped: take(&mut self.blockers.passed),
            probe_schedule: self.probe_schedule.clone(),
        }
    }

    /// Returns what remains valid once the source starts again from the confirmed position: the
    /// history only as far as the broker has acknowledged it (rule R3).
    pub(super) fn rewind(&mut self, reason: Option<Problem>) -> Inheritance {
        self.resume.rewind();
        if !self.passes_on_isolation() {
            self.isolation = Isolation::default();
        }
        let is_doubtful = self.window.has_doubtful_acknowledgements() || self.is_tentative();
        let mut inheritance = self.take_inheritance(reason);
        inheritance.history.take_if(|_| is_doubtful);
        inheritance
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
