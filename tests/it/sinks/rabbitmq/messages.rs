//! What a consumer receives: exchange, routing key, properties, headers and body.

use serde_json::{Value, json};

use super::for_both_sources;
use super::outbox::{EVENTS, Outbox, Source, number};
use crate::support::eventually;

const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// Exchange and routing key both vary by row, as in debezium/debezium-server#161.
async fn row_decides_exchange_routing_key_properties_and_body(source: Source) {
    let mut outbox = Outbox::new(source).await;
    outbox.host.declare_destination(EVENTS);
    outbox.host.declare_exchange("shop:Änderungen", "fanout");
    outbox.host.bind("shop:Änderungen", "", EVENTS);
    for (option, value) in [
        ("outboxd.message.value", "payload|base64"),
        ("outboxd.message.header.eventType", "type"),
        ("outboxd.message.correlation.id", "correlation"),
        ("outboxd.tracing.context", "trace"),
    ] {
        outbox.setup.set(option, value);
    }
    let database = &outbox.database;
    (database.execute("ALTER TABLE outbox ADD correlation text, ADD trace text")).await;
    let outboxd = outbox.start().await;
    let rows = format!(
        r#"INSERT INTO outbox (id, event_id, aggregate_id, exchange, routing_key, payload, headers, correlation, trace) VALUES
           (1, 'e-1', 'Zoë', 'events', 'order.größe', 'e30=', '{{"by": "Zoë", "empty": "", "none": null, "type": "App.Paid"}}', 'c-1', '{TRACE}'),
           (2, 'e-1', '', 'shop:Änderungen', '', 'AP/+', '{{"content-type": "application/octet-stream"}}', NULL, NULL),
           (3, NULL, NULL, '', 'events', '', NULL, NULL, NULL),
           (4, 'e-4', 'k', 'events', NULL, NULL, NULL, NULL, NULL)"#
    );
    database.execute(&rows).await;
    outbox.finish(outboxd).await;

    let mut messages = outbox.host.read(EVENTS);
    messages.sort_by_key(number);
    let sent = (messages.iter()).map(|it| (&*it.exchange, &*it.routing_key, it.id(), &*it.body));
    let expected: [(_, _, _, &[u8]); 4] = [
        (EVENTS, "order.größe", Some("e-1"), b"{}"),
        ("shop:Änderungen", "", Some("e-1"), b"\x00\xff\xfe"),
        ("", EVENTS, None, b""),
        (EVENTS, "", Some("e-4"), b""),
    ];
    assert_eq!(Vec::from_iter(sent), expected);

    let mut properties = messages[0].properties.clone();
    let seconds = properties["timestamp"].take().as_u64();
    let in_seconds = 1_000_000_000..10_000_000_000;
    assert!(in_seconds.contains(&seconds.expect("a timestamp")));
    let expected = json!({
        "delivery_mode": 2,
        "message_id": "e-1",
        "type": "Placed",
        "content_type": "application/json",
        "correlation_id": "c-1",
        "timestamp": null,
        "headers": {
            "id": "e-1", "eventType": "Placed", "correlation-id": "c-1", "type": "App.Paid",
            "number": "1", "key": "Zoë", "by": "Zoë", "empty": "", "traceparent": TRACE,
        },
    });
    assert_eq!(properties, expected);
    let content_type = &messages[1].properties["content_type"];
    assert_eq!(content_type, "application/octet-stream");
}
for_both_sources!(row_decides_exchange_routing_key_properties_and_body);

async fn key_keeps_its_order_across_exchanges(source: Source) {
    let outbox = Outbox::new(source).await;
    outbox.host.declare_destination(EVENTS);
    for exchange in ["placed", "item", "paid"] {
        outbox.host.declare_exchange(exchange, "fanout");
        outbox.host.bind(exchange, "", EVENTS);
    }
    let outboxd = outbox.start().await;

    let exchange = "(ARRAY['placed', 'item', 'item', 'paid'])[n % 4 + 1]";
    let columns = [("exchange", exchange), ("aggregate_id", "n / 4")];
    outbox.write(0..=199, &columns).await;
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), Vec::from_iter(0..=199));
}
for_both_sources!(key_keeps_its_order_across_exchanges);

#[tokio::test(flavor = "multi_thread")]
async fn peek_shows_the_properties_and_headers_that_arrive() {
    let outbox = Outbox::new(Source::Polling).await;
    outbox.host.declare_destination(EVENTS);
    outbox
        .write(1..=1, &[("headers", r#"'{"type": "App.Paid"}'"#)])
        .await;
    let peek = outbox.setup.run_command("peek", &["--json"]);
    let preview: Value = serde_json::from_str(&peek.stdout).unwrap();

    outbox.finish(outbox.start().await).await;
    let message = outbox.host.read(EVENTS).remove(0);
    let headers = preview["headers"].as_array().unwrap().iter();
    let headers = headers.map(|header| (header["name"].as_str().unwrap(), header["value"].clone()));
    assert_eq!(Value::from_iter(headers), message.properties["headers"]);
    for name in ["message_id", "type", "content_type"] {
        assert_eq!(
            preview["properties"][name], message.properties[name],
            "{name}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_without_exchange_or_queue_block_no_event() {
    const HEARTBEATS: &str = "__debezium-heartbeat.golden";
    let mut outbox = Outbox::new(Source::Wal).await;
    let setup = &mut outbox.setup;
    setup.set("heartbeat.interval.ms", "100");
    setup.set("heartbeat.action.query", "INSERT INTO beats VALUES (1)");
    let (host, database) = (&outbox.host, &outbox.database);
    database.execute("CREATE TABLE beats (n int)").await;
    host.declare_destination(EVENTS);
    let outboxd = outbox.start().await;
    let deliver_after_heartbeats = async |number| {
        database.execute("DELETE FROM beats").await;
        eventually("two more heartbeats are due", async || {
            let sql = "SELECT CASE WHEN count(*) >= 2 THEN '' END FROM beats";
            database.query_text(sql).await
        })
        .await;
        outbox.write(number..=number, &[]).await;
        outbox.wait_until_settled().await;
        outboxd.wait_for_ready_status(200).await;
    };
    deliver_after_heartbeats(1).await;
    host.declare_exchange(HEARTBEATS, "topic");
    deliver_after_heartbeats(2).await;
    host.declare_destination(HEARTBEATS);
    host.wait_for(HEARTBEATS, 1).await;
    assert_eq!(outboxd.unsent_events("unroutable").await, 0.0);
    outbox.finish(outboxd).await;
    assert_eq!(outbox.received(EVENTS), [1, 2]);
}
