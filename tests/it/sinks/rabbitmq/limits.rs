//! Full queues, and events for which the broker would close the channel or the connection.

use serde_json::json;

use super::outbox::{DEAD, EVENTS, Outbox, Source, number, wait_for_reason};
use crate::support::rabbitmq::MAX_BODY_BYTES;
use crate::support::{deduplicate, eventually};

/// A full queue rejects a message and accepts the next as soon as a consumer has made room.
#[tokio::test(flavor = "multi_thread")]
async fn full_queues_neither_lose_nor_reorder_a_hot_key() {
    const KINDS: [&str; 2] = ["classic", "quorum"];
    let mut outbox = Outbox::new(Source::Wal).await;
    (outbox.setup).set("outboxd.ready.max.unacknowledged.ms", "500");
    let host = &outbox.host;
    host.declare_destination(EVENTS);
    for kind in KINDS {
        let limit =
            json!({"x-queue-type": kind, "x-max-length": 10, "x-overflow": "reject-publish"});
        host.declare_destination_with(kind, &limit);
    }
    let outboxd = outbox.start().await;
    for (kind, numbers) in KINDS.into_iter().zip([1..=36, 101..=136]) {
        let key = format!("'{kind}' || CASE n % 4 WHEN 0 THEN n ELSE 0 END");
        let columns = [("exchange", &*format!("'{kind}'")), ("aggregate_id", &key)];
        outbox.write(numbers, &columns).await;
    }
    wait_for_reason(&outboxd, &["full"]).await;
    outbox.write(200..=200, &[]).await;
    host.wait_for(EVENTS, 1).await;
    assert!(!outbox.is_settled().await);

    eventually("a slow consumer has read every event", async || {
        let read = |kind| deduplicate(host.read_more(kind, Some(2)).iter().map(number));
        let counts = KINDS.map(|kind| read(kind).len());
        counts.iter().all(|count| *count >= 36).then_some(())
    })
    .await;
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received("classic"), Vec::from_iter(1..=36));
    assert_eq!(outbox.received("quorum"), Vec::from_iter(101..=136));
}

#[tokio::test(flavor = "multi_thread")]
async fn polling_passes_a_full_queue_of_the_same_exchange() {
    let mut outbox = Outbox::new(Source::Polling).await;
    outbox.setup.set("outboxd.rabbitmq.exchange", EVENTS);
    outbox.setup.set("max.queue.size", "50");
    let host = &outbox.host;
    host.declare_exchange(EVENTS, "direct");
    host.declare_queue(EVENTS, &json!({}));
    host.declare_queue(
        "full",
        &json!({"x-max-length": 1, "x-overflow": "reject-publish"}),
    );
    host.bind(EVENTS, "bound", EVENTS);
    host.bind(EVENTS, "full", "full");

    outbox.write(1..=3, &[("routing_key", "'full'")]).await;
    outbox.write(4..=203, &[("aggregate_id", "n")]).await;
    let outboxd = outbox.start().await;
    let are_others_marked = async || (outbox.pending_numbers().await == [2, 3]).then_some(());
    eventually("only the refused rows are pending", are_others_marked).await;
    wait_for_reason(&outboxd, &["destination_unavailable", "full"]).await;

    host.wait_for("full", 3).await;
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received("full"), [1, 2, 3]);
    assert_eq!(outbox.received(EVENTS), Vec::from_iter(4..=203));
}

/// Writes bad events with even numbers, each between two good ones. The first is one byte too
/// large, and the second exceeds the frame size, as in rabbitmq/rabbitmq-java-client#362.
async fn write_bad_between_good(outbox: &Outbox) {
    let payload =
        format!("CASE WHEN n IN (2, 3) THEN repeat('x', {MAX_BODY_BYTES} + 3 - n) ELSE '{{}}' END");
    let headers = "CASE n WHEN 4 THEN jsonb_build_object('large', repeat('x', 131072))
        WHEN 5 THEN jsonb_build_object('large', repeat('x', 130000))
        WHEN 6 THEN jsonb_build_object('CC', 'not a list') END";
    let routing_key = "repeat('r', CASE n WHEN 8 THEN 256 WHEN 9 THEN 255 ELSE 1 END)";
    let id = "CASE n WHEN 10 THEN repeat('i', 256) WHEN 11 THEN repeat('i', 255) ELSE n::text END";
    let columns = [
        ("aggregate_id", "n"),
        ("payload", &payload),
        ("headers", headers),
        ("routing_key", routing_key),
        ("event_id", id),
    ];
    outbox.write(1..=11, &columns).await;
}

const GOOD: [usize; 6] = [1, 3, 5, 7, 9, 11];

/// The events have different keys, so they are in flight together.
#[tokio::test(flavor = "multi_thread")]
async fn only_events_over_a_limit_are_dead_lettered() {
    let mut outbox = Outbox::new(Source::Wal).await;
    outbox.setup.set("outboxd.poison.policy", "dead-letter");
    outbox.host.declare_destination(EVENTS);
    outbox.host.declare_destination(DEAD);
    let outboxd = outbox.start().await;
    write_bad_between_good(&outbox).await;
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received_distinct(EVENTS), GOOD);
    assert_eq!(outbox.received_distinct(DEAD), [2, 4, 6, 8, 10]);
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_rows_over_a_limit_stay_pending_with_their_reason() {
    let outbox = Outbox::new(Source::Polling).await;
    outbox.host.declare_destination(EVENTS);
    let mut outboxd = outbox.start().await;
    write_bad_between_good(&outbox).await;
    outbox.write(12..=12, &[("aggregate_id", "2")]).await;
    eventually(
        "the bad rows are rejected, and the good marked",
        async || {
            let sql =
                "SELECT count(*)::text FROM outbox WHERE attempts > 0 AND last_error IS NOT NULL";
            let is_rejected = outbox.database.query_text(sql).await? == "5";
            (is_rejected && outbox.pending_numbers().await == [2, 4, 6, 8, 10, 12]).then_some(())
        },
    )
    .await;
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(outbox.received_distinct(EVENTS), GOOD);
}
