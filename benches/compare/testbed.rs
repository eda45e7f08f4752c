//! The PostgreSQL server and Kafka broker shared by all contenders.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use rdkafka::ClientConfig;
use tokio_postgres::{Client, NoTls};

use crate::BenchOptions;
use crate::contender::Contender;
use crate::destination::{Destination, Topics};
use crate::network::{Link, Network};
use crate::support::database::{connect, execute};
use crate::support::eventually;
use crate::support::services::{
    DedicatedKafka, DedicatedPostgres, Services, dev_script_path, postgres_version,
};

/// Enough memory and WAL for a large backlog, and no checkpoints or autovacuum during a run.
const SETTINGS: [&str; 4] = [
    "shared_buffers=1GB",
    "max_wal_size=16GB",
    "checkpoint_timeout=1h",
    "autovacuum=off",
];

/// Event types of the workload; each has a topic.
pub const EVENT_TYPES: [&str; 8] = [
    "order", "payment", "invoice", "shipment", "customer", "claim", "policy", "stock",
];
pub const PARTITIONS: i32 = 3;

/// One PostgreSQL server and one Kafka broker.
pub struct Testbed {
    pub kafka: DedicatedKafka,
    /// That broker, as the destination of a run.
    pub local: Destination,
    binary: PathBuf,
    /// Another outboxd binary to compare with.
    other_build: Option<PathBuf>,
    postgres: DedicatedPostgres,
    admin: Client,
    has_tls: bool,
    /// The link of the benchmark's own sessions.
    pub own_link: Link,
    /// The server's namespace after [`Self::move_server`].
    pub network: Option<Network>,
    /// The links over which the relays read the WAL. The first is the main one.
    pub links: Vec<Link>,
}

impl Testbed {
    pub async fn start(options: &BenchOptions) -> Self {
        let network = Network::find(options);
        let links = network.as_ref().map(|network| network.links.clone());
        let tls = if options.tls { "ssl=on" } else { "ssl=off" };
        let postgres = DedicatedPostgres::start_with(&[&SETTINGS[..], &[tls]].concat());
        let kafka = DedicatedKafka::start_with(&["--heap", "1g"]);
        let admin = connect(postgres.port(), "postgres").await;
        Self {
            local: Destination::local(&kafka),
            kafka,
            binary: options.binary.clone(),
            other_build: options.against.clone(),
            postgres,
            admin,
            has_tls: options.tls,
            own_link: Link::loopback(),
            network,
            links: links.unwrap_or_else(|| vec![Link::loopback()]),
        }
    }

    /// Restarts the server with TLS in its own network namespace, if there is one.
    pub async fn move_server(&mut self) {
        let Some(network) = &self.network else { return };
        // The default rules admit only loopback.
        self.postgres.set_hba_rules(&[]).await;
        self.postgres.stop("fast");
        let settings = SETTINGS.into_iter().chain(["listen_addresses=*"]);
        let status = Command::new("ip")
            .args(["netns", "exec", &network.namespace])
            .arg(dev_script_path("servers/postgres"))
            .arg("start")
            .arg(self.postgres.data_dir().parent().expect("a directory"))
            .arg("--")
            .args(settings.flat_map(|setting| ["-c", setting]))
            .stdout(Stdio::null())
            .status();
        assert!(status.expect("ip runs").success(), "the server restarts");
        self.has_tls = true;
        self.own_link = network.direct.clone();
        self.admin = self.session("postgres").await;
        for link in &self.links {
            let sql = open_session(&self.connection(link, "postgres", "disable")).await;
            let mut fastest = f64::MAX;
            for _ in 0..10 {
                let start = Instant::now();
                execute(&sql, "").await;
                fastest = fastest.min(start.elapsed().as_secs_f64() * 1000.0);
            }
            println!(
                "An empty query takes {fastest:.2} ms over the {} link.",
                link.name
            );
        }
    }

