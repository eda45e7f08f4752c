//! Tests for the trace headers.

use super::*;
use crate::model::{MessageProperty, Propagation};
use crate::router::{MessageId, TraceOptions, TraceProblem};

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// Returns a configuration whose trace context is in `context`, and whose payload is `kind`.
fn traced(context: &str, headers: &str) -> TranslatorConfig<'static> {
    let mut config = config(["orders", "id", "kind", headers]);
    config.router.placements.clear();
    let mut message = config.router.message().clone();
    message.trace = Some(TraceOptions {
        context: Selector::parse(TraceOptions::CONTEXT, context).unwrap(),
        state: None,
        span_name: None,
        has_diagnostic_id: false,
        is_implied: false,
        propagation: Propagation::default(),
    });
    config.router.set_message(message);
    config
}

/// Returns the record's headers. In the input and the result, `$` is the valid traceparent.
fn headers(translator: &mut EventTranslator, content: &str) -> String {
    let record = describe(translator, &row(Some(&content.replace('$', PARENT))));
    record.rsplit('|').next().unwrap().replace(PARENT, "$")
}

#[test]
fn headers_precede_the_id_and_are_bare_with_every_converter() {
    let mut config = traced("content", "");
    config.converters.header = JSON;
    let translator = &mut translator(config);
    assert_eq!(
        headers(translator, "traceparent=$\ntracestate=k\\=v"),
        "traceparent=$,tracestate=k=v,id=7"
    );
    assert_eq!(describe(translator, &row(None)), "orders|7|paid |id=7");
    assert_eq!(headers(translator, "00-1"), "id=7");
    assert_eq!(translator.trace_problem(), Some(TraceProblem::Parent));
}

#[test]
fn baggage_matches_the_debezium_recording() {
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/data/golden/baggage.json"
    );
    let text = std::fs::read_to_string(file).unwrap();
    let recording: serde_json::Value = serde_json::from_str(&text).unwrap();
    let translator = &mut translator(traced("content", ""));

    for case in recording["cases"].as_array().unwrap() {
        let context = case["context"].as_str().unwrap();
        let stored_parent = context
            .lines()
            .find(|line| line.starts_with("traceparent=00-"));

        // Debezium's traceparent names its own span, in a new trace if the row has none.
        let recorded = case["headers"].as_array().unwrap().iter();
        let expected = recorded.filter_map(|header| match header.as_str().unwrap() {
            header if header.starts_with("traceparent=") => stored_parent,
            header if header.starts_with("id=") => Some("id=7"),
            header => Some(header),
        });
        let expected = format!("orders|7|paid |{}", Vec::from_iter(expected).join(","));

        let record = describe(translator, &row(Some(context)));
        assert_eq!(record, expected, "{context}");
    }
}

