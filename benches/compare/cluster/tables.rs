//! The results of the part `cluster`, as Markdown tables.

use std::fmt::Write as _;

use super::{BACKLOGS, CONTENDERS, SetupResults};
use crate::contender::Contender;
use crate::drain::MAIN_BACKLOG;
use crate::ratios::{Figure, RIVALS, ratio};
use crate::report::{DrainResult, LatencyResult, format_number, format_with_range, median};

/// A column's heading, figure and decimal places.
type Column<T> = (&'static str, Figure<T>, usize);

const P50: Column<LatencyResult> = ("p50 (ms)", |run| Some(run.p50), 1);
const P99: Column<LatencyResult> = ("p99 (ms)", |run| Some(run.p99), 1);
const LATENCY_COLUMNS: [Column<LatencyResult>; 7] = [
    P50,
    P99,
    ("Relay cores", |run| Some(run.cores), 2),
    ("Total cores", |run| Some(run.all_cores), 2),
    ("Memory (MB)", |run| Some(run.megabytes), 0),
    ("Threads", |run| Some(run.footprint?.threads as f64), 0),
    (
        "Broker connections",
        |run| Some(run.footprint?.broker_connections as f64),
        0,
    ),
];

const WARM_RATE: Column<DrainResult> = ("Events/s, warm", |run| run.second_half_per_second, 0);
const CPU: Column<DrainResult> = ("CPU", |run| Some(run.cpu), 1);
const PEAK: Column<DrainResult> = ("Peak MB", |run| run.peak_megabytes, 0);
const DRAIN_COLUMNS: [Column<DrainResult>; 9] = [
    ("Events/s", |run| Some(run.per_second), 0),
    WARM_RATE,
    CPU,
    ("CPU, warm", |run| run.second_half_cpu, 1),
    ("Broker CPU", |run| run.broker_cpu, 1),
    ("Forwarder CPU", |run| run.forwarder_cpu, 1),
    PEAK,
    ("Threads", |run| Some(run.footprint?.threads as f64), 0),
    (
        "Broker connections",
        |run| Some(run.footprint?.broker_connections as f64),
        0,
    ),
];

/// Renders all figures with their ranges, and outboxd's as multiples of its rivals'.
pub fn details(results: &[SetupResults]) -> String {
    let mut text = compare(
        "At 1,000 events/s",
        &LATENCY_COLUMNS,
        results,
        SetupResults::latencies,
    );
    for backlog in BACKLOGS {
        let subject = format!("Backlog `{backlog}`");
        text += &compare(&subject, &DRAIN_COLUMNS, results, |setup, contender| {
            setup.drains(backlog, contender)
        });
    }
    text
}

/// Renders the main medians in one table, for the manual.
pub fn overview(results: &[SetupResults]) -> String {
    let mut rows = Vec::new();
    for setup in results {
        for contender in CONTENDERS {
            let latencies = setup.latencies(contender);
            let drains = setup.drains(MAIN_BACKLOG, contender);
            if latencies.is_empty() && drains.is_empty() {
                continue;
            }
            let mut row = start_row(setup, contender);
            row.extend([P50, P99].map(|column| format_median(&latencies, column)));
            row.extend([WARM_RATE, CPU, PEAK].map(|column| format_median(&drains, column)));
            rows.push(row);
        }
    }
    let headings = [
        P50.0,
        P99.0,
        WARM_RATE.0,
        "CPU seconds per million events",
        PEAK.0,
    ];
    table(["Brokers", "Relay"], &headings, &rows)
}

fn compare<'r, T: 'r>(
    subject: &str,
    columns: &[Column<T>],
    results: &'r [SetupResults],
    runs_of: impl Fn(&'r SetupResults, Contender) -> Vec<&'r T>,
) -> String {
    let mut figures = Vec::new();
    let mut ratios = Vec::new();
    for setup in results {
        let own = runs_of(setup, Contender::Outboxd);
        for contender in CONTENDERS {
            let runs = runs_of(setup, contender);
            if runs.is_empty() {
                continue;
            }
            let mut row = start_row(setup, contender);
            row.extend(columns.iter().map(|&(_, figure, digits)| {
                format_with_range(runs.iter().copied().filter_map(figure), digits)
            }));
            figures.push(row);

            if RIVALS.contains(&contender) && !own.is_empty() {
                let mut row = start_row(setup, contender);
                row.extend(
                    columns
                        .iter()
                        .map(|&(_, figure, _)| ratio(&own, &runs, figure)),
                );
                ratios.push(row);
            }
        }
    }
    let headings: Vec<&str> = columns.iter().map(|&(heading, ..)| heading).collect();
    table([subject, "Contender"], &headings, &figures)
        + &table([subject, "outboxd relative to"], &headings, &ratios)
}

fn start_row(results: &SetupResults, contender: Contender) -> Vec<String> {
    vec![results.setup.describe(), contender.name().to_owned()]
}

fn format_median<T>(runs: &[&T], (_, figure, digits): Column<T>) -> String {
    let middle = median(runs.iter().copied().filter_map(figure));
    middle.map_or(String::new(), |value| format_number(value, digits))
}

/// Renders a table after an empty line, or nothing if it has no rows.
fn table(labels: [&str; 2], headings: &[&str], rows: &[Vec<String>]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let rule = "--:|".repeat(headings.len());
    let mut text = format!(
        "\n| {} | {} |\n|---|---|{rule}\n",
        labels.join(" | "),
        headings.join(" | ")
    );
    for row in rows {
        let _ = writeln!(text, "| {} |", row.join(" | "));
    }
    text
}
