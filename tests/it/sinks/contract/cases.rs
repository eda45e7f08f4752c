//! The cases of the delivery contract, which hold for every log and every broker.
//!
//! The simulation includes this file too, so it must not import anything from either crate.

use std::collections::BTreeSet;
use std::ops::Range;

/// More than any broker adds to a payload.
const ENVELOPE_BYTES: usize = 500;

/// What a case needs from its connector and its broker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Needs {
    Nothing,
    DeadLetters,
    /// Dead letters, and a broker that no other test uses.
    Outage,
}

/// A stored message.
pub(super) struct Received {
    pub(super) id: String,
    pub(super) key: String,
}

/// A database, a stopped connector, and a broker that has no destination for its events yet.
pub(super) trait Subject {
    /// Part of the reason that readiness gives for a missing destination.
    const MISSING_HINT: &str;

    fn destination(&self) -> String;

    fn dead_letter_destination(&self) -> String;

    async fn create_destination(&self);

    /// Creates the destination with a size limit, and returns the limit in bytes.
    async fn create_limited_destination(&self) -> usize;

    /// Has the broker close all connections and refuse new ones, or accept them again.
    async fn set_available(&self, is_available: bool);

    /// Returns what a destination has stored, including duplicates, in order for each key.
    fn read(&self, destination: &str) -> Vec<Received>;

    /// Commits one transaction with events of these keys and payload sizes, and returns their IDs.
    async fn write(&self, events: &[(String, usize)]) -> Vec<String>;

    /// Waits until the database may forget everything that has been written.
    async fn wait_until_confirmed(&self);

    async fn is_confirmed(&self) -> bool;

    async fn start(&mut self);

    /// Stops the connector with SIGTERM.
    async fn stop(&mut self);

    /// Returns the reason why the connector is not ready, if it is not.
    async fn readiness(&self) -> Result<(), String>;

    async fn eventually(&self, expected: &str, condition: impl AsyncFn() -> bool);
}

/// Passes the name and the needs of each case to a macro.
macro_rules! for_each_case {
    ($callback:path, $($argument:tt)*) => {
        $callback!($($argument)*, events_arrive_once_and_in_key_order_across_a_restart, Nothing);
        $callback!($($argument)*, rejected_event_is_neither_confirmed_nor_overtaken, Nothing);
        $callback!($($argument)*, only_event_over_size_limit_is_dead_lettered, DeadLetters);
        $callback!($($argument)*, outage_is_reported_and_loses_nothing, Outage);
        $callback!($($argument)*, missing_destination_is_awaited_without_dead_letters, DeadLetters);
    };
}
pub(super) use for_each_case;

/// A subject whose events are numbered from 0, in the order in which they are written.
struct Connector<S> {
    subject: S,
    ids: Vec<String>,
}

impl<S: Subject> Connector<S> {
    async fn start(mut subject: S) -> Self {
        subject.start().await;
        let connector = Self {
            subject,
            ids: Vec::new(),
        };
        connector.wait_until_ready().await;
        connector
    }

    /// Commits one transaction. The function gives each number's key and payload size.
    async fn write(&mut self, numbers: Range<usize>, event: impl Fn(usize) -> (usize, usize)) {
        let events = numbers.map(event);
        let events = Vec::from_iter(events.map(|(key, size)| (format!("k{key}"), size)));
        self.ids.extend(self.subject.write(&events).await);
    }

    /// Returns the numbers that a destination has stored, including duplicates, sorted. Asserts that
    /// each key's first copies arrived in order.
    fn read(&self, destination: &str) -> Vec<usize> {
        let number = |id: &str| self.ids.iter().position(|it| it.eq_ignore_ascii_case(id));
        let messages = self.subject.read(destination);
        let events = (messages.iter()).map(|it| (&it.key, number(&it.id).expect("an event's ID")));
        let mut seen = BTreeSet::new();
        let mut first_copies = Vec::from_iter(events.clone().filter(|it| seen.insert(*it)));
        first_copies.sort_by_key(|(key, _)| *key);
        assert!(first_copies.is_sorted(), "out of order: {first_copies:?}");
        let mut numbers = Vec::from_iter(events.map(|(_, number)| number));
        numbers.sort_unstable();
        numbers
    }

