//! The connectors of one process share a memory budget.

use crate::support::database::TestDatabase;
use crate::support::memory::{Allowance, CONNECTOR_MIB, is_full_size};
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::services::{DedicatedKafka, Services};
use crate::support::{eventually, topic};

/// Returns the setup of a connector with its own slot, publication and topic.
fn connector(database: &TestDatabase, name: &str, kafka: &str) -> Setup {
    let mut setup = Setup::new(database);
    setup.set_kafka_address(kafka);
    let unique_name = format!("{}_{name}", database.name);
    for key in [
        "slot.name",
        "publication.name",
        "transforms.outbox.route.topic.replacement",
    ] {
        setup.set(key, &unique_name);
    }
    setup.set("database.sslmode", "disable");
    setup.with_bootstrap_override()
}

/// Waits until the topic has at least `count` records.
async fn wait_for_records(kafka: &str, database: &TestDatabase, name: &str, count: u32) {
    let topic = format!("{}_{name}", database.name);
    eventually("the events are delivered", async || {
        (topic::exists(kafka, &topic) && topic::count(kafka, &topic) >= count.into()).then_some(())
    })
    .await;
}

/// Waits until the connector has read all events, or has no capacity for another.
async fn wait_until_full(outboxd: &Outboxd, name: &str, events: u32, size: u32) {
    let metric = async |suffix| {
        let series = format!("outboxd_in_flight_{suffix}");
        outboxd.connector_metric(name, &series).await
    };
    eventually("the connector stops reading", async || {
        let max_events = metric("events_limit").await?.min(events.into());
        let max_bytes = metric("bytes_limit").await? - 2.0 * f64::from(size);
        (metric("events").await? >= max_events || metric("bytes").await? > max_bytes).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_connectors_stay_within_their_shares() {
    // Each case is the number of stalled and healthy connectors, and the events' number and size.
    let cases: &[(usize, usize, u32, u32)] = match is_full_size() {
        false => &[(3, 1, 30, 900_000)],
        true => &[
            (10, 0, 100, 900_000),
            (10, 0, 10_000, 8_000),
            (10, 0, 10_000, 2_000),
            (10, 0, 10_000, 300),
        ],
    };
    let kafka = DedicatedKafka::borrow();
    let (slow_broker, healthy_broker) = (kafka.address(), Services::shared().kafka);
    let mut allowance = Allowance::for_test_size().await;
    for &(stalled, healthy, events, size) in cases {
        let database = TestDatabase::with_outbox(Services::shared()).await;
        let name = |number| match number {
            0 => "test".to_owned(),
            _ => format!("c{number}"),
        };
        let broker = |number| {
            if number < stalled {
                &slow_broker
            } else {
                &healthy_broker
            }
        };
        let connectors: Vec<_> = (0..stalled + healthy)
            .map(|number| (name(number), broker(number)))
            .collect();
        let mut setup = connector(&database, "test", &slow_broker);
        for (name, broker) in &connectors[1..] {
            let other = connector(&database, name, broker).connector;
            setup.other_connectors.push((name.clone(), other));
        }
        allowance.apply(&mut setup);
        let outboxd = setup.spawn();
        for (name, _) in &connectors {
            outboxd
                .wait_for_connector_state(name, State::Streaming)
                .await;
        }
        // A producer queues records only after its first one has been acknowledged.
        database.insert_event("k", "{}").await;
        for (name, broker) in &connectors {
            wait_for_records(broker, &database, name, 1).await;
            eventually("the first event is acknowledged", async || {
                let in_flight = outboxd.connector_metric(name, "outboxd_in_flight_events");
                (in_flight.await? == 0.0).then_some(())
            })
            .await;
        }

        kafka.suspend();
        database
            .execute(&format!(
                "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
                 SELECT gen_random_uuid(), 'claim', 'k', 'Written', to_jsonb(repeat('x', {size}))
                 FROM generate_series(1, {events})"
            ))
            .await;
        for (name, _) in &connectors[..stalled] {
            wait_until_full(&outboxd, name, events, size).await;
        }
        for (name, broker) in &connectors[stalled..] {
            wait_for_records(broker, &database, name, events + 1).await;
        }
        kafka.resume();
        for (name, broker) in &connectors[..stalled] {
            wait_for_records(broker, &database, name, events + 1).await;
        }
        let subject = format!("{stalled} stalled connectors, events of {size} bytes");
        let overhead = CONNECTOR_MIB * connectors.len() as u64;
        allowance.record(&subject, outboxd.peak_memory_kib(), overhead);
    }
    allowance.assert_respected();
}
