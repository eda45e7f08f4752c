//! Rejected events, dead keys, unavailable queues and frozen instances delay only what must wait.

use serde_json::{Value, json};

use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::outboxd::Setup;
use crate::support::service_bus::MockServiceBus;
use crate::support::{deduplicate, eventually, size_from_env};

/// Sends each event to the queue that its type names. Only `Placed` exists.
fn setup(cosmos: &MockCosmos, bus: &MockServiceBus) -> Setup {
    let mut setup = cosmos.connector_setup();
    bus.configure_sink(&mut setup);
    setup.set("outboxd.message.topic", "{EventType}");
    setup.set("outboxd.ready.max.unacknowledged.ms", "1000");
    setup
}

fn start() -> (MockCosmos, MockServiceBus) {
    (
        MockCosmos::start(1, &[]),
        MockServiceBus::start(&["--queue", "Placed"]),
    )
}

/// Returns one event of this type for each key number.
fn events(kind: &str, keys: impl Iterator<Item = usize>) -> Vec<Value> {
    keys.map(|key| event_document(&format!("ORD-{key}"), kind, "{}"))
        .collect()
}

fn ids(events: &[Value]) -> Vec<&str> {
    events
        .iter()
        .filter_map(|event| event["id"].as_str())
        .collect()
}

fn accepted_ids(bus: &MockServiceBus, queue: &str) -> Vec<String> {
    let messages = bus.accepted().into_iter().filter(|it| it.entity == queue);
    deduplicate(messages.map(|it| it.id))
}

async fn wait_for_pending(cosmos: &MockCosmos, count: usize) {
    eventually(&format!("{count} events are pending"), async || {
        (cosmos.pending_count().await <= count).then_some(())
    })
    .await;
}

/// `OUTBOXD_TEST_DEAD_KEYS` sets the number of keys.
#[tokio::test(flavor = "multi_thread")]
async fn dead_and_rejected_events_beyond_the_limits_block_only_their_keys() {
    const SMALL_SIZE: usize = 40;
    let run = async |keys, kind, attempts| {
        let (cosmos, bus) = start();
        let mut first = events(kind, 0..keys);
        first
            .iter_mut()
            .for_each(|it| it["Attempts"] = json!(attempts));
        let (second, other) = (events("Placed", 0..keys), events("Placed", keys..=keys));
        cosmos
            .insert_documents(&[&first[..], &second, &other].concat())
            .await;
        let mut setup = setup(&cosmos, &bus);
        if keys == SMALL_SIZE {
            setup.use_small_limits();
            setup.set("max.queue.size", "8");
        }
        let _outboxd = setup.spawn();
        wait_for_pending(&cosmos, 2 * keys).await;
        let mut fixed = first[keys - 5].clone();
        (fixed["EventType"], fixed["Attempts"]) = (json!("Placed"), json!(0));
        cosmos.insert_documents(&[fixed.clone()]).await;
        wait_for_pending(&cosmos, 2 * keys - 2).await;
        let expected = [other[0].clone(), fixed, second[keys - 5].clone()];
        assert_eq!(accepted_ids(&bus, "Placed"), ids(&expected), "{kind}");
    };
    let dead_keys = size_from_env("OUTBOXD_TEST_DEAD_KEYS", SMALL_SIZE);
    tokio::join!(
        run(dead_keys, "Placed", 10),
        run(SMALL_SIZE, "not a topic!", 0)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_event_blocks_its_record_key_and_not_its_partition() {
    let (cosmos, bus) = start();
    let mut events = events("Placed", std::iter::repeat_n(0, 4));
    for (event, aggregate) in events.iter_mut().zip(["CLM-a", "CLM-a", "CLM-b", "CLM-c"]) {
        event["aggregate"] = json!(aggregate);
    }
    events[0]["Attempts"] = json!(10);
    cosmos.insert_documents(&events).await;
    let mut setup = setup(&cosmos, &bus);
    setup.set("outboxd.message.key", "aggregate");
    let _outboxd = setup.spawn();
    wait_for_pending(&cosmos, 2).await;
    assert_eq!(accepted_ids(&bus, "Placed"), ids(&events[2..]));
    setup
        .run_subcommand(&["dead", "list"], &[])
        .assert_exit(0, &["CLM-a"]);
}

/// Takes as long as the lease lasts, because the frozen instance measures that time itself.
#[tokio::test(flavor = "multi_thread")]
async fn frozen_publisher_is_replaced_and_marks_nothing_afterwards() {
    let (cosmos, bus) = start();
    let first = setup(&cosmos, &bus).spawn();
    first.wait_until_publishing().await;
    // The broker acknowledges the event, and the freeze falls into the delay before its mark is
    // retried. A request that is already on its way could not be recalled.
    let event = events("Placed", 0..1);
    let throttling = json!({"verb": "PATCH", "part": event[0]["id"], "status": 429, "retry_after_ms": 20_000, "count": 1});
    cosmos.send_control("faults", throttling).await;
    cosmos.insert_documents(&event).await;
    eventually("the broker has the event", async || {
        (bus.accepted_count() > 0).then_some(())
    })
    .await;
    cosmos.wait_until_faults_triggered().await;
    first.signal("STOP");

    // The second instance cannot deliver the event, so only the first could mark it.
    let mut standby = setup(&cosmos, &bus);
    standby.set("outboxd.message.topic", "missing");
    let second = standby.spawn();
    second.wait_until_publishing().await;
    first.signal("CONT");
    first.wait_for_cause("standby").await;
    assert_eq!(cosmos.pending_count().await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_event_is_discarded_by_its_own_event_id() {
    let (cosmos, bus) = start();
    let mut events = events("Placed", 0..1);
    (events[0]["EventId"], events[0]["Attempts"]) = (json!("E-1"), json!(10));
    cosmos.insert_documents(&events).await;
    let mut setup = setup(&cosmos, &bus);
    setup.set("outboxd.message.id", "EventId");
    setup
        .run_subcommand(&["dead", "list"], &[])
        .assert_exit(0, &["E-1"]);
    let arguments = ["--id", "E-1", "--reason", "a test"];
    setup
        .run_subcommand(&["dead", "discard"], &arguments)
        .assert_exit(0, &[]);
    assert_eq!(cosmos.pending_count().await, 0);
}