#[test]
fn context_replaces_headers_of_the_same_name_and_may_be_absent_among_headers() {
    let translator = &mut translator(traced("content", "content"));
    for (content, expected, problem) in [
        (
            r#"{"a":1,"traceparent":"$"}"#,
            "traceparent=$,id=7,a=1",
            None,
        ),
        (r#"{"a":1}"#, "id=7,a=1", None),
        (r#"{"baggage":"b=2"}"#, "baggage=b=2,id=7", None),
        (r#"{"traceparent":"x"}"#, "id=7", Some(TraceProblem::Parent)),
        (
            r#"{"traceparent":"$","tracestate":"x"}"#,
            "traceparent=$,id=7",
            Some(TraceProblem::State),
        ),
    ] {
        assert_eq!(headers(translator, content), expected);
        assert_eq!(translator.trace_problem(), problem, "{content}");
    }
}

#[test]
fn valid_header_from_another_source_stays_unless_the_event_has_a_context() {
    let translator = &mut translator(traced("content->trace", "content->headers"));
    for trace in ["null", r#""invalid""#] {
        let content = format!(r#"{{"trace":{trace},"headers":{{"traceparent":"$"}}}}"#);
        assert_eq!(headers(translator, &content), "id=7,traceparent=$");
    }
}

#[test]
fn missing_column_is_only_a_warning() {
    let translator = &mut translator(traced("absent", ""));
    assert_eq!(headers(translator, "$"), "id=7");
    let warning = translator.check_trace_columns(&relation()).unwrap();
    assert!(warning.what.contains("'absent' (outboxd.tracing.context)"));
}

#[test]
fn drop_headers_and_the_tracing_predicate_apply() {
    let content = "traceparent=$\ntracestate=k=v";
    let mut config = traced("content", "");
    let transform = Transform::DropHeaders(["tracestate".to_owned()].into());
    Arc::make_mut(&mut config.chain)
        .steps
        .push(transform.into());
    assert_eq!(
        headers(&mut translator(config), content),
        "traceparent=$,id=7"
    );

    let mut config = traced("content", "");
    Arc::make_mut(&mut config.chain).set_tracing_condition(Some(Condition {
        predicate: Predicate::RecordIsTombstone,
        negated: false,
    }));
    assert_eq!(headers(&mut translator(config), content), "id=7");
}

#[test]
fn message_has_its_context_in_a_string_or_an_object() {
    let translator = &mut translator(traced("trace", ""));
    for trace in [r#""$""#, r#"{"traceparent":"$"}"#, r#""traceparent=$\n""#] {
        let content = format!(r#"{{"id":"7","kind":"k","trace":{trace}}}"#).replace('$', PARENT);
        let event = Event::Message(EventMessage {
            prefix: "outbox",
            content: content.as_bytes(),
            origin: None,
        });
        let expected = format!("orders|7|k|traceparent={PARENT},id=7");
        assert_eq!(describe(translator, &event), expected);
    }
}

#[test]
fn message_id_digest_does_not_depend_on_the_context() {
    let mut config = traced("content", "");
    let mut message = config.router.message().clone();
    message.id = Some(MessageId::Digest);
    config.router.set_message(message);
    let translator = &mut translator(config);
    let [untraced, traced] = ["", PARENT].map(|content| {
        let event = row(Some(content));
        let record = translator.translate(&event, Position::outside_wal());
        record.unwrap().unwrap().properties.clone()
    });
    assert!(untraced.get(MessageProperty::MessageId).is_some());
    assert_eq!(traced, untraced);
}

fn translator_with(change: impl FnOnce(&mut MessageOptions)) -> EventTranslator {
    let mut config = traced("content", "");
    let mut message = config.router.message().clone();
    change(&mut message);
    config.router.set_message(message);
    translator(config)
}

#[test]
fn propagators_select_the_headers() {
    let jaeger = "uber-trace-id=1\\:2\\:0\\:1";
    let both = &format!("{jaeger}\ntraceparent=$");
    for (propagators, content, expected, has_problem) in [
        ("tracecontext", jaeger, "id=7", true),
        ("tracecontext", both, "traceparent=$,id=7", false),
        ("Jaeger", jaeger, "uber-trace-id=1:2:0:1,id=7", false),
        (
            "b3, jaeger",
            both,
            "traceparent=$,uber-trace-id=1:2:0:1,id=7",
            false,
        ),
        (
            "b3multi",
            r#"{"x-b3-spanid":"2"}"#,
            "X-B3-SpanId=2,id=7",
            false,
        ),
        ("b3", r#"{"b3":"1\n2"}"#, "id=7", true),
        ("tracecontext", "baggage=a=1", "id=7", false),
        ("baggage", r#"{"Baggage":"a=1"}"#, "baggage=a=1,id=7", false),
        ("none", both, "id=7", false),
    ] {
        let translator = &mut translator_with(|message| {
            message.trace.as_mut().unwrap().propagation = Propagation::parse(propagators);
        });
        assert_eq!(headers(translator, content), expected, "{propagators}");
        assert_eq!(translator.trace_problem().is_some(), has_problem);
    }
}

#[test]
fn default_column_is_reported_only_if_it_exists_and_is_not_read() {
    let mut with_column = relation();
    with_column.columns[3].name = TraceOptions::DEFAULT_COLUMN.to_owned();
    for is_reported in [false, true] {
        let untraced =
            translator_with(|it| (it.trace, it.reports_trace_column) = (None, is_reported));
        assert!(untraced.check_trace_columns(&relation()).is_none());
        assert_eq!(
            untraced.check_trace_columns(&with_column).is_some(),
            is_reported
        );
    }
    let implied = translator_with(|message| {
        let trace = message.trace.as_mut().unwrap();
        (trace.is_implied, trace.context.column) = (true, "absent".to_owned());
    });
    assert!(implied.check_trace_columns(&relation()).is_none());
}

#[test]
fn header_option_removes_a_trace_header() {
    let mut config = traced("content", "content");
    let mut message = config.router.message().clone();
    message.named_headers.push(("traceparent".to_owned(), None));
    config.router.set_message(message);
    assert_eq!(
        headers(&mut translator(config), r#"{"traceparent":"$"}"#),
        "id=7"
    );
}