    /// Returns the outboxd binary that a contender runs.
    pub fn binary(&self, contender: Contender) -> &Path {
        match &self.other_build {
            Some(path) if contender == Contender::OtherBuild => path,
            _ => &self.binary,
        }
    }

    pub fn main_link(&self) -> &Link {
        &self.links[0]
    }

    /// Returns the `sslmode` of the contenders.
    pub fn ssl_mode(&self) -> &'static str {
        if self.has_tls { "require" } else { "disable" }
    }

    pub fn connection(&self, link: &Link, database: &str, ssl_mode: &str) -> String {
        let (host, port) = (&link.host, self.port());
        format!("postgres://postgres:postgres@{host}:{port}/{database}?sslmode={ssl_mode}")
    }

    /// Returns the connection string of the benchmark's own sessions.
    pub fn own_connection(&self, database: &str) -> String {
        self.connection(&self.own_link, database, "disable")
    }

    pub fn services(&self) -> Services {
        Services::shared()
            .with_postgres(&self.postgres)
            .with_kafka(&self.kafka)
    }

    pub fn port(&self) -> u16 {
        self.postgres.port()
    }

    /// Returns the process ID of the server's main process.
    pub fn postmaster(&self) -> u32 {
        self.postgres.pid().parse().expect("a process ID")
    }

    pub fn server_log(&self) -> String {
        self.postgres.log()
    }

    pub fn versions(&self) -> String {
        let version = postgres_version();
        let debezium = std::env::var("DEBEZIUM_VERSION");
        let debezium = debezium.unwrap_or_else(|_| "as in the tests".to_owned());
        if self.network.is_some() {
            return format!(
                "Debezium's PostgreSQL connector {debezium}; PostgreSQL {version}, read with TLS from another network namespace \
                 (round trip: {}, unless stated)",
                self.main_link().name
            );
        }
        let tls = if self.has_tls { "with" } else { "without" };
        format!(
            "Debezium's PostgreSQL connector {debezium}; PostgreSQL {version} over loopback {tls} TLS"
        )
    }

    pub async fn session(&self, database: &str) -> Client {
        open_session(&self.own_connection(database)).await
    }

    /// Executes SQL that returns no rows in the `postgres` database.
    pub async fn execute(&self, sql: &str) {
        execute(&self.admin, sql).await;
    }

    /// Returns the first column of the query's only row, if any.
    pub async fn query_value(&self, sql: &str) -> Option<String> {
        let row = self.admin.query_opt(sql, &[]).await;
        row.unwrap_or_else(|error| panic!("{error:?}: {sql}"))?
            .get(0)
    }

    /// Returns the process ID of the slot's walsender.
    pub async fn walsender(&self, slot: &str) -> Option<u32> {
        let sql =
            format!("SELECT active_pid::text FROM pg_replication_slots WHERE slot_name = '{slot}'");
        self.query_value(&sql).await?.parse().ok()
    }

    /// Waits until the slot is inactive, then drops it.
    pub async fn drop_slot(&self, slot: &str) {
        eventually("the slot is free", async || {
            self.walsender(slot).await.is_none().then_some(())
        })
        .await;
        self.execute(&format!("SELECT pg_drop_replication_slot('{slot}')"))
            .await;
    }

    /// Creates eight empty topics with the given prefix.
    pub async fn create_topics(&self, prefix: &str) -> Topics {
        let names = EVENT_TYPES.map(|event_type| format!("{prefix}.{event_type}"));
        self.create_named_topics(names.into(), PARTITIONS).await
    }

    pub async fn create_named_topics(&self, names: Vec<String>, partitions: i32) -> Topics {
        self.local.create_topics(names, partitions).await
    }
}

/// Opens a session without TLS.
pub async fn open_session(connection: &str) -> Client {
    let session = tokio_postgres::connect(connection, NoTls).await;
    let (client, connection) = session.expect("a session");
    tokio::spawn(connection);
    client
}

/// Returns the base configuration of a Kafka client.
pub fn client_config(kafka: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", kafka);
    config
}
