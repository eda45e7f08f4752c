//! Resolves the options that locate an event's trace context.

use super::ConfigReader;
use super::message::parse_optional;
use crate::config::transforms::{TRACING_KEYS, Transforms};
use crate::model::JsonPath;
use crate::router::{Chain, Selector, TraceOptions};

/// Debezium's default for `tracing.span.context.field`.
const DEFAULT_COLUMN: &str = "tracingspancontext";
const COLUMN: &str = TRACING_KEYS[0];
const SPAN_NAME: &str = TRACING_KEYS[1];

/// Resolves the options. Returns `None` if the file does not ask for tracing.
pub(super) fn options(
    reader: &mut ConfigReader<'_>,
    transforms: &Transforms,
) -> Option<TraceOptions> {
    let [context, state] = [TraceOptions::CONTEXT, TraceOptions::STATE].map(|option| {
        let fix = "specify a column, or a field of a JSON column in the form column->field";
        parse_optional(reader, option, fix, |text| Selector::parse(option, text)).flatten()
    });
    let aliases = [transforms.router_alias(), transforms.tracing_alias()];
    let find = |reader: &ConfigReader<'_>, name: &str| {
        let mut aliases = aliases.into_iter().flatten();
        aliases.find_map(|alias| configured(reader, alias, name))
    };
    let column = find(reader, COLUMN).map_or(DEFAULT_COLUMN.to_owned(), |(_, name)| name);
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
    if !is_unconditional(reader, transforms) && transforms.tracing_alias().is_none() {
        if state.is_some() {
            let message = "has no effect because no trace context is configured";
            let fix = format!("set {} to the traceparent's column", TraceOptions::CONTEXT);
            reader.warning(TraceOptions::STATE, message, fix);
        }
        return None;
    }
    Some(TraceOptions {
        context,
        state,
        span_name: find(reader, SPAN_NAME).map(|(_, name)| name),
        has_diagnostic_id: super::sinks::capabilities(reader).has_diagnostic_id,
    })
}

/// Applies the predicate of `ActivateTracingSpan`, unless another option traces every event.
pub(super) fn apply_condition(
    reader: &ConfigReader<'_>,
    transforms: &Transforms,
    chain: &mut Chain,
) {
    if !is_unconditional(reader, transforms) {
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
