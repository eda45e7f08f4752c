//! Recognises the headers that a tracer adds to a producer's records.

use std::ops::Range;

use crate::model::TRACEPARENT_HEADER;

/// The headers of W3C Trace Context, and of the common vendors' propagators.
const NAMES: &str = "traceparent tracestate baggage b3 uber-trace-id x-amzn-trace-id sentry-trace \
    x-cloud-trace-context newrelic elasticapmtraceparent elastic-apm-traceparent diagnostic-id \
    x-dynatrace dtdtracetaginfo";
const PREFIXES: &str = "x-b3- x-datadog- dd-pathway-ctx ot-tracer- sw8 x_instana_";
/// A row can contain shorter text, such as a sampling flag, by chance.
const DISTINCTIVE_LENGTH: usize = 8;

pub(crate) fn is_trace_header(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    NAMES.split(' ').any(|known| name == known)
        || PREFIXES.split(' ').any(|prefix| name.starts_with(prefix))
}

/// Returns whether both headers name the same trace. Each sender adds the id of its own span.
pub(crate) fn is_same_trace(name: &str, first: &[u8], second: &[u8]) -> bool {
    const TRACE_ID: Range<usize> = 3..35;
    let trace = first.get(TRACE_ID);
    name == TRACEPARENT_HEADER && trace.is_some() && trace == second.get(TRACE_ID)
}

/// Returns whether a header continues a trace that the row has, instead of the worker's own.
pub(crate) fn is_stored(header: &[u8], row: &[Option<String>]) -> bool {
    let header = String::from_utf8_lossy(header);
    header
        .split(['-', ':', ',', ';', '/'])
        .filter(|part| part.len() >= DISTINCTIVE_LENGTH)
        .any(|part| row.iter().flatten().any(|text| text.contains(part)))
}
