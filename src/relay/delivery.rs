//! A producer and the state of its records.
//!
//! - `lifecycle` opens, replaces and closes a delivery, and `stream` follows the source.
//! - `send` assigns sequence numbers to records and enqueues them.
//! - `limits` follows the connector's share of the memory budget.
//! - `gather` lets batches grow during a backlog.
//! - `collect` processes delivery reports.
//! - `ack` determines which `checkpoint` may be confirmed.
//! - `resume` tracks the transactions sent on earlier connections.
//! - `exactly_once` writes records and their position in Kafka transactions.
//! - `isolation` finds and remembers a rejected event, and `dead_letter` builds its replacement.
//! - `blockers` names the event that others wait for, and skips it on request.
//! - `broker_watch` and `broker_health` monitor the brokers.
//! - `standby_check` probes them for an instance that has no producer yet.
//! - `producer` keeps what one delivery passes on to the next.
//! - `health` reports whether events can be delivered.
//! - `spans` ends the spans of acknowledged records.
//! - `unroutable` accounts for records that no queue receives.
//! - `wait` waits for the broker, and `schemas` requests schema IDs.

pub mod ack;
pub(super) mod batches;
mod blockers;
pub(super) mod broker_health;
pub(super) mod broker_watch;
mod checkpoint;
mod collect;
pub(super) mod dead_letter;
pub(super) mod exactly_once;
mod gather;
mod health;
pub(super) mod heartbeat;
mod isolation;
mod lifecycle;
mod limits;
mod producer;
pub(super) mod resume;
pub(super) mod schemas;
pub(super) mod send;
mod spans;
pub(super) mod standby_check;
mod stream;
#[cfg(test)]
pub(super) mod testing;
#[cfg(test)]
mod tests;
mod unroutable;
mod wait;

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use tokio::task::JoinSet;

use super::error::Failure;
use crate::clock;
use crate::config::DeliveryOptions;
use crate::model::{Cause, Confirmed, ConfirmedLsn, Problem, RateLimit, Sequence};
use crate::ops::ConnectorStatus;
use crate::sink::{DeliveryReport, ProbeSchedule, Reports, SinkDriver, SinkProducer, SizeLimits};
use crate::translate::avro::SchemaCache;
use ack::AckWindow;
use batches::Batches;
use blockers::Blockers;
use broker_health::BrokerHealth;
use exactly_once::ExactlyOnce;
use gather::Gathering;
use isolation::{Isolation, RowPosition};
use resume::ResumeHistory;
use schemas::SchemaWait;

pub(super) use checkpoint::{Checkpoint, Transaction};
pub(super) use dead_letter::DEAD_LETTER_ID;
pub(super) use health::{DeliveryHealth, SchemaWatch};
pub(super) use producer::{DeliveryOutcome, Fencing, Producer};
pub(super) use send::{Sent, WaitStrategy};
pub(super) use spans::Spans;
pub(super) use wait::{BrokerWait, CheckedWait};

/// A record that has a sequence number but has not been passed to the sink yet.
struct DeferredRecord {
    sequence: Sequence,
    topic: Arc<str>,
    since: Instant,
}

/// A producer and the state of its records: the sink, its delivery reports, the ack window, and the
/// history of sent transactions. They survive the loss of a database connection (rule R4). Only the
/// acknowledged part of the history survives the producer (rule R3).
pub(super) struct Delivery {
    /// The options for opening a replacement producer.
    options: Arc<dyn SinkDriver>,
    limits: DeliveryOptions,
    sink: Box<dyn SinkProducer>,
    /// Present if the sink writes in transactions.
    exactly_once: Option<Box<ExactlyOnce>>,
    size_limits: SizeLimits,
    reports: Arc<Reports>,
    probe_schedule: ProbeSchedule,
    window: AckWindow<Checkpoint>,
    resume: ResumeHistory,
    /// A record waiting to be retried because the sink's queue was full.
    pending: Option<DeferredRecord>,
    gathering: Option<Gathering>,
    /// The wait of the current event for the schema registry.
    schema_wait: Option<SchemaWait>,
    pub(super) schemas: SchemaCache,
    /// The time at which the sink's client was last polled.
    last_polled: Instant,
    /// The number of consecutive waits that produced no report.
    empty_waits: u32,
    /// A buffer for the reports being processed. Empty between calls; reused to avoid allocation.
    report_buffer: Vec<DeliveryReport>,
    /// The topics and timestamps of in-flight records, for monitoring.
    batches: Batches,
    pub(super) spans: Spans,
    status: ConnectorStatus,
    stall_reason: BrokerHealth,
    isolation: Isolation,
    blockers: Blockers,
    /// The number of records that the sink has dropped or dead-lettered, and the limit on logging them.
    unsent_count: u64,
    unsent_log: RateLimit,
    /// The task that monitors the brokers. It stops when the producer is dropped.
    _broker_watch: JoinSet<()>,
    /// The checkpoint at the last update of the metrics.
    last_reported: Confirmed<Checkpoint>,
    /// The time at which the database connection was lost.
    disconnected_at: Option<Instant>,
}

impl Delivery {
    /// Updates the timestamp applied to newly enqueued records, and the limits. Called once per
    /// loop iteration, to avoid reading the clock for every event.
    pub(super) fn tick(&mut self) {
        self.batches.tick(clock::now());
        self.update_limits();
    }

