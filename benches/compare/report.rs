//! Benchmark results, as JSON and as Markdown tables.

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::path::Path;
use std::time::Instant;

use clap::ValueEnum as _;
use serde::Serialize;

use crate::BenchOptions;
use crate::backlog::{BacklogShape, SHAPES};
use crate::cluster::{self, Setup, SetupResults};
use crate::comparison::{self, ComparedDrain};
use crate::contender::Contender;
use crate::footprint::Footprint;
use crate::mapped::{self, MappedResult};
use crate::overview::Overview;
use crate::polling::{self, IdleQueries};
use crate::snapshot::{self, SnapshotResult};
use crate::testbed::Testbed;
use crate::{exactly_once, machine, mysql, rabbitmq, ratios, summary};

/// The results of one benchmark invocation.
#[derive(Debug, Serialize)]
pub struct Report {
    date: String,
    machine: String,
    kernel: String,
    versions: String,
    command: String,
    /// The average steal time, in cores. More than a few tenths means that the figures reflect a
    /// slower machine.
    stolen_cores: f64,
    #[serde(skip)]
    begun: Instant,
    #[serde(skip)]
    stolen_before: f64,
    /// The names of the links over which the WAL is read.
    pub links: Vec<String>,
    pub drained: Vec<DrainResult>,
    pub latencies: Vec<LatencyResult>,
    pub crashes: Vec<CrashResult>,
    pub idles: Vec<IdleResult>,
    pub polled: Vec<PollingResult>,
    pub idle_queries: Vec<IdleQueries>,
    pub mapped: Vec<MappedResult>,
    pub rabbitmq: Vec<ComparedDrain>,
    pub mysql: Vec<ComparedDrain>,
    pub snapshots: Vec<SnapshotResult>,
    pub cluster: Vec<SetupResults>,
}

/// The result of delivering, reading or sending one backlog. CPU is in seconds per million events.
#[derive(Debug, Serialize)]
pub struct DrainResult {
    pub contender: String,
    pub backlog: String,
    pub link: String,
    pub events: u64,
    /// The time from process start to the first record.
    pub first_seconds: Option<f64>,
    /// The rate from the moment the relay is running to the last record.
    pub per_second: f64,
    pub second_half_per_second: Option<f64>,
    pub second_half_cpu: Option<f64>,
    /// The relay's CPU time, including startup.
    pub cpu: f64,
    /// The CPU time of PostgreSQL, or for a bare reader, of its one backend.
    pub walsender_cpu: Option<f64>,
    pub broker_cpu: Option<f64>,
    /// The CPU time of the process that delays the packets.
    pub forwarder_cpu: Option<f64>,
    /// The bytes per event that the server wrote to temporary files.
    pub temporary_bytes: Option<f64>,
    pub peak_megabytes: Option<f64>,
    pub footprint: Option<Footprint>,
    /// The time from SIGTERM to exit.
    pub stop_seconds: Option<f64>,
    pub longest_unconfirmed_seconds: Option<f64>,
    pub confirmed_at_the_end: Option<bool>,
    pub came_twice: Option<u64>,
    /// The cores used by unrelated processes.
    pub other_cores: f64,
}

/// Insert-to-consumer latency in milliseconds.
#[derive(Debug, Serialize)]
pub struct LatencyResult {
    pub contender: String,
    pub link: String,
    pub per_second: u32,
    pub events: i64,
    pub p50: f64,
    pub p95: f64,
    pub p99: f64,
    pub longest: f64,
    /// The cores used by the relay.
    pub cores: f64,
    /// The cores used by the process that delays the packets.
    pub forwarder_cores: Option<f64>,
    /// The cores used by all processes.
    pub all_cores: f64,
    pub megabytes: f64,
    pub footprint: Option<Footprint>,
}

/// The result of stopping and restarting a relay under load.
#[derive(Debug, Serialize)]
pub struct CrashResult {
    pub contender: String,
    pub signal: String,
    pub events: i64,
    pub came_twice: usize,
    pub missing: i64,
    pub out_of_order: usize,
    pub longest_silence: f64,
    pub stop_seconds: Option<f64>,
}

/// The resource use of an idle relay.
#[derive(Debug, Serialize)]
pub struct IdleResult {
    pub contender: String,
    pub cores: f64,
    pub megabytes: f64,
    pub footprint: Footprint,
}

