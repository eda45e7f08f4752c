//! The span that covers an event from its commit to the broker's acknowledgement.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use metrics::Counter;
use opentelemetry::trace::{SpanContext, SpanKind, Status};
use opentelemetry::{InstrumentationScope, KeyValue, TraceFlags};
use opentelemetry_sdk::trace::{
    IdGenerator, RandomIdGenerator, Sampler, SamplingDecision, ShouldSample, SpanData,
};

use super::queue::SpanQueue;
use crate::model::{Timestamp, TraceContext, TraceParent};
use crate::ops::Handles;

const OPERATION: &str = "send";
/// Limits on the parts of a span that come from the row, so that a full queue has a bounded size.
const MAX_ID_BYTES: usize = 128;
const MAX_STATE_BYTES: usize = 512;

/// The properties that all spans of a connector share.
pub(crate) struct SpanSource {
    pub(crate) connector: String,
    /// The value of `messaging.system`.
    pub(crate) system: &'static str,
    /// The broker's host and port.
    pub(crate) server: Option<(String, u16)>,
    /// A name that replaces the conventional `send TOPIC`.
    pub(crate) span_name: Option<String>,
}

/// What a span says about its record. It includes neither the key nor the value.
pub(crate) struct SpanMessage<'m> {
    pub(crate) topic: &'m str,
    pub(crate) id: Option<&'m [u8]>,
    pub(crate) body_size: Option<usize>,
}

/// The reason why a span ends without an acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SpanError {
    /// The record cannot be sent.
    Rejected,
    /// The producer failed or was closed. The record may have been stored, and is sent again.
    Unacknowledged,
}

/// A handle that starts and ends the spans of one connector. It never waits for the collector.
#[derive(Clone)]
pub(crate) struct Tracer {
    connector: Arc<ConnectorSpans>,
    sampler: Option<Sampler>,
    queue: Arc<SpanQueue<EndedSpan>>,
}

struct ConnectorSpans {
    source: SpanSource,
    exported: Counter,
    dropped: Counter,
}

/// A span that has started.
pub(crate) struct Span {
    context: TraceParent,
    parent_id: u64,
    state: Option<Box<str>>,
    start: Timestamp,
    topic: Box<str>,
    message_id: Option<Box<[u8]>>,
    body_size: Option<usize>,
}

/// A span that is waiting to be exported.
pub(super) struct EndedSpan {
    span: Span,
    end: SystemTime,
    error: Option<SpanError>,
    connector: Arc<ConnectorSpans>,
}

impl Tracer {
    pub(super) fn new(
        source: SpanSource,
        metrics: &Handles,
        sampler: Option<Sampler>,
        queue: Arc<SpanQueue<EndedSpan>>,
    ) -> Self {
        let connector = Arc::new(ConnectorSpans {
            source,
            exported: metrics.exported_spans.clone(),
            dropped: metrics.dropped_spans.clone(),
        });
        Self {
            connector,
            sampler,
            queue,
        }
    }

    /// Starts a child of the event's span. Returns `None` if the event is not sampled.
    pub(crate) fn start(
        &self,
        context: &TraceContext,
        start: Timestamp,
        message: &SpanMessage<'_>,
    ) -> Option<Span> {
        let parent = context.parent;
        if !self.is_sampled(parent) {
            return None;
        }
        let span_id = RandomIdGenerator::default().new_span_id();
        let state = context.tracestate.as_deref();
        let id = message.id.filter(|id| id.len() <= MAX_ID_BYTES);
        Some(Span {
            context: parent.child(u64::from_be_bytes(span_id.to_bytes())),
            parent_id: parent.span_id,
            state: state
                .filter(|it| it.len() <= MAX_STATE_BYTES)
                .map(Box::from),
            start,
            topic: message.topic.into(),
            message_id: id.map(Box::from),
            body_size: message.body_size,
        })
    }

    fn is_sampled(&self, parent: TraceParent) -> bool {
        let Some(sampler) = &self.sampler else {
            return parent.is_sampled();
        };
        let trace_id = parent.trace_id.into();
        let result =
            sampler.should_sample(None, trace_id, OPERATION, &SpanKind::Producer, &[], &[]);
        result.decision == SamplingDecision::RecordAndSample
    }

    /// Ends a span and queues it for export, or drops it if the queue is full.
    pub(crate) fn end(&self, span: Span, error: Option<SpanError>) {
        let ended = EndedSpan {
            span,
            end: SystemTime::now(),
            error,
            connector: Arc::clone(&self.connector),
        };
        if !self.queue.push(ended) {
            self.connector.dropped.increment(1);
        }
    }
}

impl Span {
    /// Returns the context that makes a consumer's span a child of this one.
    pub(crate) const fn context(&self) -> TraceParent {
        self.context
    }
}

impl EndedSpan {
    /// Counts the span as exported or as dropped.
    pub(super) fn record_outcome(&self, is_exported: bool) {
        match is_exported {
            true => self.connector.exported.increment(1),
            false => self.connector.dropped.increment(1),
        }
    }

