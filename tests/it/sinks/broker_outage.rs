//! Kafka broker outages (rules R1 and R5).
//!
//! An outage longer than `wal_sender_timeout` loses neither the PostgreSQL connection nor events.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::{Fault, Proxy};
use crate::support::second_slot::SecondSlot;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::topic;

const WAL_SENDER_TIMEOUT: Duration = Duration::from_secs(6);
/// The interval between the events that are written during an outage.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);

/// Pauses the broker for longer than `wal_sender_timeout`. Once `max.queue.size` events are in
/// flight, outboxd stops reading from the socket.
#[tokio::test(flavor = "multi_thread")]
async fn paused_broker_with_full_queue_loses_neither_connection_nor_events() {
    let queue_size = "20";
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    database
        .execute(&format!(
            "ALTER DATABASE {} SET wal_sender_timeout = '{} s'",
            database.name,
            WAL_SENDER_TIMEOUT.as_secs()
        ))
        .await;
    let mut setup = Setup::new(&database);
    setup.set("max.queue.size", queue_size);
    let mut outboxd = setup.start().await;
    let second = SecondSlot::create(&database).await;
    let mut written = vec![database.insert_event("CLM-0", "{}").await.to_string()];
    database.wait_until_confirmed().await;
    let walsender = database.slot_column("active_pid").await;
    assert!(walsender.is_some());

    kafka.suspend();
    let pending = database.insert_event("CLM-1", "{}").await.to_string();
    let commit = second.commit_lsn(&database, &pending).await;
    written.push(pending);
    // In total, the payloads exceed the kernel buffers between the server and outboxd.
    let payload = format!(r#"{{"filling": "{}"}}"#, "x".repeat(20_000));
    let started = Instant::now();
    let mut samples = 0;
    let mut confirmed = None;
    let mut ticker = tokio::time::interval(WRITE_INTERVAL);
    // The duration of the outage is what is being tested.
    while started.elapsed() < 3 * WAL_SENDER_TIMEOUT || written.len() < 1000 {
        ticker.tick().await;
        let number = written.len();
        written.push(
            database
                .insert_event(&format!("CLM-{number}"), &payload)
                .await
                .to_string(),
        );
        confirmed = database.slot_column("confirmed_flush_lsn").await;
        assert!(
            !database.is_confirmed(&commit).await,
            "confirmed {confirmed:?}, but the commit at {commit} is not acknowledged"
        );
        assert_eq!(database.slot_column("active_pid").await, walsender);
        samples += 1;
    }
    let outage = started.elapsed();
    kafka.resume();
    let recovery = Instant::now();
    database.wait_until_confirmed().await;
    let recovery = recovery.elapsed();

    assert_eq!(database.slot_column("active_pid").await, walsender);
    let records = topic::read_all(&kafka.address(), &format!("{}.claim.events", database.name));
    println!(
        "broker paused for {outage:.1?} with wal_sender_timeout {WAL_SENDER_TIMEOUT:?} and max.queue.size {queue_size}: \
         {samples} samples, confirmed {confirmed:?} before the pending commit {commit}; {} events written, {} delivered {recovery:.1?} after it resumed",
        written.len(),
        records.len()
    );
    let delivered: Vec<String> = records.iter().map(|record| record.id()).collect();
    assert!(
        delivered == written,
        "each event should be delivered once and in order"
    );
    assert_eq!(outboxd.reconnects().await, 0);
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// A backlog is read with a throttle, which keeps the socket's receive buffer full, and its records
/// are gathered. Both are under way when the queue fills up.
#[tokio::test(flavor = "multi_thread")]
async fn throttled_backlog_continues_after_an_outage() {
    const EVENTS: usize = 20_000;
    let kafka = DedicatedKafka::borrow();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let setup = Setup::new(&database);
    assert_eq!(setup.start().await.stop().await, 0);
    database
        .execute(&format!(
            "DO $$ BEGIN FOR number IN 1..{EVENTS} LOOP
                 INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
                 VALUES (lpad(number::text, 32, '0')::uuid, 'claim', 'k', repeat('x', 300), '{{}}');
                 COMMIT;
             END LOOP; END $$"
        ))
        .await;
    let is_old = format!(
        "SELECT (clock_timestamp() > '{}'::timestamptz + '0.5 s')::text",
        database.query_text("SELECT now()::text").await.unwrap()
    );
    eventually("the events are old enough for a backlog", async || {
        (database.query_text(&is_old).await? == "true").then_some(())
    })
    .await;

    kafka.suspend();
    let mut outboxd = setup.start().await;
    outboxd.wait_for_in_flight(8192.0).await;
    let walsender = database.slot_column("active_pid").await;
    kafka.resume();
    database.wait_until_confirmed().await;

    assert_eq!(database.slot_column("active_pid").await, walsender);
    let records = topic::read_all(&kafka.address(), &format!("{}.claim.events", database.name));
    let numbers = records
        .iter()
        .map(|it| it.id().replace('-', "").parse::<usize>().unwrap());
    assert!(
        numbers.eq(1..=EVENTS),
        "each event should be delivered once and in order"
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// The controller fences a broker that is paused for longer than its session timeout. Until its
/// next heartbeat the broker returns metadata with no brokers, which the client library accepts and
/// never refreshes.
#[tokio::test(flavor = "multi_thread")]
async fn client_rediscovers_brokers_after_fencing() {
    const ROUNDS: usize = 8;
    const SESSION_TIMEOUT: Duration = Duration::from_secs(1);
    let session = format!("broker.session.timeout.ms={}", SESSION_TIMEOUT.as_millis());
    let heartbeat = "broker.heartbeat.interval.ms=300";
    let kafka = DedicatedKafka::start_with(&["--prop", &session, "--prop", heartbeat]);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut outboxd = Setup::new(&database).start().await;
    let mut written = vec![database.insert_event("CLM-0", "{}").await.to_string()];
    database.wait_until_confirmed().await;
    let mut max_recovery = Duration::ZERO;
    for _ in 0..ROUNDS {
        kafka.suspend();
        let started = Instant::now();
        let mut ticker = tokio::time::interval(WRITE_INTERVAL);
        // Stay paused long enough for the controller to fence the broker.
        while started.elapsed() < 2 * SESSION_TIMEOUT {
            ticker.tick().await;
            let key = format!("CLM-{}", written.len());
            written.push(database.insert_event(&key, "{}").await.to_string());
        }
        kafka.resume();
        let recovery = Instant::now();
        database.wait_until_confirmed().await;
        max_recovery = max_recovery.max(recovery.elapsed());
    }
    let records = topic::read_all(&kafka.address(), &format!("{}.claim.events", database.name));
    // A new producer resends events whose acknowledgements the old one did not receive.
    let mut seen = HashSet::new();
    let first_copies: Vec<String> = records
        .iter()
        .map(|record| record.id())
        .filter(|id| seen.insert(id.clone()))
        .collect();
    println!(
        "broker fenced {ROUNDS} times: all events delivered within {max_recovery:.1?} of resuming, producers replaced: {}; {} events written, {} records delivered",
        outboxd.log().matches("although a new client works").count(),
        written.len(),
        records.len()
    );
    assert!(
        first_copies == written,
        "all events should be delivered in order"
    );
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
}

/// A relay that connects to PostgreSQL and Kafka through proxies, with one event stuck in flight
/// because the brokers are unreachable.
struct StalledRelay {
    kafka: DedicatedKafka,
    database: TestDatabase,
    broker_proxy: Proxy,
    database_proxy: Proxy,
    outboxd: Outboxd,
}

impl StalledRelay {
    async fn start() -> Self {
        let (kafka, broker_proxy) = DedicatedKafka::borrow_behind_proxy().await;
        let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
        database
            .execute(&format!(
                "ALTER DATABASE {} SET wal_sender_timeout = '2 s'",
                database.name
            ))
            .await;
        let database_proxy = Proxy::with_postgres_target(database.services.pg_port).await;
        let mut setup = Setup::new(&database);
        setup.use_kafka_proxy(&broker_proxy);
        setup.use_database_proxy(&database_proxy);
        let outboxd = setup.start().await;
        database.insert_event("CLM-1", "{}").await;
        database.wait_until_confirmed().await;
        broker_proxy.set_fault(Fault::Cut);
        database.insert_event("CLM-2", "{}").await;
        eventually("an event is in flight", async || {
            (outboxd.metric("outboxd_in_flight_events").await == Some(1.0)).then_some(())
        })
        .await;
        Self {
            kafka,
            database,
            broker_proxy,
            database_proxy,
            outboxd,
        }
    }

    /// Waits for delivery, stops outboxd and returns the record keys in the topic.
    async fn finish(mut self) -> Vec<String> {
        self.database.wait_until_confirmed().await;
        let topic = format!("{}.claim.events", self.database.name);
        let records = topic::read_all(&self.kafka.address(), &topic);
        assert_eq!(self.outboxd.stop().await, 0, "{}", self.outboxd.log());
        records.iter().map(topic::Record::key_text).collect()
    }
}

/// During the outage, another relay may take over the slot and send newer events for the same keys.
#[tokio::test(flavor = "multi_thread")]
async fn stale_in_flight_event_is_not_delivered_after_takeover() {
    let stalled = StalledRelay::start().await;
    stalled.database_proxy.set_fault(Fault::Cut);
    let mut other = Setup::new(&stalled.database).start().await;
    stalled.database.insert_event("CLM-3", "{}").await;
    stalled.database.wait_until_confirmed().await;
    assert_eq!(other.stop().await, 0, "{}", other.log());
    stalled
        .outboxd
        .wait_for_log("They have been purged from the producer")
        .await;
    stalled.broker_proxy.set_fault(Fault::None);
    stalled.database_proxy.set_fault(Fault::None);
    stalled.database.insert_event("CLM-4", "{}").await;
    assert_eq!(stalled.finish().await, ["CLM-1", "CLM-2", "CLM-3", "CLM-4"]);
}
