//! The results for tables with a status column.

use std::fmt::{self, Write as _};

use serde::Serialize;

use crate::report::{format_number, format_with_range, median};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Scenario {
    /// The plain backlog, read and marked without a relay.
    BareSql,
    /// A table that contains only the backlog.
    Plain,
    /// A backlog of ten times the size.
    Large,
    /// The plain backlog in a table with many delivered rows.
    History,
}

impl Scenario {
    const ALL: [Self; 4] = [Self::BareSql, Self::Plain, Self::Large, Self::History];

    fn name(self) -> &'static str {
        match self {
            Self::BareSql => "bare SQL",
            Self::Plain => "outboxd",
            Self::Large => "outboxd, large backlog",
            Self::History => "outboxd, with history",
        }
    }
}

/// The result of one drain. CPU is in seconds per million events.
#[derive(Debug, Serialize)]
pub struct MappedResult {
    pub id_type: &'static str,
    pub scenario: Scenario,
    pub events: u64,
    pub per_second: f64,
    /// The CPU time of outboxd, or of the client that runs the bare SQL.
    pub cpu: f64,
    pub postgres_cpu: f64,
    pub megabytes: Option<f64>,
}

impl fmt::Display for MappedResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id_type, scenario) = (self.id_type, self.scenario.name());
        write!(
            f,
            "{id_type:<10} {scenario:<23} {:>8.0} events/s, CPU {:>5.1}, PostgreSQL {:>5.1}",
            self.per_second, self.cpu, self.postgres_cpu
        )?;
        match self.megabytes {
            Some(megabytes) => write!(f, ", {megabytes:.0} MB"),
            None => Ok(()),
        }
    }
}

/// Appends a Markdown table of the figures, and one of the ratios of their medians.
pub fn write_tables(text: &mut String, results: &[MappedResult]) {
    if results.is_empty() {
        return;
    }
    let mut id_types: Vec<&str> = results.iter().map(|result| result.id_type).collect();
    id_types.dedup();
    let mut ratios = "\n| Ids | Measure | Ratio |\n|---|---|--:|\n".to_owned();
    text.push_str(
        "\n| Ids | Drained by | Events | Events/s | CPU | PostgreSQL CPU | Peak MB |\n|---|---|--:|---|---|---|---|\n",
    );
    for id_type in id_types {
        let runs = results.iter().filter(|result| result.id_type == id_type);
        let runs: Vec<&MappedResult> = runs.collect();
        write_figures(text, id_type, &runs);
        write_ratios(&mut ratios, id_type, &runs);
    }
    text.push_str(&ratios);
}

fn write_figures(text: &mut String, id_type: &str, runs: &[&MappedResult]) {
    for scenario in Scenario::ALL {
        let runs = || runs.iter().filter(|run| run.scenario == scenario);
        let Some(first) = runs().next() else { continue };
        let _ = writeln!(
            text,
            "| {id_type} | {} | {} | {} | {} | {} | {} |",
            scenario.name(),
            format_number(first.events as f64, 0),
            format_with_range(runs().map(|run| run.per_second), 0),
            format_with_range(runs().map(|run| run.cpu), 1),
            format_with_range(runs().map(|run| run.postgres_cpu), 1),
            format_with_range(runs().filter_map(|run| run.megabytes), 0),
        );
    }
}

fn write_ratios(text: &mut String, id_type: &str, runs: &[&MappedResult]) {
    type Cost = fn(&MappedResult) -> f64;
    let time: Cost = |run| 1.0 / run.per_second;
    let cpu: Cost = |run| run.cpu + run.postgres_cpu;
    let relative_to_plain = |scenario: Scenario, cost: Cost| {
        let median_of = |wanted: Scenario| {
            let runs = runs.iter().filter(|run| run.scenario == wanted);
            median(runs.map(|run| cost(run)))
        };
        Some(median_of(scenario)? / median_of(Scenario::Plain)?)
    };
    for (measure, scenario, cost) in [
        ("Throughput vs. bare SQL", Scenario::BareSql, time),
        ("Time per event, large backlog", Scenario::Large, time),
        ("CPU per event, large backlog", Scenario::Large, cpu),
        ("Time per event, with history", Scenario::History, time),
        ("CPU per event, with history", Scenario::History, cpu),
    ] {
        if let Some(ratio) = relative_to_plain(scenario, cost) {
            let _ = writeln!(text, "| {id_type} | {measure} | {ratio:.2} |");
        }
    }
}
