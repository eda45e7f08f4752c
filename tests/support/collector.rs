//! A mock OTLP receiver, which decodes requests with OpenTelemetry's own message types.
//!
//! With `make test-collector`, the real OpenTelemetry Collector receives the spans and forwards them
//! to the mock.

use std::io::Read;
use std::process::{Child, Command};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use super::outboxd::Setup;
use super::services::scratch_dir;
use super::{eventually, free_port};

/// The variable with the path of the real collector's binary.
const REAL_COLLECTOR_VAR: &str = "OUTBOXD_TEST_COLLECTOR";

pub struct Collector {
    pub endpoint: String,
    state: Arc<Mutex<State>>,
    real: Option<Child>,
}

/// How the mock responds.
#[derive(Clone, Copy, Default)]
pub enum Behaviour {
    #[default]
    Accept,
    /// Accepts the request, but none of its spans.
    RejectSpans,
    Fail(u16),
    /// Never responds.
    Hang,
}

#[derive(Default)]
struct State {
    behaviour: Behaviour,
    headers: Vec<HeaderMap>,
    spans: Vec<ReceivedSpan>,
}

#[derive(Debug, Clone)]
pub struct ReceivedSpan {
    pub span: Span,
    resource: Vec<KeyValue>,
}

impl Collector {
    pub async fn mock() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let handler = async move |headers, body| receive(&shared, headers, body).await;
        let router = Router::new().route("/v1/traces", post(handler));
        tokio::spawn(async { axum::serve(listener, router).await });
        Self {
            endpoint,
            state,
            real: None,
        }
    }

    /// Starts the mock, with the real collector in front of it if that has been built.
    pub async fn start() -> Self {
        let mut collector = Self::mock().await;
        let Some(program) = std::env::var_os(REAL_COLLECTOR_VAR) else {
            return collector;
        };
        let address = format!("127.0.0.1:{}", free_port());
        let config = json!({
            "receivers": {"otlp": {"protocols": {"http": {"endpoint": address}}}},
            "exporters": {"debug": {"verbosity": "normal"}, "otlp_http": {"endpoint": collector.endpoint}},
            "service": {
                "telemetry": {"metrics": {"level": "none"}},
                "pipelines": {"traces": {"receivers": ["otlp"], "exporters": ["debug", "otlp_http"]}},
            },
        });
        let file = scratch_dir("collector").join("config.yaml");
        std::fs::write(&file, config.to_string()).unwrap();
        let process = Command::new(program).arg("--config").arg(file).spawn();
        collector.real = Some(process.expect("start the collector"));
        let connect = async || TcpStream::connect(&address).await.ok();
        eventually("the collector listens", connect).await;
        collector.endpoint = format!("http://{address}");
        collector
    }

    /// Makes outboxd export its spans to this collector promptly.
    pub fn configure(&self, setup: &mut Setup) {
        for (name, value) in [
            ("OTEL_EXPORTER_OTLP_ENDPOINT", self.endpoint.as_str()),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "600000"),
            ("OTEL_BSP_EXPORT_TIMEOUT", "600000"),
            ("OTEL_BSP_SCHEDULE_DELAY", "20"),
        ] {
            setup.environment.push((name.to_owned(), value.to_owned()));
        }
    }

    pub fn set_behaviour(&self, behaviour: Behaviour) {
        self.state.lock().unwrap().behaviour = behaviour;
    }

    /// Returns the headers of each request to the mock.
    pub fn request_headers(&self) -> Vec<HeaderMap> {
        self.state.lock().unwrap().headers.clone()
    }

    pub fn spans(&self) -> Vec<ReceivedSpan> {
        self.state.lock().unwrap().spans.clone()
    }

    /// Waits for the span that a `traceparent` refers to.
    pub async fn wait_for_span(&self, traceparent: &str) -> ReceivedSpan {
        let find = async || {
            self.spans()
                .into_iter()
                .find(|it| it.has_context(traceparent))
        };
        eventually(&format!("the span {traceparent} arrives"), find).await
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        if let Some(process) = &mut self.real {
            // The process may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

async fn receive(state: &Mutex<State>, headers: HeaderMap, body: Bytes) -> (StatusCode, Vec<u8>) {
    let request = decode(&headers, &body);
    let spans = Vec::from_iter(request.resource_spans.into_iter().flat_map(|group| {
        let resource = group.resource.unwrap_or_default().attributes;
        let spans = group.scope_spans.into_iter().flat_map(|it| it.spans);
        spans.map(move |span| ReceivedSpan {
            span,
            resource: resource.clone(),
        })
    }));
    let behaviour = {
        let mut state = state.lock().unwrap();
        state.headers.push(headers);
        state.behaviour
    };
    let mut response = ExportTraceServiceResponse::default();
    match behaviour {
        Behaviour::Accept => state.lock().unwrap().spans.extend(spans),
        Behaviour::RejectSpans => {
            response.partial_success = Some(ExportTracePartialSuccess {
                rejected_spans: spans.len().try_into().unwrap(),
                error_message: String::new(),
            });
        }
        Behaviour::Fail(status) => return (status.try_into().unwrap(), Vec::new()),
        Behaviour::Hang => std::future::pending().await,
    }
    (StatusCode::OK, response.encode_to_vec())
}

fn decode(headers: &HeaderMap, body: &[u8]) -> ExportTraceServiceRequest {
    let mut body = body.to_vec();
    if headers
        .get("content-encoding")
        .is_some_and(|it| it == "gzip")
    {
        let compressed = std::mem::take(&mut body);
        let mut decoder = flate2::read::GzDecoder::new(&compressed[..]);
        decoder.read_to_end(&mut body).expect("a gzip body");
    }
    match headers["content-type"].to_str().unwrap() {
        "application/x-protobuf" => Message::decode(&body[..]).expect("an OTLP message"),
        "application/json" => serde_json::from_slice(&body).expect("OTLP as JSON"),
        other => panic!("unexpected content type {other}"),
    }
}

impl ReceivedSpan {
    /// Returns the value of an attribute of the span or of its resource, or an empty string.
    pub fn attribute(&self, name: &str) -> String {
        let mut attributes = self.span.attributes.iter().chain(&self.resource);
        let attribute = attributes.find(|it| it.key == name);
        match attribute.and_then(|it| it.value.clone()?.value) {
            None => String::new(),
            Some(Value::StringValue(text)) => text,
            Some(Value::IntValue(number)) => number.to_string(),
            Some(other) => format!("{other:?}"),
        }
    }

    /// Returns whether `traceparent` refers to this span.
    pub fn has_context(&self, traceparent: &str) -> bool {
        traceparent.contains(&self.ids(&self.span.span_id))
    }

    /// Returns whether `traceparent` refers to this span's parent.
    pub fn is_child_of(&self, traceparent: &str) -> bool {
        traceparent.contains(&self.ids(&self.span.parent_span_id))
    }

    /// Returns the middle of the `traceparent` of a span in this trace.
    fn ids(&self, span_id: &[u8]) -> String {
        let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|it| format!("{it:02x}")));
        format!("-{}-{}-", hex(&self.span.trace_id), hex(span_id))
    }
}
