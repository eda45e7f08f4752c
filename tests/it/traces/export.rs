//! The spans that a collector receives. `make test-collector` runs these tests with the real one.

use std::collections::HashMap;
use std::time::{SystemTime, UNIX_EPOCH};

use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{SpanKind, TraceContextExt, Tracer, TracerProvider};
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_proto::tonic::trace::v1::{span, status};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;

use super::{PARENT, SECRET, insert, records, set_variable, traced_outbox};
use crate::support::collector::Collector;
use crate::support::eventually;

type Carrier = HashMap<String, String>;

#[derive(Debug)]
struct BlockingClient;

#[async_trait::async_trait]
impl HttpClient for BlockingClient {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let response = ureq::run(request.map(Vec::from))?;
        Ok(response.map(|_| Bytes::new()))
    }
}

/// Exports a span as an application would, with OpenTelemetry's SDK, and returns its context.
fn run_service(
    collector: &Collector,
    name: &'static str,
    kind: SpanKind,
    parent: &Carrier,
) -> Carrier {
    let exporter = SpanExporter::builder()
        .with_http()
        .with_http_client(BlockingClient)
        .with_protocol(Protocol::HttpBinary)
        .with_endpoint(format!("{}/v1/traces", collector.endpoint));
    let provider = SdkTracerProvider::builder()
        .with_resource(Resource::builder_empty().with_service_name(name).build())
        .with_simple_exporter(exporter.build().unwrap())
        .build();
    let (tracer, propagator) = (provider.tracer(name), TraceContextPropagator::new());
    let builder = tracer.span_builder(name).with_kind(kind);
    let span = builder.start_with_context(&tracer, &propagator.extract(parent));
    let mut carrier = Carrier::new();
    propagator.inject_context(&Context::new().with_span(span), &mut carrier);
    carrier
}

fn unix_nanos() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    elapsed.as_nanos().try_into().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_trace_leads_from_the_application_through_outboxd_to_the_consumer() {
    let (database, mut setup) = traced_outbox().await;
    let collector = Collector::start().await;
    collector.configure(&mut setup);
    set_variable(&mut setup, "OTEL_RESOURCE_ATTRIBUTES", "team=claims");
    let topic = format!("{}.claim.events", database.name);
    let unsampled = PARENT.replace("-01", "-00");
    for (protocol, compression) in [("http/protobuf", "none"), ("http/json", "gzip")] {
        set_variable(&mut setup, "OTEL_EXPORTER_OTLP_PROTOCOL", protocol);
        set_variable(&mut setup, "OTEL_EXPORTER_OTLP_COMPRESSION", compression);
        let mut written = run_service(&collector, "application", SpanKind::Server, &Carrier::new());
        written.insert("tracestate".to_owned(), "k=v".to_owned());
        let before_commit = unix_nanos();
        insert(&database, "claim", &unsampled, 1).await;
        insert(
            &database,
            "claim",
            &serde_json::to_string(&written).unwrap(),
            1,
        )
        .await;
        let after_commit = unix_nanos();
        let mut outboxd = setup.start().await;
        database.wait_until_confirmed().await;

        let mut records = records(&database, "claim");
        let record = records.pop().unwrap();
        assert_eq!(
            records.pop().unwrap().header("traceparent").unwrap(),
            unsampled
        );
        let header = |name: &str| (name.to_owned(), record.header(name).unwrap());
        let received = Carrier::from(["traceparent", "tracestate"].map(header));
        let consumed = run_service(&collector, "consumer", SpanKind::Consumer, &received);
        let application = collector.wait_for_span(&written["traceparent"]).await;
        let relay = collector.wait_for_span(&received["traceparent"]).await;
        let consumer = collector.wait_for_span(&consumed["traceparent"]).await;
        assert_eq!(relay.span.parent_span_id, application.span.span_id);
        assert_eq!(consumer.span.parent_span_id, relay.span.span_id);
        assert_eq!(consumer.span.trace_id, application.span.trace_id);
        assert_eq!(
            [&relay.span.trace_state, &consumer.span.trace_state],
            ["k=v"; 2]
        );

        let span = &relay.span;
        assert_eq!(span.name, format!("send {topic}"));
        assert_eq!(span.kind(), span::SpanKind::Producer);
        assert!((before_commit..after_commit).contains(&span.start_time_unix_nano));
        assert!((after_commit..unix_nanos()).contains(&span.end_time_unix_nano));
        for (name, expected) in [
            ("service.name", "outboxd"),
            ("team", "claims"),
            ("outboxd.connector", "test"),
            ("messaging.system", "kafka"),
            ("messaging.operation.type", "send"),
            ("messaging.destination.name", &topic),
            ("messaging.message.id", &record.id()),
            (
                "messaging.message.body.size",
                &record.value_text().len().to_string(),
            ),
            (
                "server.port",
                database.services.kafka.rsplit(':').next().unwrap(),
            ),
            ("error.type", ""),
        ] {
            assert_eq!(relay.attribute(name), expected, "{name}");
        }
        let exported = async || {
            outboxd
                .metric("outboxd_exported_spans_total")
                .await
                .filter(|it| *it > 0.0)
        };
        assert_eq!(eventually("the span is counted", exported).await, 1.0);
        assert_eq!(outboxd.stop().await, 0);
    }
    let spans = collector.spans();
    assert_eq!(spans.len(), 6);
    assert!(!format!("{spans:?}").contains(SECRET));
    // A record proves its row although its traceparent differs from the row's.
    let output = setup.run_command("audit", &["--all"]);
    output.assert_exit(0, &["missing        0"]);
    let output = setup.run_command("check", &[]);
    output.assert_exit(0, &["accepts spans"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_record_has_its_own_span_and_a_rejected_one_has_an_error() {
    const EVENTS: usize = 300;
    let (database, mut setup) = traced_outbox().await;
    let collector = Collector::start().await;
    collector.configure(&mut setup);
    setup.set("transforms.outbox.tracing.operation.name", "relay");
    // Most records then have to wait for capacity.
    setup.set("max.queue.size", "10");
    setup.set("outboxd.poison.policy", "dead-letter");
    setup.set(
        "outboxd.poison.topic",
        &format!("{}.dead.events", database.name),
    );
    let _outboxd = setup.start().await;
    insert(&database, "claim", PARENT, EVENTS).await;
    let too_large = format!(
        "INSERT INTO outbox VALUES (gen_random_uuid(), 'claim', 'k', 't', to_jsonb(repeat('x', 2000000)), now(), '{PARENT}')"
    );
    database.execute(&too_large).await;
    database.wait_until_confirmed().await;

    let records = records(&database, "claim");
    assert_eq!(records.len(), EVENTS);
    let has_all = async || Some(collector.spans()).filter(|it| it.len() > EVENTS);
    let spans = eventually("all spans arrive", has_all).await;
    let by_event = spans
        .iter()
        .map(|it| (it.attribute("messaging.message.id"), it));
    let by_event = HashMap::<_, _>::from_iter(by_event);
    for record in records {
        let span = by_event[&record.id()];
        assert!(span.is_child_of(PARENT) && span.span.name == "relay");
        assert!(span.has_context(&record.header("traceparent").unwrap()));
    }
    let dead_letter = super::records(&database, "dead").remove(0);
    assert_eq!(dead_letter.header("traceparent").unwrap(), PARENT);
    let rejected = by_event[&dead_letter.id()];
    assert_eq!(rejected.attribute("error.type"), "rejected");
    assert_eq!(
        rejected.span.status.as_ref().unwrap().code(),
        status::StatusCode::Error
    );
}
