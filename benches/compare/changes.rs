//! Measures SQL Server CDC against the mock: a large backlog, then a steady load.
//!
//! The mock runs in the benchmark's process, whose CPU time is not counted.

use std::fs::File;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::BenchOptions;
use crate::contender::{Contender, RelayProcess};
use crate::destination::Topics;
use crate::machine;
use crate::sqlserver_mock::table::Table;
use crate::sqlserver_mock::{DATABASE, MockSqlServer, PASSWORD, USER};
use crate::support::WAIT_TIMEOUT;
use crate::support::services::scratch_dir;
use crate::testbed::{EVENT_TYPES, Testbed};

const BACKLOG_EVENTS: u64 = 1_000_000;
const EVENTS_PER_SECOND: u64 = 5000;
const LOAD_DURATION: Duration = Duration::from_secs(60);
/// The interval of the simulated capture job.
const CAPTURE_INTERVAL: Duration = Duration::from_millis(100);

pub async fn measure(testbed: &Testbed, options: &BenchOptions) {
    let backlog = (BACKLOG_EVENTS as f64 * options.share) as u64;
    let duration = LOAD_DURATION.mul_f64(options.share);
    // The same payload as in the polling benchmark.
    let payload = format!(r#"{{"text": "{}"}}"#, "x".repeat(280));
    for _ in 0..options.runs {
        let prefix = format!("b{}", uuid::Uuid::new_v4().simple());
        let topics = testbed.create_topics(&prefix).await;
        let mock = MockSqlServer::start(vec![Table::outbox_messages()]);
        mock.enable_cdc();
        mock.capture_many(backlog, EVENT_TYPES[0], &payload);
        machine::wait_until_idle(0.3).await;
        let started = Instant::now();
        let mut running = start(testbed, &mock, &prefix);
        wait_for_events(&topics, backlog, &mut running).await;
        let seconds = started.elapsed().as_secs_f64();
        let backlog_cpu = machine::cpu_seconds(running.pid()).expect("outboxd is running");
        let memory = machine::resident_megabytes(running.pid()).unwrap_or_default();
        println!(
            "change tables: {backlog} events, {:.0} events/s, {:.1} s of CPU per million, {memory:.0} MB",
            backlog as f64 / seconds,
            per_million(backlog_cpu, backlog),
        );

        let started = Instant::now();
        let mut written = 0;
        while started.elapsed() < duration {
            let due = (started.elapsed().as_secs_f64() * EVENTS_PER_SECOND as f64) as u64;
            mock.capture_many(due - written, EVENT_TYPES[0], &payload);
            written = due;
            tokio::time::sleep(CAPTURE_INTERVAL).await;
        }
        let lag = backlog + written - topics.count();
        wait_for_events(&topics, backlog + written, &mut running).await;
        let load_cpu =
            machine::cpu_seconds(running.pid()).expect("outboxd is running") - backlog_cpu;
        println!(
            "change tables: {EVENTS_PER_SECOND} events/s for {:.0} s, {:.1} s of CPU per million, {:.0} MB, {lag} events behind at the end",
            duration.as_secs_f64(),
            per_million(load_cpu, written),
            machine::resident_megabytes(running.pid()).unwrap_or_default(),
        );
        running.stop();
        assert_eq!(
            topics.count(),
            backlog + written,
            "each event is sent exactly once"
        );
        mock.assert_no_unknown_statements();
        topics.delete().await;
    }
}

fn per_million(cpu: f64, events: u64) -> f64 {
    cpu * 1e6 / events as f64
}

async fn wait_for_events(topics: &Topics, events: u64, running: &mut RelayProcess) {
    let started = Instant::now();
    while topics.count() < events {
        let is_stuck = running.has_exited() || started.elapsed() > 5 * WAIT_TIMEOUT;
        assert!(!is_stuck, "outboxd exited or stalled");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn start(testbed: &Testbed, mock: &MockSqlServer, prefix: &str) -> RelayProcess {
    let dir = scratch_dir("changes");
    let (file, log) = (dir.join("changes.properties"), dir.join("log"));
    let text = format!(
        "connector.class=io.debezium.connector.sqlserver.SqlServerConnector
database.hostname=127.0.0.1
database.port={}
database.names={DATABASE}
database.user={USER}
database.password={PASSWORD}
driver.encrypt=strict
driver.trustServerCertificate=true
table.include.list=dbo.OutboxMessages
topic.prefix=bench
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
bootstrap.servers={}
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
transforms.outbox.table.field.event.id=MessageId
transforms.outbox.table.field.event.key=PartitionKey
transforms.outbox.table.field.event.payload=Payload
transforms.outbox.route.by.field=Type
transforms.outbox.route.topic.replacement={prefix}.${{routedByValue}}
",
        mock.port,
        testbed.kafka.address(),
    );
    std::fs::write(&file, text).expect("a file");
    let log = File::create(log).expect("a log");
    let mut command = Command::new(testbed.binary(Contender::Outboxd));
    command
        .arg("run")
        .arg(file)
        .env("OUTBOXD_HTTP_PORT", "0")
        .stdin(Stdio::null())
        .stderr(log.try_clone().expect("a log"))
        .stdout(log);
    RelayProcess::new(command.spawn().expect("outboxd starts"))
}
