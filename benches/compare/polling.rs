//! Measures polling throughput, latency and idle queries, compared with another outboxd binary and
//! with Open Outbox Relay.

mod cost;
mod idle;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use tokio_postgres::Client;

pub use self::idle::{IdleQueries, write_idle_table};
use crate::BenchOptions;
use crate::contender::RelayProcess;
use crate::destination::Topics;
use crate::latency;
use crate::load::{self, Arrivals};
use crate::machine;
use crate::network::Link;
use crate::report::{PollingResult, Report};
use crate::support::database::execute;
use crate::support::services::scratch_dir;
use crate::support::{WAIT_TIMEOUT, free_port};
use crate::testbed::{EVENT_TYPES, Testbed};

/// The environment variable that names a checkout of Open Outbox Relay
/// (github.com/open-outbox/relay), built with `go build -o relay ./cmd/relay`. If it is unset, only
/// outboxd is measured.
const PEER_DIR_VARIABLE: &str = "OPEN_OUTBOX_RELAY";
const DATABASE: &str = "bench_polled";
const EVENTS: u64 = 200_000;
/// A smaller backlog, because the peer would take minutes for the full one.
const PEER_EVENTS: u64 = 20_000;
/// The SQL expression for a payload of about 300 bytes.
pub const PAYLOAD: &str = "'{\"text\": \"' || repeat('x', 280) || '\"}'";
const TABLE: &str = include_str!("../../sql/outbox-messages.sql");

/// An outboxd binary.
#[derive(Debug, Clone)]
struct Build {
    name: String,
    path: PathBuf,
}

impl Build {
    /// Returns the binary to measure, followed by the one given with `--against`.
    fn selected(options: &BenchOptions) -> Vec<Self> {
        let own = Self {
            name: "outboxd".to_owned(),
            path: options.binary.clone(),
        };
        let other = options.against.iter().map(|path| Self {
            name: path.display().to_string(),
            path: path.clone(),
        });
        [own].into_iter().chain(other).collect()
    }

    fn run_command(&self, file: &Path) -> Command {
        let mut command = Command::new(&self.path);
        command.arg("run").arg(file).env("OUTBOXD_HTTP_PORT", "0");
        command
    }
}

#[derive(Debug, Clone)]
enum Poller {
    Marking(Build),
    Deleting(Build),
    /// Marks rows, and is notified of new rows by a trigger.
    Notified(Build),
    Peer(PathBuf),
}

impl Poller {
    fn name(&self) -> String {
        match self {
            Self::Marking(build) => format!("{}, marking rows", build.name),
            Self::Deleting(build) => format!("{}, deleting rows", build.name),
            Self::Notified(build) => format!("{}, with NOTIFY", build.name),
            Self::Peer(_) => "Open Outbox Relay".to_owned(),
        }
    }

    fn events(&self, scale: f64) -> u64 {
        let events = match self {
            Self::Peer(_) => PEER_EVENTS,
            _ => EVENTS,
        };
        (events as f64 * scale) as u64
    }

    /// Fills the poller's table with events that use 10,000 keys and one topic.
    async fn fill(&self, sql: &Client, topic: &str, events: u64) {
        let rows = format!("generate_series(1, {events}) AS n");
        let fill = match self {
            Self::Marking(_) | Self::Deleting(_) | Self::Notified(_) => format!(
                "DROP TABLE IF EXISTS outbox_messages;
                 {TABLE};
                 INSERT INTO outbox_messages (message_id, type, payload, partition_key)
                 SELECT gen_random_uuid(), '{}', {PAYLOAD}, (n % 10000)::text FROM {rows};
                 VACUUM ANALYZE outbox_messages",
                EVENT_TYPES[0]
            ),
            Self::Peer(dir) => {
                let schema = dir.join("schema/postgres/open-outbox.sql");
                let schema = std::fs::read_to_string(schema).expect("the peer's schema");
                execute(sql, &schema).await;
                format!(
                    "INSERT INTO openoutbox_events (event_id, event_type, payload, partition_key)
                     SELECT gen_random_uuid(), '{topic}', ({PAYLOAD})::bytea, (n % 10000)::text FROM {rows};
                     VACUUM ANALYZE openoutbox_events"
                )
            }
        };
        for statement in fill.split(";\n") {
            execute(sql, statement).await;
        }
    }

