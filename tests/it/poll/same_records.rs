//! Events are identical across sources and sinks.

use serde_json::Value;

use crate::sinks::event_hubs::{CONNECTION_STRING, MockNamespace};
use crate::support::cosmos::{self, MockCosmos};
use crate::support::outboxd::Setup;
use crate::support::polled::PolledOutbox;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

/// Events with values that a converter could misinterpret.
const INSERT_EVENTS: &str = r#"
    INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
    SELECT gen_random_uuid(), 'claim', 'CLM-' || n % 3, 'Counted', jsonb_build_object('n', n, 'by', 'Zoë "Z"', 'sum', 1.50)
    FROM generate_series(1, 10) n;
    INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
    VALUES (gen_random_uuid(), 'claim', '', 'Empty', '{}'), (gen_random_uuid(), 'claim', 'CLM-1', 'Text', '"text"')"#;
const RESET_MARKS: &str = "UPDATE outbox SET processed_on_utc = NULL";

/// An event's content, without its partition or offset.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct EventContent {
    key: String,
    id: String,
    kind: String,
    value: String,
}

fn read_kafka_events(kafka: &str, topic: &str) -> Vec<EventContent> {
    let event = |record: &Record| {
        let names: Vec<&str> = record
            .headers
            .iter()
            .map(|(name, _)| name.as_str())
            .collect();
        assert_eq!(names, ["id", "eventType"]);
        EventContent {
            key: record.key_text(),
            id: record.id(),
            kind: record.header("eventType").expect("a type"),
            value: record.value_text(),
        }
    };
    topic::read_all(kafka, topic).iter().map(event).collect()
}

fn parse_service_bus_event(message: &Value) -> EventContent {
    let text = |name: &str| message[name].as_str().unwrap_or_default().to_owned();
    EventContent {
        key: text("session_id"),
        id: text("message_id"),
        kind: text("subject"),
        value: text("body"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_sources_and_sinks_produce_identical_events() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let (database, name) = (&polled.database, &polled.database.name);
    let kafka = database.services.kafka.as_str();
    let bus = MockServiceBus::start(&["--queue", "logged", "--queue", "polled"]);
    let hubs = MockNamespace::start();
    let to_topic = |setup: &mut Setup, topic: &str| {
        setup.set("transforms.outbox.route.topic.replacement", topic);
    };
    let to_bus = |setup: &mut Setup, queue: &str| {
        bus.configure_sink(setup);
        setup.set("outboxd.servicebus.entity", queue);
    };

    // From the WAL.
    let topics = ["logged", "polled"].map(|source| format!("{name}.{source}"));
    let mut wal_to_kafka = Setup::new(database);
    to_topic(&mut wal_to_kafka, &topics[0]);
    let mut wal_to_bus = Setup::new(database);
    to_bus(&mut wal_to_bus, "logged");
    wal_to_bus.set("slot.name", &format!("{name}_bus"));
    let mut running = [wal_to_kafka.start().await, wal_to_bus.start().await];
    database.execute(INSERT_EVENTS).await;
    database.wait_until_confirmed().await;
    let count = polled.count("true").await;
    let expected = read_kafka_events(kafka, &topics[0]);
    assert_eq!(expected.len(), count);
    let read = |queue: &str| -> Vec<EventContent> {
        let messages = bus.receive(queue, count, &[]);
        messages.iter().map(parse_service_bus_event).collect()
    };
    assert_eq!(read("logged"), expected, "WAL to Service Bus");
    for outboxd in &mut running {
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }

    // From the polled table, in which no row is marked yet.
    assert_eq!(polled.processed_ids().await.len(), 0);
    let poll = async |setup: &Setup| {
        database.execute(RESET_MARKS).await;
        let mut outboxd = setup.spawn();
        polled.wait_until_processed().await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    };
    let mut to_kafka = polled.instance_setup("single");
    to_topic(&mut to_kafka, &topics[1]);
    poll(&to_kafka).await;
    assert_eq!(
        read_kafka_events(kafka, &topics[1]),
        expected,
        "poll to Kafka"
    );

    // From equivalent Cosmos DB documents.
    let cosmos = MockCosmos::start(2, &[]);
    let document = |event: &EventContent| {
        let mut document = cosmos::event_document(&event.key, &event.kind, &event.value);
        document["id"] = event.id.as_str().into();
        document
    };
    let documents: Vec<Value> = expected.iter().map(document).collect();
    cosmos.insert_documents(&documents).await;
    let mut cosmos_setup = cosmos.connector_setup();
    let topic = format!("{name}.documents");
    let map = format!("{topic}#orders");
    cosmos_setup.set("azure.cosmos.source.containers.topicMap", &map);
    let mut outboxd = cosmos_setup.spawn();
    cosmos.wait_until_published().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(
        read_kafka_events(kafka, &topic),
        expected,
        "Cosmos DB to Kafka"
    );

    let mut to_queue = polled.instance_setup("single");
    to_bus(&mut to_queue, "polled");
    poll(&to_queue).await;
    assert_eq!(read("polled"), expected, "poll to Service Bus");

    let mut to_hub = polled.instance_setup("single");
    hubs.configure_sink(&mut to_hub, CONNECTION_STRING);
    to_topic(&mut to_hub, "hub");
    topic::create(&hubs.address(), "hub", 1).await;
    poll(&to_hub).await;
    assert_eq!(
        read_kafka_events(&hubs.address(), "hub"),
        expected,
        "poll to Event Hubs"
    );
}
