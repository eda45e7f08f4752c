//! Measures what a WAL connector costs PostgreSQL while it is idle and for each partition, and how
//! long its standby needs to take over.
//!
//! Each case has a server of its own, whose whole CPU time can then be attributed to it.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::BenchOptions;
use crate::contender::Contender;
use crate::support::database::{TestDatabase, execute};
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::role::Role;
use crate::support::services::DedicatedPostgres;
use crate::testbed::Testbed;

/// Two of the longest interval between a connector's regular requests.
const IDLE_SECONDS: u32 = 60;
/// The time for the first checks, which prepare their statements.
const WARM_UP: Duration = Duration::from_secs(22);
const TAKEOVERS: u32 = 10;

/// The name of each idle case, its role, and its number of unrelated tables, of which one is written.
const IDLE_CASES: [(&str, Role, u32); 3] = [
    ("as owner", Role::Owner, 0),
    ("with state in Kafka", Role::WithTopic, 0),
    (
        "beside 10,000 tables and a write a second",
        Role::Owner,
        10_000,
    ),
];

/// A server and a connector's configuration.
struct Case {
    setup: Setup,
    database: TestDatabase,
    postgres: DedicatedPostgres,
}

pub async fn measure(testbed: &Testbed, options: &BenchOptions) {
    println!("\n| WAL connector | Build | Result |\n|---|---|--:|");
    for _ in 0..options.runs {
        let builds = options.contenders(&[Contender::Outboxd, Contender::OtherBuild]);
        measure_idling(testbed, &builds).await;

        for build in builds {
            let name = build.name();
            for partitions in [100, 1000] {
                let rows = Case::new(testbed, build)
                    .await
                    .catalog_rows(partitions)
                    .await;
                println!("| Catalog rows read for {partitions} partitions | {name} | {rows} |");
            }

            let time = Case::new(testbed, build).await.takeover_time().await;
            println!(
                "| Mean takeover after a kill | {name} | {} ms |",
                time.as_millis()
            );
        }
    }
}

/// Runs all idle cases of all builds at the same time.
async fn measure_idling(testbed: &Testbed, builds: &[Contender]) {
    let mut cases = Vec::new();
    let mut replicas = Vec::new();
    for (name, role, tables) in IDLE_CASES {
        for build in builds {
            // The `setup` of an earlier release may give every role the publication.
            let mut case = Case::new(testbed, Contender::Outboxd).await;
            case.create_tables(tables, "(id int)").await;
            role.configure(&mut case.setup, &case.database);
            role.create(&case.setup, &case.database).await;
            testbed.binary(*build).clone_into(&mut case.setup.program);

            replicas.push(case.setup.start().await);
            replicas.push(case.start_standby().await);
            cases.push((case, format!("{name} | {}", build.name()), tables > 0));
        }
    }
    sleep(WARM_UP).await;

    let mut starts = Vec::new();
    for (case, ..) in &cases {
        starts.push(case.server_cpu().await);
    }
    for _ in 0..IDLE_SECONDS {
        for (case, ..) in cases.iter().filter(|(.., is_written)| *is_written) {
            case.database.execute("INSERT INTO t1 VALUES (1)").await;
        }
        sleep(Duration::from_secs(1)).await;
    }

    for ((case, name, _), start) in cases.iter().zip(starts) {
        let used = case.server_cpu().await.saturating_sub(start).as_millis();
        println!("| Server CPU, idle with a standby, {name} | {used} ms/min |");
    }
    drop(replicas);
}

impl Case {
    async fn new(testbed: &Testbed, build: Contender) -> Self {
        let postgres = DedicatedPostgres::start_with(&["autovacuum=off"]);
        let database = TestDatabase::with_outbox(testbed.services().with_postgres(&postgres)).await;

        let mut setup = Setup::new(&database);
        setup.program = testbed.binary(build).to_owned();
        setup.set("database.sslmode", testbed.ssl_mode());
        setup.use_real_timers();
        Self {
            setup,
            database,
            postgres,
        }
    }

