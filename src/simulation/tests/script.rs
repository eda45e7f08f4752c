//! The steps and observations that scripted cases share.

use std::rc::Rc;
use std::time::Duration;

use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout};

use super::event;
use crate::model::Cause;
use crate::simulation::broker::SIZE_LIMIT;
use crate::simulation::milestone::Milestone;
use crate::simulation::options::{Options, Sink, Source};
use crate::simulation::oracle::EventNumber;
use crate::simulation::process::Life;
use crate::simulation::replica::Instance;
use crate::simulation::scenario::{NewEvent, Scenario};
use crate::source::poll::Instances;

pub(super) const TABLE: Source = Source::Table(Instances::Single);
pub(super) const LOGS: &[Source] = &[Source::Wal, Source::Changes];
pub(super) const SOURCES: &[Source] = &[Source::Wal, Source::Changes, TABLE];
pub(super) const AT_LEAST_ONCE: &[Sink] = &[Sink::Kafka, Sink::Queued];
pub(super) const SINKS: &[Sink] = &[Sink::Kafka, Sink::ExactlyOnce, Sink::Queued];

/// Longer than any script runs.
const FOREVER: Duration = Duration::from_secs(86_400);

/// Returns the options for each supported pair of these sources and sinks.
pub(super) fn connectors(sources: &[Source], sinks: &[Sink]) -> Vec<Options> {
    let pairs = (sources.iter()).flat_map(|source| sinks.iter().map(|sink| (*source, *sink)));
    let pairs = pairs.filter(|pair| *pair != (Source::Changes, Sink::ExactlyOnce));
    Vec::from_iter(pairs.map(|(source, sink)| Options::new(source, sink)))
}

/// Returns an event that the broker rejects until its limit is raised.
pub(super) fn oversized(key: &str) -> NewEvent {
    NewEvent {
        size: 2 * SIZE_LIMIT,
        ..event(key)
    }
}

pub(super) fn routed(route: &'static str, key: &str) -> NewEvent {
    NewEvent {
        route,
        ..event(key)
    }
}

/// Returns an event whose transaction also deletes its row.
pub(super) fn deleted(key: &str) -> NewEvent {
    NewEvent {
        is_deleted: true,
        ..event(key)
    }
}

pub(super) fn in_second_table(key: &str) -> NewEvent {
    NewEvent {
        table: 1,
        ..event(key)
    }
}

/// Returns events with the keys from 0 to `count - 1`.
pub(super) fn with_keys(count: usize, create: impl Fn(&str) -> NewEvent) -> Vec<NewEvent> {
    Vec::from_iter((0..count).map(|key| create(&key.to_string())))
}

pub(super) async fn seconds(count: u64) {
    sleep(Duration::from_secs(count)).await;
}

/// Observations. Those of an instance are of the first replica's.
impl Scenario {
    pub(super) fn instance(&self) -> Rc<Instance> {
        self.replicas[0].instance().expect("a running instance")
    }

    /// Returns the events in this topic without their duplicates.
    pub(super) fn first_copies(&self, topic: &str) -> Vec<EventNumber> {
        let (mut events, mut seen) = (self.stored(topic), std::collections::BTreeSet::new());
        events.retain(|event| seen.insert(*event));
        events
    }

    pub(super) fn is_ready(&self) -> bool {
        self.replicas[0].readiness() == Some(Ok(()))
    }

    pub(super) fn cause(&self) -> Option<Cause> {
        Some(self.replicas[0].readiness()?.err()?.cause)
    }

    pub(super) fn has_failed(&self) -> bool {
        (self.replicas[0].instance()).is_some_and(|it| it.status.has_failed())
    }

    /// Returns the value of the metric's first series that contains `label`.
    pub(super) fn metric(&self, name: &str, label: &str) -> Option<usize> {
        let text = self.replicas[0].instance()?.status.render_metrics();
        let mut series = (text.lines()).filter_map(|it| it.strip_prefix(name)?.strip_prefix('{'));
        let (_, value) = series.find(|it| it.contains(label))?.rsplit_once(' ')?;
        value.parse().ok()
    }

