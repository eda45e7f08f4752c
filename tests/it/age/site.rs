//! A worker's ten connectors, with their databases, their broker and their past.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::limit::enforce_limit;
use crate::guarantee::deployment::STRING_CONVERTER;
use crate::support::ageing::{CLEANUP_AFTER, DAY, OldEvents, age_offsets, is_cleaned_up};
use crate::support::database::TestDatabase;
use crate::support::mysql::{self, OUTBOX_DDL, READER, Server};
use crate::support::outboxd::{Setup, TIMER_SPEEDUP_VAR};
use crate::support::request_proxy::RequestProxy;
use crate::support::role::Role;
use crate::support::services::{DedicatedKafka, Services, scratch_dir};
use crate::support::worker::{Worker, WorkerSetup, registrable};
use crate::support::{free_port, http, size_from_env};

/// One reads MySQL's binlog, and the others the WAL, with each state store in turn.
pub const CONNECTORS: usize = 10;
pub const GROUP: &str = "connect";
pub const OFFSETS_TOPIC: &str = "connect-offsets";

const CLEANUP_OPTION: &str = "outboxd.cleanup.after";
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Longer than a test's, so that a slow start becomes a figure.
const TIMEOUT: Duration = Duration::from_secs(900);

pub struct Site {
    pub setup: WorkerSetup,
    databases: Vec<TestDatabase>,
    mysql: mysql::Outbox,
    kafka: DedicatedKafka,
    kafka_dir: PathBuf,
}

impl Site {
    /// Creates a system of this age, whose worker has stopped and will have cleanup when it starts.
    pub async fn create(days: f64) -> Self {
        let old_events = if days > 0.0 {
            size_from_env("OUTBOXD_TEST_EVENTS", 100_000)
        } else {
            0
        };
        let mut site = Self::start_servers(old_events).await;

        let mut files = Vec::new();
        for (number, database) in (0..).zip(&site.databases) {
            let file = set_up_connector(database, Role::for_case(number)).await;
            files.push((&database.name, registrable(&file)));
        }
        let mysql_file = (&site.mysql.name, registrable(&site.mysql.setup));

        let proxy = site.start_proxy().await;
        let mut setup = WorkerSetup::in_group(&proxy.address(), GROUP);
        setup.set(TIMER_SPEEDUP_VAR, "1");
        let mut worker = setup.start().await;
        for (name, connector) in files.iter().chain([&mysql_file]) {
            let (code, response) = worker.api.register(name, connector).await;
            assert_eq!(code, 201, "{response}");
        }
        site.under_load(site.wait_until_streaming(&worker)).await;
        wait_until("each has an offset", &worker, async || {
            age_offsets(&site.kafka.address(), OFFSETS_TOPIC, Duration::ZERO).await == CONNECTORS
        })
        .await;
        assert_eq!(worker.process.stop().await, 0);

        age_offsets(&site.kafka.address(), OFFSETS_TOPIC, DAY.mul_f64(days)).await;
        for (name, mut connector) in files {
            connector.insert(CLEANUP_OPTION.to_owned(), CLEANUP_AFTER.into());
            setup.store(name, &connector);
        }
        setup.program = enforce_limit(&setup.program);
        site.setup = setup;
        site
    }

    async fn start_servers(old_events: usize) -> Self {
        let kafka_dir = scratch_dir("kafka");
        let proxy_port = free_port().to_string();
        std::fs::write(kafka_dir.join("proxy-port"), &proxy_port).expect("record the port");
        let kafka = DedicatedKafka::start_in(kafka_dir.clone(), &["--proxy", &proxy_port]);
        let services = Services::shared().with_kafka(&kafka);

        let mut databases = Vec::new();
        for _ in 1..CONNECTORS {
            let database = TestDatabase::with_outbox(services.clone()).await;
            let events = OldEvents {
                table: "outbox",
                aggregate_type: "claim",
                topic: &topic_of(&database),
                topic_prefix: &database.name,
                count: old_events,
            };
            events.write(&database.client, &services.kafka).await;
            databases.push(database);
        }

        Self {
            setup: WorkerSetup::in_group(&services.kafka, GROUP),
            mysql: mysql::Outbox::with_services(&Server::shared(), OUTBOX_DDL, services).await,
            databases,
            kafka,
            kafka_dir,
        }
    }

