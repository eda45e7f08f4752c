//! Delivers an event with the connector file that begins each source and sink page.

mod example;

use serde_json::json;

use self::example::Example;
use crate::sqlserver_mock::MockSqlServer;
use crate::sqlserver_mock::table::Table;
use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::database::{EXAMPLE_DDL, TestDatabase};
use crate::support::guide::project_dir;
use crate::support::mysql::Server;
use crate::support::outboxd::Outboxd;
use crate::support::rabbitmq::VirtualHost;
use crate::support::registry::SchemaRegistry;
use crate::support::secured_kafka::{Listener, certificates};
use crate::support::service_bus::MockServiceBus;
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::topic::Record;
use crate::support::{eventually, topic};

const KEY: &str = "CLM-1";
const PAYLOAD: &str = r#"{"note": "first event"}"#;

/// Declares a test for each page, and the list of those pages.
macro_rules! examples {
    ($($test:ident: $page:literal => $deliver:ident,)*) => {
        const TESTED_PAGES: &[&str] = &[$($page),*];
        $(
            #[tokio::test(flavor = "multi_thread")]
            async fn $test() {
                $deliver(Example::read($page)).await;
            }
        )*
    };
}

examples! {
    wal_example_delivers: "docs/sources/postgresql.md" => deliver_from_wal,
    managed_example_delivers: "docs/sources/managed-postgresql.md" => deliver_with_verified_server,
    tenants_example_delivers: "docs/sources/tenants.md" => deliver_from_tenant,
    polling_example_delivers: "docs/sources/polling.md" => deliver_by_polling,
    mysql_example_delivers: "docs/sources/mysql.md" => deliver_from_binlog,
    sqlserver_example_delivers: "docs/sources/sqlserver.md" => deliver_from_change_table,
    cosmos_example_delivers: "docs/sources/cosmos.md" => deliver_from_cosmos,
    kafka_example_delivers: "docs/sinks/kafka.md" => deliver_with_scram,
    rabbitmq_example_delivers: "docs/sinks/rabbitmq.md" => deliver_to_rabbitmq,
    servicebus_example_delivers: "docs/sinks/servicebus.md" => deliver_to_service_bus,
    records_example_delivers: "docs/sinks/records.md" => deliver_from_wal,
    envelope_example_delivers: "docs/sinks/change-events.md" => deliver_envelope,
    avro_example_delivers: "docs/sinks/avro.md" => deliver_as_avro,
}

#[test]
fn every_source_and_sink_page_has_a_tested_example() {
    for dir in ["docs/sources", "docs/sinks"] {
        for entry in std::fs::read_dir(project_dir().join(dir)).expect(dir) {
            let page = format!("{dir}/{}", entry.unwrap().file_name().display());
            assert!(TESTED_PAGES.contains(&&*page), "{page} has no test");
        }
    }
}

async fn deliver_from_wal(example: Example) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    assert_is_event(&stream_to_kafka(example, &database).await);
}

async fn deliver_envelope(mut example: Example) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let kafka = &database.services.kafka;
    example.replace("bootstrap.servers", kafka);
    let outboxd = stream_event(example, &database).await;

    let record = receive_record(outboxd, kafka, "claims.public.outbox").await;
    let value: serde_json::Value = serde_json::from_str(&record.value_text()).expect("JSON");
    assert_eq!(value["payload"]["after"]["payload"], PAYLOAD);
}

async fn deliver_with_verified_server(mut example: Example) {
    example.replace("database.sslrootcert", Services::shared().pg_ca.display());
    deliver_from_wal(example).await;
}

async fn deliver_from_tenant(example: Example) {
    let database = TestDatabase::empty(Services::shared()).await;
    for schema in ["tenant_a", "tenant_b"] {
        let tables = EXAMPLE_DDL.replace("public.", "");
        let sql = format!("CREATE SCHEMA {schema}; SET search_path = {schema}; {tables}");
        database.execute(&sql).await;
    }
    assert_is_event(&stream_to_kafka(example, &database).await);
}

async fn deliver_by_polling(mut example: Example) {
    let database = TestDatabase::empty(Services::shared()).await;
    let (kafka, name) = (&database.services.kafka, &database.name);
    let tables = include_str!("../../../sql/outbox-messages.sql");
    database.execute(tables).await;
    example.replace("bootstrap.servers", kafka);
    example.prepare_postgres(&database);
    let insert = format!(
        "INSERT INTO outbox_messages (message_id, type, payload, partition_key)
         VALUES (gen_random_uuid(), '{name}', '{PAYLOAD}', '{KEY}')"
    );
    database.execute(&insert).await;
    assert_is_event(&receive_record(example.run(), kafka, name).await);
}

