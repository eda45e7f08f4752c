//! Baselines that only read the slot or only send to the broker.
//!
//! Each runs as a separate process, so that its CPU time can be measured.

use std::io::BufRead as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use clap::Subcommand;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use serde::{Deserialize, Serialize};

use crate::contender::{Contender, RelaySpec};
use crate::support::WAIT_TIMEOUT;
use crate::testbed::{client_config, open_session};
use crate::{machine, mysql, rabbitmq, sql_reader, stream_reader};

#[derive(Debug, Subcommand)]
pub enum Baseline {
    /// Reads the given number of rows from a slot's replication stream.
    #[command(hide = true)]
    Read {
        connection: String,
        slot: String,
        rows: u64,
        #[arg(long)]
        small_window: bool,
    },
    /// Reads the given number of rows from a slot with the SQL decoding functions.
    #[command(hide = true)]
    Peek {
        connection: String,
        slot: String,
        rows: u64,
    },
    /// Sends the given number of rows from a table.
    #[command(hide = true)]
    Send {
        connection: String,
        kafka: String,
        prefix: String,
        rows: u64,
    },
    /// Reads a MySQL server's whole binlog.
    #[command(hide = true)]
    Dump { address: String },
    /// Publishes all rows of a table to a RabbitMQ exchange.
    #[command(hide = true)]
    Publish {
        connection: String,
        url: String,
        exchange: String,
        /// The maximum number of unconfirmed messages.
        window: usize,
    },
}

/// The elapsed time and CPU time of a baseline run.
#[derive(Debug, Serialize, Deserialize)]
pub struct Timing {
    pub seconds: f64,
    pub cpu_seconds: f64,
    /// The server process that decoded the WAL.
    pub backend: Option<u32>,
}

/// The maximum number of rows that the producer loads into memory.
const MAX_ROWS_TO_SEND: u64 = 500_000;

impl Baseline {
    /// Returns the command-line arguments and the row count for a baseline contender.
    pub fn arguments(
        contender: Contender,

        spec: &RelaySpec<'_>,
        mut rows: u64,
    ) -> Option<(Vec<String>, u64)> {
        let testbed = spec.testbed;
        let connection = testbed.connection(spec.link, spec.database, testbed.ssl_mode());
        let mut arguments: Vec<String> = match contender {
            Contender::EagerReader | Contender::PacedReader => {
                vec!["read".into(), connection, spec.slot.into()]
            }
            Contender::SqlReader => {
                vec!["peek".into(), connection, spec.slot.into()]
            }
            Contender::Producer => {
                rows = rows.min(MAX_ROWS_TO_SEND);
                let connection = testbed.own_connection(spec.database);
                vec![
                    "send".into(),
                    connection,
                    testbed.kafka.address(),
                    spec.prefix.into(),
                ]
            }
            _ => return None,
        };
        arguments.push(rows.to_string());
        if contender == Contender::PacedReader {
            arguments.push("--small-window".into());
        }
        Some((arguments, rows))
    }

    pub async fn run(self) {
        match self {
            Self::Read {
                connection,
                slot,
                rows,
                small_window,
            } => report_timing(&stream_reader::read(&connection, &slot, rows, small_window)),
            Self::Peek {
                connection,
                slot,
                rows,
            } => peek(&connection, &slot, rows).await,
            Self::Send {
                connection,
                kafka,
                prefix,
                rows,
            } => send(&connection, &kafka, &prefix, rows).await,
            Self::Dump { address } => report_timing(&mysql::dump(&address)),
            Self::Publish {
                connection,
                url,
                exchange,
                window,
            } => report_timing(&rabbitmq::publish(&connection, &url, &exchange, window).await),
        }
    }
}

/// Prints the timing, then waits until the parent has measured the backend and closes stdin.
fn report_timing(timing: &Timing) {
    println!("{}", serde_json::to_string(timing).unwrap());
    let _ = std::io::stdin().lock().read_line(&mut String::new());
}

/// Runs a baseline as a child process. Also returns the CPU seconds of its backend.
pub async fn run(arguments: &[String]) -> (Timing, Option<f64>) {
    let mut child = Command::new(std::env::current_exe().expect("the path of this executable"))
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the baseline starts");
    let stdout = child.stdout.take().expect("a pipe");
    let line = tokio::task::spawn_blocking(move || {
        let mut line = String::new();
        std::io::BufReader::new(stdout)
            .read_line(&mut line)
            .map(|_| line)
    });
    let line = line
        .await
        .expect("the reader task")
        .expect("the baseline's output");
    let timing: Timing =
        serde_json::from_str(&line).unwrap_or_else(|_| panic!("unexpected output: {line:?}"));
    let backend_cpu = timing.backend.and_then(machine::cpu_seconds);
    drop(child.stdin.take());
    child.wait().expect("the baseline exits");
    (timing, backend_cpu)
}

async fn peek(connection: &str, slot: &str, rows: u64) {
    let sql = sql_reader::connect(connection).await;
    let backend = sql.query_one("SELECT pg_backend_pid()", &[]).await;
    let backend: i32 = backend.expect("the backend's process ID").get(0);
    let (start, cpu_before) = (Instant::now(), own_cpu());
    sql_reader::read(&sql, slot, rows).await;
    report_timing(&Timing {
        seconds: start.elapsed().as_secs_f64(),
        cpu_seconds: own_cpu() - cpu_before,
        backend: backend.try_into().ok(),
    });
}

async fn send(connection: &str, kafka: &str, prefix: &str, rows: u64) {
    let sql = open_session(connection).await;
    let query = format!(
        "SELECT id::text, aggregate_type, aggregate_id, type, payload::text FROM outbox LIMIT {rows}"
    );
    let rows = sql.query(&query, &[]).await.expect("the rows");
    let producer: BaseProducer = client_config(kafka)
        .set("enable.idempotence", "true")
        .set("partitioner", "murmur2_random")
        .set("queue.buffering.max.messages", "0")
        .set("linger.ms", "5")
        .create()
        .expect("a producer");
    // Connect before the measurement starts.
    producer
        .client()
        .fetch_metadata(None, WAIT_TIMEOUT)
        .expect("metadata");
    let (start, cpu_before) = (Instant::now(), own_cpu());
    for row in &rows {
        let text = |index: usize| row.get::<_, &str>(index);
        let header = |key, value| Header {
            key,
            value: Some(value),
        };
        let headers = OwnedHeaders::new_with_capacity(2)
            .insert(header("id", text(0)))
            .insert(header("eventType", text(3)));
        let topic = format!("{prefix}.{}", text(1));
        let record = BaseRecord::to(&topic).key(text(2)).payload(text(4));
        producer
            .send(record.headers(headers))
            .map_err(|(error, _)| error)
            .expect("capacity in the producer's queue");
        producer.poll(Duration::ZERO);
    }
    producer
        .flush(WAIT_TIMEOUT)
        .expect("all records are delivered");
    report_timing(&Timing {
        seconds: start.elapsed().as_secs_f64(),
        cpu_seconds: own_cpu() - cpu_before,
        backend: None,
    });
}

pub fn own_cpu() -> f64 {
    machine::cpu_seconds(std::process::id()).expect("the benchmark's CPU time")
}
