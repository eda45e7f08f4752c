//! Prometheus metrics, pre-registered so that an update costs only one or two atomic operations.

mod capture;
mod cleanup;
mod client;
mod debezium;
mod gaps;
mod merge;
mod names;
mod polling;
mod slot;
mod stranded;
mod worker;

use std::collections::HashMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use metrics::{Counter, Gauge, counter, gauge, with_local_recorder};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use metrics_process::Collector;
use parking_lot::{Mutex, MutexGuard};

use super::ConnectorInfo;
use super::interruptions::{InterruptionKind, InterruptionTotals};
pub use capture::CaptureMetrics;
pub use cleanup::TableMetrics;
use client::ClientMetrics;
use debezium::DebeziumMetrics;
pub(super) use merge::merge;
use names::{
    BUILD_INFO, ERRORS, EVENTS_DELIVERED, INTERRUPTED_SECONDS, INTERRUPTIONS, PROBLEM,
    TOKEN_EXPIRY, TOKEN_OVERDUE, UNSENT_EVENTS,
};
pub use polling::QueueMetrics;
pub(super) use polling::TableBacklog;
use slot::SlotMetrics;

pub(crate) use worker::AbandonedSlot;

pub use names::Handles;
#[cfg(test)]
pub(crate) use names::METRIC_SECTIONS;

use super::Runbook;
use crate::model::{
    BacklogTrend, Cause, ClientStatistics, DatabaseKind, ErrorClass, SlotView, UnsentReason,
};

/// Bucket upper bounds in seconds, from the latency of a nearby broker up to alert thresholds.
const LATENCY_BUCKETS: [f64; 15] = [
    0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0,
];

/// Maximum number of topic labels. Topic names come from the data, so additional topics share one
/// label to bound memory use and cardinality.
const MAX_TOPICS: usize = 1000;
pub(super) const OVERFLOW_TOPIC_LABEL: &str = "(further topics)";

/// A metrics registry. A series cannot be removed from one, so each connector has its own.
pub(super) struct Metrics {
    recorder: PrometheusRecorder,
}

impl Metrics {
    pub(super) fn new() -> Self {
        // All histograms measure durations.
        let recorder = PrometheusBuilder::new()
            .set_buckets(&LATENCY_BUCKETS)
            .expect("the bucket list is not empty")
            .build_recorder();
        with_local_recorder(&recorder, names::describe);
        Self { recorder }
    }

    /// Updates the metrics of the process, such as its memory.
    pub(super) fn collect_process(&self) {
        let process = Collector::default();
        with_local_recorder(&self.recorder, || {
            process.describe();
            process.collect();
        });
    }

    /// Sets the build info metric. `client` is the version of the Kafka client.
    pub(super) fn set_build_info(&self, client: &str) {
        let client = client.to_owned();
        with_local_recorder(&self.recorder, || {
            gauge!(
                BUILD_INFO,
                "version" => env!("CARGO_PKG_VERSION"),
                "commit" => super::COMMIT,
                "librdkafka" => client
            )
            .set(1.0);
        });
    }

    /// Registers the metrics of a connector.
    pub(super) fn register_connector(
        &self,
        info: &ConnectorInfo,
        database: DatabaseKind,
    ) -> ConnectorMetrics {
        with_local_recorder(&self.recorder, || {
            ConnectorMetrics::register(info, database)
        })
    }

    /// Registers the delivered-events counter of a topic.
    fn register_topic(&self, connector: &str, topic: &str) -> Counter {
        let (connector, topic) = (connector.to_owned(), topic.to_owned());
        with_local_recorder(
            &self.recorder,
            || counter!(EVENTS_DELIVERED, "connector" => connector, "topic" => topic),
        )
    }

    /// Renders all metrics in the Prometheus text format.
    pub(super) fn render(&self) -> String {
        self.recorder.handle().render()
    }

    /// Aggregates histogram samples, which would otherwise accumulate until the next scrape.
    pub(super) fn upkeep(&self) {
        self.recorder.handle().run_upkeep();
    }
}

/// The metrics of one connector.
pub(super) struct ConnectorMetrics {
    /// The metrics whose only label is the connector.
    pub(super) handles: Handles,
    errors: [(ErrorClass, Counter); 4],
    unsent: [(UnsentReason, Counter); UnsentReason::LABELS.len()],
    /// The count and total seconds of each kind of interruption.
    interruptions: [(InterruptionKind, [Counter; 2]); 3],
    problems: Vec<(Cause, Gauge)>,
    slot: SlotMetrics,
    client: Mutex<ClientMetrics>,
    debezium: DebeziumMetrics,
    topics: Mutex<HashMap<String, TopicCounter>>,
}

