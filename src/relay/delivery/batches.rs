//! Per-topic and latency accounting for in-flight events.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::model::{Sequence, Timestamp};
use crate::ops::{ConnectorStatus, Stages};

/// The topics and timestamps of in-flight events, for monitoring.
///
/// Consecutive events usually share these values, so they are grouped into batches. Each event then
/// costs one comparison, and the clock is read once per loop iteration.
#[derive(Debug)]
pub(crate) struct Batches {
    in_flight: VecDeque<InFlightBatch>,
    /// The commit time of the current transaction.
    commit_time: Timestamp,
    /// Whether that transaction is from a log. Rows from a table have no real commit time.
    pub(super) is_from_log: bool,
    /// The time at which the events now being enqueued were read.
    read_at: Instant,
    now: Instant,
    /// Recently used topic names, interned so that a batch needs no allocation.
    topics: HashSet<Arc<str>>,
}

/// Consecutive events of one transaction for one topic, enqueued in the same loop iteration.
#[derive(Debug)]
struct InFlightBatch {
    last: Sequence,
    events: u64,
    topic: Arc<str>,
    commit_time: Timestamp,
    is_from_log: bool,
    read_at: Instant,
    enqueued_at: Instant,
}

impl Batches {
    const MAX_TOPICS: usize = 1000;

    pub(crate) fn new(now: Instant) -> Self {
        Self {
            in_flight: VecDeque::new(),
            commit_time: Timestamp(0),
            is_from_log: false,
            read_at: now,
            now,
            topics: HashSet::new(),
        }
    }

    /// Returns an empty tracker that continues the same transaction. The time until `now` counts as
    /// the next event's delay, but not as its record's age.
    pub(crate) fn successor(&self, now: Instant) -> Self {
        Self {
            commit_time: self.commit_time,
            is_from_log: self.is_from_log,
            read_at: self.now,
            ..Self::new(now)
        }
    }

    /// Starts a loop iteration. Subsequent events are treated as read at `now`.
    pub(crate) fn tick(&mut self, now: Instant) {
        self.read_at = now;
        self.now = now;
    }

    /// Updates the current time within a loop iteration.
    pub(crate) fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    /// Sets the commit time for subsequent events.
    pub(crate) fn begin(&mut self, commit_time: Timestamp) {
        self.commit_time = commit_time;
    }

    /// Records that an event was passed to the sink.
    pub(crate) fn on_enqueued(&mut self, sequence: Sequence, topic: &str) {
        if let Some(batch) = self.in_flight.back_mut()
            && batch.enqueued_at == self.now
            && batch.read_at == self.read_at
            && batch.commit_time == self.commit_time
            && &*batch.topic == topic
        {
            batch.last = sequence;
            batch.events += 1;
            return;
        }

        let topic = self.intern(topic);
        self.in_flight.push_back(InFlightBatch {
            last: sequence,
            events: 1,
            topic,
            commit_time: self.commit_time,
            is_from_log: self.is_from_log,
            read_at: self.read_at,
            enqueued_at: self.now,
        });
    }

    /// Records that an event in flight will not count as delivered. Returns its topic.
    pub(crate) fn on_unsent(&mut self, sequence: Sequence) -> Option<&str> {
        let index = self
            .in_flight
            .partition_point(|batch| batch.last < sequence);
        let batch = self.in_flight.get_mut(index)?;
        batch.events = batch.events.saturating_sub(1);
        Some(&*batch.topic)
    }

    /// Reports and removes the batches before `oldest`, the first unacknowledged event. Returns
    /// whether there were any.
    pub(crate) fn on_acknowledged(
        &mut self,
        oldest: Option<Sequence>,
        now: Timestamp,
        status: &ConnectorStatus,
    ) -> bool {
        let mut last_timings = None;
        let mut last_commit = None;
        while let Some(batch) = self.in_flight.front()
            && oldest.is_none_or(|oldest| batch.last < oldest)
        {
            status.record_delivered(&batch.topic, batch.events);

            // The timestamps come from different hosts, so the difference can be negative.
            let micros = now.0.saturating_sub(batch.commit_time.0);
            let latency = Duration::from_micros(u64::try_from(micros).unwrap_or(0));
            status.record_acknowledged(latency);

            // Record stage latencies once for each group of batches with the same timings, using
            // the group's oldest batch.
            let timings = (batch.read_at, batch.enqueued_at);
            if last_timings.replace(timings) != Some(timings) {
                status.record_stages(&batch.stages(latency, self.now));
            }

            last_commit = self.oldest_commit();
            self.in_flight.pop_front();
        }

        if let Some(commit) = last_commit {
            status.record_delivered_commit(commit, now);
        }
        last_timings.is_some()
    }

    /// Returns the topic and enqueue time of the oldest event in flight.
    pub(crate) fn oldest(&self) -> Option<(&Arc<str>, Instant)> {
        let batch = self.in_flight.front()?;
        Some((&batch.topic, batch.enqueued_at))
    }

