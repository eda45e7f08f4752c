//! Adds an event's trace context to its record.

use super::headers::HeaderList;
use super::selected::column_text;
use super::{Event, EventTranslator, TranslatedRecord};
use crate::model::finding::Finding;
use crate::model::{
    DIAGNOSTIC_ID_HEADER, Header, Relation, TRACEPARENT_HEADER, TRACESTATE_HEADER, TraceParent,
    advice,
};
use crate::router::{
    self, EventTrace, ID_HEADER, Selector, TraceOptions, TraceProblem, TransformChain,
};

/// The headers whose value is a `traceparent`.
const PARENT_HEADERS: [&str; 2] = [TRACEPARENT_HEADER, DIAGNOSTIC_ID_HEADER];

/// The trace headers of the current event.
pub(super) struct TraceHeaders {
    options: TraceOptions,
    /// The headers to send, in order.
    names: Vec<&'static str>,
    /// The trace headers whose own option is `none`.
    removed: Vec<&'static str>,
    /// Whether the context is one part of the event's headers or payload, and may be absent there.
    is_embedded: bool,
    are_messages_traced: bool,
    pub(super) current: EventTrace,
}

impl TraceHeaders {
    /// Returns `None` unless the connector is configured for tracing.
    pub(super) fn new(
        router: &router::RouterSettings,
        chain: &TransformChain,
        topic_prefix: &str,
    ) -> Option<Self> {
        let options = router.message().trace.clone()?;
        let diagnostic_id = options.has_diagnostic_id.then_some(DIAGNOSTIC_ID_HEADER);
        let names = [TRACEPARENT_HEADER, TRACESTATE_HEADER].into_iter();
        let names = names.chain(diagnostic_id);
        let names = names.chain(options.propagation.foreign_headers.iter().copied());
        let is_sent = |name: &&str| !options.propagation.is_disabled && !chain.always_drops(name);
        let is_removed = |name: &&str| {
            let mut named = router.message().named_headers.iter();
            named.any(|(header, column)| header.as_str() == *name && column.is_none())
        };
        let (removed, names) = names.filter(is_sent).partition(is_removed);

        let mut columns = router.part_columns().iter();
        Some(Self {
            names,
            removed,
            is_embedded: columns.any(|(column, _)| column == options.context.column),
            are_messages_traced: chain.is_traced(TransformChain::message_topic(topic_prefix)),
            options,
            current: EventTrace::default(),
        })
    }

    /// Returns the headers. Their values are bare text with every header converter, because that is
    /// what consumers' propagators read.
    fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        self.names.iter().filter_map(|&name| {
            let context = self.current.context.as_ref();
            let text = match name {
                TRACESTATE_HEADER => context?.tracestate.as_ref()?,
                _ if PARENT_HEADERS.contains(&name) => &context?.traceparent,
                _ => &self.current.foreign.iter().find(|it| it.0 == name)?.1,
            };
            let value = Some(text.as_bytes());
            Some(Header { name, value })
        })
    }

    /// Inserts the headers before `id`, as Debezium does. They replace any others of the same name,
    /// because consumers differ in which of several they read.
    pub(super) fn apply<'a>(&'a self, headers: &mut HeaderList<'a>) {
        match self.current.problem {
            None => {}
            Some(TraceProblem::State) => headers.retain(|it| it.name != TRACESTATE_HEADER),
            // The same column can also be configured as an ordinary header.
            Some(_) => headers.retain(|it| !PARENT_HEADERS.contains(&it.name) || has_parent(it)),
        }
        headers.retain(|header| self.removed.iter().all(|name| *name != header.name));
        for header in self.headers() {
            headers.retain(|other| other.name != header.name);
            let id = headers.iter().position(|other| other.name == ID_HEADER);
            headers.insert(id.unwrap_or(headers.len()), header);
        }
    }
}

/// Returns whether a header has a valid `traceparent`, which the converter may have put into JSON.
fn has_parent(header: &Header<'_>) -> bool {
    let text = str::from_utf8(header.value.unwrap_or_default()).unwrap_or_default();
    text.split('"').any(|it| TraceParent::parse(it).is_some())
}

