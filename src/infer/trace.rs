//! Infers the columns that hold an event's trace context.

use super::field::SurveyedField;
use super::setting::Setting;
use super::words::WordList;
use crate::model::{TRACEPARENT_HEADER, TRACESTATE_HEADER, TraceParent};
use crate::router::TraceOptions;
use crate::source::table::survey::{ColumnKind, SAMPLE_VALUE_LENGTH};

/// Whole names, the best first.
const CONTEXT_NAMES: WordList = "traceparent tracingspancontext tracecontext tracingcontext \
    spancontext tracespancontext w3ctraceparent w3ctracecontext otelcontext oteltracecontext \
    otelspancontext opentelemetrycontext telemetrycontext propagationcontext tracecarrier \
    traceheaders tracingheaders diagnosticid";

impl SurveyedField<'_> {
    /// Returns whether the column's name is one for a trace context.
    pub(super) fn has_trace_name(&self) -> bool {
        self.words.rank(CONTEXT_NAMES).is_some()
    }

    /// Returns whether a sampled value is or contains a `traceparent`. Samples are truncated, so
    /// they cannot be parsed as a whole.
    pub(super) fn holds_trace_context(&self) -> bool {
        self.values().any(|value| {
            let text = value.to_ascii_lowercase().replace('_', "");
            let is_name_before = |end| text.contains(&format!("{TRACEPARENT_HEADER}{end}"));
            TraceParent::parse(value.trim().trim_matches('"')).is_some()
                || ['"', '='].into_iter().any(is_name_before)
        })
    }

    /// Returns whether a sampled value is complete and not empty, and so says what the column holds.
    fn has_conclusive_value(&self) -> bool {
        self.values().any(|value| {
            value.chars().count() < SAMPLE_VALUE_LENGTH
                && !["", "{}", "[]", "null"].contains(&value.trim())
                && !value.starts_with('#')
        })
    }
}

/// Returns the options for the trace context, each with the column that it names.
pub(super) fn settings<'t>(
    fields: impl Iterator<Item = &'t SurveyedField<'t>> + Clone,
) -> Vec<(Setting, &'t SurveyedField<'t>)> {
    let mut texts = fields.filter(|it| matches!(it.kind, ColumnKind::Text | ColumnKind::Json));
    let candidates = texts.clone().filter(|field| {
        field.holds_trace_context() || field.has_trace_name() && !field.has_conclusive_value()
    });
    let Some(context) = candidates.min_by_key(|field| {
        let rank = field.words.rank(CONTEXT_NAMES);
        (!field.holds_trace_context(), rank.unwrap_or(usize::MAX))
    }) else {
        return Vec::new();
    };
    let setting = Setting::new(TraceOptions::CONTEXT, &context.name).explain(
        "The column with the trace context, which is passed on to consumers. To export spans too, \
         set the environment variable OTEL_EXPORTER_OTLP_ENDPOINT.",
    );
    let state = texts.find(|field| field.words.joined() == TRACESTATE_HEADER);
    let state = state.map(|field| {
        let setting = Setting::new(TraceOptions::STATE, &field.name);
        (setting.explain("The column with its tracestate."), field)
    });
    [(setting, context)].into_iter().chain(state).collect()
}

#[cfg(test)]
mod tests {
    use crate::infer::tests::assert_options;

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn trace_column_is_found_by_its_values_or_else_by_its_name() {
        let cases = r#"
            TraceParent text?, TraceState text? / / TraceParent / TraceState / / / id
            tracingspancontext text? / #comment; - / tracingspancontext / / / / id
            trace_context json / {} / trace_context / / / / id
            activity_id text, trace_context text? / $ -; $ - / activity_id / / / / id
            otel text / baggage=a,traceparent=00-0af7 / otel / / / / id
            metadata json / {"tenant":1,"traceParent":"00-0af7 / metadata / / metadata / / id
            traceparent text, tracestate text / 00-1 a=b / / / / traceparent=traceparent,tracestate=tracestate / id
            trace_id text, note text / 0af7 traceparent / / / / trace_id=trace_id / id
        "#;
        let options = ["context", "state", "headers", "header.*", "key"];
        assert_options(&options, &cases.replace('$', PARENT));
    }
}