    /// Creates the tables `t1` and so on, in a session that then ends. `%1$s` is a table's number.
    async fn create_tables(&self, count: u32, definition: &str) {
        let sql = format!(
            "DO $do$ BEGIN FOR n IN 1..{count} LOOP
                 EXECUTE format('CREATE TABLE t%s {definition}', n); COMMIT;
             END LOOP; END $do$"
        );
        execute(&self.database.open_session().await, &sql).await;
    }

    async fn start_standby(&self) -> Outboxd {
        let standby = self.setup.spawn();
        eventually("the replica stands by", async || {
            standby.find_problem("standby").await
        })
        .await;
        standby
    }

    /// Returns the CPU time of outboxd's sessions, the postmaster, and the processes that have exited.
    async fn server_cpu(&self) -> Duration {
        let sql = "SELECT string_agg(pid::text, ' ') FROM pg_stat_activity WHERE application_name = 'outboxd'";
        let sessions = self.database.query_text(sql).await.unwrap();
        let postmaster = self.postgres.pid();
        let open = |pid: &str| procfs::process::Process::new(pid.parse().unwrap());

        // Clock ticks would be too coarse.
        let running = sessions.split(' ').chain([postmaster.as_str()]);
        let nanos =
            running.filter_map(|pid| Some(open(pid).ok()?.schedstat().ok()?.sum_exec_runtime));
        let stat = open(&postmaster).unwrap().stat().unwrap();
        let exited = (stat.cutime + stat.cstime) as f64 / procfs::ticks_per_second() as f64;
        Duration::from_nanos(nanos.sum()) + Duration::from_secs_f64(exited)
    }

    /// Returns the catalog rows that a run reads to deliver one event from each partition.
    async fn catalog_rows(mut self, partitions: u32) -> u64 {
        let partition = "ALTER TABLE outbox RENAME TO template;
             CREATE TABLE outbox (LIKE template INCLUDING DEFAULTS, PRIMARY KEY (id, aggregate_id))
                 PARTITION BY LIST (aggregate_id)";
        self.database.execute(partition).await;
        self.create_tables(partitions, "PARTITION OF outbox FOR VALUES IN (''%1$s'')")
            .await;
        self.setup.start().await.stop().await;

        let insert = format!(
            "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
             SELECT gen_random_uuid(), 'claim', n, 'T', '{{}}' FROM generate_series(1, {partitions}) AS n"
        );
        self.database.execute(&insert).await;
        let end = self.database.wal_end().await;
        let before = self.rows_read().await;

        let mut outboxd = self.setup.start().await;
        while !self.database.is_confirmed(&end).await {
            assert!(outboxd.exit_status().is_none(), "{}", outboxd.log());
            sleep(Duration::from_millis(200)).await;
        }
        outboxd.stop().await;
        self.rows_read().await - before
    }

    /// Returns the rows that the sessions so far have read. A session reports them when it ends.
    async fn rows_read(&mut self) -> u64 {
        self.database.reconnect().await;
        sleep(Duration::from_secs(1)).await;

        let sql =
            "SELECT tup_returned::text FROM pg_stat_database WHERE datname = current_database()";
        self.database
            .query_text(sql)
            .await
            .unwrap()
            .parse()
            .unwrap()
    }

    /// Returns the mean time from a kill until the standby reads the slot.
    async fn takeover_time(self) -> Duration {
        let mut active = self.setup.start().await;
        let mut total = Duration::ZERO;
        for round in 0..TAKEOVERS {
            let standby = self.start_standby().await;
            // The kills are spread over the standby's polling interval.
            sleep(Duration::from_millis(20) * round).await;
            let former = [None, self.database.slot_column("active_pid").await];

            let start = Instant::now();
            active.kill();
            while former.contains(&self.database.slot_column("active_pid").await) {
                assert!(standby.exit_status().is_none(), "{}", standby.log());
                sleep(Duration::from_millis(5)).await;
            }
            total += start.elapsed();
            active = standby;
        }
        total / TAKEOVERS
    }
}