impl EventTranslator {
    /// Returns whether events can carry a trace context.
    pub(crate) fn is_tracing(&self) -> bool {
        self.headers.trace.is_some()
    }

    /// Returns the trace headers of the last event, even if its translation failed.
    pub(crate) fn trace_headers(&self) -> impl Iterator<Item = Header<'_>> {
        self.headers.trace.iter().flat_map(|trace| trace.headers())
    }

    /// Returns why the last event's trace context, or a part of it, was dropped.
    pub(crate) fn trace_problem(&self) -> Option<TraceProblem> {
        self.headers.trace.as_ref()?.current.problem
    }

    /// Reads the trace context of the event that is about to be translated.
    pub(super) fn read_trace(&mut self, event: &Event<'_>) {
        let Some(trace) = &mut self.headers.trace else {
            return;
        };
        let options = &trace.options;
        trace.current = match event {
            Event::Row(event) => match self.tables.outbox(event.relation) {
                Some(table) if table.is_traced => {
                    let text = |index: Option<usize>| column_text(event.row.get(index?)?).ok()?;
                    let [context, state] = table.plan.trace_columns().map(text);
                    options.read(context, state)
                }
                _ => EventTrace::default(),
            },
            Event::Message(message) if trace.are_messages_traced => {
                let text = |selector: &Selector| message.field_text(selector).ok()?;
                let context = text(&options.context);
                let state = options.state.as_ref().and_then(text);
                let [context, state] =
                    [&context, &state].map(|it| it.as_deref().map(str::as_bytes));
                options.read(context, state)
            }
            Event::Message(_) => EventTrace::default(),
        };
        let problem = &mut trace.current.problem;
        problem.take_if(|it| trace.is_embedded && *it == TraceProblem::MissingParent);
    }

    /// Returns a warning if the table lacks a trace column, which is not an error in Debezium
    /// either, or has one that is not read.
    pub(crate) fn check_trace_columns(&self, relation: &Relation) -> Option<Finding> {
        let Some(trace) = &self.headers.trace else {
            return self.check_unread_column(relation);
        };
        let options = Some(&trace.options).filter(|it| !it.is_implied)?;
        let source_topic = self.table_builder().source_topic(&relation.table);
        let plan = self.router_plan(relation)?;
        let mut columns = options.selectors().zip(plan.trace_columns());
        let (Selector { column, option, .. }, _) = columns.find(|(_, index)| index.is_none())?;
        self.settings.chain.is_traced(source_topic).then(|| {
            Finding::warning(
                format!(
                    "Column '{column}' ({option}) does not exist in table {} or is excluded, so \
                     that part of the trace context is not sent.",
                    relation.table
                ),
                advice(format!(
                    "add the column, or set {option} to the name of an existing one; names are case-sensitive"
                )),
            )
        })
    }

    fn check_unread_column(&self, relation: &Relation) -> Option<Finding> {
        let (column, option) = (TraceOptions::DEFAULT_COLUMN, TraceOptions::CONTEXT);
        let has_column = relation.columns.iter().any(|it| it.name == column);
        (has_column && self.router.settings().message().reports_trace_column).then(|| {
            Finding::warning(
                format!(
                    "Table {} has the column '{column}', but no trace headers are sent. Debezium \
                     sends them if it runs with OpenTelemetry.",
                    relation.table
                ),
                advice(format!(
                    "set {option}={column} to send them, or {option}=none if they are not needed"
                )),
            )
        })
    }
}

impl<'a> TranslatedRecord<'a> {
    /// Replaces the event's `traceparent` with that of a span that outboxd exports.
    pub(crate) fn set_traceparent(&mut self, traceparent: &'a str) {
        let context = self.trace.and_then(|trace| trace.context.as_ref());
        let original = context.map(|context| context.traceparent.as_bytes());
        for header in &mut self.headers {
            if PARENT_HEADERS.contains(&header.name) && header.value == original {
                header.value = Some(traceparent.as_bytes());
            }
        }
    }
}
