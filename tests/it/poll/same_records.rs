//! Wherever events come from and wherever they go, they are the same.

use serde_json::Value;

use crate::sinks::event_hubs::{KEY, Namespace};
use crate::support::cosmos::{self, Cosmos};
use crate::support::outboxd::Setup;
use crate::support::polled::Polled;
use crate::support::service_bus::ServiceBus;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

/// With everything that a converter could take for something else.
const EVENTS: &str = r#"
    INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
    SELECT gen_random_uuid(), 'claim', 'CLM-' || n % 3, 'Counted', jsonb_build_object('n', n, 'by', 'Zoë "Z"', 'sum', 1.50)
    FROM generate_series(1, 10) n;
    INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
    VALUES (gen_random_uuid(), 'claim', '', 'Empty', '{}'), (gen_random_uuid(), 'claim', 'CLM-1', 'Text', '"text"')"#;
const MARKED: &str = "UPDATE outbox SET processed_on_utc = NULL";

/// An event without where it lies.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Event {
    key: String,
    id: String,
    kind: String,
    value: String,
}

fn of_kafka(kafka: &str, topic: &str) -> Vec<Event> {
    let event = |record: &Record| {
        let names: Vec<&str> = record
            .headers
            .iter()
            .map(|(name, _)| name.as_str())
            .collect();
        assert_eq!(names, ["id", "eventType"]);
        Event {
            key: record.key_text(),
            id: record.id(),
            kind: record.header("eventType").expect("a type"),
            value: record.value_text(),
        }
    };
    topic::read_all(kafka, topic).iter().map(event).collect()
}

fn of_service_bus(message: &Value) -> Event {
    let text = |name: &str| message[name].as_str().unwrap_or_default().to_owned();
    Event {
        key: text("session_id"),
        id: text("message_id"),
        kind: text("subject"),
        value: text("body"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_a_polled_table_and_documents_bring_the_same_wherever_they_go() {
    let polled = Polled::outbox(Services::shared()).await;
    let (database, name) = (&polled.database, &polled.database.name);
    let kafka = database.services.kafka.as_str();
    let bus = ServiceBus::start(&["--queue", "logged", "--queue", "polled"]);
    let hubs = Namespace::start();
    let to_topic = |setup: &mut Setup, topic: &str| {
        setup.set("transforms.outbox.route.topic.replacement", topic);
    };
    let to_bus = |setup: &mut Setup, queue: &str| {
        bus.receives_from(setup);
        setup.set("outboxd.servicebus.entity", queue);
    };

    // From the log.
    let topics = ["logged", "polled"].map(|source| format!("{name}.{source}"));
    let mut log_to_kafka = Setup::of(database);
    to_topic(&mut log_to_kafka, &topics[0]);
    let mut log_to_bus = Setup::of(database);
    to_bus(&mut log_to_bus, "logged");
    log_to_bus.set("slot.name", &format!("{name}_bus"));
    let mut running = [log_to_kafka.start().await, log_to_bus.start().await];
    database.execute(EVENTS).await;
    database.all_confirmed().await;
    let count = polled.count("true").await;
    let expected = of_kafka(kafka, &topics[0]);
    assert_eq!(expected.len(), count);
    let read = |queue: &str| -> Vec<Event> {
        let messages = bus.read(queue, count, &[]);
        messages.iter().map(of_service_bus).collect()
    };
    assert_eq!(read("logged"), expected, "log to Service Bus");
    for outboxd in &mut running {
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    }

    // From the table, where nothing is marked yet.
    assert_eq!(polled.marked().await.len(), 0);
    let poll = async |setup: &Setup| {
        database.execute(MARKED).await;
        let mut outboxd = setup.spawn();
        polled.all_marked().await;
        assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    };
    let mut to_kafka = polled.instance("single");
    to_topic(&mut to_kafka, &topics[1]);
    poll(&to_kafka).await;
    assert_eq!(of_kafka(kafka, &topics[1]), expected, "poll to Kafka");

    // From documents that say the same.
    let cosmos = Cosmos::start(2, &[]);
    let document = |event: &Event| {
        let mut document = cosmos::event(&event.key, &event.kind, &event.value);
        document["id"] = event.id.as_str().into();
        document
    };
    let documents: Vec<Value> = expected.iter().map(document).collect();
    cosmos.put(&documents).await;
    let mut of_documents = cosmos.read_by();
    let topic = format!("{name}.documents");
    let map = format!("{topic}#orders");
    of_documents.set("azure.cosmos.source.containers.topicMap", &map);
    let mut outboxd = of_documents.spawn();
    cosmos.all_published().await;
    assert_eq!(outboxd.stop().await, 0, "{}", outboxd.log());
    assert_eq!(of_kafka(kafka, &topic), expected, "Cosmos DB to Kafka");

    let mut to_queue = polled.instance("single");
    to_bus(&mut to_queue, "polled");
    poll(&to_queue).await;
    assert_eq!(read("polled"), expected, "poll to Service Bus");

    let mut to_hub = polled.instance("single");
    hubs.receives_from(&mut to_hub, KEY);
    to_topic(&mut to_hub, "hub");
    topic::create(&hubs.address(), "hub", 1).await;
    poll(&to_hub).await;
    assert_eq!(
        of_kafka(&hubs.address(), "hub"),
        expected,
        "poll to Event Hubs"
    );
}
