//! A connector with many topics and several Kafka clients stays within the manual's formula.

use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;

use crate::support::database::TestDatabase;
use crate::support::memory::{CONNECTOR_MIB, PROCESS_MIB, default_budget_mib};
use crate::support::outboxd::{Setup, release_binary};
use crate::support::proxy::{Fault, Framing, Proxy};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{WAIT_TIMEOUT, topic};

/// The cost of a topic and of each of its partitions, according to docs/operate/sizing.md.
const TOPIC_KIB: u64 = 64;
const PARTITION_KIB: u64 = 8;
/// The part of that cost which a connector's own memory includes.
const INCLUDED_MIB: u64 = 2;

const ROUND_TRIP: Duration = Duration::from_millis(20);
/// 12,000 events at 400 a second.
const WRITES: usize = 600;
const EVENTS_PER_WRITE: usize = 20;
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

#[tokio::test(flavor = "multi_thread")]
async fn topics_with_many_partitions_fit_the_formula() {
    assert_peak_fits(120, 24).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_with_one_partition_fit_the_formula() {
    assert_peak_fits(2000, 1).await;
}

async fn assert_peak_fits(topics: u16, partitions: u16) {
    let proxy = Proxy::new(Framing::Kafka).await;
    let kafka = DedicatedKafka::start_behind_proxy(&proxy);
    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let name = |number| format!("{}.type{number}.events", database.name);
    let names: Vec<String> = (0..topics).map(name).collect();
    create_topics(&kafka.address(), &names, partitions.into()).await;

    let mut setup = Setup::new(&database);
    setup.use_kafka_proxy(&proxy);
    setup.use_real_timers();
    proxy.set_fault(Fault::Delayed(ROUND_TRIP));
    let outboxd = setup.start().await;
    let idle = outboxd.peak_memory_kib() / 1024;

    write_events(&database, topics).await;
    database.wait_for_confirmed_lsn().await;
    outboxd.wait_for_log("partitions are now spread over").await;

    let peak = outboxd.peak_memory_kib() / 1024;
    let topic_kib = TOPIC_KIB + u64::from(partitions) * PARTITION_KIB;
    let cost = (u64::from(topics) * topic_kib).div_ceil(1024) - INCLUDED_MIB;
    let limit = PROCESS_MIB + default_budget_mib() + CONNECTOR_MIB + cost;
    let measured =
        format!("{topics} × {partitions}: peak {peak} MiB, idle {idle} MiB, limit {limit} MiB");
    println!("{measured}");

    // These events are so small that the half of the budget which is reserved for them stays free.
    let allowed_growth = default_budget_mib() / 2 + CONNECTOR_MIB + cost;
    assert!(peak < idle + allowed_growth, "{measured}");
    assert!(release_binary().is_none() || peak < limit, "{measured}");
}

/// Creates the topics in groups, and waits until the broker has each group's last one.
async fn create_topics(kafka: &str, names: &[String], partitions: i32) {
    let admin: AdminClient<DefaultClientContext> = ClientConfig::new()
        .set("bootstrap.servers", kafka)
        .create()
        .expect("create an admin client");
    let options = AdminOptions::new().operation_timeout(Some(WAIT_TIMEOUT));

    for group in names.chunks(400 / partitions.unsigned_abs() as usize) {
        let mut topics = Vec::new();
        for name in group {
            topics.push(NewTopic::new(name, partitions, TopicReplication::Fixed(1)));
        }
        for result in admin.create_topics(&topics, &options).await.unwrap() {
            result.expect("create the topic");
        }
        topic::count(kafka, group.last().unwrap());
    }
}

async fn write_events(database: &TestDatabase, topics: u16) {
    let sql = format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         SELECT gen_random_uuid(), 'type' || floor(random() * {topics}), random()::text, 'Written', '{{}}'
         FROM generate_series(1, {EVENTS_PER_WRITE})"
    );

    let mut ticks = tokio::time::interval(WRITE_INTERVAL);
    for _ in 0..WRITES {
        ticks.tick().await;
        database.execute(&sql).await;
    }
}
