//! The cases of the sink contract.

use std::ops::RangeInclusive;

use uuid::Uuid;

use super::Fixture;
use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::{deduplicate, eventually};

/// More than any broker adds to a payload.
const ENVELOPE_BYTES: usize = 500;

/// A connector whose events are numbered by their IDs.
struct Connector<F> {
    database: TestDatabase,
    broker: F,
    setup: Setup,
    destination: String,
}

impl<F: Fixture> Connector<F> {
    async fn new(will_fail: bool) -> Self {
        let (broker, database) = F::start(will_fail).await;
        let mut setup = Setup::new(&database);
        broker.configure(&mut setup);
        Self {
            destination: format!("{}.claim.events", database.name),
            database,
            broker,
            setup,
        }
    }

    /// Enables dead letters, and returns their destination.
    async fn use_dead_letters(&mut self) -> String {
        let destination = format!("{}.dead", self.database.name);
        self.broker.create(&destination).await;
        self.setup.set("outboxd.poison.policy", "dead-letter");
        self.setup.set("outboxd.poison.topic", &destination);
        destination
    }

    /// Commits one transaction. The key and the payload's size are SQL expressions of the number `n`.
    async fn write(&self, numbers: RangeInclusive<u64>, key: &str, size: &str) {
        let (first, last) = numbers.into_inner();
        let sql = format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT lpad(to_hex(n), 32, '0')::uuid, 'claim', {key}, 't', jsonb_build_object('x', repeat('x', {size}))
             FROM generate_series({first}, {last}) AS n"
        );
        self.database.execute(&sql).await;
    }

    /// Returns the numbers that a destination has stored, including duplicates, sorted. Asserts that
    /// each key's first copies arrived in order.
    fn received(&self, destination: &str) -> Vec<u64> {
        let number = |id: &str| Uuid::parse_str(id).expect("an event ID").as_u64_pair().1;
        let messages = self.broker.read(destination);
        let events = messages.iter().map(|it| (&it.key, number(&it.id)));
        let mut first_copies = deduplicate(events.clone());
        first_copies.sort_by_key(|(key, _)| *key);
        assert!(first_copies.is_sorted(), "out of order: {first_copies:?}");
        let mut numbers: Vec<u64> = events.map(|(_, number)| number).collect();
        numbers.sort_unstable();
        numbers
    }

    async fn assert_unconfirmed(&self) {
        let end = self.database.wal_end().await;
        assert!(!self.database.is_confirmed(&end).await);
    }

    /// Waits until everything is confirmed and the relay is ready, then stops it.
    async fn finish(&self, mut outboxd: Outboxd) {
        self.database.wait_for_confirmed_lsn().await;
        outboxd.wait_for_ready_status(200).await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }
}

async fn wait_for_reason(outboxd: &Outboxd, fragments: &[&str]) {
    eventually(&format!("readiness fails with {fragments:?}"), async || {
        let (code, body) = outboxd.get("/health/ready").await;
        (code == 503 && fragments.iter().all(|it| body.contains(it))).then_some(())
    })
    .await;
}

pub(super) async fn events_arrive_once_and_in_key_order<F: Fixture>() {
    let connector = Connector::<F>::new(false).await;
    connector.broker.create(&connector.destination).await;
    let outboxd = connector.setup.start().await;
    for first in (1..=300).step_by(30) {
        connector.write(first..=first + 29, "n * n % 7", "1").await;
    }
    connector.finish(outboxd).await;
    let received = connector.received(&connector.destination);
    assert_eq!(received, Vec::from_iter(1..=300));
}

pub(super) async fn rejected_event_is_neither_confirmed_nor_overtaken<F: Fixture>() {
    let connector = Connector::<F>::new(false).await;
    let destination = &connector.destination;
    let limit = connector.broker.create_limited(destination).await;
    let mut outboxd = connector.setup.start().await;
    let size = format!("{limit} * (n = 5)::int");
    connector.write(1..=9, "'k'", &size).await;
    wait_for_reason(&outboxd, &[&Uuid::from_u128(5).to_string(), destination]).await;
    eventually("the earlier events are delivered", async || {
        connector.received(destination).contains(&4).then_some(())
    })
    .await;
    outboxd.stop().await;
    connector.assert_unconfirmed().await;
    assert_eq!(deduplicate(connector.received(destination)), [1, 2, 3, 4]);
}

pub(super) async fn only_event_over_size_limit_is_dead_lettered<F: Fixture>() {
    let mut connector = Connector::<F>::new(false).await;
    let dead_letters = connector.use_dead_letters().await;
    let destination = &connector.destination;
    let limit = connector.broker.create_limited(destination).await;
    let outboxd = connector.setup.start().await;
    let fitting = limit - ENVELOPE_BYTES;
    let size = format!("CASE n WHEN 2 THEN {limit} WHEN 3 THEN {fitting} ELSE 1 END");
    connector.write(1..=4, "'k'", &size).await;
    connector.finish(outboxd).await;
    assert_eq!(deduplicate(connector.received(destination)), [1, 3, 4]);
    assert_eq!(deduplicate(connector.received(&dead_letters)), [2]);
}

pub(super) async fn outage_is_reported_and_loses_nothing<F: Fixture>() {
    let mut connector = Connector::<F>::new(true).await;
    let dead_letters = connector.use_dead_letters().await;
    connector.broker.create(&connector.destination).await;
    let outboxd = connector.setup.start().await;
    connector.write(1..=20, "n % 3", "1").await;
    connector.database.wait_for_confirmed_lsn().await;

    connector.broker.set_available(false).await;
    connector.write(21..=40, "n % 3", "1").await;
    outboxd.wait_for_ready_status(503).await;
    connector.assert_unconfirmed().await;

    connector.broker.set_available(true).await;
    connector.write(41..=60, "n % 3", "1").await;
    connector.finish(outboxd).await;
    let received = deduplicate(connector.received(&connector.destination));
    assert_eq!(received, Vec::from_iter(1..=60));
    assert!(connector.received(&dead_letters).is_empty());
}

pub(super) async fn missing_destination_is_awaited_without_dead_letters<F: Fixture>() {
    let mut connector = Connector::<F>::new(false).await;
    let dead_letters = connector.use_dead_letters().await;
    let destination = &connector.destination;
    let outboxd = connector.setup.start().await;
    connector.write(1..=3, "n % 2", "1").await;
    wait_for_reason(&outboxd, &[F::MISSING_HINT, destination]).await;
    connector.assert_unconfirmed().await;

    connector.broker.create(destination).await;
    connector.finish(outboxd).await;
    assert_eq!(connector.received(destination), [1, 2, 3]);
    assert!(connector.received(&dead_letters).is_empty());
}
