//! A throttled broker is waited for, and a new producer continues where the last one stopped.

mod gateway;

use std::time::Instant;

use crate::support::database::TestDatabase;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::PolledOutbox;
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, topic};
use gateway::{Gateway, Mode};

const REWINDS: &str = r#"outboxd_errors_total,class="rewind""#;

fn topic_name(database: &TestDatabase) -> String {
    format!("{}.claim.events", database.name)
}

/// Returns a statement that inserts events with the keys `first..=last`.
fn insert_sql(first: usize, last: usize, bytes: usize) -> String {
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         SELECT gen_random_uuid(), 'claim', n::text, 't', to_jsonb(repeat('x', {bytes}))
         FROM generate_series({first}, {last}) n;"
    )
}

/// Asserts that the topic holds the keys `1..=count` once each, in order within each partition.
fn assert_delivered_once(database: &TestDatabase, count: usize) {
    let records = topic::read_all(&database.services.kafka, &topic_name(database));
    let key = |record: &topic::Record| record.key_text().parse::<usize>().unwrap();
    let mut keys: Vec<_> = records
        .iter()
        .map(|record| (record.partition, key(record)))
        .collect();
    keys.sort_by_key(|(partition, _)| *partition);
    assert!(keys.is_sorted(), "{keys:?}");
    let mut keys: Vec<usize> = keys.into_iter().map(|(_, key)| key).collect();
    keys.sort_unstable();
    assert_eq!(keys, Vec::from_iter(1..=count));
}

async fn throttle_seconds(outboxd: &Outboxd) -> f64 {
    let (_, metrics) = outboxd.get("/metrics").await;
    let values = metrics.lines().filter_map(|line| {
        let series = line.strip_prefix("outboxd_broker_throttle_seconds")?;
        series.rsplit(' ').next()?.parse::<f64>().ok()
    });
    values.fold(0.0, f64::max)
}

/// Waits until readiness, the log and the gauge all report throttling.
async fn wait_for_throttling_report(outboxd: &mut Outboxd) {
    eventually("readiness and the gauge report throttling", async || {
        let (status, body) = outboxd.get("/health/ready").await;
        let is_named = status == 503
            && body.contains("is throttling this client")
            && body.contains(r#""runbook":"broker-away#the-broker-is-throttling""#);
        (is_named && throttle_seconds(outboxd).await > 0.0).then_some(())
    })
    .await;
    outboxd.wait_for_log("is throttling this client").await;
}

/// Creates the database's topic with 3 partitions, and gives its connector a quota in bytes per
/// second.
async fn apply_quota(
    kafka: &DedicatedKafka,
    database: &TestDatabase,
    setup: &mut Setup,
    rate: u32,
) {
    topic::create(&kafka.address(), &topic_name(database), 3).await;
    kafka.limit_producers(&database.name, rate);
    setup.set("producer.override.client.id", &database.name);
}

/// The first event is throttled for about 50 s, which is longer than a producer may be silent.
///
/// `OUTBOXD_TEST_QUOTA=4000,20000` instead sends 4,000 events of 1 kB at 20,000 bytes per second.
#[tokio::test(flavor = "multi_thread")]
async fn long_throttle_is_reported_and_causes_no_duplicates() {
    if let Ok(text) = std::env::var("OUTBOXD_TEST_QUOTA") {
        let (count, rate) = text.split_once(',').expect("EVENTS,RATE");
        return measure_backlog_under_quota(count.parse().unwrap(), rate.parse().unwrap()).await;
    }
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let streamed = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let polled = PolledOutbox::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut connectors = Vec::new();
    for (database, mut setup) in [
        (&streamed, Setup::new(&streamed)),
        (&polled.database, polled.instance_setup("single")),
    ] {
        apply_quota(&kafka, database, &mut setup, 2000).await;
        setup.set("outboxd.ready.max.unacknowledged.ms", "1000");
        let outboxd = setup.spawn();
        outboxd.wait_for_ready_status(200).await;
        connectors.push((database, outboxd));
    }
    let events = insert_sql(1, 1, 120_000) + &insert_sql(2, 10, 10);
    for (database, _) in &connectors {
        database.execute(&events).await;
    }
    for (_, outboxd) in &mut connectors {
        wait_for_throttling_report(outboxd).await;
    }
    streamed.wait_until_confirmed().await;
    polled.wait_until_processed().await;
    for (database, outboxd) in &connectors {
        outboxd.wait_for_ready_status(200).await;
        assert_delivered_once(database, 10);
        assert_eq!(
            outboxd.metric(REWINDS).await,
            Some(0.0),
            "{}",
            outboxd.log()
        );
    }
}

async fn measure_backlog_under_quota(count: usize, rate: u32) {
    let kafka = DedicatedKafka::shared_without_topic_creation();
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let mut setup = Setup::new(&database);
    apply_quota(&kafka, &database, &mut setup, rate).await;
    setup.use_real_timers();
    let outboxd = setup.start().await;
    let started = Instant::now();
    database.execute(&insert_sql(1, count, 1000)).await;
    let (mut arrived, mut samples, mut throttled_samples) = (0, 0, 0);
    while arrived < count as i64 {
        let previous = arrived;
        arrived = eventually("more events arrive", async || {
            samples += 1;
            throttled_samples += u32::from(throttle_seconds(&outboxd).await > 0.0);
            Some(topic::count(&kafka.address(), &topic_name(&database)))
                .filter(|now| *now > previous)
        })
        .await;
        println!("{arrived} events after {:.0?}", started.elapsed());
    }
    database.wait_until_confirmed().await;
    let log = outboxd.log();
    println!("{log}\nthe gauge was positive in {throttled_samples} of {samples} samples");
    assert_delivered_once(&database, count);
    assert!(
        log.contains("`outboxd runbook broker-away#the-broker-is-throttling`")
            && !log.contains("`outboxd runbook broker-away`")
    );
}

async fn setup_behind(gateway: &Gateway) -> (TestDatabase, Setup) {
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&gateway.kafka)).await;
    topic::create(&gateway.kafka.address(), &topic_name(&database), 1).await;
    let mut setup = Setup::new(&database);
    use_gateway(&mut setup, gateway);
    (database, setup)
}

