//! The delivery of records to a sink, and the position that may then be confirmed to the source.
//!
//! A loop uses a [`Delivery`] in three steps:
//!
//! 1. It enqueues records (`send`), within the source's transactions (`stream`).
//! 2. It collects the sink's reports (`collect`), which acknowledge records in the window (`ack`).
//! 3. It confirms [`Delivery::checkpoint`] to the source.
//!
//! The other parts of a delivery:
//!
//! - `connection` holds the open sink, and `report_wait` decides when to poll it for reports.
//! - `checkpoint` defines the positions and transactions of any source.
//! - `limits` follows the connector's share of the memory budget, within which `growth` enlarges
//!   the window for a distant broker.
//! - `gather` lets the sink's batches grow during a backlog.
//! - `resume` remembers what was sent on earlier connections to the source.
//! - `high_water` tells progress from repetition.
//! - `exactly_once` writes records and their position in Kafka transactions.
//! - `isolation` finds and remembers a rejected event, and `dead_letter` builds its replacement.
//! - `blockers` names the event that others wait for, and skips it on request.
//! - `schemas` requests and remembers schema IDs.
//! - `broker_watch` probes the brokers, and `broker_health` holds the result.
//! - `replacement` decides when a producer that has not failed is replaced.
//! - `monitoring` publishes the progress, with `batches`, `spans` and `unroutable`.
//!
//! Around a delivery:
//!
//! - `lifecycle` opens, replaces and closes one, and `producer` owns it between attempts.
//! - `wait` defines what a loop does while it waits for the broker.
//! - `health` reports whether events can be delivered.
//! - `standby_check` probes the brokers for an instance that has no producer yet.
//! - `heartbeat` sends heartbeats, with a producer of its own.

pub mod ack;
mod batches;
mod blockers;
mod broker_health;
mod broker_watch;
mod checkpoint;
mod collect;
mod connection;
pub(super) mod dead_letter;
pub(super) mod exactly_once;
mod gather;
mod growth;
mod health;
pub(super) mod heartbeat;
mod high_water;
mod isolation;
mod lifecycle;
mod limits;
mod monitoring;
mod producer;
mod replacement;
mod report_wait;
pub(super) mod resume;
pub(super) mod schemas;
mod send;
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
use std::time::Instant;

use crate::clock;
use crate::config::DeliveryOptions;
use crate::model::{Cause, Confirmed, ConfirmedLsn, Problem, Sequence};
use crate::ops::ConnectorStatus;
use crate::sink::{RouteRefusal, SinkProducer};
use ack::AckWindow;
use blockers::Blockers;
use broker_health::BrokerHealth;
use connection::SinkConnection;
use gather::Gathering;
use growth::WindowGrowth;
use high_water::HighWaterMark;
use isolation::{Isolation, RowPosition};
use monitoring::Monitoring;
use replacement::ReplacementRule;
use report_wait::ReportWait;
use resume::ResumeHistory;
use schemas::Schemas;
use send::DeferredRecord;

pub(super) use checkpoint::{Checkpoint, Transaction};
pub(super) use dead_letter::{DEAD_LETTER_CHECKSUM, DEAD_LETTER_ID, DEAD_LETTER_OPERATION};
pub(super) use health::{DeliveryHealth, SchemaWatch};
pub(super) use producer::{DeliveryOutcome, Fencing, Producer};
pub(super) use send::Sent;
pub(super) use spans::Spans;
pub(super) use wait::{BrokerWait, CheckedWait, WaitStrategy};

/// An open sink and the state of the records that were sent to it.
///
/// All of it survives the loss of a database connection (rule R4). If the sink's producer fails,
/// only the acknowledged part of the history survives (rule R3).
pub(super) struct Delivery {
    // The way of a record to the broker, and of its acknowledgement back.
    connection: SinkConnection,
    window: AckWindow<Checkpoint>,
    limits: DeliveryOptions,
    /// `None` if the window keeps its configured size.
    growth: Option<WindowGrowth>,
    /// The part of the limit on bytes that the producer takes for itself.
    producer_bytes: usize,
    deferred: Option<DeferredRecord>,
    gathering: Option<Gathering>,
    report_wait: ReportWait,

    // What the source has sent, and may send again.
    resume: ResumeHistory,
    high_water: HighWaterMark,
    /// The time at which the database connection was lost.
    disconnected_at: Option<Instant>,

    // What can hold up an event.
    isolation: Isolation,
    blockers: Blockers,
    pub(super) schemas: Schemas,
    broker_health: BrokerHealth,
    replacement: ReplacementRule,

    pub(super) monitoring: Monitoring,
    /// The connector's shared state, through which new limits and orders to skip arrive.
    status: ConnectorStatus,
}

impl Delivery {
    /// Updates the timestamp applied to newly enqueued records, and the limits. Called once per
    /// loop iteration, to avoid reading the clock for every event.
    pub(super) fn tick(&mut self) {
        self.monitoring.batches.tick(clock::now());
        self.update_limits();
    }

    // === What may be confirmed ===

    /// Returns the checkpoint before which everything is acknowledged.
    pub(super) fn checkpoint(&self) -> Confirmed<Checkpoint> {
        self.window.confirmed()
    }

