//! Measures what polling costs the server if the table has many delivered rows.

use std::time::{Duration, Instant};

use super::{Build, PAYLOAD, connector_properties, spawn};
use crate::contender::RelayProcess;
use crate::destination::Topics;
use crate::machine;
use crate::support::database::execute;
use crate::support::eventually;
use crate::support::services::scratch_dir;
use crate::testbed::{EVENT_TYPES, Testbed};

const HISTORY_ROWS: [f64; 2] = [100_000.0, 1_000_000.0];
/// The time after the start that is not measured. Idle polls reach their longest interval in it.
const SETTLE_TIME: Duration = Duration::from_secs(20);
const MEASURE_TIME: Duration = Duration::from_secs(60);
const MAPPING: &str = "outboxd.poll.pending=status = 'NEW'
outboxd.poll.on.delivered=status = 'SENT'
outboxd.poll.order.by=created_at
";
const PREFIX: &str = "cost";

/// One build's own database.
struct Case<'c> {
    testbed: &'c Testbed,
    build: &'c Build,
    database: String,
    rows: u64,
}

pub(super) async fn measure(testbed: &Testbed, builds: &[Build], share: f64) {
    let topics = testbed.create_topics(PREFIX).await;
    let mut cases = Vec::new();
    for rows in HISTORY_ROWS {
        for build in builds {
            let case = Case {
                testbed,
                build,
                database: format!("bench_cost_{}", cases.len()),
                rows: (rows * share) as u64,
            };
            case.create().await;
            cases.push(case);
        }
    }
    testbed.execute("CHECKPOINT").await;

    // Blocks do not depend on the machine's load, so these instances run at the same time.
    let mut processes = Vec::from_iter(cases.iter().map(Case::start));
    let mut before = Vec::new();
    tokio::time::sleep(SETTLE_TIME).await;
    for case in &cases {
        before.push(case.count_blocks().await);
    }
    tokio::time::sleep(MEASURE_TIME).await;

    println!(
        "\n| Idle, with an index | Delivered rows | Blocks in the first 20 s | In the next minute |\n|---|--:|--:|--:|"
    );
    for ((case, before), process) in cases.iter().zip(before).zip(&mut processes) {
        assert!(!process.has_exited(), "{} exited", case.build.name);
        let blocks = case.count_blocks().await - before;
        println!(
            "| {} | {} | {before} | {blocks} |",
            case.build.name, case.rows
        );
        process.stop();
    }

    println!(
        "\n| 1 event/s, without an index | Delivered rows | Share of a server core |\n|---|--:|--:|"
    );
    for case in &cases[builds.len()..] {
        let percent = 100.0 * case.measure_without_index(&topics).await;
        println!("| {} | {} | {percent:.1}% |", case.build.name, case.rows);
    }

    for case in cases {
        let drop = format!("DROP DATABASE {} WITH (FORCE)", case.database);
        testbed.execute(&drop).await;
    }
    topics.delete().await;
}

impl Case<'_> {
    async fn create(&self) {
        let create = format!("CREATE DATABASE {}", self.database);
        self.testbed.execute(&create).await;

        let fill = format!(
            "CREATE TABLE outbox (id uuid DEFAULT gen_random_uuid(), aggregate_id text DEFAULT 'a',
                 type text DEFAULT '{}', payload text DEFAULT {PAYLOAD}, status text NOT NULL DEFAULT 'NEW',
                 created_at timestamptz NOT NULL DEFAULT clock_timestamp());
             INSERT INTO outbox (status) SELECT 'SENT' FROM generate_series(1, {});
             ALTER TABLE outbox ADD PRIMARY KEY (id);
             CREATE INDEX pending ON outbox (created_at, id) WHERE status = 'NEW'",
            EVENT_TYPES[0], self.rows
        );
        let sql = self.testbed.session(&self.database).await;
        execute(&sql, &fill).await;
        execute(&sql, "VACUUM ANALYZE outbox").await;

        // A session reports its statistics when it ends.
        drop(sql);
        self.wait_until_unused().await;
        let sql = self.testbed.session(&self.database).await;
        execute(&sql, "SELECT pg_stat_reset()").await;
    }

    async fn wait_until_unused(&self) {
        let sql = format!(
            "SELECT min(pid)::text FROM pg_stat_activity WHERE datname = '{}'",
            self.database
        );
        eventually("the sessions have ended", async || {
            self.testbed.query_value(&sql).await.is_none().then_some(())
        })
        .await;
    }

    fn start(&self) -> RelayProcess {
        let dir = scratch_dir("polled");
        let file = dir.join("polled.properties");
        let common = connector_properties(self.testbed, &self.database, "outbox", PREFIX);
        std::fs::write(&file, common + MAPPING).expect("a file");
        spawn(self.build.run_command(&file), &dir)
    }

    /// Returns the blocks of tables, indexes and catalogs that were read, from the cache or the disk.
    async fn count_blocks(&self) -> u64 {
        let sql = format!(
            "SELECT (blks_hit + blks_read)::text FROM pg_stat_database WHERE datname = '{}'",
            self.database
        );
        let blocks = self.testbed.query_value(&sql).await;
        blocks.expect("statistics").parse().expect("a number")
    }

    /// Returns the cores that the whole server uses at one event a second.
    async fn measure_without_index(&self, topics: &Topics) -> f64 {
        let sql = self.testbed.session(&self.database).await;
        execute(&sql, "DROP INDEX pending").await;
        let write = async |time: Duration| {
            for _ in 0..time.as_secs() {
                execute(&sql, "INSERT INTO outbox DEFAULT VALUES").await;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        let expected = topics.count() + (SETTLE_TIME + MEASURE_TIME).as_secs();
        let mut process = self.start();
        write(SETTLE_TIME).await;

        let server_cpu = || machine::family_cpu_seconds(self.testbed.postmaster());
        let before = server_cpu();
        let started = Instant::now();
        write(MEASURE_TIME).await;
        let cores = (server_cpu() - before) / started.elapsed().as_secs_f64();

        eventually("all events are delivered", async || {
            (topics.count() >= expected).then_some(())
        })
        .await;
        process.stop();
        cores
    }
}
