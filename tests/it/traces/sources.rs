//! Trace contexts and spans for each source, and on Service Bus.

use serde_json::json;

use super::{COLUMN_OPTION, PARENT, create_role, insert, records};
use crate::sqlserver::columns::fixture;
use crate::support::collector::{Collector, ReceivedSpan};
use crate::support::cosmos::{MockCosmos, event_document};
use crate::support::database::TestDatabase;
use crate::support::outboxd::Setup;
use crate::support::polled::PolledOutbox;
use crate::support::service_bus::MockServiceBus;
use crate::support::services::Services;
use crate::support::topic::{self, Record};

/// Returns the span that the record refers to, which must be a child of the application's.
async fn span_of(collector: &Collector, record: &Record) -> ReceivedSpan {
    let traceparent = record.header("traceparent").expect("a traceparent");
    let span = collector.wait_for_span(&traceparent).await;
    assert!(span.is_child_of(PARENT), "{span:?}");
    span
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_rows_and_logical_messages_are_traced() {
    let database = TestDatabase::with_outbox(Services::shared()).await;
    database
        .execute("ALTER TABLE outbox ADD tracingspancontext char(60)")
        .await;
    insert(&database, "claim", PARENT, 1).await;
    let mut setup = Setup::new(&database);
    setup.set("snapshot.mode", "initial");
    setup.set("transforms", "trace,decode,outbox");
    setup.set(
        "transforms.trace.type",
        "io.debezium.transforms.tracing.ActivateTracingSpan",
    );
    let decode = "io.debezium.connector.postgresql.transforms.DecodeLogicalDecodingMessageContent";
    setup.set("transforms.decode.type", decode);
    create_role(&database, &mut setup);
    let collector = Collector::mock().await;
    collector.configure(&mut setup);
    let _outboxd = setup.start().await;
    let message = json!({"id": "1", "aggregate_type": "claim", "aggregate_id": "k", "type": "t",
        "payload": "{}", "tracingspancontext": {"traceparent": PARENT}});
    let sql = format!("SELECT pg_logical_emit_message(true, 'outbox', '{message}')");
    database.execute(&sql).await;
    database.wait_until_confirmed().await;
    let records = records(&database, "claim");
    assert_eq!(records.len(), 2);
    for record in records {
        span_of(&collector, &record).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn polled_row_reaches_service_bus_with_diagnostic_id() {
    let polled = PolledOutbox::with_outbox(Services::shared()).await;
    let sql = format!(
        "ALTER TABLE outbox ADD parent text, ADD state text;
         INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload, created_at, parent, state)
         VALUES (gen_random_uuid(), 'claim', 'k', 't', '{{}}', to_timestamp(1700000000), '{PARENT}', 'k=v')"
    );
    polled.database.execute(&sql).await;
    let bus = MockServiceBus::start(&["--queue", "events"]);
    let mut setup = polled.instance_setup("single");
    bus.configure_sink(&mut setup);
    setup.set("outboxd.servicebus.entity", "events");
    setup.set("outboxd.servicebus.message.id", "digest");
    setup.set("outboxd.tracing.context", "parent");
    setup.set("outboxd.tracing.state", "state");
    create_role(&polled.database, &mut setup);
    let collector = Collector::mock().await;
    collector.configure(&mut setup);
    let _outboxd = setup.spawn();
    polled.wait_until_processed().await;

    let message = bus.receive("events", 1, &[]).remove(0);
    let properties = &message["application_properties"];
    assert_eq!(properties["Diagnostic-Id"], properties["traceparent"]);
    assert_eq!(properties["tracestate"], "k=v");
    let span = collector
        .wait_for_span(properties["traceparent"].as_str().unwrap())
        .await;
    assert!(span.is_child_of(PARENT));
    assert_eq!(
        span.span.start_time_unix_nano,
        1_700_000_000 * 1_000_000_000
    );
    assert_eq!(span.attribute("messaging.system"), "servicebus");
    assert_eq!(
        message["message_id"],
        span.attribute("messaging.message.id")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_server_rows_are_traced_from_change_tables_and_by_polling() {
    for mode in ["log", "poll"] {
        let mut fixture = fixture(
            mode,
            "Id int IDENTITY PRIMARY KEY, MessageId uniqueidentifier NOT NULL DEFAULT NEWID(), \
             Type nvarchar(20) NOT NULL DEFAULT 'T', PartitionKey nvarchar(50) NOT NULL, \
             Payload nvarchar(max) NULL DEFAULT '{}', TraceParent nvarchar(100) NULL, \
             ProcessedOnUtc datetime2 NULL",
        );
        fixture.setup.set(COLUMN_OPTION, "TraceParent");
        let collector = Collector::mock().await;
        collector.configure(&mut fixture.setup);
        fixture.mock.run(&format!(
            "INSERT INTO dbo.OutboxMessages (PartitionKey, TraceParent) VALUES ('k', '{PARENT}')"
        ));
        fixture.mock.run_capture();
        let _outboxd = fixture.setup.spawn();
        let records = topic::read_until(&fixture.kafka, &fixture.topic, |it| !it.is_empty());
        span_of(&collector, &records[0]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cosmos_documents_are_traced_if_they_have_a_context() {
    let cosmos = MockCosmos::start(1, &[]);
    let mut documents = ["Placed", "Paid"].map(|kind| event_document("A", kind, "{}"));
    documents[1]["Metadata"] = json!({"Trace": {"TraceParent": PARENT, "TraceState": "k=v"}});
    cosmos.insert_documents(&documents).await;
    let name = format!("orders-{}", uuid::Uuid::new_v4());
    let mut setup = cosmos.connector_setup();
    setup.set("outboxd.message.topic", &name);
    setup.set("outboxd.tracing.context", "Metadata->Trace");
    let collector = Collector::mock().await;
    collector.configure(&mut setup);
    let _outboxd = setup.spawn();
    let records = topic::read_until(&Services::shared().kafka, &name, |it| it.len() >= 2);
    assert_eq!(records[0].header("traceparent"), None);
    assert_eq!(
        span_of(&collector, &records[1]).await.span.trace_state,
        "k=v"
    );
}
