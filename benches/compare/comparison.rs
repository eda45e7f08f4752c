//! The results of a part that compares drains, and outboxd's medians as multiples of the others'.

use std::fmt::{self, Write as _};

use serde::Serialize;

use crate::backlog::BacklogShape;
use crate::baseline::Timing;
use crate::contender::Contender;
use crate::report::{format_number, format_with_range, median};

/// A part of the benchmark, as its tables show it.
pub struct Comparison {
    pub subject: &'static str,
    /// The heading for the CPU time of the database server.
    pub server_heading: &'static str,
    pub shapes: &'static [BacklogShape],
    pub contenders: &'static [Contender],
    pub label: fn(Contender) -> &'static str,
}

/// The result of one drain. CPU is in seconds per million events.
#[derive(Debug, Serialize)]
pub struct ComparedDrain {
    pub backlog: &'static str,
    pub contender: &'static str,
    pub events: u64,
    /// The rate from the moment the relay starts to read to the last message.
    pub per_second: f64,
    pub second_half_per_second: Option<f64>,
    /// The CPU time of a relay includes its startup.
    pub cpu: f64,
    pub second_half_cpu: Option<f64>,
    pub broker_cpu: Option<f64>,
    pub server_cpu: Option<f64>,
    pub peak_megabytes: Option<f64>,
    /// The bytes that the database has sent, relative to the size of the backlog.
    pub read_ratio: Option<f64>,
}

impl ComparedDrain {
    pub fn of_baseline(shape: BacklogShape, contender: &'static str, timing: &Timing) -> Self {
        Self {
            backlog: shape.name,
            contender,
            events: shape.events,
            per_second: shape.events as f64 / timing.seconds,
            second_half_per_second: None,
            cpu: timing.cpu_seconds * 1e6 / shape.events as f64,
            second_half_cpu: None,
            broker_cpu: None,
            server_cpu: None,
            peak_megabytes: None,
            read_ratio: None,
        }
    }

    /// Adds the CPU seconds that the broker and the database server used for the drain.
    pub fn with_cpu_of_others(self, broker: Option<f64>, server: Option<f64>) -> Self {
        let per_million = |cpu: f64| cpu * 1e6 / self.events as f64;
        Self {
            broker_cpu: broker.map(per_million),
            server_cpu: server.map(per_million),
            ..self
        }
    }
}

impl fmt::Display for ComparedDrain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:<10} {:<22} {:>8.0} events/s, CPU {:>6.1}",
            self.backlog, self.contender, self.per_second, self.cpu
        )?;
        if let Some(broker) = self.broker_cpu {
            write!(f, ", broker {broker:>5.1}")?;
        }
        match self.peak_megabytes {
            Some(peak) => write!(f, ", {peak:.0} MB"),
            None => Ok(()),
        }
    }
}

type Figure = fn(&ComparedDrain) -> Option<f64>;

/// Writes a table of figures and one of ratios, unless they would be empty.
pub fn write_tables(text: &mut String, part: &Comparison, results: &[ComparedDrain]) {
    // Each column's heading, figure and decimal places.
    let columns: [(&str, Figure, usize); 8] = [
        ("Events/s", |run| Some(run.per_second), 0),
        ("Events/s, warm", |run| run.second_half_per_second, 0),
        ("CPU", |run| Some(run.cpu), 1),
        ("CPU, warm", |run| run.second_half_cpu, 1),
        ("Broker CPU", |run| run.broker_cpu, 1),
        (part.server_heading, |run| run.server_cpu, 1),
        ("Peak MB", |run| run.peak_megabytes, 0),
        ("Read / backlog", |run| run.read_ratio, 2),
    ];
    let (mut figures, mut ratios) = (String::new(), String::new());
    for shape in part.shapes {
        let runs_of = |contender: Contender| {
            let is_match = move |run: &&ComparedDrain| {
                run.backlog == shape.name && run.contender == (part.label)(contender)
            };
            results.iter().filter(is_match)
        };
        for &contender in part.contenders {
            let Some(run) = runs_of(contender).next() else {
                continue;
            };
            let events = format_number(run.events as f64, 0);
            let start = format!(
                "| {}, {events} rows | {} |",
                shape.description, run.contender
            );
            let cells = columns.map(|(_, figure, digits)| {
                format_with_range(runs_of(contender).filter_map(figure), digits)
            });
            let _ = writeln!(figures, "{start} {} |", cells.join(" | "));
            if contender == Contender::Outboxd || runs_of(Contender::Outboxd).next().is_none() {
                continue;
            }
            let cells = columns.map(|(_, figure, _)| {
                let pair = [Contender::Outboxd, contender];
                match pair.map(|contender| median(runs_of(contender).filter_map(figure))) {
                    [Some(own), Some(other)] => format!("{:.2}", own / other),
                    _ => String::new(),
                }
            });
            let _ = writeln!(ratios, "{start} {} |", cells.join(" | "));
        }
    }
    let headings = columns.map(|(heading, ..)| heading).join(" | ");
    let rule = "|---".repeat(columns.len() + 2);
    for (subject, rows) in [("Contender", figures), ("outboxd relative to", ratios)] {
        if !rows.is_empty() {
            let _ = write!(
                text,
                "\n| Backlog {} | {subject} | {headings} |\n{rule}|\n{rows}",
                part.subject
            );
        }
    }
}
