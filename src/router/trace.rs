//! Reads an event's trace context from a column in any of the supported formats.

use std::borrow::Cow;

use super::Selector;
use super::selector::read_headers;
use crate::model::{
    BAGGAGE_HEADER, DIAGNOSTIC_ID_HEADER, JsonPath, Propagation, TRACEPARENT_HEADER,
    TRACESTATE_HEADER, TraceContext, TraceParent, is_valid_tracestate, java_properties,
    normalise_baggage,
};

/// The options of a connector whose events carry a trace context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TraceOptions {
    pub(crate) context: Selector,
    /// The source of the `tracestate`, if it is stored separately.
    pub(crate) state: Option<Selector>,
    /// The name of exported spans, if it is configured.
    pub(crate) span_name: Option<String>,
    /// Whether the `traceparent` is also sent as `Diagnostic-Id`.
    pub(crate) has_diagnostic_id: bool,
    /// Whether only the worker's settings ask for tracing, so that the column need not exist.
    pub(crate) is_implied: bool,
    pub(crate) propagation: Propagation,
}

/// The reason why a context, or a part of it, is dropped. It never includes the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TraceProblem {
    #[error("is not a W3C traceparent, or Java properties or JSON that contain one")]
    Format,
    #[error("has no traceparent")]
    MissingParent,
    #[error("has an invalid traceparent")]
    Parent,
    #[error("has an invalid tracestate, so only its traceparent is sent")]
    State,
}

/// What an event's trace columns contain. It is empty if the event is not traced.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct EventTrace {
    pub(crate) context: Option<TraceContext>,
    /// The baggage, and the headers of a context in another format.
    pub(crate) foreign: Vec<(&'static str, String)>,
    pub(crate) problem: Option<TraceProblem>,
}

/// The unvalidated parts of a context.
#[derive(Default)]
struct Carrier {
    parent: Option<String>,
    state: Option<String>,
    foreign: Vec<(&'static str, String)>,
}

/// The limit for the value of a header in another format.
const MAX_FOREIGN_BYTES: usize = 512;

impl TraceOptions {
    pub(crate) const CONTEXT: &str = "outboxd.tracing.context";
    pub(crate) const STATE: &str = "outboxd.tracing.state";
    /// Debezium's default for `tracing.span.context.field`.
    pub(crate) const DEFAULT_COLUMN: &str = "tracingspancontext";

    /// Returns the selectors of the context and, if it is separate, of the state.
    pub(crate) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        [&self.context].into_iter().chain(&self.state)
    }

    /// Reads the trace from the values of the columns that the selectors name.
    pub(crate) fn read(&self, context: Option<&[u8]>, state: Option<&[u8]>) -> EventTrace {
        let state = match &self.state {
            Some(selector) => select(selector, state),
            None => Ok(None),
        };
        let parse = |text: Cow<'_, str>| Carrier::parse(&text, &self.propagation.foreign_headers);
        let mut carrier =
            select(&self.context, context).and_then(|it| it.map_or(Ok(Carrier::default()), parse));
        let foreign = carrier.as_mut().map(|it| std::mem::take(&mut it.foreign));
        let foreign = foreign.unwrap_or_default();
        let mut context = match carrier.and_then(Carrier::into_context) {
            Ok(Some(context)) => context,
            result => {
                return EventTrace {
                    context: None,
                    foreign,
                    problem: result.err(),
                };
            }
        };
        let mut is_valid = state.is_ok();
        if let Some(state) = state.ok().flatten().and_then(|state| non_blank(&state)) {
            context.tracestate = Some(state);
        }
        let invalid_state = context.tracestate.take_if(|it| !is_valid_tracestate(it));
        is_valid &= invalid_state.is_none();
        EventTrace {
            context: Some(context),
            foreign,
            problem: (!is_valid).then_some(TraceProblem::State),
        }
    }
}

/// Returns the text of a column or of its field, or `None` if there is none.
fn select<'v>(
    selector: &Selector,
    column: Option<&'v [u8]>,
) -> Result<Option<Cow<'v, str>>, TraceProblem> {
    let Some(column) = column.filter(|column| !column.trim_ascii().is_empty()) else {
        return Ok(None);
    };
    let text = match selector.is_field() {
        true => (selector.path.find(column))
            .and_then(|field| field.map_or(Ok(None), |field| field.to_text()))
            .ok(),
        false => str::from_utf8(column).ok().map(|text| Some(text.into())),
    };
    text.ok_or(TraceProblem::Format)
}

fn non_blank(text: &str) -> Option<String> {
    Some(text.trim_ascii().to_owned()).filter(|text| !text.is_empty())
}

