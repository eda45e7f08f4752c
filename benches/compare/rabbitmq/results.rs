//! The results for RabbitMQ, and outboxd's medians as multiples of the other contenders'.

use std::fmt::{self, Write as _};

use serde::Serialize;

use super::{CONTENDERS, SHAPES};
use crate::contender::Contender;
use crate::report::{format_number, format_with_range, median};

/// The result of one drain. CPU is in seconds per million events.
#[derive(Debug, Serialize)]
pub struct RabbitMqResult {
    pub backlog: &'static str,
    pub contender: &'static str,
    pub events: u64,
    /// The rate from the moment the relay takes the slot to the last message.
    pub per_second: f64,
    pub second_half_per_second: Option<f64>,
    /// The CPU time of a relay includes its startup.
    pub cpu: f64,
    pub second_half_cpu: Option<f64>,
    pub broker_cpu: f64,
    pub walsender_cpu: Option<f64>,
    pub peak_megabytes: Option<f64>,
}

impl fmt::Display for RabbitMqResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:<10} {:<22} {:>8.0} events/s, CPU {:>6.1}, broker {:>5.1}",
            self.backlog, self.contender, self.per_second, self.cpu, self.broker_cpu
        )?;
        match self.peak_megabytes {
            Some(peak) => write!(f, ", {peak:.0} MB"),
            None => Ok(()),
        }
    }
}

pub fn label(contender: Contender) -> &'static str {
    match contender {
        Contender::Producer => "bare publisher",
        Contender::DebeziumTuned => "Debezium Server, tuned",
        _ => contender.name(),
    }
}

type Figure = fn(&RabbitMqResult) -> Option<f64>;

/// Each column's heading, figure and decimal places.
const COLUMNS: [(&str, Figure, usize); 7] = [
    ("Events/s", |run| Some(run.per_second), 0),
    ("Events/s, warm", |run| run.second_half_per_second, 0),
    ("CPU", |run| Some(run.cpu), 1),
    ("CPU, warm", |run| run.second_half_cpu, 1),
    ("Broker CPU", |run| Some(run.broker_cpu), 1),
    ("Walsender CPU", |run| run.walsender_cpu, 1),
    ("Peak MB", |run| run.peak_megabytes, 0),
];

/// Writes a table of figures and one of ratios, unless they would be empty.
pub fn write_tables(text: &mut String, results: &[RabbitMqResult]) {
    let (mut figures, mut ratios) = (String::new(), String::new());
    for shape in SHAPES {
        let runs_of = |contender: Contender| {
            let is_match = move |run: &&RabbitMqResult| {
                run.backlog == shape.name && run.contender == label(contender)
            };
            results.iter().filter(is_match)
        };
        for contender in CONTENDERS {
            let Some(run) = runs_of(contender).next() else {
                continue;
            };
            let events = format_number(run.events as f64, 0);
            let start = format!(
                "| {}, {events} rows | {} |",
                shape.description, run.contender
            );
            let cells = COLUMNS.map(|(_, figure, digits)| {
                format_with_range(runs_of(contender).filter_map(figure), digits)
            });
            let _ = writeln!(figures, "{start} {} |", cells.join(" | "));
            if contender == Contender::Outboxd || runs_of(Contender::Outboxd).next().is_none() {
                continue;
            }
            let cells = COLUMNS.map(|(_, figure, _)| {
                let pair = [Contender::Outboxd, contender];
                match pair.map(|contender| median(runs_of(contender).filter_map(figure))) {
                    [Some(own), Some(other)] => format!("{:.2}", own / other),
                    _ => String::new(),
                }
            });
            let _ = writeln!(ratios, "{start} {} |", cells.join(" | "));
        }
    }
    let headings = COLUMNS.map(|(heading, ..)| heading).join(" | ");
    let rule = "|---".repeat(COLUMNS.len() + 2);
    for (subject, rows) in [("Contender", figures), ("outboxd relative to", ratios)] {
        if !rows.is_empty() {
            let _ = write!(
                text,
                "\n| Backlog for RabbitMQ | {subject} | {headings} |\n{rule}|\n{rows}"
            );
        }
    }
}
