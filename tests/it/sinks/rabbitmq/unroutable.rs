//! Events that no queue receives, under each value of `outboxd.rabbitmq.unroutable`.

use serde_json::json;

use super::for_both_sources;
use super::outbox::{DEAD, EVENTS, Outbox, Source, wait_for_reason};
use crate::support::eventually;

const OPTION: &str = "outboxd.rabbitmq.unroutable";
const MIXED_COUNT: usize = 120;

/// Creates an exchange that routes only the routing key `bound`.
async fn partly_bound(source: Source) -> Outbox {
    let outbox = Outbox::new(source).await;
    outbox.host.declare_exchange(EVENTS, "direct");
    (outbox.host).declare_queue(EVENTS, &json!({"x-queue-type": "quorum"}));
    outbox.host.bind(EVENTS, "bound", EVENTS);
    outbox
}

/// Writes events of which every third is unroutable. A returned message has no delivery tag, and
/// these have the same id or none. Half of them have no key, so that many are in flight together.
async fn write_mixed(outbox: &Outbox) {
    let columns = [
        (
            "routing_key",
            "CASE n % 3 WHEN 0 THEN 'unbound' ELSE 'bound' END",
        ),
        ("event_id", "CASE WHEN n % 5 > 1 THEN 'same' END"),
        ("aggregate_id", "CASE n % 2 WHEN 0 THEN 'k' || n % 7 END"),
    ];
    outbox.write(1..=MIXED_COUNT, &columns).await;
}

/// Returns the numbers of the unroutable and the routable events of [`write_mixed`].
fn split_mixed() -> (Vec<usize>, Vec<usize>) {
    (1..=MIXED_COUNT).partition(|n| n % 3 == 0)
}

/// JasperFx/wolverine#1650: the event counted as sent although no binding matched.
#[tokio::test(flavor = "multi_thread")]
async fn event_waits_for_a_binding_and_holds_back_only_its_key() {
    let mut outbox = partly_bound(Source::Wal).await;
    // Being unroutable is not the event's fault.
    outbox.setup.set("outboxd.poison.policy", "dead-letter");
    outbox.host.declare_destination(DEAD);
    let outboxd = outbox.start().await;
    let columns = [
        (
            "routing_key",
            "CASE n WHEN 3 THEN 'unbound' ELSE 'bound' END",
        ),
        ("event_id", "'same'"),
        ("aggregate_id", "'k' || n % 2"),
    ];
    outbox.write(1..=6, &columns).await;
    wait_for_reason(&outboxd, &[EVENTS, "unbound"]).await;
    outbox.write(7..=8, &columns).await;
    let has_last = async || outbox.received(EVENTS).contains(&8).then_some(());
    eventually("the other key's events arrive", has_last).await;
    assert_eq!(outbox.received(EVENTS), [1, 2, 4, 6, 8]);
    outbox.database.wait_until_read().await;
    assert!(!outbox.is_settled().await);

    outbox.host.bind(EVENTS, "unbound", EVENTS);
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), Vec::from_iter(1..=8));
    assert_eq!(outbox.host.read(DEAD), []);
}

/// Particular/NServiceBus.RabbitMQ#135: a type of event has no subscriber on purpose.
async fn only_returned_events_are_dropped_and_counted(source: Source) {
    let mut outbox = partly_bound(source).await;
    outbox.setup.set(OPTION, "drop");
    let outboxd = outbox.start().await;
    write_mixed(&outbox).await;
    let only_unroutable = [("routing_key", "'unbound'"), ("aggregate_id", "n % 50")];
    outbox.write(1001..=1500, &only_unroutable).await;
    outbox.wait_until_settled().await;
    let (unroutable, routable) = split_mixed();
    let dropped = outboxd.unsent_events("unroutable").await;
    assert_eq!(dropped, (unroutable.len() + 500) as f64);
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), routable);
}
for_both_sources!(only_returned_events_are_dropped_and_counted);

async fn only_returned_events_are_dead_lettered_once_that_is_routable(source: Source) {
    let mut outbox = partly_bound(source).await;
    outbox.setup.set(OPTION, "dead-letter");
    outbox.host.declare_exchange(DEAD, "topic");
    let outboxd = outbox.start().await;
    write_mixed(&outbox).await;
    wait_for_reason(&outboxd, &["unbound"]).await;
    assert!(!outbox.is_settled().await);

    outbox.host.declare_destination(DEAD);
    outbox.wait_until_settled().await;
    let (unroutable, routable) = split_mixed();
    let counted = outboxd.unsent_events("dead_letter").await;
    assert_eq!(counted, unroutable.len() as f64);
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), routable);
    assert_eq!(outbox.received(DEAD), unroutable);
    for letter in outbox.host.read(DEAD) {
        assert_eq!(
            (&*letter.routing_key, letter.body_text()),
            ("unbound", "{}")
        );
        assert_eq!(letter.header("__outboxd.error.topic"), Some(EVENTS));
        assert!(letter.header("__outboxd.error.reason").is_some());
    }
}
for_both_sources!(only_returned_events_are_dead_lettered_once_that_is_routable);

/// With a headers exchange, not even the routing key tells which message was returned.
#[tokio::test(flavor = "multi_thread")]
async fn returned_events_are_told_apart_by_their_headers() {
    let mut outbox = Outbox::new(Source::Wal).await;
    outbox.setup.set(OPTION, "drop");
    let host = &outbox.host;
    host.declare_exchange(EVENTS, "headers");
    host.declare_queue(EVENTS, &json!({"x-queue-type": "quorum"}));
    let binding = json!({"queue": EVENTS, "exchange": EVENTS, "arguments": {"route": "true"}});
    host.call("queue_bind", &binding);
    let outboxd = outbox.start().await;
    let headers = "jsonb_build_object('route', n % 3 <> 0)";
    let columns = [
        ("headers", headers),
        ("event_id", "NULL"),
        ("aggregate_id", "NULL"),
    ];
    outbox.write(1..=MIXED_COUNT, &columns).await;
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), split_mixed().1);
}
