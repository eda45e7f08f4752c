//! The results of the snapshots, and whether outboxd meets its targets.

use std::fmt::{self, Write as _};

use serde::Serialize;

use crate::contender::Contender;
use crate::report::{format_number, format_with_range, median};

/// The targets for outboxd's rate relative to tuned Debezium's, its peak memory, and its time for ten
/// times the rows.
const MIN_RATE_RATIO: f64 = 1.5;
const MAX_MEGABYTES: f64 = 64.0;
const MAX_TIME_RATIO: f64 = 15.0;

#[derive(Debug, Serialize)]
pub struct SnapshotResult {
    pub database: &'static str,
    pub contender: &'static str,
    pub rows: u64,
    /// The time from the relay's connection to the last record.
    pub seconds: f64,
    pub peak_megabytes: f64,
    /// In seconds per million rows.
    pub server_cpu: f64,
    /// The most temporary space that the server used at one time.
    pub temporary_megabytes: f64,
    pub longest_lock_seconds: f64,
}

impl SnapshotResult {
    fn per_second(&self) -> f64 {
        self.rows as f64 / self.seconds
    }
}

impl fmt::Display for SnapshotResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "snapshot   {:<10} {:<22} {:>7} rows, {:>7.0} rows/s, {:.0} MB",
            self.database,
            self.contender,
            self.rows,
            self.per_second(),
            self.peak_megabytes
        )
    }
}

type Figure = fn(&SnapshotResult) -> f64;

/// Each column's heading, figure and decimal places.
const COLUMNS: [(&str, Figure, usize); 6] = [
    ("Rows/s", SnapshotResult::per_second, 0),
    ("Time (s)", |run| run.seconds, 1),
    ("Peak MB", |run| run.peak_megabytes, 0),
    ("Server CPU", |run| run.server_cpu, 1),
    ("Temporary MB", |run| run.temporary_megabytes, 0),
    ("Longest lock (s)", |run| run.longest_lock_seconds, 1),
];

/// Writes a table of figures and one of targets, unless they would be empty.
pub fn write_tables(text: &mut String, results: &[SnapshotResult]) {
    let mut cases = Vec::from_iter(results.iter().map(|run| (run.database, run.rows)));
    cases.dedup();

    let mut figures = String::new();
    let mut targets = String::new();
    for (database, rows) in cases {
        let start = format!("| {database}, {} |", format_number(rows as f64, 0));
        let runs_of = |contender: Contender, rows: u64| {
            let case = (database, rows, contender.name());
            let is_match =
                move |run: &&SnapshotResult| (run.database, run.rows, run.contender) == case;
            results.iter().filter(is_match)
        };

        for contender in super::CONTENDERS {
            if runs_of(contender, rows).next().is_some() {
                let cells = COLUMNS.map(|(_, figure, digits)| {
                    format_with_range(runs_of(contender, rows).map(figure), digits)
                });
                let name = contender.name();
                let _ = writeln!(figures, "{start} {name} | {} |", cells.join(" | "));
            }
        }

        let seconds = |contender, rows| median(runs_of(contender, rows).map(|run| run.seconds));
        let Some(own) = seconds(Contender::Outboxd, rows) else {
            continue;
        };
        let rate_ratio = seconds(Contender::DebeziumTuned, rows).map(|other| other / own);
        let peaks = runs_of(Contender::Outboxd, rows).map(|run| run.peak_megabytes);
        let time_ratio = seconds(Contender::Outboxd, rows / 10).map(|smaller| own / smaller);
        let cells = [
            judge(rate_ratio, 2, |ratio| ratio >= MIN_RATE_RATIO),
            judge(peaks.reduce(f64::max), 0, |peak| peak <= MAX_MEGABYTES),
            judge(time_ratio, 1, |ratio| ratio <= MAX_TIME_RATIO),
        ];
        let _ = writeln!(targets, "{start} {} |", cells.join(" | "));
    }

    if !figures.is_empty() {
        let headings = COLUMNS.map(|(heading, ..)| heading).join(" | ");
        let rule = "|---".repeat(COLUMNS.len() + 2);
        let _ = write!(
            text,
            "\n| Existing rows | Contender | {headings} |\n{rule}|\n{figures}"
        );
    }
    if !targets.is_empty() {
        let _ = write!(
            text,
            "\n| Existing rows | vs. tuned (at least {MIN_RATE_RATIO}) | Peak MB (at most {MAX_MEGABYTES}) \
             | Time vs. a tenth of the rows (at most {MAX_TIME_RATIO}) |\n|---|---|---|---|\n{targets}"
        );
    }
}

/// Formats a figure, and marks it if it misses its target.
fn judge(figure: Option<f64>, digits: usize, is_met: fn(f64) -> bool) -> String {
    match figure {
        None => String::new(),
        Some(figure) if is_met(figure) => format_number(figure, digits),
        Some(figure) => format!("{} (missed)", format_number(figure, digits)),
    }
}