/// The result of draining a polled table. CPU is in seconds per million events.
#[derive(Debug, Serialize)]
pub struct PollingResult {
    pub contender: String,
    pub events: u64,
    /// The rate from the first record to the last.
    pub per_second: f64,
    pub cpu: f64,
    pub broker_cpu: f64,
    pub postgres_cpu: f64,
    pub megabytes: f64,
}

impl fmt::Display for PollingResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "polled     {:<19} {:>8.0} events/s, CPU {:>5.1}, PostgreSQL {:>5.1}, broker {:>5.1}, {:.0} MB",
            self.contender,
            self.per_second,
            self.cpu,
            self.postgres_cpu,
            self.broker_cpu,
            self.megabytes
        )
    }
}

impl fmt::Display for DrainResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:<10} {:>8} {:<19} {:>8.0} events/s, CPU {:>5.1}",
            self.backlog, self.link, self.contender, self.per_second, self.cpu
        )?;
        if let Some(walsender) = self.walsender_cpu {
            write!(f, ", walsender {walsender:>5.1}")?;
        }
        if let Some(broker) = self.broker_cpu {
            write!(f, ", broker {broker:>5.1}")?;
        }
        if let Some(forwarder) = self.forwarder_cpu {
            write!(f, ", forwarder {forwarder:>5.1}")?;
        }
        if let Some(bytes) = self.temporary_bytes {
            write!(f, ", {bytes:.0} temporary bytes per event")?;
        }
        if let Some(peak) = self.peak_megabytes {
            write!(f, ", {peak:.0} MB")?;
        }
        if let (Some(first), Some(stop)) = (self.first_seconds, self.stop_seconds) {
            write!(f, ", first event after {first:.2} s, shutdown {stop:.2} s")?;
        }
        write!(f, ", other processes {:.2} cores", self.other_cores)?;
        match (self.confirmed_at_the_end, self.came_twice) {
            (_, Some(duplicates)) if duplicates > 0 => write!(f, ", {duplicates} duplicates"),
            (Some(false), _) => write!(f, ", not fully confirmed"),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for LatencyResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:>5}/s    {:>8} {:<19} p50 {:.2} ms, p95 {:.2}, p99 {:.2}, max {:.0}; {:.3} cores of {:.2}, {:.0} MB",
            self.per_second,
            self.link,
            self.contender,
            self.p50,
            self.p95,
            self.p99,
            self.longest,
            self.cores,
            self.all_cores,
            self.megabytes
        )
    }
}

impl fmt::Display for CrashResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "SIG{}    {:<19} {} events: {} duplicates, {} missing, {} out of order; delivery gap {:.2} s",
            self.signal,
            self.contender,
            self.events,
            self.came_twice,
            self.missing,
            self.out_of_order,
            self.longest_silence
        )?;
        match self.stop_seconds {
            Some(stop) => write!(f, ", shutdown {stop:.2} s"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for IdleResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "idle       {:<19} {:.4} cores, {:.0} MB, {}",
            self.contender, self.cores, self.megabytes, self.footprint
        )
    }
}

const LEGEND: &str =
    "Figures are medians, with ranges in parentheses. CPU is in seconds per million events.";
/// The commands that the markers of generated sections name.
const MAIN_SECTION: &str = "make bench";
const CLUSTER_SECTION: &str = "make bench, part cluster";
const METHODS_PAGE: &str = "benches/README.md";
const MANUAL_PAGE: &str = "docs/operate/performance.md";

impl Report {
    pub fn new(testbed: &Testbed) -> Self {
        let date = std::process::Command::new("date")
            .arg("+%Y-%m-%d %H:%M")
            .output()
            .expect("the date");
        let arguments: Vec<String> = std::env::args().skip(1).collect();
        Self {
            date: String::from_utf8_lossy(&date.stdout).trim().to_owned(),
            machine: machine::describe(),
            kernel: machine::kernel_release(),
            versions: testbed.versions(),
            command: arguments.join(" "),
            stolen_cores: 0.0,
            begun: Instant::now(),
            stolen_before: machine::stolen_cpu_seconds(),
            links: testbed.links.iter().map(|link| link.name.clone()).collect(),
            drained: Vec::new(),
            latencies: Vec::new(),
            crashes: Vec::new(),
            idles: Vec::new(),
            polled: Vec::new(),
            idle_queries: Vec::new(),
            mapped: Vec::new(),
            rabbitmq: Vec::new(),
            mysql: Vec::new(),
            snapshots: Vec::new(),
            cluster: Vec::new(),
        }
    }