impl Carrier {
    fn parse(text: &str, foreign: &[&'static str]) -> Result<Self, TraceProblem> {
        let text = text.trim_ascii();
        if text == "null" || text.starts_with(['{', '[', '"']) {
            return Self::parse_json(text, foreign);
        }
        if text.starts_with(|c: char| c.is_ascii_hexdigit()) && !text.contains(['=', ':', '\n']) {
            return Ok(Self {
                parent: Some(text.to_owned()),
                ..Self::default()
            });
        }
        let properties = java_properties::parse(text).map_err(|_| TraceProblem::Format)?;
        let members = properties.iter().map(|it| (&*it.key, &*it.value));
        Self::from_members(members, foreign).ok_or(TraceProblem::Format)
    }

    fn parse_json(text: &str, foreign: &[&'static str]) -> Result<Self, TraceProblem> {
        let value = JsonPath::default().find(text.as_bytes());
        let value = value.ok().flatten().ok_or(TraceProblem::Format)?;
        if value.is_null() || value.is_string() {
            // Each level of quoting doubles the backslashes, so the recursion is shallow.
            let content = value.to_text().map_err(|_| TraceProblem::Format)?;
            return Self::parse(&content.unwrap_or_default(), foreign);
        }
        let members = read_headers(value).map_err(|_| TraceProblem::Format)?;
        let members = members.iter().map(|(name, text)| (&**name, &**text));
        Self::from_members(members, foreign).ok_or(TraceProblem::MissingParent)
    }

    /// Returns `None` if there are members, but none of them belongs to a context. Without an
    /// active span, propagators write no members, or only baggage.
    fn from_members<'m>(
        members: impl Iterator<Item = (&'m str, &'m str)>,
        foreign: &[&'static str],
    ) -> Option<Self> {
        let (mut carrier, mut diagnostic_id) = (Self::default(), None);
        let (mut has_known, mut has_unknown) = (false, false);
        let mut baggage = None;
        for (name, text) in members {
            let part = match name {
                _ if is_same_name(name, TRACEPARENT_HEADER) => &mut carrier.parent,
                _ if is_same_name(name, TRACESTATE_HEADER) => &mut carrier.state,
                _ if is_same_name(name, DIAGNOSTIC_ID_HEADER) => &mut diagnostic_id,
                _ if is_same_name(name, BAGGAGE_HEADER) => {
                    baggage = foreign.contains(&BAGGAGE_HEADER).then_some(text);
                    continue;
                }
                _ => {
                    let is_valid = (1..=MAX_FOREIGN_BYTES).contains(&text.len())
                        && text.bytes().all(|byte| byte.is_ascii_graphic());
                    match foreign.iter().find(|it| is_valid && is_same_name(name, it)) {
                        Some(&header) => {
                            carrier.foreign.retain(|(other, _)| *other != header);
                            carrier.foreign.push((header, text.to_owned()));
                            has_known = true;
                        }
                        None => has_unknown = true,
                    }
                    continue;
                }
            };
            *part = non_blank(text);
            has_known = true;
        }

        if let Some(baggage) = baggage.and_then(normalise_baggage) {
            carrier.foreign.push((BAGGAGE_HEADER, baggage));
        }
        carrier.parent = carrier.parent.or(diagnostic_id);
        (has_known || !has_unknown).then_some(carrier)
    }

    fn into_context(self) -> Result<Option<TraceContext>, TraceProblem> {
        let Some(traceparent) = self.parent else {
            return Ok(None);
        };
        Ok(Some(TraceContext {
            parent: TraceParent::parse(&traceparent).ok_or(TraceProblem::Parent)?,
            traceparent,
            tracestate: self.state,
        }))
    }
}

/// Compares names without regard to case, hyphens and underscores, which serialisers change.
fn is_same_name(first: &str, second: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = u8> {
        let bytes = name.bytes().filter(|byte| !matches!(byte, b'-' | b'_'));
        bytes.map(|byte| byte.to_ascii_lowercase())
    }
    letters(first).eq(letters(second))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    fn options(context: &str, state: &str) -> TraceOptions {
        TraceOptions {
            context: Selector::parse(TraceOptions::CONTEXT, context).unwrap(),
            state: Selector::parse(TraceOptions::STATE, state).ok(),
            span_name: None,
            has_diagnostic_id: false,
            is_implied: false,
            propagation: Propagation::default(),
        }
    }

    /// Returns `PARENT|STATE|PROBLEM`. In the input and the result, `$` is the valid traceparent.
    fn read_with(options: &TraceOptions, context: &str, state: &str) -> String {
        let context = context.replace('$', PARENT);
        let trace = options.read(Some(context.as_bytes()), Some(state.as_bytes()));
        let (parent, state) = trace
            .context
            .map(|it| (it.traceparent, it.tracestate))
            .unzip();
        let problem = trace.problem.map(|problem| format!("{problem:?}"));
        let parts = [parent, state.flatten(), problem].map(Option::unwrap_or_default);
        parts.join("|").replace(PARENT, "$")
    }

    fn read(context: &str) -> String {
        read_with(&options("c", ""), context, "")
    }

    #[test]
    fn every_format_is_read() {
        for text in [
            "$",
            " $  \n",
            r#""$""#,
            r#"{"Diagnostic-Id":"$"}"#,
            "traceparent: $",
        ] {
            assert_eq!(read(text), "$||", "{text}");
        }
        for text in [
            "#Thu Jan 01 00:00:00 UTC 2026\r\nbaggage=u\\=1\r\ntracestate=k\\=v,a\\=b\\:c\r\ntraceparent=$\r\n",
            "baggage=u=1\ntraceparent=$\ntracestate=k=v,a=b:c",
            r#"{"tracestate": "k=v,a=b:c", "traceparent": "$", "n": {}}"#,
            r#"{"TraceParent":"$","trace_state":"k=v,a=b:c","Diagnostic-Id":"|old.1."}"#,
            r#"[{"Key":"traceparent","Value":"$"},{"Key":"tracestate","Value":"k=v,a=b:c"}]"#,
            r#""{\"traceparent\":\"$\",\"tracestate\":\"k=v,a=b:c\"}""#,
        ] {
            assert_eq!(read(text), "$|k=v,a=b:c|", "{text}");
        }
    }

    #[test]
    fn empty_carrier_is_not_a_problem() {
        for text in [
            "",
            " ",
            "null",
            "{}",
            "[]",
            "\"\"",
            "#Thu Jan 01 00:00:00 UTC 2026\n",
            "baggage=u\\=1",
            r#"{"traceparent":null}"#,
            r#"{"traceparent":"","tracestate":"k=v"}"#,
        ] {
            assert_eq!(read(text), "||", "{text}");
        }
    }

    #[test]
    fn invalid_context_is_dropped() {
        for (text, problem) in [
            ("00-1-2-01", "Parent"),
            ("$x", "Parent"),
            ("traceparent=7\ntracestate=k=v", "Parent"),
            (r#"{"traceparent":7}"#, "Parent"),
            (r#"{"uber-trace-id":"1:2:0:1"}"#, "MissingParent"),
            ("uber-trace-id=1\\:2\\:0\\:1", "Format"),
            ("text", "Format"),
            ("traceparent=\\u12", "Format"),
            (r#"{"traceparent":"$""#, "Format"),
            ("[1]", "Format"),
        ] {
            assert_eq!(read(text), format!("||{problem}"), "{text}");
        }
        let binary = options("c", "").read(Some(&[0xff]), None);
        assert_eq!(binary.problem, Some(TraceProblem::Format));
    }

    #[test]
    fn invalid_state_does_not_invalidate_the_parent() {
        assert_eq!(read("traceparent=$\ntracestate=K"), "$||State");
    }

    #[test]
    fn selectors_reach_fields_and_a_separate_state() {
        let nested = options("c->trace", "s");
        assert_eq!(read_with(&nested, r#"{"trace":"$"}"#, "k=v "), "$|k=v|");
        let both = r#"{"trace":{"traceparent":"$","tracestate":"a=b"}}"#;
        assert_eq!(read_with(&nested, both, ""), "$|a=b|");
        assert_eq!(read_with(&nested, "{}", "k=v"), "||");
        assert_eq!(read_with(&nested, "$", ""), "||Format");
        assert_eq!(read_with(&options("c", "s->state"), "$", "{"), "$||State");
    }

    proptest! {
        #[test]
        fn damaged_input_never_yields_an_invalid_header(
            start in r#"(|\{"traceparent":"|traceparent=|"|#)"#,
            end in r#"(|"\}|\ntracestate=|","tracestate":")[a=,\\"} \n\u{e4}-]{0,6}"#,
        ) {
            let text = format!("{start}{PARENT}{end}");
            if let Some(context) = options("c", "").read(Some(text.as_bytes()), None).context {
                prop_assert_eq!(context.traceparent, PARENT);
                prop_assert!(context.tracestate.is_none_or(|it| is_valid_tracestate(&it)));
            }
        }
    }
}
