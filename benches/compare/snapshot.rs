//! Measures the first start on an outbox that has rows, and what it costs the database.

mod outbox;
mod results;

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

pub use self::results::{SnapshotResult, write_tables};

use self::outbox::Outbox;
use crate::backlog::{BacklogShape, shape};
use crate::contender::Contender;
use crate::progress::Drain;
use crate::report::Report;
use crate::run::BenchRun;
use crate::support::WAIT_TIMEOUT;
use crate::support::topic::TopicReader;
use crate::testbed::Testbed;
use crate::{BenchOptions, machine, mysql};

/// The second has ten times the rows of the first.
const SHAPES: [BacklogShape; 2] = [
    shape("existing-200k", "", 200_000, "300", 50, 0),
    shape("existing-2m", "", 2_000_000, "300", 50, 0),
];
const CONTENDERS: [Contender; 3] = [
    Contender::Outboxd,
    Contender::OtherBuild,
    Contender::DebeziumTuned,
];
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

pub async fn measure(testbed: &Testbed, options: &BenchOptions, report: &mut Report) {
    let shapes = SHAPES.map(|shape| shape.scaled(options.share));
    if options.includes_benchmark("snapshot-postgresql") {
        for shape in shapes {
            let outbox = Outbox::in_postgres(testbed, shape).await;
            compare(testbed, &outbox, shape, options, report).await;
            outbox.remove().await;
        }
    }

    if options.includes_benchmark("snapshot-mysql") {
        let server = mysql::Server::start(options);
        for shape in shapes {
            let outbox = Outbox::in_mysql(&server, shape).await;
            compare(testbed, &outbox, shape, options, report).await;
        }
    }
}

async fn compare(
    testbed: &Testbed,
    outbox: &Outbox<'_>,
    shape: BacklogShape,
    options: &BenchOptions,
    report: &mut Report,
) {
    if report.snapshots.is_empty() {
        // Warm up the broker's JIT compiler, so that the first contender is not penalised.
        for _ in 0..3 {
            run_relay(testbed, outbox, shape, Contender::Outboxd).await;
        }
    }

    for contender in options.contenders(&CONTENDERS).repeat(options.runs) {
        machine::wait_until_idle(0.3).await;
        let result = run_relay(testbed, outbox, shape, contender).await;
        println!("{result}");
        report.snapshots.push(result);
        report.save(options);
    }
}

/// Sends the rows with a new connector, and asserts that the topics have one record for each.
async fn run_relay(
    testbed: &Testbed,
    outbox: &Outbox<'_>,
    shape: BacklogShape,
    contender: Contender,
) -> SnapshotResult {
    let run = BenchRun::begin(testbed).await;
    let relay = outbox.configure_relay(&run, contender);
    let mut cost = ServerCost::default();
    let temporary_before = outbox.temporary_bytes().await;
    let cpu_before = outbox.cpu_seconds();

    let mut process = relay.start();
    let is_reading = async || outbox.has_relay().await;
    let count = async || run.topics.count();
    let drain = tokio::select! {
        drain = Drain::watch(&mut process, shape.events, is_reading, count) => drain,
        () = cost.watch(outbox) => unreachable!("the watch has no end"),
    };
    let drain = drain.unwrap_or_else(|problem| panic!("{problem}:\n{}", relay.log()));
    let server_cpu = outbox.cpu_seconds() - cpu_before;
    process.stop();

    assert_eq!(run.topics.count(), shape.events, "the number of records");
    assert_eq!(count_ids(&run) as u64, shape.events, "the number of IDs");
    outbox.forget_relay().await;
    run.delete_topics().await;

    let drain = drain.result(shape, contender.name());
    SnapshotResult {
        database: outbox.database_name(),
        contender: contender.name(),
        rows: shape.events,
        seconds: shape.events as f64 / drain.per_second,
        peak_megabytes: drain.peak_megabytes.expect("the relay's memory"),
        server_cpu: server_cpu * 1e6 / shape.events as f64,
        temporary_megabytes: cost.temporary_bytes.saturating_sub(temporary_before) as f64 / 1e6,
        longest_lock_seconds: cost.longest_lock.as_secs_f64(),
    }
}

/// Returns the number of different event IDs in a run's topics.
fn count_ids(run: &BenchRun<'_>) -> usize {
    let mut ids = HashSet::new();
    for topic in &run.topics.names {
        let mut reader = TopicReader::open(&run.testbed.kafka.address(), topic);
        for _ in 0..reader.end_offset_sum() {
            let record = reader.next(WAIT_TIMEOUT).expect("a record");
            let id = record.headers.into_iter().find(|(name, _)| name == "id");
            ids.insert(id.and_then(|(_, value)| value).expect("an ID"));
        }
    }
    ids.len()
}

/// The highest values among the samples of a server.
#[derive(Default)]
struct ServerCost {
    temporary_bytes: u64,
    longest_lock: Duration,
}

impl ServerCost {
    async fn watch(&mut self, outbox: &Outbox<'_>) {
        let mut first_seen = HashMap::new();
        loop {
            for holder in outbox.lock_holders().await {
                let since = first_seen.entry(holder).or_insert_with(Instant::now);
                self.longest_lock = self.longest_lock.max(since.elapsed());
            }
            self.temporary_bytes = self.temporary_bytes.max(outbox.temporary_bytes().await);
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }
}