async fn deliver_from_binlog(mut example: Example) {
    let (server, kafka) = (Server::shared(), Services::without_postgres().kafka);
    let (root, route) = (server.root().await, uuid::Uuid::new_v4().simple());
    example.replace("database.hostname", "127.0.0.1");
    example.set("database.port", server.port());
    example.replace("bootstrap.servers", &kafka);
    // The examples have the same name, and so the same key in the offsets topic.
    example.set("offset.storage.topic", format!("offsets-{}", server.port()));
    let (user, password) = (example.get("database.user"), Example::SECRET);
    let account = format!("CREATE USER {user} IDENTIFIED BY '{password}'");
    let remove = format!("DROP DATABASE IF EXISTS claims; DROP USER IF EXISTS {user}");
    let prepare = format!("{remove}; CREATE DATABASE claims; {account}");
    root.execute(&prepare).await;
    root.execute(&example.setup_script()).await;
    let insert = format!(
        "INSERT INTO claims.outbox (id, aggregate_type, aggregate_id, type, payload)
         VALUES (UUID(), '{route}', '{KEY}', 'ClaimSubmitted', '{PAYLOAD}')"
    );
    root.execute(&insert).await;
    assert_is_event(&receive_record(example.run(), &kafka, &route.to_string()).await);
    root.execute(&remove).await;
}

async fn deliver_from_change_table(mut example: Example) {
    let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
    mock.enable_cdc();
    let certificate = scratch_dir("certificates").join("trusted.pem");
    std::fs::write(&certificate, mock.use_certificate("localhost")).expect("write the certificate");
    let kafka = Services::shared().kafka;
    example.replace("database.hostname", "localhost");
    example.set("database.port", mock.port);
    example.set("driver.trustStore", certificate.display());
    example.replace("bootstrap.servers", &kafka);
    let route = uuid::Uuid::new_v4().simple().to_string();
    let transaction = mock.begin();
    transaction.write_payload(KEY, &route, PAYLOAD);
    transaction.commit();
    mock.run_capture();
    assert_is_event(&receive_record(example.run(), &kafka, &route).await);
    mock.assert_no_unknown_statements();
}

async fn deliver_from_cosmos(mut example: Example) {
    let cosmos = MockCosmos::start(1, &[]);
    example.replace("azure.cosmos.account.endpoint", &cosmos.endpoint);
    example.replace("azure.cosmos.account.key", &cosmos.key);
    let bus = start_service_bus(&mut example);
    let event = event_document(KEY, "ClaimSubmitted", PAYLOAD);
    cosmos.insert_documents(&[event]).await;
    assert_message_arrives(example.run(), &bus).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cosmos_example_without_a_flag_delivers_and_marks() {
    let cosmos = MockCosmos::start_with("key=/partitionKey,ttl=-1", &[]);
    let mut example = Example::read("docs/sources/cosmos.md");
    example.append_block("outboxd.cosmos.events=");
    example.replace("azure.cosmos.account.endpoint", &cosmos.endpoint);
    example.replace("azure.cosmos.account.key", &cosmos.key);
    let bus = start_service_bus(&mut example);
    let document = |id: &str, kind: &str, time: &str| {
        let data = json!({"action": "Paid", "createdAt": format!("2026-12-17T{time}")});
        json!({"id": id, "type": kind, "partitionKey": KEY, "data": data, "ttl": 36_000})
    };
    let documents = [
        document("second", "domainEvent", "11:30:00+01:00"),
        document("first", "domainEvent", "12:00:00+02:00"),
        document("other", "contact", "08:00:00Z"),
    ];
    cosmos.insert_documents(&documents).await;
    let mut outboxd = example.run();
    let marked = eventually("both events are marked", async || {
        assert_eq!(outboxd.exit_status(), None, "{}", outboxd.log());
        let mut marked = cosmos.documents().await;
        marked.retain(|it| it["sentAt"].is_string());
        (marked.len() >= 2).then_some(marked)
    })
    .await;
    assert_eq!(outboxd.stop().await, 0);
    assert!(marked.iter().all(|it| it["ttl"] == 36_000), "{marked:?}");
    let accepted = bus.accepted();
    // These ids could recur in another partition, so the messages have digests.
    assert!(
        accepted
            .iter()
            .all(|message| uuid::Uuid::try_parse(&message.id).is_ok())
    );
    let sent = Vec::from_iter(
        accepted
            .into_iter()
            .map(|message| (message.key, message.body)),
    );
    let message = |document: &serde_json::Value| (KEY.to_owned(), document["data"].clone());
    assert_eq!(sent, [&documents[1], &documents[0]].map(message));
}

async fn deliver_with_scram(mut example: Example) {
    let kafka = DedicatedKafka::shared_secured();
    let user = example.get("producer.override.sasl.username");
    let add_user = format!(
        "--alter --entity-type users --entity-name {user} --add-config SCRAM-SHA-512=[password={}]",
        Example::SECRET
    );
    kafka.run_tool("configs", &add_user.split(' ').collect::<Vec<_>>());

    let database = TestDatabase::with_outbox(Services::shared().with_kafka(&kafka)).await;
    let ca = certificates().join("root.pem");
    example.replace(
        "bootstrap.servers",
        kafka.secured_address(Listener::SaslOverTls),
    );
    example.replace("producer.override.ssl.ca.location", ca.display());
    let outboxd = stream_event(example, &database).await;
    assert_is_event(&receive_record(outboxd, &kafka.address(), &database.name).await);
}

async fn deliver_to_rabbitmq(mut example: Example) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let (host, exchange) = (VirtualHost::new(), "claims");
    host.declare_destination(exchange);
    host.set_password(Example::SECRET);
    let url = format!("amqp://{}/{}", host.node.address(), host.name);
    example.replace("outboxd.rabbitmq.url", url);
    example.replace("outboxd.rabbitmq.username", &host.name);
    let mut outboxd = stream_event(example, &database).await;
    let message = host.wait_for(exchange, 1).await.remove(0);
    assert_eq!(outboxd.stop().await, 0);
    assert_eq!(
        message.routing_key,
        format!("{}.claimsubmitted", database.name)
    );
    assert_eq!(message.properties["type"], "ClaimSubmitted");
    assert_eq!(message.body_text(), PAYLOAD);
}