    /// Returns the statement that inserts one event; see [`load::insert_statement`].
    fn insert_statement(&self, topic: &str) -> String {
        let (columns, kind) = match self {
            Self::Peer(_) => (
                "openoutbox_events (event_id, event_type, partition_key, payload)",
                topic,
            ),
            _ => (
                "outbox_messages (message_id, type, partition_key, payload)",
                EVENT_TYPES[0],
            ),
        };
        let bytes = match self {
            Self::Peer(_) => "::bytea",
            _ => "",
        };
        format!(
            "INSERT INTO {columns} SELECT gen_random_uuid(), '{kind}', $2::bigint::text,
                 format('{{\"n\": %s, \"ts\": %s, \"text\": \"%s\"}}', $1::bigint,
                     (extract(epoch FROM clock_timestamp()) * 1e6)::bigint, repeat('x', 250)){bytes}
             WHERE $3::int IS NOT NULL"
        )
    }

    fn command(&self, testbed: &Testbed, prefix: &str, dir: &Path) -> Command {
        let (port, kafka) = (testbed.port(), testbed.kafka.address());
        let (build, keep) = match self {
            Self::Marking(build) | Self::Notified(build) => (build, "forever"),
            Self::Deleting(build) => (build, "0"),
            Self::Peer(source) => {
                let mut command = Command::new(source.join("relay"));
                // The settings that its documentation recommends for throughput.
                command.envs([
                    (
                        "STORAGE_URL",
                        format!("postgres://postgres:postgres@127.0.0.1:{port}/{DATABASE}"),
                    ),
                    ("PUBLISHER_TYPE", "kafka".to_owned()),
                    ("PUBLISHER_URL", kafka),
                    ("POLL_INTERVAL", "100ms".to_owned()),
                    ("BATCH_SIZE", "1000".to_owned()),
                    ("SERVER_PORT", format!("127.0.0.1:{}", free_port())),
                ]);
                return command;
            }
        };
        let file = dir.join("polled.properties");
        let common = connector_properties(testbed, DATABASE, "outbox_messages", prefix);
        let text = format!("{common}outboxd.poll.keep.days={keep}\n");
        std::fs::write(&file, text).expect("a file");
        if matches!(self, Self::Notified(_)) {
            let mut setup = Command::new(&build.path);
            let output = setup.arg("setup").arg(&file).arg("--apply").output();
            assert!(output.expect("setup runs").status.success(), "setup failed");
        }
        build.run_command(&file)
    }
}

/// Returns the options with which outboxd polls a table and sends to topics with the given prefix.
pub fn connector_properties(
    testbed: &Testbed,
    database: &str,
    table: &str,
    prefix: &str,
) -> String {
    let (port, kafka) = (testbed.port(), testbed.kafka.address());
    let host = &testbed.own_link.host;
    format!(
        "connector.class=io.debezium.connector.postgresql.PostgresConnector
outboxd.source.mode=poll
database.hostname={host}
database.port={port}
database.user=postgres
database.password=postgres
database.dbname={database}
table.include.list=public.{table}
bootstrap.servers={kafka}
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
transforms.outbox.route.topic.replacement={prefix}.${{routedByValue}}
"
    )
}

pub async fn measure(testbed: &Testbed, options: &BenchOptions, report: &mut Report) {
    testbed
        .execute(&format!("CREATE DATABASE {DATABASE}"))
        .await;
    let sql = testbed.session(DATABASE).await;
    let peer = std::env::var_os(PEER_DIR_VARIABLE).map(|dir| Poller::Peer(dir.into()));
    let builds = Build::selected(options);
    // The builds take turns, so that those to be compared run one after the other.
    let pollers = |kinds: [fn(Build) -> Poller; 2]| -> Vec<Poller> {
        let own = kinds
            .into_iter()
            .flat_map(|kind| builds.iter().cloned().map(kind));
        own.chain(peer.clone()).collect()
    };
    for _ in 0..options.runs {
        if options.includes_benchmark("polling-drain") {
            for poller in pollers([Poller::Marking, Poller::Deleting]) {
                let result = drain(testbed, &sql, &poller, poller.events(options.share)).await;
                println!("{result}");
                report.polled.push(result);
            }
            report.save(options);
        }
        if options.includes_benchmark("polling-latency") {
            for poller in pollers([Poller::Marking, Poller::Notified]) {
                measure_latency(testbed, &sql, &poller, options, report).await;
            }
            report.save(options);
        }
    }
    if options.includes_benchmark("polling-cost") {
        cost::measure(testbed, &builds, options.share).await;
    }
    if options.includes_benchmark("polling-idle") {
        report.idle_queries = idle::measure(testbed, &builds, options.share).await;
        report.save(options);
    }
}

