//! Starts and checks the export of spans, as configured by the `OTEL_*` variables.

use crate::config::{Connector, Environment, Settings};
use crate::model::finding::Finding;
use crate::ops::{ExportSettings, SpanExporter, SpanSource};
use crate::router::TraceOptions;

/// Starts the exporter if the environment asks for one and a connector has trace contexts, or may be
/// registered later.
pub(super) fn start_exporter(
    configs: &[Connector],
    is_worker: bool,
    environment: &Environment,
) -> Option<SpanExporter> {
    let (settings, warnings) = ExportSettings::from_variables(|name| environment.get(name));
    if !is_worker && configs.iter().all(|it| it.router.message().trace.is_none()) {
        if settings.is_some() {
            tracing::info!("{}", describe_unused_exporter());
        }
        return None;
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    let exporter = SpanExporter::start(settings?);
    exporter.inspect_err(|it| tracing::warn!("{it}")).ok()
}

/// Checks the variables and the collector for a connector. Blocks until the collector responds.
pub(super) fn check_exporter(config: &Settings, environment: &Environment) -> Vec<Finding> {
    let (settings, mut findings) = ExportSettings::from_variables(|name| environment.get(name));
    match (&config.router.message().trace, settings) {
        (None, settings) => {
            return Vec::from_iter(settings.map(|_| Finding::ok(describe_unused_exporter())));
        }
        (Some(_), Some(settings)) => findings.push(SpanExporter::check(settings)),
        (Some(trace), None) if findings.is_empty() => findings.push(Finding::ok(format!(
            "The trace context in {} is passed on unchanged, and no spans are exported.",
            trace.context
        ))),
        (Some(_), None) => {}
    }
    findings
}

fn describe_unused_exporter() -> String {
    format!(
        "An OTLP exporter is configured, but only events with a trace context get a span; to \
         enable tracing, set {} to the column that holds it.",
        TraceOptions::CONTEXT
    )
}

/// Describes the spans of a connector, or returns `None` if it has no trace contexts.
pub(super) fn span_source(config: &Settings) -> Option<SpanSource> {
    let trace = config.router.message().trace.as_ref()?;
    let endpoint = config.sink.endpoint();
    Some(SpanSource {
        connector: config.name.clone(),
        system: endpoint.system,
        server: endpoint.server,
        span_name: trace.span_name.clone(),
    })
}