async fn deliver_to_service_bus(mut example: Example) {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let bus = start_service_bus(&mut example);
    assert_message_arrives(stream_event(example, &database).await, &bus).await;
}

async fn deliver_as_avro(mut example: Example) {
    let registry = SchemaRegistry::shared();
    let database = TestDatabase::with_outbox(Services::shared()).await;
    let url = registry.confluent_url();
    example.replace("value.converter.schema.registry.url", url);
    let record = stream_to_kafka(example, &database).await;
    assert_eq!(record.key_text(), KEY);
    // A magic byte and the schema's id precede the data, which ends with the only field.
    let value = record.value.expect("a value");
    assert!(
        value[0] == 0 && value.ends_with(b"first event"),
        "{value:?}"
    );
}

async fn stream_to_kafka(mut example: Example, database: &TestDatabase) -> Record {
    let kafka = &database.services.kafka;
    example.replace("bootstrap.servers", kafka);
    let outboxd = stream_event(example, database).await;
    receive_record(outboxd, kafka, &database.name).await
}

/// Creates the slot, writes an event that is routed by the database's name, and starts outboxd.
async fn stream_event(mut example: Example, database: &TestDatabase) -> Outboxd {
    example.prepare_postgres(database);
    let insert = format!(
        "INSERT INTO outbox VALUES (gen_random_uuid(), '{}', '{KEY}', 'ClaimSubmitted', '{PAYLOAD}')",
        database.name
    );
    database.execute(&insert).await;
    example.run()
}

/// Returns the record in the topic whose name contains `route`, stops outboxd and deletes the topic.
async fn receive_record(mut outboxd: Outboxd, kafka: &str, route: &str) -> Record {
    let name = eventually("the event's topic exists", async || {
        assert_eq!(outboxd.exit_status(), None);
        topic::list(kafka).into_iter().find(|it| it.contains(route))
    })
    .await;
    let mut records = topic::read_until(kafka, &name, |records| !records.is_empty());
    assert_eq!(outboxd.stop().await, 0);
    topic::delete(kafka, &name).await;
    records.remove(0)
}

#[track_caller]
fn assert_is_event(record: &Record) {
    assert_eq!([record.key_text(), record.value_text()], [KEY, PAYLOAD]);
}

/// Starts a mock that has the example's queue, and connects the example to it.
fn start_service_bus(example: &mut Example) -> MockServiceBus {
    let bus = MockServiceBus::start(&["--queue", example.get("outboxd.servicebus.entity")]);
    let option = "outboxd.servicebus.connection.string";
    example.replace(option, &bus.connection_string);
    bus
}

async fn assert_message_arrives(mut outboxd: Outboxd, bus: &MockServiceBus) {
    let message = eventually("the message arrives", async || {
        assert_eq!(outboxd.exit_status(), None);
        bus.accepted().pop()
    })
    .await;
    assert_eq!(message.key, KEY);
    assert_eq!(message.body["note"], "first event");
    assert_eq!(outboxd.stop().await, 0);
}