    /// Returns the commit time of the oldest event in flight, if it is from a log.
    pub(super) fn oldest_commit(&self) -> Option<Timestamp> {
        let batch = self.in_flight.front()?;
        batch.is_from_log.then_some(batch.commit_time)
    }

    fn intern(&mut self, topic: &str) -> Arc<str> {
        if let Some(interned) = self.topics.get(topic) {
            return Arc::clone(interned);
        }

        if self.topics.len() >= Self::MAX_TOPICS {
            self.topics.clear();
        }
        let topic: Arc<str> = topic.into();
        self.topics.insert(Arc::clone(&topic));
        topic
    }
}

impl InFlightBatch {
    /// Splits `latency`, which ends at `now`, into its stages.
    fn stages(&self, latency: Duration, now: Instant) -> Stages {
        let enqueued_to_acknowledged = now.saturating_duration_since(self.enqueued_at);
        let decoded_to_enqueued = self.enqueued_at.saturating_duration_since(self.read_at);
        Stages {
            commit_to_decoded: latency
                .saturating_sub(decoded_to_enqueued)
                .saturating_sub(enqueued_to_acknowledged),
            decoded_to_enqueued,
            enqueued_to_acknowledged,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::{ConnectorInfo, Monitor};

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn similar_events_are_batched_and_reported_when_fully_acknowledged() {
        let start = Instant::now();
        let monitor = Monitor::new("2");
        let status = monitor.connector(ConnectorInfo::named("c"));
        let mut batches = Batches::new(start);
        batches.begin(Timestamp(1_000_000));
        batches.on_enqueued(Sequence(0), "a");
        batches.on_enqueued(Sequence(1), "a");
        batches.on_enqueued(Sequence(2), "b");
        batches.tick(start + SECOND);
        batches.on_enqueued(Sequence(3), "b");
        batches.set_time(start + SECOND + SECOND / 2);
        batches.begin(Timestamp(2_000_000));
        batches.on_enqueued(Sequence(4), "b");
        assert_eq!(batches.in_flight.len(), 4);
        assert_eq!(batches.oldest(), Some((&"a".into(), start)));

        batches.set_time(start + 2 * SECOND);
        let now = Timestamp(3_500_000);
        // In the middle of a batch.
        assert!(!batches.on_acknowledged(Some(Sequence(1)), now, &status));
        assert!(batches.on_acknowledged(Some(Sequence(3)), now, &status));
        assert_eq!(batches.oldest(), Some((&"b".into(), start + SECOND)));
        assert!(batches.on_acknowledged(None, now, &status));
        assert_eq!(batches.oldest(), None);

        let text = monitor.metrics();
        for line in [
            r#"outboxd_events_delivered_total{connector="c",topic="a"} 2"#,
            r#"outboxd_events_delivered_total{connector="c",topic="b"} 3"#,
            r#"outboxd_commit_to_acknowledged_seconds_count{connector="c"} 4"#,
            r#"outboxd_commit_to_acknowledged_seconds_sum{connector="c"} 9"#,
            // Events 0 to 2 ("a" and "b") were read together; the last event waited for capacity.
            r#"outboxd_commit_to_decoded_seconds_count{connector="c"} 3"#,
            r#"outboxd_commit_to_decoded_seconds_sum{connector="c"} 2.5"#,
            r#"outboxd_decoded_to_enqueued_seconds_sum{connector="c"} 0.5"#,
            r#"outboxd_enqueued_to_acknowledged_seconds_sum{connector="c"} 3.5"#,
        ] {
            assert!(text.contains(line), "{line} not found in {text}");
        }
    }

    #[test]
    fn unsent_event_does_not_count_as_delivered() {
        let monitor = Monitor::new("2");
        let status = monitor.connector(ConnectorInfo::named("c"));
        let mut batches = Batches::new(Instant::now());
        for (number, topic) in (0..).zip(["a", "b", "b", "b"]) {
            batches.on_enqueued(Sequence(number), topic);
        }
        assert_eq!(batches.on_unsent(Sequence(1)), Some("b"));
        assert!(batches.on_acknowledged(None, Timestamp(0), &status));
        let text = monitor.metrics();
        for line in [r#"topic="a"} 1"#, r#"topic="b"} 2"#] {
            assert!(text.contains(line), "{line} not found in {text}");
        }
    }

    #[test]
    fn negative_latency_is_reported_as_zero() {
        let monitor = Monitor::new("2");
        let status = monitor.connector(ConnectorInfo::named("c"));
        let mut batches = Batches::new(Instant::now());
        batches.begin(Timestamp(i64::MAX));
        batches.on_enqueued(Sequence(0), "a");
        assert!(batches.on_acknowledged(None, Timestamp(i64::MIN), &status));
        let text = monitor.metrics();
        assert!(text.contains(r#"seconds_sum{connector="c"} 0"#), "{text}");
    }

    #[test]
    fn topic_cache_is_bounded() {
        let mut batches = Batches::new(Instant::now());
        for number in 0..5000 {
            batches.on_enqueued(Sequence(number), &number.to_string());
        }
        assert!(batches.topics.len() <= Batches::MAX_TOPICS);
    }
}
