//! The manual's lines for consumer frameworks. The real frameworks have processed these messages.

use serde_json::{Value, json};

use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::rabbitmq::VirtualHost;
use crate::support::services::Services;

const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/sinks/rabbitmq.md");

/// Polls a table with the lines under a heading, and returns its row's properties and body.
async fn deliver(heading: &str, columns: &str, row: &str, queue: &str) -> (Value, Value) {
    let database = TestDatabase::empty(Services::shared()).await;
    let sql = format!(
        "CREATE TABLE outbox (id bigint PRIMARY KEY, {columns}); INSERT INTO outbox VALUES (1, {row})"
    );
    database.execute(&sql).await;
    let host = VirtualHost::new();
    host.declare_queue(queue, &json!({}));

    let mut setup = Setup::minimal(&database);
    host.configure_sink(&mut setup);
    setup.use_polling();
    setup.set("table.include.list", "public.outbox");
    setup.set("outboxd.poll.keep.days", "0");
    setup.set("extended.headers.enabled", "false");
    let manual = std::fs::read_to_string(MANUAL).unwrap();
    let (_, section) = manual.split_once(&format!("### {heading}\n")).unwrap();
    let lines = section.split("```").nth(1).unwrap().lines();
    for (option, value) in lines.filter_map(|line| line.split_once('=')) {
        setup.set(option, value);
    }

    let _outboxd = setup.start().await;
    let message = host.wait_for(queue, 1).await.remove(0);
    (
        message.properties,
        serde_json::from_slice(&message.body).unwrap(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn celery_task_has_its_id_header_and_properties() {
    let columns = "task_id text, task_name text, args jsonb, kwargs jsonb, priority int";
    let row = r#"'t-1', 'shop.add', '[2]', '{"y": 3}', 5"#;
    let (properties, body) = deliver("Celery", columns, row, "celery").await;

    assert_eq!(body, json!([[2], {"y": 3}, null]));
    assert_eq!(
        properties["headers"],
        json!({"id": "t-1", "task": "shop.add"})
    );
    assert_eq!(properties["content_type"], "application/json");
    assert_eq!(properties["content_encoding"], "utf-8");
    assert_eq!(properties["priority"], 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn symfony_message_has_its_type_header() {
    let row = r#"'{"order":7}', '{"type":"App\\Paid","Content-Type":"application/json"}'"#;
    let (properties, body) = deliver(
        "Symfony Messenger",
        "body text, headers text",
        row,
        "messages",
    )
    .await;

    assert_eq!(body, json!({"order": 7}));
    assert_eq!(
        properties["headers"],
        json!({"id": "1", "type": "App\\Paid", "Content-Type": "application/json"})
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn nestjs_event_has_a_pattern_and_data() {
    let columns = "aggregate_id text, event_type text, payload jsonb";
    let (_, body) = deliver(
        "NestJS",
        columns,
        r#"'7', 'order.paid', '{"order": 7}'"#,
        "orders",
    )
    .await;

    assert_eq!(body, json!({"pattern": "order.paid", "data": {"order": 7}}));
}
