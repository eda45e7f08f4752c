//! Measures how fast a backlog in MySQL's binlog is delivered to Kafka.

mod dump;
mod server;

pub use self::dump::dump;
pub use self::server::{Server, Session};

use futures_util::future::OptionFuture;

use crate::backlog::{Backlog, BacklogShape, shape};
use crate::comparison::{ComparedDrain, Comparison};
use crate::contender::{Contender, Goal, Relay, RelaySpec};
use crate::progress::Drain;
use crate::report::Report;
use crate::run::BenchRun;
use crate::support::eventually;
use crate::support::services::scratch_dir;
use crate::testbed::Testbed;
use crate::{BenchOptions, baseline, machine};

/// Only outboxd drains the backlogs after the first. `xa` is compared with `single`, and the last three
/// with `small`.
const SHAPES: [BacklogShape; 8] = [
    shape("single", "1 per transaction", 500_000, "300", 1, 0),
    shape("single-5m", "1 per transaction", 5_000_000, "300", 1, 0),
    shape("million", "1 transaction", 1_000_000, "300", 0, 0),
    shape("xa", "1 per XA transaction", 500_000, "300", 1, 0),
    shape("small", "1 per transaction", 10_000, "300", 1, 0),
    shape("tenants-30", "30 migrated tenants", 10_000, "300", 1, 0),
    shape("tenants-300", "300 migrated tenants", 10_000, "300", 1, 0),
    shape(
        "large-row",
        "Another table's 60 MB row",
        10_000,
        "300",
        1,
        0,
    ),
];
const CONTENDERS: [Contender; 5] = [
    Contender::Outboxd,
    Contender::OtherBuild,
    Contender::DebeziumTuned,
    Contender::EagerReader,
    Contender::Producer,
];
pub const COMPARISON: Comparison = Comparison {
    subject: "in MySQL",
    server_heading: "MySQL CPU",
    shapes: &SHAPES,
    contenders: &CONTENDERS,
    label: Contender::name,
};

pub async fn measure(testbed: &Testbed, options: &BenchOptions, report: &mut Report) {
    let server = Server::start(options);
    // The producer takes rows of the same size from PostgreSQL, before its clock starts.
    let rows = Backlog::create(testbed, SHAPES[0], options.share).await;
    for _ in 0..3 {
        // Warm up the broker's JIT compiler, so that the first contender is not penalised.
        run_producer(&rows).await;
    }
    for (index, shape) in SHAPES.into_iter().enumerate() {
        if !options.includes_backlog(shape.name) {
            continue;
        }
        let shape = shape.scaled(options.share);
        let contenders = &CONTENDERS[..if index == 0 { CONTENDERS.len() } else { 1 }];
        server.create_tables(shape);
        let mut turns = Vec::new();
        for contender in options.contenders(contenders).repeat(options.runs) {
            let is_relay = Contender::RELAYS.contains(&contender);
            let relay = is_relay.then(|| prepare_relay(testbed, &server, contender));
            turns.push((contender, OptionFuture::from(relay).await));
        }
        let backlog_bytes = server.fill(shape);
        for (contender, relay) in turns {
            machine::wait_until_idle(0.3).await;
            let sent_before = server.bytes_sent();
            let mut result = match (relay, contender) {
                (Some((run, relay)), _) => run_relay(run, &relay, &server, shape).await,
                (None, Contender::Producer) => run_producer(&rows).await,
                (None, _) => run_reader(&server, shape).await,
            };
            result.read_ratio = (contender != Contender::Producer)
                .then(|| (server.bytes_sent() - sent_before) / backlog_bytes);
            println!("{result}");
            report.mysql.push(result);
            report.save(options);
        }
    }
    rows.remove().await;
}

async fn run_producer(rows: &Backlog<'_>) -> ComparedDrain {
    let testbed = rows.testbed();
    let run = BenchRun::begin(testbed).await;
    let arguments = [
        "send".to_owned(),
        testbed.own_connection(&rows.database),
        testbed.kafka.address(),
        run.prefix.clone(),
        rows.shape.events.to_string(),
    ];
    let before = broker_cpu(testbed);
    let (timing, _) = baseline::run(&arguments).await;
    let result = ComparedDrain::of_baseline(rows.shape, Contender::Producer.name(), &timing)
        .with_cpu_of_others(Some(broker_cpu(testbed) - before), None);
    run.delete_topics().await;
    result
}

async fn run_reader(server: &Server, shape: BacklogShape) -> ComparedDrain {
    let before = server.cpu_seconds();
    let (timing, _) = baseline::run(&["dump".to_owned(), server.address()]).await;
    ComparedDrain::of_baseline(shape, Contender::EagerReader.name(), &timing)
        .with_cpu_of_others(None, Some(server.cpu_seconds() - before))
}

/// Writes the files of a relay that reads the server.
pub fn configure_relay(
    run: &BenchRun<'_>,
    server: &Server,
    contender: Contender,
    goal: Goal,
) -> Relay {
    let source = format!(
        "connector.class=io.debezium.connector.mysql.MySqlConnector
database.hostname={}
database.port={}
database.ssl.mode=required
database.user=debezium
database.password=dbz
database.server.id=184054
snapshot.mode={}
table.include.list=bench.outbox[0-9]*
schema.history.internal=io.debezium.storage.file.history.FileSchemaHistory
schema.history.internal.file.filename={}
",
        server.link.host,
        server.port,
        goal.snapshot_mode(),
        scratch_dir("bench").join("history").display(),
    );
    let spec = RelaySpec {
        other_source: Some(source),
        ..run.relay_spec(&server.link, "bench", goal)
    };
    Relay::new(contender, &spec)
}

/// Creates the topics and files for one drain, and lets the relay store the current position.
async fn prepare_relay<'t>(
    testbed: &'t Testbed,
    server: &Server,
    contender: Contender,
) -> (BenchRun<'t>, Relay) {
    let run = BenchRun::begin(testbed).await;
    let relay = configure_relay(&run, server, contender, Goal::Throughput);
    let mut process = relay.start();
    eventually("the position is stored", async || {
        assert!(!process.has_exited(), "{}", relay.log());
        relay.has_stored_position().await.then_some(())
    })
    .await;
    process.stop();
    (run, relay)
}

/// Delivers the backlog, and asserts that the topics have one record per event.
async fn run_relay(
    run: BenchRun<'_>,
    relay: &Relay,
    server: &Server,
    shape: BacklogShape,
) -> ComparedDrain {
    let (testbed, session) = (run.testbed, server.session().await);
    session.disconnect_readers().await;
    let before = (broker_cpu(testbed), server.cpu_seconds());
    let mut process = relay.start();
    let is_reading = async || session.has_reader().await;
    let count = async || run.topics.count();
    let drain = Drain::watch(&mut process, shape.events, is_reading, count).await;
    let drain = drain.unwrap_or_else(|problem| panic!("{problem}:\n{}", relay.log()));
    let result = drain
        .result(shape, relay.contender.name())
        .with_cpu_of_others(
            Some(broker_cpu(testbed) - before.0),
            Some(server.cpu_seconds() - before.1),
        );
    process.stop();
    assert_eq!(run.topics.count(), shape.events, "after {result}");
    run.delete_topics().await;
    result
}

fn broker_cpu(testbed: &Testbed) -> f64 {
    machine::cpu_seconds(testbed.kafka.process_id()).expect("the broker's CPU time")
}