    /// Returns that checkpoint as a position in the WAL.
    pub(super) fn confirmed(&self) -> ConfirmedLsn {
        self.checkpoint().in_wal()
    }

    // === The records in flight ===

    /// Returns the number of unacknowledged records.
    pub(super) fn in_flight(&self) -> usize {
        self.window.in_flight()
    }

    /// Returns the number of records in flight that the sink has accepted. A deferred record is
    /// in the window, but not in the sink.
    fn in_sink(&self) -> usize {
        let deferred = usize::from(self.deferred.is_some());
        self.in_flight().saturating_sub(deferred)
    }

    /// Returns for each record in flight, oldest first, whether the broker has acknowledged it.
    pub(super) fn acknowledgements(&self) -> Vec<bool> {
        self.window
            .acknowledgements()
            .take(self.in_sink())
            .collect()
    }

    /// Returns the time at which the oldest unacknowledged record was enqueued, or else the time
    /// since which an event has been waiting for its schema ID.
    pub(super) fn oldest(&self) -> Option<Instant> {
        let enqueued_at = self.oldest_record().map(|(_, since)| since);
        enqueued_at.or(self.schemas.waiting_since)
    }

    /// Returns the topic of the oldest unacknowledged record, and the time at which it was enqueued.
    pub(super) fn oldest_record(&self) -> Option<(&str, Instant)> {
        let (topic, since) = self.monitoring.batches.oldest()?;
        Some((topic, since))
    }

    /// Returns the sequence number from which indexes among the records in flight count.
    fn first_in_flight(&self) -> u64 {
        let oldest = self.window.oldest_unacknowledged();
        oldest.map_or(0, |sequence| sequence.0)
    }

    /// Returns whether the sink holds the oldest record back, because its route refuses records.
    pub(crate) fn is_oldest_held(&self) -> bool {
        let oldest = self.window.oldest_unacknowledged();
        oldest.is_some_and(|oldest| self.connection.reports.held(oldest).is_some())
    }

    /// Returns all records that the sink holds back, as indexes among those in flight.
    fn held_indexes(&self) -> Vec<(usize, RouteRefusal)> {
        let reports = &self.connection.reports;
        (0..self.in_flight())
            .zip(self.first_in_flight()..)
            .filter_map(|(index, number)| Some((index, reports.held(Sequence(number))?)))
            .collect()
    }

    /// Returns the first and the last of the rows that may have been rejected.
    fn suspects(&self) -> Option<(RowPosition, RowPosition)> {
        self.resume.in_flight_range(self.suspect_indexes())
    }

    /// Returns the records that may have been rejected, as indexes among those in flight.
    fn suspect_indexes(&self) -> Range<usize> {
        let Some(exactly_once) = &self.connection.exactly_once else {
            return 0..usize::MAX;
        };

        // Each of them will need a Kafka transaction of its own, so there must be few.
        let Some(rejected) = exactly_once.rejected() else {
            return 0..1;
        };
        let first = self.first_in_flight();
        let index = |number: &u64| usize::try_from(number.saturating_sub(first)).unwrap_or(0);
        index(rejected.start())..index(rejected.end()) + 1
    }

    // === Why delivery is stalled ===

    /// Returns the reason delivery is stalled, if known.
    pub(super) fn stall_reason(&self) -> Option<Problem> {
        let broker_problem = self.broker_health.reason();
        Problem::most_urgent([
            broker_problem.map(|problem| self.name_blocker(problem)),
            self.schemas.failure.clone(),
            self.isolation.reason(),
        ])
    }

    /// Records that the current row's event ends this attempt. Later attempts report the reason
    /// until its transaction is confirmed.
    pub(super) fn on_rejected(&mut self, reason: Problem) {
        if let Some(row) = self.resume.row_position() {
            self.isolation.block(row, reason);
        }
    }

    /// Records that the current event has started to wait for its schema ID.
    pub(super) fn begin_schema_wait(&mut self) {
        // A healthy registry responds within milliseconds, so start with short waits.
        self.report_wait.reset();
        self.schemas.begin_wait();
    }

    pub(super) fn is_waiting_for_schema(&self) -> bool {
        self.schemas.waiting_since.is_some()
    }

    // === The sink ===

    /// Returns the producer, for questions about its behaviour.
    pub(super) fn sink(&self) -> &dyn SinkProducer {
        &*self.connection.producer
    }

    /// Returns whether the producer has stopped accepting records.
    pub(super) fn is_finished(&self) -> bool {
        self.connection.reports.is_finished()
    }

    /// See [`SinkProducer::is_topic_unavailable`]. A client cannot find any topic while the brokers
    /// are silent, and the records for other topics may then be stored without an acknowledgement.
    pub(super) fn is_topic_unavailable(&self, topic: &str) -> bool {
        let cause = self.broker_health.reason().map(|reason| reason.cause);
        let are_brokers_silent = matches!(
            cause,
            Some(Cause::BrokerUnavailable | Cause::BrokerThrottling)
        );
        !are_brokers_silent && self.sink().is_topic_unavailable(topic)
    }

    /// Returns the number of records that the sink has dropped or dead-lettered as unroutable.
    pub(crate) fn unsent_count(&self) -> u64 {
        self.monitoring.unroutable.count
    }
}