    pub(super) fn errors(&self, class: &str) -> usize {
        self.metric("outboxd_errors_total", class).unwrap()
    }

    pub(super) fn reconnects(&self) -> usize {
        self.metric("outboxd_reconnects_total", "").unwrap()
    }
}

/// Waits.
impl Scenario {
    pub(super) async fn wait_until_ready(&self) {
        self.wait_until("it is ready", || self.is_ready()).await;
    }

    pub(super) async fn wait_for_cause(&self, cause: Cause) {
        let expected = format!("readiness fails with {cause}");
        (self.wait_until(&expected, || self.cause() == Some(cause))).await;
    }

    pub(super) async fn wait_for_milestone(&self, milestone: Milestone) {
        let reached = timeout(Duration::from_secs(60), self.world.wait_for(milestone)).await;
        assert!(reached.is_ok(), "{milestone:?} was not reached");
    }

    pub(super) async fn wait_for_in_flight(&self, count: usize) {
        let has_count = || self.metric("outboxd_in_flight_events", "") == Some(count);
        (self.wait_until(&format!("{count} events are in flight"), has_count)).await;
    }

    pub(super) async fn wait_for_pending(&self, events: impl IntoIterator<Item = EventNumber>) {
        let events = Vec::from_iter(events);
        let expected = format!("exactly {events:?} are pending");
        (self.wait_until(&expected, || self.database.pending() == events)).await;
    }

    /// Like [`Self::wait_until`], but returns before the connector can take many more steps.
    pub(super) async fn catch(&self, expected: &str, condition: impl Fn() -> bool) {
        let watch = async {
            while !condition() {
                sleep(Duration::from_millis(2)).await;
            }
        };
        futures_util::future::select(
            std::pin::pin!(watch),
            std::pin::pin!(self.wait_until(expected, &condition)),
        )
        .await;
    }
}

/// Actions.
impl Scenario {
    /// Commits the events, and waits until nothing is pending.
    pub(super) async fn deliver(&self, events: &[NewEvent]) {
        self.commit(events).await;
        self.wait_for_pending([]).await;
    }

    /// Commits each event in a transaction of its own.
    pub(super) async fn commit_each(&self, events: &[NewEvent]) {
        for event in events.chunks(1) {
            self.commit(event).await;
        }
    }

    /// Kills the first replica's process, which is then restarted.
    pub(super) async fn crash(&self) {
        let process = &self.instance().process;
        process.set_life(Life::Crashed, 0);
        sleep(Duration::from_millis(1)).await;
    }

    /// Stops one replica with SIGTERM, and waits for its exit.
    pub(super) async fn stop_replica(&self, index: usize) {
        let replica = &self.replicas[index];
        replica.is_retired.set(true);
        replica.instance().inspect(|it| it.termination.cancel());
        let is_down = || !replica.is_scheduled.get();
        self.wait_until("the replica has stopped", is_down).await;
    }

    pub(super) fn set_broker_down(&self, is_down: bool) {
        self.broker.lock().down_until = is_down.then(|| Instant::now() + FOREVER);
    }

    pub(super) fn set_store_down(&self, is_down: bool) {
        self.broker.lock().offsets_down_until = is_down.then(|| Instant::now() + FOREVER);
    }

    pub(super) fn remove_topic(&self, topic: &str) {
        let missing = &mut self.broker.lock().missing_until;
        missing.insert(topic.to_owned(), Instant::now() + FOREVER);
    }

    pub(super) fn create_topic(&self, topic: &str) {
        self.broker.lock().missing_until.remove(topic);
    }

    pub(super) fn raise_size_limit(&self) {
        self.broker.lock().has_raised_limit = true;
    }

    /// Makes the broker send its responses only at this interval, for the rest of the run.
    pub(super) fn slow_down_broker(self: &Rc<Self>, interval: Duration) {
        let broker = std::sync::Arc::clone(&self.broker);
        spawn_local(async move {
            loop {
                broker.lock().throttled_until = Some(Instant::now() + interval);
                sleep(interval).await;
            }
        });
    }
}
