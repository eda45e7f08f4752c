//! The manual's table and chart, which compare outboxd's rate on each path with a reference.

use std::fmt::Write as _;

use crate::comparison::{ComparedDrain, Comparison};
use crate::contender::Contender;
use crate::mapped::Scenario;
use crate::report::{Report, format_number, median};
use crate::{mysql, rabbitmq};

/// The chart's layout, in pixels.
const LABEL_WIDTH: f64 = 420.0;
const BAR_WIDTH: f64 = 300.0;
const ROW_HEIGHT: usize = 24;

/// The median rates on one path, in events per second.
struct Row {
    path: String,
    reference: &'static str,
    own: f64,
    other: f64,
}

pub struct Overview(Vec<Row>);

impl Overview {
    /// Collects the paths on which both sides were measured.
    pub fn of(report: &Report) -> Self {
        use Contender::{
            DebeziumExactlyOnce, DebeziumTuned, Outboxd, OutboxdExactlyOnce, PacedReader, Producer,
        };
        let mut overview = Self(Vec::new());

        for (path, backlog, own, other) in [
            ("WAL to Kafka", "single", Outboxd, DebeziumTuned),
            ("WAL to Kafka", "single", Outboxd, PacedReader),
            (
                "WAL to Kafka, busy database",
                "foreign",
                Outboxd,
                DebeziumTuned,
            ),
            (
                "WAL to Kafka, exactly once",
                "single",
                OutboxdExactlyOnce,
                DebeziumExactlyOnce,
            ),
        ] {
            let rates = [own, other].map(|contender| {
                let runs = report.drains(backlog, report.main_link(), contender);
                median(
                    runs.iter()
                        .map(|run| run.second_half_per_second.unwrap_or(run.per_second)),
                )
            });
            overview.add(path, other.name(), rates);
        }

        let binlog = (&mysql::COMPARISON, &report.mysql);
        let queue = (&rabbitmq::COMPARISON, &report.rabbitmq);
        for (path, (part, runs), backlog, other) in [
            ("Binlog to Kafka", binlog, "single", DebeziumTuned),
            ("WAL to RabbitMQ", queue, "keys", DebeziumTuned),
            ("WAL to RabbitMQ", queue, "keys", Producer),
            ("WAL to RabbitMQ, one key", queue, "hot-key", DebeziumTuned),
        ] {
            let rates = [Outboxd, other].map(|contender| warm_rate(part, runs, backlog, contender));
            overview.add(path, (part.label)(other), rates);
        }

        for id_type in ["integer", "UUID"] {
            let rates = [Scenario::Plain, Scenario::BareSql].map(|scenario| {
                let runs = report
                    .mapped
                    .iter()
                    .filter(|run| run.id_type == id_type && run.scenario == scenario);
                median(runs.map(|run| run.per_second))
            });
            overview.add(
                &format!("Polling to Kafka, {id_type} ids"),
                "bare SQL",
                rates,
            );
        }
        overview
    }

    fn add(&mut self, path: &str, reference: &'static str, rates: [Option<f64>; 2]) {
        if let [Some(own), Some(other)] = rates {
            self.0.push(Row {
                path: path.to_owned(),
                reference,
                own,
                other,
            });
        }
    }

    pub fn table(&self) -> String {
        let mut text =
            "| Path | Events/s | Compared with | Its events/s | Ratio |\n|---|--:|---|--:|--:|\n"
                .to_owned();
        for row in &self.0 {
            let [own, other] = [row.own, row.other].map(|rate| format_number(rate, 0));
            let _ = writeln!(
                text,
                "| {} | {own} | {} | {other} | {:.2} |",
                row.path,
                row.reference,
                row.ratio()
            );
        }
        text
    }

    /// Draws the ratios as bars, in SVG.
    pub fn chart(&self) -> String {
        let scale = BAR_WIDTH / self.0.iter().map(Row::ratio).fold(1.0, f64::max);
        let width = LABEL_WIDTH + BAR_WIDTH + 50.0;
        let height = (self.0.len() + 2) * ROW_HEIGHT;
        let parity = LABEL_WIDTH + scale;
        let mut svg = format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" viewBox="0 0 {width} {height}" font-family="sans-serif" font-size="13">
<rect width="100%" height="100%" fill="white"/>
<text x="10" y="20" font-weight="bold">outboxd's rate, relative to each reference</text>
<text x="{parity:.0}" y="20" text-anchor="middle">equal</text>
<path d="M{parity:.0} 26V{height}" stroke="gray" stroke-dasharray="3"/>
"#
        );

        for (index, row) in self.0.iter().enumerate() {
            let Row {
                path, reference, ..
            } = row;
            let ratio = row.ratio();
            let baseline = (index + 2) * ROW_HEIGHT;
            let length = ratio * scale;
            let value_at = LABEL_WIDTH + length.max(scale) + 6.0;
            let colour = if ratio < 1.0 {
                "darkorange"
            } else {
                "steelblue"
            };
            let _ = writeln!(
                svg,
                r#"<g transform="translate(0 {baseline})"><text x="10">{path} <tspan fill="dimgray">vs. {reference}</tspan></text>
<rect x="{LABEL_WIDTH}" y="-13" width="{length:.0}" height="16" fill="{colour}"/><text x="{value_at:.0}">{ratio:.2}</text></g>"#
            );
        }
        svg + "</svg>\n"
    }
}

impl Row {
    fn ratio(&self) -> f64 {
        self.own / self.other
    }
}

/// Returns the median rate on the second half of a backlog. A baseline needs no warm-up, and has only one rate.
fn warm_rate(
    part: &Comparison,
    runs: &[ComparedDrain],
    backlog: &str,
    contender: Contender,
) -> Option<f64> {
    let runs = runs
        .iter()
        .filter(|run| run.backlog == backlog && run.contender == (part.label)(contender));
    median(runs.map(|run| run.second_half_per_second.unwrap_or(run.per_second)))
}
