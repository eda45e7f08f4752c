//! Measures the drain of a polled table that has a status column, against bare SQL, and how its
//! cost per event changes with the size of the backlog and of the table.
//!
//! Even if outboxd's session were never idle, PostgreSQL's CPU time would limit it to 0.72 of bare
//! SQL's rate with integers, and 0.79 with UUIDs. Other statements would gain little: a prepared
//! read with binary results saves about 1 ms for 2,000 rows, and marking them through a join with
//! typed arrays costs more.

mod results;
mod table;

use std::fs::File;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use tokio_postgres::Client;

pub use self::results::{MappedResult, Scenario, write_tables};
use self::table::{IdType, Table};
use crate::BenchOptions;
use crate::contender::{Contender, RelayProcess};
use crate::report::Report;
use crate::support::WAIT_TIMEOUT;
use crate::support::database::execute;
use crate::support::services::scratch_dir;
use crate::testbed::{EVENT_TYPES, PARTITIONS, Testbed};
use crate::{machine, sql_reader};

const DATABASE: &str = "bench_mapped";
const BACKLOG_ROWS: f64 = 200_000.0;
const LARGE_BACKLOG_FACTOR: u64 = 10;
const HISTORY_ROWS: f64 = 5_000_000.0;
/// The large backlog is drained in only one of this many runs, because it takes as long as ten.
const LARGE_BACKLOG_INTERVAL: usize = 3;
/// The unmeasured drains that warm up the broker's JIT compiler.
const WARM_UP_DRAINS: usize = 2;

/// The benchmark's session and servers.
struct Bench<'b> {
    testbed: &'b Testbed,
    sql: Client,
    /// The server process of `sql`.
    backend: u32,
}

/// Runs the selected scenarios in rotation. Each includes the plain backlog, to which it is compared.
pub async fn measure(testbed: &Testbed, options: &BenchOptions, report: &mut Report) {
    let names = ["mapped-bare", "mapped-large", "mapped-history"];
    let selected = names.map(|name| options.includes_benchmark(name));
    if !selected.contains(&true) {
        return;
    }
    let [has_bare, has_large, has_history] = selected;
    let bench = Bench::start(testbed).await;
    let scale = |rows: f64| ((rows * options.share) as u64).max(1);
    let rows = scale(BACKLOG_ROWS);
    for _ in 0..WARM_UP_DRAINS {
        let warm_up = bench.drain_new_table(IdType::Integer, Scenario::Plain, rows);
        warm_up.await;
    }
    for id_type in [IdType::Integer, IdType::Uuid] {
        let mut history = None;
        if has_history {
            let table = Table::with_history(&bench, id_type, scale(HISTORY_ROWS));
            history = Some(table.await);
        }
        let mut record = |result: MappedResult| {
            println!("{result}");
            report.mapped.push(result);
        };
        for run in 0..options.runs {
            if has_bare {
                let bare = bench.drain_new_table(id_type, Scenario::BareSql, rows);
                record(bare.await);
            }
            record(bench.drain_new_table(id_type, Scenario::Plain, rows).await);
            if let Some(table) = &mut history {
                table.add_backlog(&bench, rows).await;
                record(bench.drain(table, Scenario::History, rows).await);
            }
            if has_large && run % LARGE_BACKLOG_INTERVAL == 0 {
                let rows = rows * LARGE_BACKLOG_FACTOR;
                record(bench.drain_new_table(id_type, Scenario::Large, rows).await);
            }
        }
        if let Some(table) = history {
            table.remove(&bench).await;
        }
        report.save(options);
    }
}

/// The elapsed time of a drain, the CPU time of its client and of PostgreSQL, and peak memory.
struct Usage {
    seconds: f64,
    cpu: f64,
    postgres_cpu: f64,
    megabytes: Option<f64>,
}

impl<'b> Bench<'b> {
    async fn start(testbed: &'b Testbed) -> Self {
        let create = format!("CREATE DATABASE {DATABASE}");
        testbed.execute(&create).await;
        let sql = testbed.session(DATABASE).await;
        // Build the indexes in memory.
        execute(&sql, "SET maintenance_work_mem = '1GB'").await;
        let row = sql.query_one("SELECT pg_backend_pid()", &[]).await;
        let backend = row.expect("the process ID").get::<_, i32>(0).unsigned_abs();
        Self {
            testbed,
            sql,
            backend,
        }
    }

