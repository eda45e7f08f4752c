//! The summary table in README.md: one metric per row, for outboxd and tuned Debezium.

use std::fmt::Write as _;

use crate::contender::Contender;
use crate::report::{DrainResult, Report, format_number, median};

const COLUMNS: [Contender; 2] = [Contender::Outboxd, Contender::DebeziumTuned];
/// The rate whose latency is shown.
const LATENCY_RATE: u32 = 1000;

/// A function that returns a metric's value for a contender.
type Figure<'f> = &'f dyn Fn(Contender) -> Option<f64>;

impl Report {
    /// Renders the summary as Markdown, omitting rows without data.
    pub fn summary(&self) -> String {
        let mut text = "| |".to_owned();
        for column in COLUMNS {
            let _ = write!(text, " {} |", column.name());
        }
        text.push_str("\n|---|---|---|\n");
        let drained = |backlog: &'static str, value: fn(&DrainResult) -> Option<f64>| {
            move |contender: Contender| {
                let runs = self.drains(backlog, self.main_link(), contender);
                median(runs.into_iter().filter_map(value))
            }
        };
        let latency = |contender: Contender| {
            let runs = self.latencies_at(LATENCY_RATE, self.main_link(), contender.name());
            median(runs.iter().map(|run| run.p50))
        };
        let idle = |contender: Contender| {
            let name = contender.name();
            let runs = self.idles.iter().filter(|run| run.contender == name);
            median(runs.map(|run| run.megabytes))
        };
        let crash = |contender: Contender| {
            let name = contender.name();
            let runs = self
                .crashes
                .iter()
                .filter(|run| run.signal == "KILL" && run.contender == name);
            median(runs.map(|run| run.came_twice as f64))
        };
        let rows: [(&str, usize, Figure<'_>); 9] = [
            (
                "Events/s, once warmed up",
                0,
                &drained("single", |run| run.second_half_per_second),
            ),
            (
                "CPU seconds per million events",
                1,
                &drained("single", |run| Some(run.cpu)),
            ),
            (
                "PostgreSQL's CPU seconds per million events",
                1,
                &drained("single", |run| run.walsender_cpu),
            ),
            (
                "Peak memory (MB)",
                0,
                &drained("single", |run| run.peak_megabytes),
            ),
            ("Idle memory (MB)", 0, &idle),
            (
                "Time to first event (s)",
                2,
                &drained("single", |run| run.first_seconds),
            ),
            (
                "Insert-to-consumer latency at 1,000 events/s, p50 (ms)",
                1,
                &latency,
            ),
            ("Duplicates after `kill -9` at 1,000 events/s", 0, &crash),
            (
                "Shutdown time (s)",
                2,
                &drained("single", |run| run.stop_seconds),
            ),
        ];
        for (label, digits, value) in rows {
            let figures = COLUMNS.map(value);
            if figures.iter().all(Option::is_none) {
                continue;
            }
            let _ = write!(text, "| {label} |");
            for figure in figures {
                let figure = figure.map_or(String::new(), |median_value| {
                    format_number(median_value, digits)
                });
                let _ = write!(text, " {figure} |");
            }
            text.push('\n');
        }
        text
    }
}
