//! Much waits, and the one of two instances that publishes is killed again and again while a twentieth of the
//! answers say that no request units are left. `make chaos SOURCE=cosmos` does it with 100,000 events and ten
//! kills.

use std::collections::BTreeMap;
use std::time::Instant;

use serde_json::json;

use crate::support::cosmos::{Cosmos, event};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::polled::{arrived, assert_same};
use crate::support::services::Services;
use crate::support::{eventually, memory, topic};

const EVENTS_OF_AN_ORDER: usize = 10;

/// A number that `dev/chaos` sets.
fn number(name: &str, usual: usize) -> usize {
    let text = std::env::var(format!("OUTBOXD_CHAOS_{name}")).unwrap_or_default();
    match text.as_str() {
        "" => usual,
        text => text.parse().expect("a number"),
    }
}

/// Waits until fewer events than these are to be published.
async fn fewer(cosmos: &Cosmos, left: usize) -> usize {
    eventually("more are published", async || {
        let now = cosmos.pending().await;
        (now < left).then_some(now)
    })
    .await
}

/// Peak memory of an instance that has nothing to send.
async fn idle_memory_kib(cosmos: &Cosmos) -> u64 {
    let mut outboxd = cosmos.read_by().spawn();
    outboxd.says("Publishing shop.orders").await;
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

    fn publishes(&self) -> bool {
        self.process.log().contains("Publishing shop.orders")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_arrives_whole_and_in_order_whoever_is_killed() {
    let (seed, events, kills) = (
        number("SEED", 1),
        number("EVENTS", 3000),
        number("KILLS", 1),
    );
    let mut random = fastrand::Rng::with_seed(seed as u64);
    let cosmos = Cosmos::start(2, &[]);
    let idle = idle_memory_kib(&cosmos).await;
    let mut written = BTreeMap::<String, Vec<String>>::new();
    let mut documents = Vec::with_capacity(events);
    let orders = events / EVENTS_OF_AN_ORDER;
    for number in 0..events {
        let order = format!("ORD-{}", number % orders);
        let payload = json!({"order": order, "change": number / orders, "note": "x".repeat(100)});
        let event = event(&order, "OrderChanged", &payload.to_string());
        let id = event["id"].as_str().expect("an id").to_owned();
        written.entry(order).or_default().push(id);
        documents.push(event);
    }
    cosmos.put(&documents).await;
    drop(documents);
    let busy = json!({"status": 429, "substatus": 3200, "retry_after_ms": 10, "count": 1_000_000_000, "share": 0.05});
    cosmos.order("faults", busy).await;

    let kafka = Services::shared().kafka;
    let topic = format!("orders-{}", uuid::Uuid::new_v4());
    topic::create(&kafka, &topic, 3).await;
    let mut dispatchers = [(), ()].map(|()| {
        let mut setup = cosmos.read_by();
        let map = format!("{topic}#orders");
        setup.set("azure.cosmos.source.containers.topicMap", &map);
        let levels = ("OUTBOXD_LOG".to_owned(), "info".to_owned());
        setup.environment.push(levels);
        Dispatcher::start(setup)
    });

    let begun = Instant::now();
    let mut moments: Vec<usize> = (0..kills).map(|_| random.usize(1..events)).collect();
    moments.sort_unstable();
    let (mut peak, mut left) = (0, events);
    for moment in moments {
        while events - left < moment {
            left = fewer(&cosmos, left).await;
        }
        let publisher = eventually("somebody publishes", async || {
            dispatchers.iter().position(Dispatcher::publishes)
        })
        .await;
        let killed = &mut dispatchers[publisher];
        peak = peak.max(killed.process.peak_memory_kib());
        killed.process.kill();
        killed.process = killed.setup.spawn();
        // Its lease ends.
        cosmos.order("clock", json!({"advance": 31})).await;
    }
    while left > 0 {
        left = fewer(&cosmos, left).await;
    }
    let lasted = begun.elapsed();
    for Dispatcher { process, .. } in &mut dispatchers {
        peak = peak.max(process.peak_memory_kib());
        assert_eq!(process.stop().await, 0, "{}", process.log());
        let log = process.log();
        assert!(!log.contains("somebody else had marked"), "{log}");
    }

    let records = topic::read_all(&kafka, &topic);
    assert_same(&arrived(&records), &written);
    let accounts = cosmos.accounts().await;
    println!(
        "seed {seed}: {events} events of {orders} orders in {:.0} s, killed {kills} times: missing 0, out of order 0, {} came again, \
         {} requests had no units left, {} request units, at most {} MB",
        lasted.as_secs_f64(),
        records.len() - events,
        accounts["requests"]
            .as_object()
            .expect("an object")
            .iter()
            .filter(|(name, _)| name.ends_with("429"))
            .filter_map(|(_, count)| count.as_u64())
            .sum::<u64>(),
        accounts["charge"],
        peak / 1024,
    );
    memory::assert_bounded(idle, peak);
}
