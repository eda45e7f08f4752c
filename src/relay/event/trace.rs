//! Starts an event's span, and reports invalid trace contexts.

use std::borrow::Cow;

use super::ids::decode_id;
use crate::clock;
use crate::model::MessageProperty;
use crate::ops::{ConnectorStatus, SpanMessage};
use crate::relay::delivery::Spans;
use crate::router::ID_HEADER;
use crate::translate::{Event, EventTranslator, Position, TranslatedRecord};

/// Counts and logs the trace context of the event that was just translated, if it is invalid.
pub(super) fn report_invalid_context(
    spans: &mut Spans,
    translator: &EventTranslator,
    event: &Event<'_>,
    status: &ConnectorStatus,
) {
    let Some(problem) = translator.trace_problem() else {
        return;
    };

    status.metrics().invalid_trace_contexts.increment(1);
    if let Some(count) = spans.warning_limit.check(clock::now())
        && let Some((id, outbox)) = translator.identify(event)
    {
        tracing::warn!(
            "The trace context of event {id} from {outbox} {problem} (occurrences: {count}). \
             Delivery is not affected; check what the application writes to the trace column."
        );
    }
}

/// Starts a span for the record that is sent next, if it is sampled and spans are exported. The
/// record's `traceparent` then refers to that span, and is stored in `buffer`.
pub(super) fn start_span<'a>(
    spans: &mut Spans,
    record: &mut TranslatedRecord<'a>,
    position: Position,
    buffer: &'a mut String,
) {
    let Some(tracer) = &spans.tracer else {
        return;
    };

    let context = record.trace.and_then(|trace| trace.context.as_ref());
    spans.next = context.and_then(|context| {
        let id = record
            .properties
            .get(MessageProperty::MessageId)
            .map(Cow::from)
            .or_else(|| header_text(record, ID_HEADER));
        let message = SpanMessage {
            topic: record.topic.as_str(),
            id: id.as_deref(),
            body_size: record.value.map(<[u8]>::len),
        };
        tracer.start(context, position.begin.commit_time, &message)
    });

    if let Some(span) = &spans.next {
        *buffer = span.context().to_string();
        record.set_traceparent(buffer);
    }
}

fn header_text<'a>(record: &TranslatedRecord<'a>, name: &str) -> Option<Cow<'a, [u8]>> {
    let header = record.headers.iter().find(|header| header.name == name)?;
    header.value.map(decode_id)
}