    /// Starts the proxy through which the worker reaches the broker.
    pub async fn start_proxy(&self) -> RequestProxy {
        RequestProxy::start(&self.kafka, OFFSETS_TOPIC.to_owned()).await
    }

    /// Writes an event a second to each outbox, until `work` is done.
    pub async fn under_load<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        let mut ticks = tokio::time::interval(WRITE_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                result = &mut work => return result,
                _ = ticks.tick() => {}
            }
            for database in &self.databases {
                database.insert_unchecked_event("CLM-1", "{}").await;
            }
            self.mysql.insert("ORD-1", "{}").await;
        }
    }

    /// Waits until each connector has delivered another event, and reports that it streams.
    pub async fn wait_until_streaming(&self, worker: &Worker) {
        let mut topics = Vec::from_iter(self.databases.iter().map(topic_of));
        topics.push(self.mysql.topic.clone());
        let before = self.topic_sizes();

        wait_until("all connectors stream", worker, async || {
            let sizes = self.topic_sizes();
            topics.iter().all(|name| sizes[name] > before[name])
                && count_streaming(worker).await == Some(CONNECTORS)
        })
        .await;
    }

    pub async fn wait_for_cleanup(&self, worker: &Worker) {
        for database in &self.databases {
            let has_caught_up = async || is_cleaned_up(&database.client, "outbox").await;
            wait_until("cleanup has caught up", worker, has_caught_up).await;
        }
    }

    /// Ends the worker's sessions in all databases.
    pub async fn end_sessions(&self) {
        let sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = datname
                   AND usename <> 'postgres'";
        self.databases[0].execute(sql).await;

        let root = self.mysql.server.root().await;
        let sql = format!("SELECT id FROM information_schema.processlist WHERE user = '{READER}'");
        for id in root.query(&sql).await.into_iter().flatten().flatten() {
            // The session may have ended meanwhile.
            let _ = root.try_execute(&format!("KILL {id}")).await;
        }
    }

    /// Returns the bytes of each topic's segments.
    pub fn topic_sizes(&self) -> BTreeMap<String, u64> {
        let list = |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten();
        let mut sizes = BTreeMap::new();
        for partition in list(self.kafka_dir.join("data")) {
            let name = partition.file_name().into_string().unwrap();
            let Some((topic, _)) = name.rsplit_once('-') else {
                continue;
            };
            for file in list(partition.path()) {
                if file.path().extension().is_some_and(|kind| kind == "log") {
                    let bytes = file.metadata().map_or(0, |metadata| metadata.len());
                    *sizes.entry(topic.to_owned()).or_default() += bytes;
                }
            }
        }
        sizes
    }
}

fn topic_of(database: &TestDatabase) -> String {
    format!("{}.claim.events", database.name)
}

async fn set_up_connector(database: &TestDatabase, role: Role) -> Setup {
    let mut file = Setup::new(database);
    file.set("name", &database.name);
    file.set("topic.prefix", &database.name);
    file.set("key.converter", STRING_CONVERTER);
    file.set("value.converter", STRING_CONVERTER);
    file.set(CLEANUP_OPTION, CLEANUP_AFTER);
    role.configure(&mut file, database);
    role.create(&file, database).await;
    file
}

async fn count_streaming(worker: &Worker) -> Option<usize> {
    let health = http::try_get(&worker.api.address, "/health/live").await?;
    let health: Value = serde_json::from_str(&health).ok()?;
    let connectors = health["connectors"].as_array()?.iter();
    let streaming = connectors.filter(|connector| connector["state"] == "streaming");
    Some(streaming.count())
}

#[track_caller]
pub fn assert_running(worker: &Worker) {
    if let Some(status) = worker.process.exit_status() {
        panic!("the worker ended with {status}; SIGKILL means that it has exceeded its limit");
    }
}

async fn wait_until(description: &str, worker: &Worker, is_reached: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_reached().await {
        assert_running(worker);
        assert!(Instant::now() < deadline, "timed out: {description}");
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