/// The number of events delivered to one topic.
struct TopicCounter {
    counter: Counter,
    events: u64,
}

/// Per-stage latencies of a batch of events that were read, enqueued and acknowledged together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stages {
    /// Time from the oldest event's commit, by the database's clock, until it was read.
    pub commit_to_decoded: Duration,
    /// Time from reading until capacity was available and the event was passed to the sink.
    pub decoded_to_enqueued: Duration,
    /// Time from enqueueing until the broker's acknowledgement.
    pub enqueued_to_acknowledged: Duration,
}

impl ConnectorMetrics {
    fn register(info: &ConnectorInfo, database: DatabaseKind) -> Self {
        let name = info.name.as_str();
        let classes = [
            ErrorClass::Retry,
            ErrorClass::Rewind,
            ErrorClass::Poison,
            ErrorClass::Fatal,
        ];
        let metrics = Self {
            handles: Handles::register(name),
            errors: classes.map(|class| {
                let label = class.name();
                let counter = counter!(ERRORS, "connector" => name.to_owned(), "class" => label);
                (class, counter)
            }),
            unsent: UnsentReason::LABELS.map(|(reason, label)| {
                let counter = counter!(UNSENT_EVENTS, "connector" => name.to_owned(), "reason" => label);
                (reason, counter)
            }),
            interruptions: InterruptionKind::ALL.map(|kind| {
                let kind_counter = |metric: &'static str| counter!(metric, "connector" => name.to_owned(), "kind" => kind.name());
                (kind, [kind_counter(INTERRUPTIONS), kind_counter(INTERRUPTED_SECONDS)])
            }),
            problems: Vec::from_iter(Cause::ALL.iter().map(|cause| (*cause, register_problem(name, *cause)))),
slot: SlotMetrics::register(name),
            client: Mutex::new(ClientMetrics::register(name)),
            debezium: DebeziumMetrics::register(database, &info.topic_prefix),
            topics: Mutex::new(HashMap::new()),
        };
        metrics.set_limits(info.max_events, info.max_bytes);
        metrics
    }

    pub(super) fn set_limits(&self, events: usize, bytes: usize) {
        let handles = &self.handles;
        handles
            .in_flight_events_limit
            .set(u64_to_f64(events as u64));
        handles.in_flight_bytes_limit.set(u64_to_f64(bytes as u64));
        self.debezium.set_limits(events, bytes);
    }

    pub(super) fn record_delivered(
        &self,
        registry: &Metrics,
        connector: &str,
        topic: &str,
        events: u64,
    ) {
        let mut topics = self.topics();
        if let Some(entry) = topics.get_mut(topic) {
            return entry.add(events);
        }
        let topic = if topics.len() < MAX_TOPICS {
            topic
        } else {
            OVERFLOW_TOPIC_LABEL
        };
        topics
            .entry(topic.to_owned())
            .or_insert_with(|| TopicCounter {
                counter: registry.register_topic(connector, topic),
                events: 0,
            })
            .add(events);
    }

    /// Returns the number of delivered events per topic, in descending order.
    pub(super) fn events_by_topic(&self) -> Vec<(String, u64)> {
        let topics = self.topics();
        let mut events: Vec<(String, u64)> = topics
            .iter()
            .map(|(topic, entry)| (topic.clone(), entry.events))
            .collect();
        events.sort_by(|(a_topic, a_count), (b_topic, b_count)| {
            b_count.cmp(a_count).then_with(|| a_topic.cmp(b_topic))
        });
        events
    }

