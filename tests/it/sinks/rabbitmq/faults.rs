//! Network faults, crashes and alarms.

use serde_json::json;

use super::outbox::{EVENTS, Outbox, Source, number, wait_for_reason};
use crate::support::memory::is_full_size;
use crate::support::proxy::{Direction, Fault, Framing, Proxy};
use crate::support::rabbitmq::{Node, VirtualHost};
use crate::support::{deduplicate, eventually, free_port};

const SEVEN_KEYS: [(&str, &str); 1] = [("aggregate_id", "'k' || n % 7")];

/// Puts a proxy in front of the node, as the second host of the URL. The first is down.
async fn connect_through_proxy(outbox: &mut Outbox) -> Proxy {
    let proxy = Proxy::with_target(&outbox.host.node.address(), Framing::Kafka).await;
    let hosts = format!("127.0.0.1:{},{}", free_port(), proxy.address());
    let url = outbox.host.url_with("amqp", &hosts);
    outbox.setup.set("outboxd.rabbitmq.url", &url);
    proxy
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_confirms_and_a_crash_lose_and_reorder_nothing() {
    let mut outbox = Outbox::new(Source::Wal).await;
    let proxy = connect_through_proxy(&mut outbox).await;
    outbox.setup.set("outboxd.rabbitmq.timeout.ms", "2000");
    (outbox.host).declare_destination_with(EVENTS, &json!({"x-queue-type": "quorum"}));
    let mut outboxd = outbox.start().await;
    outbox.write(1..=20, &SEVEN_KEYS).await;
    outbox.wait_until_settled().await;
    let store_without_confirm = async |first: usize| {
        proxy.set_fault(Fault::Stalled(Direction::ToClient));
        outbox.write(first..=first + 19, &SEVEN_KEYS).await;
        let is_stored = async || outbox.received(EVENTS).contains(&first).then_some(());
        eventually("the broker has stored an event", is_stored).await;
        assert!(!outbox.is_settled().await);
        proxy.set_fault_for_new_connections(Fault::None);
    };

    store_without_confirm(21).await;
    proxy.cut();
    outbox.wait_until_settled().await;

    store_without_confirm(41).await;
    outboxd.kill();
    outboxd = outbox.start().await;
    outbox.wait_until_settled().await;

    // Only a timeout can reveal this fault.
    proxy.set_fault(Fault::HalfOpen);
    proxy.set_fault_for_new_connections(Fault::None);
    outbox.write(61..=80, &SEVEN_KEYS).await;
    outbox.finish(outboxd).await;

    assert_eq!(outbox.received_distinct(EVENTS), Vec::from_iter(1..=80));
    let messages = outbox.host.read(EVENTS);
    assert!(messages.len() > 80, "no confirm was lost");
    let ids = deduplicate(messages.iter().map(|it| (number(it), it.id())));
    assert_eq!(ids.len(), 80, "a copy has another message id");
}

/// Both faults affect a whole node, and share one because its start is expensive.
#[tokio::test(flavor = "multi_thread")]
async fn alarm_is_awaited_and_broker_crash_loses_nothing() {
    let node = Node::dedicated();
    let mut outboxes = Vec::new();
    for source in [Source::Wal, Source::Polling] {
        let mut outbox = Outbox::on(VirtualHost::on(node.clone()), source).await;
        outbox.host.declare_destination(EVENTS);
        outbox.setup.set("outboxd.rabbitmq.timeout.ms", "1000");
        outbox.setup.set("outboxd.shutdown.timeout.ms", "500");
        outbox.setup.set("max.queue.size", "8");
        (outbox.setup).set("outboxd.ready.max.unacknowledged.ms", "1000");
        outboxes.push(outbox);
    }
    Box::pin(alarm_causes_no_copies(&node, &outboxes)).await;
    Box::pin(crash_loses_nothing(&node, &outboxes)).await;
    node.kill();
}

/// kodustech/kodus-ai#1694. The broker keeps what a blocked connection has sent, so each reconnect
/// would add a copy.
async fn alarm_causes_no_copies(node: &Node, outboxes: &[Outbox]) {
    let mut relays = Vec::new();
    for outbox in outboxes {
        relays.push(outbox.start().await);
        outbox.write(1..=10, &SEVEN_KEYS).await;
        outbox.wait_until_settled().await;
    }
    let raise_alarm_and_write = async |first: usize, relays: &[_]| {
        node.set_memory_alarm(true);
        for (outbox, outboxd) in outboxes.iter().zip(relays) {
            outbox.write(first..=first + 9, &SEVEN_KEYS).await;
            wait_for_reason(outboxd, &["alarm", "memory"]).await;
        }
    };
    raise_alarm_and_write(11, &relays).await;
    // At full size, the alarm also outlasts the connection's heartbeat timeout.
    let seconds = if is_full_size() { 45.0 } else { 3.0 };
    eventually("three timeouts have passed", async || {
        let age = relays[0]
            .metric("outboxd_oldest_unacknowledged_age_seconds")
            .await?;
        (age > seconds).then_some(())
    })
    .await;
    for (outbox, outboxd) in outboxes.iter().zip(&relays) {
        assert!(outboxd.metric("outboxd_in_flight_events").await.unwrap() <= 8.0);
        assert!(!outbox.is_settled().await);
    }
    node.set_memory_alarm(false);
    for (outbox, outboxd) in outboxes.iter().zip(&relays) {
        outbox.wait_until_settled().await;
        outboxd.wait_for_ready_status(200).await;
        assert_eq!(outbox.received(EVENTS), Vec::from_iter(1..=20));
    }

    raise_alarm_and_write(21, &relays).await;
    for (outbox, mut outboxd) in outboxes.iter().zip(relays) {
        assert_eq!(outboxd.stop().await, 0);
        assert!(!outbox.is_settled().await);
    }
    node.set_memory_alarm(false);
}

/// The queues are not read until the restart, so the confirmed messages must have been on disk.
async fn crash_loses_nothing(node: &Node, outboxes: &[Outbox]) {
    let mut relays = Vec::new();
    for outbox in outboxes {
        relays.push(outbox.start().await);
        outbox.write(31..=60, &SEVEN_KEYS).await;
        outbox.wait_until_settled().await;
    }
    for outbox in outboxes {
        outbox.write(61..=400, &SEVEN_KEYS).await;
    }
    node.kill();
    for (outbox, outboxd) in outboxes.iter().zip(&relays) {
        outbox.write(401..=410, &SEVEN_KEYS).await;
        outboxd.wait_for_ready_status(503).await;
        assert!(!outbox.is_settled().await);
    }
    node.restart();
    for (outbox, outboxd) in outboxes.iter().zip(relays) {
        outbox.finish(outboxd).await;
        outbox.host.reconnect();
        assert_eq!(outbox.received_distinct(EVENTS), Vec::from_iter(1..=410));
    }
}