    /// Returns the first and the last of the rows that may have been rejected.
    fn suspects(&self) -> Option<(RowPosition, RowPosition)> {
        self.resume.in_flight_range(self.suspect_indexes())
    }

    /// Returns the records that may have been rejected, as indexes among those in flight.
    fn suspect_indexes(&self) -> Range<usize> {
        let Some(exactly_once) = &self.exactly_once else {
            return 0..usize::MAX;
        };
        // Each suspect needs a transaction of its own, so there must be few.
        let oldest = self.window.oldest_unacknowledged().map_or(0, |it| it.0);
        let index = |number: &u64| usize::try_from(number.saturating_sub(oldest)).unwrap_or(0);
        let rejected = exactly_once.rejected();
        rejected.map_or(0..1, |it| index(it.start())..index(it.end()) + 1)
    }

    /// Returns the number of row messages handled in the open transaction.
    pub(super) fn rows_handled(&self) -> u64 {
        self.row_position().map_or(0, |position| position.row)
    }

    /// Returns the position of the current row message.
    fn row_position(&self) -> Option<RowPosition> {
        self.resume.row_position()
    }

    /// Returns whether the producer has stopped accepting records.
    pub(super) fn is_finished(&self) -> bool {
        self.reports.is_finished()
    }

    /// Returns the reason delivery is stalled, if known.
    pub(super) fn stall_reason(&self) -> Option<Problem> {
        Problem::most_urgent([
            self.stall_reason
                .reason()
                .map(|problem| self.name_blocker(problem)),
            self.schema_wait.as_ref().and_then(|it| it.reason.clone()),
            self.isolation.reason(),
        ])
    }

    /// Records that the current row's event ends this attempt. Later attempts report the reason
    /// until its transaction is confirmed.
    pub(super) fn on_rejected(&mut self, reason: Problem) {
        if let Some(row) = self.row_position() {
            self.isolation.block(row, reason);
        }
    }

    /// Sets the stall reason. It applies until a record is acknowledged or a probe replaces it.
    pub(super) fn set_stall_reason(&self, reason: Problem) {
        self.stall_reason.set_reason(reason);
    }

    /// Returns the checkpoint before which everything is acknowledged.
    pub(super) fn checkpoint(&self) -> Confirmed<Checkpoint> {
        self.window.confirmed()
    }

    /// Returns that checkpoint as a position in the WAL.
    pub(super) fn confirmed(&self) -> ConfirmedLsn {
        self.checkpoint().in_wal()
    }

    /// Returns the time at which the oldest unacknowledged record was enqueued, or else the time
    /// since which an event has been waiting for its schema ID.
    pub(super) fn oldest(&self) -> Option<Instant> {
        let enqueued_at = self.batches.oldest().map(|(_, since)| since);
        enqueued_at.or(self.schema_wait.as_ref().map(|wait| wait.since))
    }

    /// Returns the topic of the oldest unacknowledged record, and the time at which it was enqueued.
    pub(super) fn oldest_record(&self) -> Option<(&str, Instant)> {
        self.batches
            .oldest()
            .map(|(topic, since)| (&**topic, since))
    }

    /// See [`SinkProducer::is_topic_unavailable`]. A client cannot find any topic while the brokers
    /// are silent, and the records for other topics may then be stored without an acknowledgement.
    pub(super) fn is_topic_unavailable(&self, topic: &str) -> bool {
        let cause = self.stall_reason.reason().map(|reason| reason.cause);
        let are_brokers_silent = matches!(
            cause,
            Some(Cause::BrokerUnavailable | Cause::BrokerThrottling)
        );
        !are_brokers_silent && self.sink.is_topic_unavailable(topic)
    }

    /// Returns the producer, for questions about its behaviour.
    pub(super) fn sink(&self) -> &dyn SinkProducer {
        &*self.sink
    }

    /// Returns for each record in flight, oldest first, whether the broker has acknowledged it.
    pub(super) fn acknowledgements(&self) -> Vec<bool> {
        let enqueued = self.in_flight() - usize::from(self.pending.is_some());
        self.window.acknowledgements().take(enqueued).collect()
    }

    /// Returns how many of `records` can be sent without waiting: all of them or none. If they
    /// would not fit even into an empty queue, returns the queue's capacity once it is empty.
    pub(in crate::relay) fn capacity_for(&self, records: usize) -> usize {
        let (in_flight, max) = (self.in_flight(), self.limits.max_queue_size);
        match in_flight + records <= max {
            true => records,
            false if in_flight == 0 => max,
            false => 0,
        }
    }

    /// Returns the number of unacknowledged records.
    pub(super) fn in_flight(&self) -> usize {
        self.window.in_flight()
    }

    /// Returns whether stopping now would interrupt a partly sent transaction and cause duplicates.
    pub(super) fn is_inside_sent_transaction(&self) -> bool {
        self.window.open_events() > 0 || self.resume.has_interrupted()
    }

    /// Waits until nothing is in flight.
    ///
    /// # Errors
    /// See [`Self::collect`].
    pub(super) async fn drain(&mut self) -> Result<(), Failure> {
        self.collect()?;
        while self.in_flight() > 0 {
            self.wait_for_report_eagerly().await;
            self.collect()?;
        }
        Ok(())
    }
}