    fn topics(&self) -> MutexGuard<'_, HashMap<String, TopicCounter>> {
        self.topics.lock()
    }

    /// Counts the events under their reason, and in the counter that only some reasons have.
    pub(super) fn record_unsent(&self, reason: UnsentReason, events: u64) {
        use UnsentReason::*;
        if let Some((_, counter)) = self.unsent.iter().find(|(entry, _)| *entry == reason) {
            counter.increment(events);
        }
        match reason {
            AlreadySent | KafkaPosition | DebeziumOffset | RowDigest => {
                self.handles.skipped_duplicates.increment(events);
            }
            DeadLetter => self.handles.dead_letters.increment(events),
            Operator => self.handles.skipped_events.increment(events),
            OtherTable | IgnoredTable | OtherMessage | Update | Transform | NullValue
            | SkippedOperation | NotInSnapshot | Unroutable | AcceptedGap => {}
        }
    }

    pub(super) fn record_error(&self, class: ErrorClass) {
        let counter = self.errors.iter().find(|(entry, _)| *entry == class);
        if let Some((_, counter)) = counter {
            counter.increment(1);
        }
    }

    /// Updates the metrics that are computed at scrape time.
    pub(super) fn update_health(&self, health: &HealthSample, sample: &DebeziumSample) {
        let handles = &self.handles;
        handles.streaming.set(bool_to_f64(health.streaming));
        handles.ready.set(bool_to_f64(health.ready));
        handles.paused.set(bool_to_f64(health.paused));
        handles.standby.set(bool_to_f64(health.standby));
        for (kind, [count, seconds]) in &self.interruptions {
            let totals = health.interruptions.iter();
            for (_, total) in totals.filter(|(total_kind, _)| total_kind == kind) {
                count.absolute(total.count);
                seconds.absolute(total.duration.as_secs());
            }
        }
        handles
            .oldest_unacknowledged
            .set(health.oldest_age.unwrap_or_default().as_secs_f64());

        let delay = health.delay.as_ref().map(Duration::as_secs_f64);
        handles.delay.set(delay.unwrap_or(f64::NAN));
        handles.backlog_trend.set(match health.trend {
            Some(BacklogTrend::Shrinking) => -1.0,
            Some(BacklogTrend::Unchanged) => 0.0,
            Some(BacklogTrend::Growing) => 1.0,
            None => f64::NAN,
        });

        let mut causes = health.causes.clone();
        causes.dedup();
        for (cause, gauge) in &self.problems {
            let rank = causes.iter().position(|it| it == cause);
            gauge.set(rank.map_or(0.0, |index| u64_to_f64(index as u64 + 1)));
        }
        self.debezium.set(sample);
    }

    /// Records the state of the slot and the time since it last had a consumer.
    pub(super) fn record_slot(
        &self,
        view: Option<&SlotView>,
        retaining: Option<&SlotView>,
        inactive_duration: Duration,
        now: SystemTime,
    ) {
        self.slot.record(view, retaining, inactive_duration, now);
    }

    /// Marks the slot metrics as stale, because the server did not respond.
    pub(super) fn mark_slot_stale(&self) {
        self.slot.mark_stale();
    }

    pub(super) fn record_client_statistics(
        &self,
        registry: &Metrics,
        statistics: &ClientStatistics,
    ) {
        let mut client = self.client.lock();
        with_local_recorder(&registry.recorder, || client.update(statistics));
    }

    /// Records the expiry time of the token used for `purpose`, and whether its renewal is overdue.
    pub(super) fn record_token_expiry(
        registry: &Metrics,
        connector: &str,
        purpose: &'static str,
        expiry: SystemTime,
        is_overdue: bool,
    ) {
        let connector = connector.to_owned();
        with_local_recorder(&registry.recorder, || {
            gauge!(TOKEN_OVERDUE, "connector" => connector.clone(), "for" => purpose)
                .set(f64::from(is_overdue));
            gauge!(TOKEN_EXPIRY, "connector" => connector, "for" => purpose)
                .set(unix_seconds(expiry));
        });
    }
}

/// A snapshot of the values behind the Debezium-compatible metrics.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct DebeziumSample {
    pub(super) connected: bool,
    /// Time from commit to read for the most recently acknowledged events.
    pub(super) source_lag: Duration,
    pub(super) since_last_event: Option<Duration>,
    pub(super) events: u64,
    pub(super) transactions: u64,
    pub(super) last_transaction: u64,
    pub(super) erroneous_events: u64,
    pub(super) in_flight_events: usize,
    pub(super) in_flight_bytes: usize,
    pub(super) is_snapshot_running: bool,
}

/// A snapshot of a connector's health.
pub(super) struct HealthSample {
    pub(super) streaming: bool,
    pub(super) ready: bool,
    pub(super) paused: bool,
    pub(super) standby: bool,
    pub(super) interruptions: [(InterruptionKind, InterruptionTotals); 3],
    pub(super) oldest_age: Option<Duration>,
    pub(super) delay: Option<Duration>,
    pub(super) trend: Option<BacklogTrend>,
    /// The causes of the verdict, most urgent first.
    pub(super) causes: Vec<Cause>,
}

impl TopicCounter {
    fn add(&mut self, events: u64) {
        self.events += events;
        self.counter.increment(events);
    }
}

fn register_problem(connector: &str, cause: Cause) -> Gauge {
    gauge!(
        PROBLEM,
        "connector" => connector.to_owned(),
        "cause" => cause.name(),
        "severity" => cause.severity().name(),
        "runbook" => Runbook::name_for(cause)
    )
}

pub(super) const fn bool_to_f64(on: bool) -> f64 {
    if on { 1.0 } else { 0.0 }
}

/// Converts to a metric value, which is exact up to 2^53.
pub(super) const fn u64_to_f64(value: u64) -> f64 {
    value as f64
}

pub(super) fn unix_seconds(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs_f64()
}