    /// Renders the raw results as Markdown: when and where they were measured, and all tables.
    pub fn raw_results(&self) -> String {
        let mut text = format!(
            "Measured on {} with Linux {}. Steal time: {:.2} cores.\n",
            self.date, self.kernel, self.stolen_cores
        );
        let _ = writeln!(text, "{}\n", self.describe_setup());
        text.push_str(&self.tables());
        text.push_str(&cluster::tables::details(&self.cluster));
        text
    }

    /// Renders all tables as Markdown, with medians and ranges.
    fn tables(&self) -> String {
        let mut text = format!("{LEGEND}\n");
        self.drain_table(&mut text);
        self.polled_table(&mut text);
        polling::write_idle_table(&mut text, &self.idle_queries);
        mapped::write_tables(&mut text, &self.mapped);
        comparison::write_tables(&mut text, &rabbitmq::COMPARISON, &self.rabbitmq);
        comparison::write_tables(&mut text, &mysql::COMPARISON, &self.mysql);
        snapshot::write_tables(&mut text, &self.snapshots);
        self.latency_table(&mut text);
        ratios::write_tables(&mut text, self);
        exactly_once::write_table(&mut text, self);
        self.crash_table(&mut text);
        self.idle_table(&mut text);
        text
    }

    /// Describes the machine and the servers.
    fn describe_setup(&self) -> String {
        format!("Set-up: {}; {}.", self.machine, self.versions)
    }

    /// Returns the name of the link on which everything is measured.
    pub fn main_link(&self) -> &str {
        &self.links[0]
    }

    pub fn drains(&self, backlog: &str, link: &str, contender: Contender) -> Vec<&DrainResult> {
        let is_match = |run: &&DrainResult| {
            run.backlog == backlog && run.link == link && run.contender == contender.name()
        };
        self.drained.iter().filter(is_match).collect()
    }

    pub fn latencies_at(&self, rate: u32, link: &str, contender: &str) -> Vec<&LatencyResult> {
        let is_match = |run: &&LatencyResult| {
            run.per_second == rate && run.link == link && run.contender == contender
        };
        self.latencies.iter().filter(is_match).collect()
    }

    pub fn latency_rates(&self) -> BTreeSet<u32> {
        self.latencies.iter().map(|run| run.per_second).collect()
    }

    fn drain_table(&self, text: &mut String) {
        if self.drained.is_empty() {
            return;
        }
        text.push_str(
            "\n| Backlog | Round trip | Contender | Events/s | vs. tuned | CPU | Walsender CPU | Broker CPU | Forwarder CPU | Temporary bytes per event | Peak MB | First event (s) | Shutdown (s) |\n|---|---|---|---|---|---|---|---|---|---|---|---|---|\n",
        );
        for shape in SHAPES {
            for link in &self.links {
                self.drain_rows(text, shape, link);
            }
        }
    }

    fn drain_rows(&self, text: &mut String, shape: BacklogShape, link: &str) {
        let tuned = self.drains(shape.name, link, Contender::DebeziumTuned);
        let tuned_rate = median(tuned.iter().map(|run| run.per_second));
        for &contender in Contender::value_variants() {
            let runs = self.drains(shape.name, link, contender);
            let Some(rate) = median(runs.iter().map(|run| run.per_second)) else {
                continue;
            };
            let ratio = tuned_rate.map_or(String::new(), |other| format!("{:.2}", rate / other));
            let column = |value: fn(&DrainResult) -> Option<f64>, digits| {
                format_with_range(runs.iter().filter_map(|run| value(run)), digits)
            };
            let cells = [
                column(|run| Some(run.per_second), 0),
                ratio,
                column(|run| Some(run.cpu), 1),
                column(|run| run.walsender_cpu, 1),
                column(|run| run.broker_cpu, 1),
                column(|run| run.forwarder_cpu, 1),
                column(|run| run.temporary_bytes, 0),
                column(|run| run.peak_megabytes, 0),
                column(|run| run.first_seconds, 2),
                column(|run| run.stop_seconds, 2),
            ];
            let backlog = format!(
                "{}, {} rows",
                shape.description,
                format_number(runs[0].events as f64, 0)
            );
            let _ = writeln!(
                text,
                "| {backlog} | {link} | {} | {} |",
                contender.name(),
                cells.join(" | ")
            );
        }
    }