    /// Converts the span according to OpenTelemetry's conventions for messaging.
    pub(super) fn to_data(&self, scope: &InstrumentationScope) -> SpanData {
        let span = &self.span;
        let state = span.state.as_ref().and_then(|state| state.parse().ok());
        let micros = u64::try_from(span.start.unix_micros()).unwrap_or_default();
        let name = self.connector.source.span_name.clone();
        SpanData {
            span_context: SpanContext::new(
                span.context.trace_id.into(),
                span.context.span_id.into(),
                TraceFlags::new(span.context.flags),
                false,
                state.unwrap_or_default(),
            ),
            parent_span_id: span.parent_id.into(),
            parent_span_is_remote: true,
            span_kind: SpanKind::Producer,
            name: Cow::Owned(name.unwrap_or_else(|| format!("{OPERATION} {}", span.topic))),
            // The start is on the database's clock, which can be ahead.
            start_time: (UNIX_EPOCH + Duration::from_micros(micros)).min(self.end),
            end_time: self.end,
            attributes: self.attributes(),
            dropped_attributes_count: 0,
            events: Default::default(),
            links: Default::default(),
            status: self.error.map_or(Status::Unset, |_| Status::error("")),
            instrumentation_scope: scope.clone(),
        }
    }

    fn attributes(&self) -> Vec<KeyValue> {
        let (span, source) = (&self.span, &self.connector.source);
        let mut attributes = vec![
            KeyValue::new("messaging.system", source.system),
            KeyValue::new("messaging.operation.name", OPERATION),
            KeyValue::new("messaging.operation.type", OPERATION),
            KeyValue::new("messaging.destination.name", span.topic.to_string()),
            KeyValue::new("outboxd.connector", source.connector.clone()),
        ];
        if let Some(id) = span
            .message_id
            .as_deref()
            .and_then(|id| str::from_utf8(id).ok())
        {
            attributes.push(KeyValue::new("messaging.message.id", id.to_owned()));
        }
        match span.body_size.and_then(|size| i64::try_from(size).ok()) {
            Some(size) => attributes.push(KeyValue::new("messaging.message.body.size", size)),
            None if source.system == "kafka" => {
                attributes.push(KeyValue::new("messaging.kafka.message.tombstone", true));
            }
            None => {}
        }
        if let Some((host, port)) = &source.server {
            attributes.push(KeyValue::new("server.address", host.clone()));
            attributes.push(KeyValue::new("server.port", i64::from(*port)));
        }
        attributes.extend(self.error.map(|error| match error {
            SpanError::Rejected => KeyValue::new("error.type", "rejected"),
            SpanError::Unacknowledged => KeyValue::new("error.type", "unacknowledged"),
        }));
        attributes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::traces::settings::tests::read;
    use crate::ops::{ConnectorInfo, Monitor};

    fn tracer(variables: &str) -> Tracer {
        let settings = read(&format!("~ENDPOINT=http://c {variables}")).0.unwrap();
        let status = Monitor::new("").connector(ConnectorInfo::named("shop"));
        let source = SpanSource {
            connector: "shop".to_owned(),
            system: "kafka",
            server: None,
            span_name: None,
        };
        let queue = Arc::new(SpanQueue::new(1, 1));
        Tracer::new(source, status.metrics(), settings.sampler, queue)
    }

    fn start(tracer: &Tracer, trace_id: u64, flags: u8, at: Timestamp) -> Option<Span> {
        let context = TraceContext {
            parent: TraceParent {
                trace_id: trace_id.into(),
                span_id: 7,
                flags,
            },
            traceparent: String::new(),
            tracestate: None,
        };
        let message = SpanMessage {
            topic: "orders",
            id: Some(&[b'x'; MAX_ID_BYTES + 1]),
            body_size: None,
        };
        tracer.start(&context, at, &message)
    }

    #[test]
    fn sampling_follows_the_flag_unless_the_sampler_ignores_parents() {
        for (sampler, expected) in [
            ("", [false, true, true]),
            ("parentbased_always_off", [false, true, true]),
            ("always_on", [true, true, true]),
            ("always_off", [false, false, false]),
            ("traceidratio", [true, true, false]),
        ] {
            let tracer = tracer(&format!(
                "OTEL_TRACES_SAMPLER={sampler} OTEL_TRACES_SAMPLER_ARG=0.5"
            ));
            let is_sampled = |(id, flags)| start(&tracer, id, flags, Timestamp(0)).is_some();
            assert_eq!(
                [(1, 0), (1, 1), (u64::MAX, 1)].map(is_sampled),
                expected,
                "{sampler}"
            );
        }
    }

    #[test]
    fn span_never_ends_before_it_starts_and_omits_a_long_id() {
        let tracer = tracer("");
        for at in [i64::MIN, i64::MAX] {
            tracer.end(start(&tracer, 1, 1, Timestamp(at)).unwrap(), None);
            let batch = tracer.queue.next_batch(Duration::ZERO).unwrap();
            let data = batch[0].to_data(&InstrumentationScope::default());
            assert!(data.start_time <= data.end_time);
            let names = Vec::from_iter(data.attributes.iter().map(|it| it.key.as_str()));
            assert!(!names.contains(&"messaging.message.id"), "{names:?}");
            assert!(names.contains(&"messaging.kafka.message.tombstone"));
        }
    }
}