/// The default rates at which latency is measured, in events per second.
const RATES: [u32; 2] = [100, 1000];
const LOAD_DURATION: Duration = Duration::from_secs(20);

async fn measure_latency(
    testbed: &Testbed,
    sql: &Client,
    poller: &Poller,
    options: &BenchOptions,
    report: &mut Report,
) {
    let prefix = format!("b{}", uuid::Uuid::new_v4().simple());
    let topics = testbed.create_topics(&prefix).await;
    let topic = format!("{prefix}.{}", EVENT_TYPES[0]);
    poller.fill(sql, &topic, 0).await;
    let mut process = start(poller, testbed, &prefix, &scratch_dir("polled"));
    let arrivals = Arrivals::subscribe(&topics);
    let (statement, duration) = (
        poller.insert_statement(&topic),
        LOAD_DURATION.mul_f64(options.share),
    );
    // Warm up the relay and the consumer.
    let write =
        |rate, duration, first| load::write(testbed, DATABASE, &statement, rate, duration, first);
    arrivals.wait_for(write(100, duration / 4, 0).await).await;
    for (&rate, step) in options.rates(&RATES).iter().zip(1..) {
        let writing = write(rate, duration, step * 10_000_000);
        let (name, link) = (poller.name(), Link::loopback());
        let latency =
            latency::measure_at_rate(&name, &link, rate, &process, &arrivals, writing).await;
        println!("{latency}");
        report.latencies.push(latency);
    }
    process.stop();
    drop(arrivals);
    topics.delete().await;
}

fn start(poller: &Poller, testbed: &Testbed, prefix: &str, dir: &Path) -> RelayProcess {
    spawn(poller.command(testbed, prefix, dir), dir)
}

fn spawn(mut command: Command, dir: &Path) -> RelayProcess {
    let log = File::create(dir.join("log")).expect("a log");
    command
        .stdin(Stdio::null())
        .stderr(log.try_clone().expect("a log"))
        .stdout(log);
    RelayProcess::new(command.spawn().expect("the relay starts"))
}

async fn drain(testbed: &Testbed, sql: &Client, poller: &Poller, events: u64) -> PollingResult {
    let prefix = format!("b{}", uuid::Uuid::new_v4().simple());
    let topics: Topics = testbed.create_topics(&prefix).await;
    poller
        .fill(sql, &format!("{prefix}.{}", EVENT_TYPES[0]), events)
        .await;
    machine::wait_until_idle(0.3).await;
    let dir = scratch_dir("polled");
    let broker = testbed.kafka.process_id();
    let broker_before = machine::cpu_seconds(broker).expect("the broker's CPU time");
    let all_before = machine::total_cpu_seconds();
    let own_before = machine::cpu_seconds(std::process::id()).expect("the benchmark's CPU time");
    let started = Instant::now();
    let mut process = start(poller, testbed, &prefix, &dir);
    let mut first = None;
    while topics.count() < events {
        if first.is_none() && topics.count() > 0 {
            first = Some(Instant::now());
        }
        let is_stuck = process.has_exited() || started.elapsed() > 5 * WAIT_TIMEOUT;
        assert!(
            !is_stuck,
            "{} exited or stalled; see {}",
            poller.name(),
            dir.display()
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let seconds = first.unwrap_or(started).elapsed().as_secs_f64();
    let relay = machine::cpu_seconds(process.pid()).expect("the relay is running");
    let broker = machine::cpu_seconds(broker).expect("the broker's CPU time") - broker_before;
    let own_cpu =
        machine::cpu_seconds(std::process::id()).expect("the benchmark's CPU time") - own_before;
    let total_cpu = machine::total_cpu_seconds() - all_before;
    let megabytes = machine::peak_megabytes(process.pid()).unwrap_or_default();
    process.stop();
    topics.delete().await;
    let per_million = |cpu: f64| cpu * 1e6 / events as f64;
    PollingResult {
        contender: poller.name(),
        events,
        per_second: events as f64 / seconds,
        cpu: per_million(relay),
        broker_cpu: per_million(broker),
        postgres_cpu: per_million(total_cpu - relay - broker - own_cpu),
        megabytes,
    }
}