    fn polled_table(&self, text: &mut String) {
        if self.polled.is_empty() {
            return;
        }
        text.push_str(
            "\n| Polling relay | Events/s | CPU | PostgreSQL CPU | Broker CPU | Peak MB |\n|---|---|---|---|---|---|\n",
        );
        let mut names: Vec<&str> = Vec::new();
        for run in &self.polled {
            if !names.contains(&run.contender.as_str()) {
                names.push(&run.contender);
            }
        }
        for name in names {
            let column = |value: fn(&PollingResult) -> f64, digits| {
                let runs = self.polled.iter().filter(|run| run.contender == name);
                format_with_range(runs.map(value), digits)
            };
            let _ = writeln!(
                text,
                "| {name} | {} | {} | {} | {} | {} |",
                column(|run| run.per_second, 0),
                column(|run| run.cpu, 1),
                column(|run| run.postgres_cpu, 1),
                column(|run| run.broker_cpu, 1),
                column(|run| run.megabytes, 0),
            );
        }
    }

    fn latency_table(&self, text: &mut String) {
        if self.latencies.is_empty() {
            return;
        }
        text.push_str(
            "\n| Events/s | Round trip | Contender | p50 (ms) | p95 (ms) | p99 (ms) | Relay cores | Forwarder cores | Total cores | Memory (MB) |\n|---|---|---|---|---|---|---|---|---|---|\n",
        );
        let mut cases: Vec<(&str, &str)> = Vec::new();
        for run in &self.latencies {
            let case = (run.link.as_str(), run.contender.as_str());
            if !cases.contains(&case) {
                cases.push(case);
            }
        }
        for rate in self.latency_rates() {
            for &(link, name) in &cases {
                let runs = self.latencies_at(rate, link, name);
                if runs.is_empty() {
                    continue;
                }
                let column = |value: fn(&LatencyResult) -> f64, digits| {
                    format_with_range(runs.iter().map(|run| value(run)), digits)
                };
                let _ = writeln!(
                    text,
                    "| {rate} | {link} | {name} | {} | {} | {} | {} | {} | {} | {} |",
                    column(|run| run.p50, 2),
                    column(|run| run.p95, 2),
                    column(|run| run.p99, 2),
                    column(|run| run.cores, 3),
                    format_with_range(runs.iter().filter_map(|run| run.forwarder_cores), 3),
                    column(|run| run.all_cores, 2),
                    column(|run| run.megabytes, 0),
                );
            }
        }
    }

    fn crash_table(&self, text: &mut String) {
        if self.crashes.is_empty() {
            return;
        }
        text.push_str(
            "\n| Signal at 1,000 events/s | Contender | Duplicates | Missing | Out of order | Delivery gap (s) | Shutdown (s) |\n|---|---|---|---|---|---|---|\n",
        );
        for signal in ["KILL", "TERM"] {
            for contender in Contender::value_variants() {
                let is_match =
                    |run: &&CrashResult| run.signal == signal && run.contender == contender.name();
                let runs: Vec<&CrashResult> = self.crashes.iter().filter(is_match).collect();
                if runs.is_empty() {
                    continue;
                }
                let _ = writeln!(
                    text,
                    "| SIG{signal} | {} | {} | {} | {} | {} | {} |",
                    contender.name(),
                    format_with_range(runs.iter().map(|run| run.came_twice as f64), 0),
                    format_with_range(runs.iter().map(|run| run.missing as f64), 0),
                    format_with_range(runs.iter().map(|run| run.out_of_order as f64), 0),
                    format_with_range(runs.iter().map(|run| run.longest_silence), 2),
                    format_with_range(runs.iter().filter_map(|run| run.stop_seconds), 2),
                );
            }
        }
    }

