//! Resolves the options that locate an event's trace context.

use super::message::parse_optional;
use super::{ConfigReader, runtime};
use crate::config::transforms::{TRACING_KEYS, Transforms};
use crate::model::{JsonPath, Propagation};
use crate::router::{Selector, TraceOptions, TransformChain};

const COLUMN: &str = TRACING_KEYS[0];
const SPAN_NAME: &str = TRACING_KEYS[1];
const NEEDS_CONTEXT: &str = TRACING_KEYS[2];

/// Resolves the options. Returns `None` if neither the file nor its worker asks for tracing.
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    transforms: &Transforms,
) -> Option<TraceOptions> {
    let is_worker_tracing = runtime::is_tracing(reader) && transforms.router_alias().is_some();
    if reader.text(TraceOptions::CONTEXT) == Some("none") {
        return None;
    }
    let [context, state] = [TraceOptions::CONTEXT, TraceOptions::STATE].map(|option| {
        let fix = "specify a column, or a field of a JSON column in the form column->field";
        parse_optional(reader, option, fix, |text| Selector::parse(option, text)).flatten()
    });
    let aliases = [transforms.router_alias(), transforms.tracing_alias()];
    let find = |reader: &ConfigReader<'_>, name: &str| {
        let mut aliases = aliases.into_iter().flatten();
        aliases.find_map(|alias| configured(reader, alias, name))
    };
    let column =
        find(reader, COLUMN).map_or(TraceOptions::DEFAULT_COLUMN.to_owned(), |(_, name)| name);
    let context = context.unwrap_or_else(|| Selector {
        option: COLUMN,
        column,
        path: JsonPath::default(),
    });
    if let Some(alias) = transforms.tracing_alias()
        && let Some((key, name)) = configured(reader, alias, COLUMN)
        && name != context.to_string()
    {
        let message = format!("has no effect because the trace context is read from {context}");
        reader.warning(&key, message, "remove this option");
    }
    let is_implied = !is_unconditional(reader, transforms) && transforms.tracing_alias().is_none();
    if is_implied && !is_worker_tracing {
        if state.is_some() {
            let message = "has no effect because no trace context is configured";
            let fix = format!("set {} to the traceparent's column", TraceOptions::CONTEXT);
            reader.warning(TraceOptions::STATE, message, fix);
        }
        return None;
    }
    warn_about_new_traces(reader, transforms);
    if is_worker_tracing {
        warn_about_lost_spans(reader);
    }
    let propagators = runtime::variable(reader, Propagation::VARIABLE);
    Some(TraceOptions {
        is_implied,
        propagation: propagators.map(Propagation::parse).unwrap_or_default(),
        context,
        state,
        span_name: find(reader, SPAN_NAME).map(|(_, name)| name),
        has_diagnostic_id: super::sinks::capabilities(reader).has_diagnostic_id,
    })
}

/// Returns whether Debezium may have traced, if nothing shows that it did.
pub(super) fn is_undecided(reader: &ConfigReader<'_>, transforms: &Transforms) -> bool {
    transforms.router_alias().is_some() && reader.text(TraceOptions::CONTEXT).is_none()
}

/// Warns where Debezium would start a trace for an event without a context. The event router does
/// so only on request (`EventRouterDelegate.configure`).
fn warn_about_new_traces(reader: &mut ConfigReader<'_>, transforms: &Transforms) {
    let steps = [
        (transforms.router_alias(), false),
        (transforms.tracing_alias(), true),
    ];
    for (alias, default) in steps {
        let Some(alias) = alias else {
            continue;
        };
        let value = configured(reader, alias, NEEDS_CONTEXT);
        if value.map_or(default, |(_, text)| !text.eq_ignore_ascii_case("true")) {
            let message = "Debezium starts a trace for an event without a context, but outboxd sends it without trace headers";
            let key = format!("transforms.{alias}.{NEEDS_CONTEXT}");
            let fix =
                "set this option to true, and have the application store a context with each event";
            reader.warning(&key, message, fix);
        }
    }
}

/// Warns if only the worker's container knows the collector.
fn warn_about_lost_spans(reader: &mut ConfigReader<'_>) {
    let names = [
        "OTEL_EXPORTER_OTLP_ENDPOINT",
        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
        "OTEL_TRACES_EXPORTER",
    ];
    let is_exporting = |name: &&str| runtime::variable(reader, name).is_some_and(|it| it != "none");
    if names.iter().any(is_exporting) && names.iter().all(|name| reader.variable(name).is_none()) {
        let message =
            "trace contexts are passed on, but no spans are exported to the worker's collector";
        let fix = "set OTEL_EXPORTER_OTLP_ENDPOINT for outboxd to the collector's HTTP port, usually 4318";
        reader.warning(TraceOptions::CONTEXT, message, fix);
    }
}

/// Applies the predicate of `ActivateTracingSpan`, unless another option traces every event.
pub(super) fn apply_condition(
    reader: &ConfigReader<'_>,
    transforms: &Transforms,
    chain: &mut TransformChain,
) {
    // With OpenTelemetry's SDK, the event router traces the events that the predicate excludes.
    if !is_unconditional(reader, transforms) && !runtime::is_tracing(reader) {
        chain.set_tracing_condition(transforms.tracing_condition().cloned());
    }
}

/// Returns whether outboxd's own option or one of the event router's asks for tracing.
fn is_unconditional(reader: &ConfigReader<'_>, transforms: &Transforms) -> bool {
    let is_set = |alias| {
        TRACING_KEYS
            .iter()
            .any(|name| configured(reader, alias, name).is_some())
    };
    reader.text(TraceOptions::CONTEXT).is_some() || transforms.router_alias().is_some_and(is_set)
}

/// Returns the full key and the value of a transform's option, unless it is absent or blank.
fn configured(reader: &ConfigReader<'_>, alias: &str, name: &str) -> Option<(String, String)> {
    let key = format!("transforms.{alias}.{name}");
    let value = reader.configured_value(&key).filter(|it| !it.is_empty())?;
    Some((key, value.to_owned()))
}
