//! Avro together with tracing, logical decoding messages, gap repair and Service Bus.

use serde_json::json;

use super::{claim_records, claim_topic, use_avro};
use crate::support::collector::Collector;
use crate::support::database::{TestDatabase, execute};
use crate::support::missing_events::{wait_for_open_gap, wait_until_gaps_close};
use crate::support::outboxd::Setup;
use crate::support::polled::PolledOutbox;
use crate::support::registry::SchemaRegistry;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;
use crate::support::topic;

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_messages_are_traced_and_encoded() {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let sql = format!("ALTER TABLE outbox ADD trace text DEFAULT '{PARENT}'");
    database.execute(&sql).await;
    let mut setup = Setup::new(&database);
    use_avro(&mut setup, &registry.confluent_url());
    setup.set("outboxd.tracing.context", "trace");
    setup.set("transforms", "decode,outbox");
    let decode = "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent";
    setup.set("transforms.decode.type", decode);
    let collector = Collector::mock().await;
    collector.configure(&mut setup);
    let _outboxd = setup.start().await;
    database.insert_event("K", r#"{"n":1}"#).await;
    let message = json!({"id": "1", "aggregate_type": "claim", "aggregate_id": "K", "type": "t",
        "payload": r#"{"n":2}"#, "trace": PARENT});
    let sql = format!("SELECT pg_logical_emit_message(true, 'outbox', '{message}')");
    database.execute(&sql).await;
    database.wait_until_confirmed().await;

    let records = claim_records(&database);
    let expected = [1, 2].map(|n| (json!("K"), json!({ "n": n })));
    assert_eq!(registry.deserialize(&records), expected);
    for record in records {
        let traceparent = record.header("traceparent").expect("a traceparent");
        let span = collector.wait_for_span(&traceparent).await;
        assert!(span.is_child_of(PARENT), "{span:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn gap_is_audited_and_repaired_with_only_the_missing_event() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    topic::create(&database.services.kafka, &claim_topic(&database), 1).await;
    let mut setup = Setup::new(&database);
    use_avro(&mut setup, &SchemaRegistry::shared().confluent_url());
    let outboxd = setup.start().await;
    database.insert_event("sent", r#"{"n":1}"#).await;
    database.wait_until_confirmed().await;
    let name = &database.name;
    let sql = format!(
        r#"ALTER PUBLICATION {name} DROP TABLE outbox;
           INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'lost', 't', '{{"m":2}}');
           ALTER PUBLICATION {name} ADD TABLE outbox"#
    );
    execute(&database.open_session().await, &sql).await;

    let gap = wait_for_open_gap(&outboxd, "missing").await;
    assert_eq!(gap.missing, 1, "{gap:?}");
    gap.repair();
    wait_until_gaps_close(&outboxd).await;
    let records = claim_records(&database).into_iter();
    let keys = Vec::from_iter(records.map(|record| record.key.unwrap()[6..].to_vec()));
    assert_eq!(keys, [b"sent", b"lost"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn service_bus_message_has_an_avro_body() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    polled.database.insert_event("K", r#"{"n":1}"#).await;
    let bus = MockServiceBus::start(&["--queue", "events"]);
    let mut setup = polled.instance_setup("single");
    bus.configure_sink(&mut setup);
    setup.set("outboxd.servicebus.entity", "events");
    for (name, value) in SchemaRegistry::shared().confluent_settings("value") {
        setup.set(&name, &value);
    }
    setup.set("transforms.outbox.table.expand.json.payload", "true");
    setup.set("transforms", "outbox,avro");
    setup.set(
        "transforms.avro.type",
        "org.apache.kafka.connect.transforms.InsertHeader",
    );
    setup.set("transforms.avro.header", "content-type");
    setup.set("transforms.avro.value.literal", "avro/binary");
    let _outboxd = setup.spawn();
    polled.wait_until_processed().await;
    let message = bus.receive("events", 1, &[]).remove(0);
    let body = message["body"].as_str().unwrap();
    assert!(
        body.starts_with('\0') && body.ends_with("\x02\x02\x02"),
        "{message}"
    );
    assert_eq!(message["content_type"], "avro/binary");
    assert_eq!(message["session_id"], "K");
}
