//! Chaos test that drains a Cosmos DB backlog with two instances.
//!
//! The active instance is killed repeatedly while 5% of requests are throttled.
//! `make chaos SOURCE=cosmos` runs the test with 100,000 events and ten kills.

use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::json;

use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::{assert_sequences_eq, delivered_sequences};
use crate::support::seed;
use crate::support::services::Services;
use crate::support::{eventually, memory, topic};

const EVENTS_PER_ORDER: usize = 10;

/// Reads a numeric environment variable set by `dev/checks/chaos`.
fn read_chaos_setting(name: &str, default: usize) -> usize {
    let text = std::env::var(format!("OUTBOXD_CHAOS_{name}")).unwrap_or_default();
    match text.as_str() {
        "" => default,
        text => text.parse().expect("a number"),
    }
}

/// Waits until the number of pending events drops below the given count, and returns it.
async fn wait_for_progress(cosmos: &MockCosmos, remaining: usize) -> usize {
    eventually("more events are published", async || {
        let pending = cosmos.pending_count().await;
        (pending < remaining).then_some(pending)
    })
    .await
}

/// Returns the peak memory of an idle instance.
async fn idle_memory_kib(cosmos: &MockCosmos) -> u64 {
    let mut outboxd = cosmos.connector_setup().spawn();
    outboxd.wait_until_publishing().await;
    let idle = outboxd.peak_memory_kib();
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    idle
}

struct Dispatcher {
    setup: Setup,
    process: Outboxd,
}

impl Dispatcher {
    fn start(setup: Setup) -> Self {
        let process = setup.spawn();
        Self { setup, process }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backlog_is_delivered_completely_and_in_order_despite_kills() {
    let (seed, events, kills) = (
        seed(),
        read_chaos_setting("EVENTS", 3000),
        read_chaos_setting("KILLS", 1),
    );
    let mut random = fastrand::Rng::with_seed(seed);
    let cosmos = MockCosmos::start(2, &[]);
    let idle = idle_memory_kib(&cosmos).await;
    let mut written = BTreeMap::<String, Vec<String>>::new();
    let mut documents = Vec::with_capacity(events);
    let orders = events / EVENTS_PER_ORDER;
    for index in 0..events {
        let order = format!("ORD-{}", index % orders);
        let payload = json!({"order": order, "change": index / orders, "note": "x".repeat(100)});
        let event = event_document(&order, "OrderChanged", &payload.to_string());
        let id = event["id"].as_str().expect("an id").to_owned();
        written.entry(order).or_default().push(id);
        documents.push(event);
    }
    cosmos.insert_documents(&documents).await;
    drop(documents);
    let throttling = json!({"status": 429, "substatus": 3200, "retry_after_ms": 10, "count": 1_000_000_000, "share": 0.05});
    cosmos.send_control("faults", throttling).await;

    let kafka = Services::shared().kafka;
    let topic = format!("orders-{}", uuid::Uuid::new_v4());
    topic::create(&kafka, &topic, 3).await;
    let mut dispatchers = [(), ()].map(|()| {
        let mut setup = cosmos.connector_setup();
        let map = format!("{topic}#orders");
        setup.set("azure.cosmos.source.containers.topicMap", &map);
        let log_level = ("OUTBOXD_LOG".to_owned(), "info".to_owned());
        setup.environment.push(log_level);
        Dispatcher::start(setup)
    });

    let started = Instant::now();
    let mut kill_points: Vec<usize> = (0..kills).map(|_| random.usize(1..events)).collect();
    kill_points.sort_unstable();
    let (mut peak, mut remaining) = (0, events);
    for kill_point in kill_points {
        while events - remaining < kill_point {
            remaining = wait_for_progress(&cosmos, remaining).await;
        }
        let publisher = eventually("an instance is active", async || {
            for (index, dispatcher) in dispatchers.iter().enumerate() {
                if dispatcher.process.is_publishing().await {
                    return Some(index);
                }
            }
            None
        })
        .await;
        let killed = &mut dispatchers[publisher];
        peak = peak.max(killed.process.peak_memory_kib());
        killed.process.kill();
        killed.process = killed.setup.spawn();
        // Expire the lease of the killed instance.
        cosmos.send_control("clock", json!({"advance": 31})).await;
    }
    while remaining > 0 {
        remaining = wait_for_progress(&cosmos, remaining).await;
    }
    let elapsed = started.elapsed();
    for Dispatcher { process, .. } in &mut dispatchers {
        peak = peak.max(process.peak_memory_kib());
        assert_eq!(process.stop().await, 0, "{}", process.log());
        let log = process.log();
        assert!(
            !log.contains("marked or deleted by another session"),
            "{log}"
        );
    }

    let records = topic::read_all(&kafka, &topic);
    assert_sequences_eq(&delivered_sequences(&records), &written);
    let stats = cosmos.request_stats().await;
    println!(
        "seed {seed}: {events} events of {orders} orders in {:.0} s, killed {kills} times: missing 0, out of order 0, {} duplicates, \
         {} throttled requests, {} request units, peak memory {} MB",
        elapsed.as_secs_f64(),
        records.len() - events,
        stats["requests"]
            .as_object()
            .expect("an object")
            .iter()
            .filter(|(name, _)| name.ends_with("429"))
            .filter_map(|(_, count)| count.as_u64())
            .sum::<u64>(),
        stats["charge"],
        peak / 1024,
    );
    memory::assert_bounded(idle, peak);
}