fn use_gateway(setup: &mut Setup, gateway: &Gateway) {
    setup.use_kafka_proxy(&gateway.proxy);
    setup.set("producer.override.batch.num.messages", "10");
    setup.set("producer.override.statistics.interval.ms", "200");
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_responses_and_timeouts_cause_no_duplicates() {
    let gateway = Gateway::start(Mode::Delay).await;
    let (database, mut setup) = setup_behind(&gateway).await;
    setup.set("outboxd.ready.max.unacknowledged.ms", "1000");
    let log_level = ("OUTBOXD_LOG".to_owned(), "info,outboxd=debug".to_owned());
    setup.environment.push(log_level);
    let mut outboxd = setup.start().await;

    // Nothing announces the first delay. Each failed probe takes 3 s.
    database.execute(&insert_sql(1, 5, 10)).await;
    eventually("the connection is silent for over 30 s", async || {
        (outboxd.log().matches("No broker responded").count() >= 13).then_some(())
    })
    .await;
    gateway.set_mode(Mode::Respond(40_000));
    database.wait_until_confirmed().await;

    gateway.set_mode(Mode::Delay);
    database.execute(&insert_sql(6, 10, 10)).await;
    wait_for_throttling_report(&mut outboxd).await;

    gateway.set_mode(Mode::Respond(0));
    database.wait_until_confirmed().await;

    // Each event is a request of its own.
    gateway.set_mode(Mode::TimeOut);
    for key in 11..=16 {
        database.execute(&insert_sql(key, key, 10)).await;
        database.wait_until_confirmed().await;
    }
    assert_delivered_once(&database, 16);
    assert_eq!(
        outboxd.metric(REWINDS).await,
        Some(0.0),
        "{}",
        outboxd.log()
    );
}

/// Covers a snapshot, a transaction and a polled batch. No producer gets more than 31 records
/// accepted.
#[tokio::test(flavor = "multi_thread")]
async fn policy_violations_resume_after_the_acknowledged_events() {
    let gateway = Gateway::start(Mode::RejectAfter(4)).await;
    let (database, mut setup) = setup_behind(&gateway).await;
    setup.set("snapshot.mode", "initial");
    database.execute(&insert_sql(1, 70, 10)).await;
    let outboxd = setup.start().await;
    database.execute(&insert_sql(71, 170, 10)).await;
    database.wait_until_confirmed().await;
    assert_delivered_once(&database, 170);
    assert!(outboxd.metric(REWINDS).await >= Some(3.0));
    outboxd
        .wait_for_log("`outboxd runbook broker-away#the-broker-is-throttling`")
        .await;

    let polled = PolledOutbox::with_outbox(database.services.clone()).await;
    topic::create(&gateway.kafka.address(), &topic_name(&polled.database), 1).await;
    polled.database.execute(&insert_sql(1, 70, 10)).await;
    let mut setup = polled.instance_setup("single");
    use_gateway(&mut setup, &gateway);
    let _publisher = setup.spawn();
    polled.wait_until_processed().await;
    assert_delivered_once(&polled.database, 70);
}
