//! The settings of the contenders that deliver exactly once, and their results relative to others.

use std::fmt::Write as _;

use crate::backlog::SHAPES;
use crate::contender::{Contender, Goal};
use crate::report::{Report, median};

/// The rate whose latency is compared.
const LATENCY_RATE: u32 = 1000;
/// The contenders whose drain rate is compared.
const COMPARED: [Contender; 2] = [Contender::DebeziumExactlyOnce, Contender::Outboxd];

/// Returns the connector's settings in addition to those of the same relay without transactions.
pub fn connector_properties(contender: Contender, goal: Goal) -> String {
    let own = match (contender, goal) {
        (Contender::OutboxdExactlyOnce, _) => "",
        (_, Goal::Latency) => "transaction.boundary=poll",
        // The task sends nothing during a commit, so it is fastest with few of them.
        (_, Goal::Throughput | Goal::Snapshot) => {
            "transaction.boundary=interval\ntransaction.boundary.interval.ms=250"
        }
    };
    format!("exactly.once.support=required\n{own}\n")
}

/// Returns the worker's additional settings. The names of its topics start with `prefix` and `-`.
pub fn worker_properties(contender: Contender, prefix: &str) -> String {
    let mut text = format!(
        "exactly.once.source.support=enabled\ngroup.id={prefix}\noffset.storage.topic={prefix}-offsets\n"
    );
    if contender.is_outboxd() {
        return text;
    }
    // Kafka Connect offers exactly once only in distributed mode. The short backoff matters when a
    // transaction begins before the broker has completed the previous one.
    let _ = write!(
        text,
        "config.storage.topic={prefix}-configs
config.storage.replication.factor=1
offset.storage.replication.factor=1
offset.storage.partitions=1
status.storage.topic={prefix}-status
status.storage.replication.factor=1
status.storage.partitions=1
rest.advertised.host.name=127.0.0.1
scheduled.rebalance.max.delay.ms=0
producer.retry.backoff.ms=1
"
    );
    text
}

/// Writes the ratios of outboxd's exactly-once medians to those of the other contenders.
pub fn write_table(text: &mut String, report: &Report) {
    let mut rows = String::new();
    let mut write_row = |measure: &str, other: Contender, ratio: f64| {
        let _ = writeln!(rows, "| {measure} | {} | {ratio:.2} |", other.name());
    };
    let ratio = |figure: &dyn Fn(Contender) -> Option<f64>, other: Contender| {
        Some(figure(Contender::OutboxdExactlyOnce)? / figure(other)?)
    };
    for shape in SHAPES {
        let rate = |contender: Contender| {
            let runs = report.drains(shape.name, report.main_link(), contender);
            median(runs.iter().map(|run| run.per_second))
        };
        for other in COMPARED {
            if let Some(ratio) = ratio(&rate, other) {
                let measure = format!("Events/s, {}", shape.description);
                write_row(&measure, other, ratio);
            }
        }
    }
    let p50 = |contender: Contender| {
        let runs = report.latencies_at(LATENCY_RATE, report.main_link(), contender.name());
        median(runs.iter().map(|run| run.p50))
    };
    let other = Contender::DebeziumExactlyOnce;
    if let Some(ratio) = ratio(&p50, other) {
        write_row("p50 at 1,000 events/s", other, ratio);
    }
    if !rows.is_empty() {
        text.push_str("\n| outboxd, exactly once | Compared with | Ratio |\n|---|---|---|\n");
        text.push_str(&rows);
    }
}
