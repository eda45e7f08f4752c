//! The summary table in README.md: one metric per row, for outboxd and tuned Debezium.

use std::fmt::Write as _;

use crate::cluster::SetupResults;
use crate::contender::Contender;
use crate::drain::MAIN_BACKLOG;
use crate::ratios::Figure;
use crate::report::{DrainResult, LatencyResult, format_number, median};

const COLUMNS: [Contender; 2] = [Contender::Outboxd, Contender::DebeziumTuned];

/// Renders the summary as Markdown, omitting rows without data.
pub fn render(results: &SetupResults) -> String {
    let drain = |figure: Figure<DrainResult>| {
        COLUMNS.map(|contender| {
            let runs = results.drains(MAIN_BACKLOG, contender);
            median(runs.into_iter().filter_map(figure))
        })
    };
    let latency = |figure: Figure<LatencyResult>| {
        COLUMNS.map(|contender| {
            let runs = results.latencies(contender);
            median(runs.into_iter().filter_map(figure))
        })
    };
    // Each row's label, decimal places and figures.
    let rows = [
        (
            "Events/s, once warmed up",
            0,
            drain(|run| run.second_half_per_second),
        ),
        (
            "CPU seconds per million events",
            1,
            drain(|run| Some(run.cpu)),
        ),
        (
            "PostgreSQL's CPU seconds per million events",
            1,
            drain(|run| run.walsender_cpu),
        ),
        ("Peak memory (MB)", 0, drain(|run| run.peak_megabytes)),
        ("Time to first event (s)", 2, drain(|run| run.first_seconds)),
        (
            "Insert-to-consumer latency at 1,000 events/s, p50 (ms)",
            1,
            latency(|run| Some(run.p50)),
        ),
        ("The same, p99 (ms)", 0, latency(|run| Some(run.p99))),
        ("Shutdown time (s)", 2, drain(|run| run.stop_seconds)),
    ];

    let names = COLUMNS.map(Contender::name).join(" | ");
    let mut text = format!("| | {names} |\n|---|---|---|\n");
    for (label, digits, figures) in rows {
        if figures.iter().all(Option::is_none) {
            continue;
        }
        let cells = figures
            .map(|figure| figure.map_or(String::new(), |value| format_number(value, digits)));
        let _ = writeln!(text, "| {label} | {} |", cells.join(" | "));
    }
    text
}