    /// Returns the CPU seconds that PostgreSQL has used, except for the benchmark's own session.
    fn postgres_cpu(&self) -> f64 {
        let own = machine::cpu_seconds(self.backend).expect("the session is open");
        machine::family_cpu_seconds(self.testbed.postmaster()) - own
    }

    async fn drain_new_table(
        &self,
        id_type: IdType,
        scenario: Scenario,
        rows: u64,
    ) -> MappedResult {
        let table = Table::with_backlog(self, id_type, rows).await;
        let result = self.drain(&table, scenario, rows).await;
        table.remove(self).await;
        result
    }

    async fn drain(&self, table: &Table, scenario: Scenario, rows: u64) -> MappedResult {
        // Otherwise, the drain would write out the pages that loading the table left dirty.
        execute(&self.sql, "CHECKPOINT").await;
        let usage = match scenario {
            Scenario::BareSql => self.run_bare_sql(table, rows).await,
            _ => self.run_outboxd(table, rows).await,
        };
        let per_million = |cpu: f64| cpu * 1e6 / rows as f64;
        MappedResult {
            id_type: table.id_type.name(),
            scenario,
            events: rows,
            per_second: rows as f64 / usage.seconds,
            cpu: per_million(usage.cpu),
            postgres_cpu: per_million(usage.postgres_cpu),
            megabytes: usage.megabytes,
        }
    }

    /// Reads and marks the backlog on one connection, and discards the rows.
    async fn run_bare_sql(&self, table: &Table, rows: u64) -> Usage {
        let testbed = self.testbed;
        let connection = testbed.connection(&testbed.own_link, DATABASE, testbed.ssl_mode());
        let session = sql_reader::connect(&connection).await;
        let own_cpu =
            || machine::cpu_seconds(std::process::id()).expect("the benchmark's CPU time");
        machine::wait_until_idle(0.3).await;
        let (cpu_before, postgres_before) = (own_cpu(), self.postgres_cpu());
        let started = Instant::now();
        let marked = table.read_and_mark_all(&session).await;
        let seconds = started.elapsed().as_secs_f64();
        assert_eq!(marked, rows, "each row is marked once");
        Usage {
            seconds,
            cpu: own_cpu() - cpu_before,
            postgres_cpu: self.postgres_cpu() - postgres_before,
            megabytes: None,
        }
    }

    /// Measures from the moment at which outboxd has opened its session until the last mark.
    async fn run_outboxd(&self, table: &Table, rows: u64) -> Usage {
        let prefix = format!("b{}", uuid::Uuid::new_v4().simple());
        let names = vec![format!("{prefix}.{}", EVENT_TYPES[0])];
        let topics = self.testbed.create_named_topics(names, PARTITIONS).await;
        let file = table.write_configuration(self.testbed, &prefix);
        let newest_pending = self.sql.prepare(&table.newest_pending_query()).await;
        let newest_pending = newest_pending.expect("a valid query");
        let log_path = scratch_dir("mapped").join("log");
        let mut command = Command::new(self.testbed.binary(Contender::Outboxd));
        command.arg("run").arg(file).env("OUTBOXD_HTTP_PORT", "0");
        command.stdin(Stdio::null());
        command.stderr(File::create(&log_path).expect("a log"));
        machine::wait_until_idle(0.3).await;

        let mut process = RelayProcess::new(command.spawn().expect("outboxd starts"));
        let pid = process.pid();
        let log = || std::fs::read_to_string(&log_path).expect("the log");
        let relay_cpu = || machine::cpu_seconds(pid).expect("outboxd is running");
        let mut assert_running = || {
            let is_stuck = process.has_exited() || process.started.elapsed() > 5 * WAIT_TIMEOUT;
            assert!(!is_stuck, "outboxd exited or stalled:\n{}", log());
        };
        while !log().contains("Polling ") {
            assert_running();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let started = Instant::now();
        let (cpu_before, postgres_before) = (relay_cpu(), self.postgres_cpu());
        let seconds = loop {
            // The last query must scan the whole index, so its duration is excluded.
            let seconds = started.elapsed().as_secs_f64();
            let pending = self.sql.query_opt(&newest_pending, &[]).await;
            if pending.expect("the newest pending row").is_none() {
                break seconds;
            }
            assert_running();
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        let usage = Usage {
            seconds,
            cpu: relay_cpu() - cpu_before,
            postgres_cpu: self.postgres_cpu() - postgres_before,
            megabytes: machine::peak_megabytes(pid),
        };
        process.stop();
        assert_eq!(topics.count(), rows, "each row is sent once:\n{}", log());
        topics.delete().await;
        usage
    }
}