    fn received(&self) -> Vec<usize> {
        self.read(&self.subject.destination())
    }

    fn dead_letters(&self) -> Vec<usize> {
        self.read(&self.subject.dead_letter_destination())
    }

    async fn wait_until_ready(&self) {
        let is_ready = async || self.subject.readiness().await.is_ok();
        (self.subject.eventually("the connector is ready", is_ready)).await;
    }

    async fn wait_for_reason(&self, fragments: &[&str]) {
        let has_reason = async || {
            let reason = self.subject.readiness().await.err();
            reason.is_some_and(|reason| fragments.iter().all(|it| reason.contains(it)))
        };
        let expected = format!("readiness fails with {fragments:?}");
        self.subject.eventually(&expected, has_reason).await;
    }

    /// Waits until everything is confirmed and the connector is ready, then stops it.
    async fn finish(&mut self) {
        self.subject.wait_until_confirmed().await;
        self.wait_until_ready().await;
        self.subject.stop().await;
    }
}

fn distinct(mut sorted: Vec<usize>) -> Vec<usize> {
    sorted.dedup();
    sorted
}

pub(super) async fn events_arrive_once_and_in_key_order_across_a_restart(subject: impl Subject) {
    subject.create_destination().await;
    let mut connector = Connector::start(subject).await;
    for first in (0..300).step_by(30) {
        match first {
            120 => connector.subject.stop().await,
            180 => connector.subject.start().await,
            _ => {}
        }
        connector.write(first..first + 30, |n| (n * n % 7, 1)).await;
    }
    connector.finish().await;
    assert_eq!(connector.received(), Vec::from_iter(0..300));
}

pub(super) async fn rejected_event_is_neither_confirmed_nor_overtaken(subject: impl Subject) {
    let (limit, destination) = (
        subject.create_limited_destination().await,
        subject.destination(),
    );
    let mut connector = Connector::start(subject).await;
    connector
        .write(0..9, |n| (0, limit * usize::from(n == 4)))
        .await;
    connector
        .wait_for_reason(&[&connector.ids[4], &destination])
        .await;
    let has_earlier = async || connector.received().contains(&3);
    (connector
        .subject
        .eventually("the earlier events are delivered", has_earlier))
    .await;
    connector.subject.stop().await;
    assert!(!connector.subject.is_confirmed().await);
    assert_eq!(distinct(connector.received()), [0, 1, 2, 3]);
}

pub(super) async fn only_event_over_size_limit_is_dead_lettered(subject: impl Subject) {
    let limit = subject.create_limited_destination().await;
    let mut connector = Connector::start(subject).await;
    let sizes = [1, limit, limit - ENVELOPE_BYTES, 1];
    connector.write(0..4, |n| (0, sizes[n])).await;
    connector.finish().await;
    assert_eq!(distinct(connector.received()), [0, 2, 3]);
    assert_eq!(distinct(connector.dead_letters()), [1]);
}

pub(super) async fn outage_is_reported_and_loses_nothing(subject: impl Subject) {
    subject.create_destination().await;
    let mut connector = Connector::start(subject).await;
    connector.write(0..20, |n| (n % 3, 1)).await;
    connector.subject.wait_until_confirmed().await;

    connector.subject.set_available(false).await;
    connector.write(20..40, |n| (n % 3, 1)).await;
    connector.wait_for_reason(&[]).await;
    assert!(!connector.subject.is_confirmed().await);

    connector.subject.set_available(true).await;
    connector.write(40..60, |n| (n % 3, 1)).await;
    connector.finish().await;
    assert_eq!(distinct(connector.received()), Vec::from_iter(0..60));
    assert!(connector.dead_letters().is_empty());
}

pub(super) async fn missing_destination_is_awaited_without_dead_letters<S: Subject>(subject: S) {
    let destination = subject.destination();
    let mut connector = Connector::start(subject).await;
    connector.write(0..3, |n| (n % 2, 1)).await;
    connector
        .wait_for_reason(&[S::MISSING_HINT, &destination])
        .await;
    assert!(!connector.subject.is_confirmed().await);

    connector.subject.create_destination().await;
    connector.finish().await;
    assert_eq!(connector.received(), [0, 1, 2]);
    assert!(connector.dead_letters().is_empty());
}