    fn idle_table(&self, text: &mut String) {
        if self.idles.is_empty() {
            return;
        }
        text.push_str("\n| Idle relay | Cores | Memory (MB) | Threads | Broker connections |\n|---|---|---|---|---|\n");
        for contender in Contender::value_variants() {
            let is_match = |run: &&IdleResult| run.contender == contender.name();
            let runs: Vec<&IdleResult> = self.idles.iter().filter(is_match).collect();
            if runs.is_empty() {
                continue;
            }
            let _ = writeln!(
                text,
                "| {} | {} | {} | {} | {} |",
                contender.name(),
                format_with_range(runs.iter().map(|run| run.cores), 4),
                format_with_range(runs.iter().map(|run| run.megabytes), 0),
                format_with_range(runs.iter().map(|run| run.footprint.threads as f64), 0),
                format_with_range(
                    runs.iter()
                        .map(|run| run.footprint.broker_connections as f64),
                    0
                ),
            );
        }
    }

    /// Saves the results so far to the requested outputs. The full benchmark takes hours and may
    /// be interrupted.
    pub fn save(&mut self, options: &BenchOptions) {
        let stolen = machine::stolen_cpu_seconds() - self.stolen_before;
        self.stolen_cores = stolen / self.begun.elapsed().as_secs_f64();
        if let Some(out) = &options.out {
            self.write(out);
        }
        if options.docs && !options.has_only_cluster() {
            self.write_main_sections();
        }
        if options.docs && !self.cluster.is_empty() {
            self.write_cluster_sections();
        }
    }

    fn write_main_sections(&self) {
        replace_generated_section(METHODS_PAGE, MAIN_SECTION, &self.tables());

        let overview = Overview::of(self);
        let table = format!("{}\n\n{}", self.describe_setup(), overview.table());
        replace_generated_section(MANUAL_PAGE, MAIN_SECTION, &table);
        let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/operate/performance.svg");
        std::fs::write(chart, overview.chart()).expect("the chart is written");
    }

    fn write_cluster_sections(&self) {
        let setup = self.describe_setup();
        let details = format!(
            "{setup}\n{LEGEND}\n{}",
            cluster::tables::details(&self.cluster)
        );
        replace_generated_section(METHODS_PAGE, CLUSTER_SECTION, &details);
        let overview = format!("{setup}\n{}", cluster::tables::overview(&self.cluster));
        replace_generated_section(MANUAL_PAGE, CLUSTER_SECTION, &overview);

        if let Some(results) = self
            .cluster
            .iter()
            .find(|results| results.setup == Setup::MAIN)
        {
            replace_generated_section("README.md", CLUSTER_SECTION, &summary::render(results));
        }
    }

    /// Writes JSON to `out`, and the tables to a .md file next to it.
    fn write(&self, out: &Path) {
        let json = serde_json::to_string_pretty(self).expect("JSON");
        std::fs::write(out, json + "\n").expect("the results are written");
        let markdown = self.raw_results();
        std::fs::write(out.with_extension("md"), markdown).expect("the tables are written");
    }
}

/// Replaces the text between the markers in a repository file.
fn replace_generated_section(file: &str, section: &str, tables: &str) {
    let begin = format!("<!-- begin: generated by {section} -->\n");
    let end = format!("<!-- end: generated by {section} -->\n");
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    let text = std::fs::read_to_string(&file).expect("the file");
    let (before, rest) = text.split_once(&begin).expect("the begin marker");
    let (_, after) = rest.split_once(&end).expect("the end marker");
    let text = format!("{before}{begin}{tables}{end}{after}");
    std::fs::write(file, text).expect("the file is written");
}

pub fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_unstable_by(f64::total_cmp);
    let middle = values.len().checked_sub(1)? / 2;
    Some((values[middle] + values[values.len() / 2]) / 2.0)
}

/// Formats the median, followed by the range if the minimum and maximum differ.
pub fn format_with_range(values: impl Iterator<Item = f64>, digits: usize) -> String {
    let mut values: Vec<f64> = values.collect();
    values.sort_unstable_by(f64::total_cmp);
    let (Some(middle), Some(min), Some(max)) = (
        median(values.iter().copied()),
        values.first(),
        values.last(),
    ) else {
        return String::new();
    };
    let render = |value: f64| format_number(value, digits);
    match render(*min) == render(*max) {
        true => render(middle),
        false => format!("{} ({} to {})", render(middle), render(*min), render(*max)),
    }
}

/// Formats a number with `digits` decimal places. Integers get thousands separators.
pub fn format_number(value: f64, digits: usize) -> String {
    let text = format!("{value:.digits$}");
    match digits {
        0 => with_commas(&text),
        _ => text,
    }
}

fn with_commas(digits: &str) -> String {
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}
