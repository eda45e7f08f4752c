//! outboxd's medians as multiples of other medians from the same invocation.

use std::fmt::Write as _;

use crate::backlog::SHAPES;
use crate::contender::Contender;
use crate::report::{DrainResult, LatencyResult, Report, median};

pub const RIVALS: [Contender; 2] = [Contender::DebeziumTuned, Contender::OtherBuild];
/// Backlogs, each with the one to which it is compared, and that one's label.
const BACKLOG_PAIRS: [(&str, &str, &str); 2] = [
    ("topics-500", "topics-50", "outboxd, 50 topics"),
    ("single-5m", "single", "outboxd, a tenth of the rows"),
];

pub type Figure<T> = fn(&T) -> Option<f64>;

/// Writes a table for drains and one for latencies, unless there is nothing to compare.
pub fn write_tables(text: &mut String, report: &Report) {
    let tables = [
        (
            "| Backlog | Round trip | outboxd relative to | Events/s | Events/s, warm | CPU | Walsender CPU | Broker CPU | Peak MB |\n|---|---|---|---|---|---|---|---|---|",
            drain_rows(report),
        ),
        (
            "| Events/s | Round trip | outboxd relative to | p50 | p99 |\n|---|---|---|---|---|",
            latency_rows(report),
        ),
    ];
    for (header, rows) in tables {
        if !rows.is_empty() {
            let _ = write!(text, "\n{header}\n{rows}");
        }
    }
}

fn drain_rows(report: &Report) -> String {
    let mut rows = String::new();
    for shape in SHAPES {
        for link in &report.links {
            let own = report.drains(shape.name, link, Contender::Outboxd);
            let rivals = RIVALS.map(|rival| (rival.name(), report.drains(shape.name, link, rival)));
            let pairs = BACKLOG_PAIRS.iter().filter(|pair| pair.0 == shape.name);
            let pairs = pairs
                .map(|&(_, other, label)| (label, report.drains(other, link, Contender::Outboxd)));
            for (label, other) in rivals.into_iter().chain(pairs) {
                if own.is_empty() || other.is_empty() {
                    continue;
                }
                let same = |figure: Figure<DrainResult>| ratio(&own, &other, figure);
                let _ = writeln!(
                    rows,
                    "| {} | {link} | {label} | {} | {} | {} | {} | {} | {} |",
                    shape.description,
                    same(|run| Some(run.per_second)),
                    same(|run| run.second_half_per_second),
                    same(|run| Some(run.cpu)),
                    same(|run| run.walsender_cpu),
                    same(|run| run.broker_cpu),
                    same(|run| run.peak_megabytes),
                );
            }
        }
    }
    rows
}

fn latency_rows(report: &Report) -> String {
    let mut rows = String::new();
    for rate in report.latency_rates() {
        for link in &report.links {
            let own = report.latencies_at(rate, link, Contender::Outboxd.name());
            for rival in RIVALS.map(Contender::name) {
                let other = report.latencies_at(rate, link, rival);
                if own.is_empty() || other.is_empty() {
                    continue;
                }
                let same = |figure: Figure<LatencyResult>| ratio(&own, &other, figure);
                let (p50, p99) = (same(|run| Some(run.p50)), same(|run| Some(run.p99)));
                let _ = writeln!(rows, "| {rate} | {link} | {rival} | {p50} | {p99} |");
            }
        }
    }
    rows
}

/// Formats the ratio of a figure's medians in two sets of runs.
pub fn ratio<T>(own: &[&T], other: &[&T], figure: Figure<T>) -> String {
    match [own, other].map(|runs| median(runs.iter().copied().filter_map(figure))) {
        [Some(own), Some(other)] => format!("{:.2}", own / other),
        _ => String::new(),
    }
}
