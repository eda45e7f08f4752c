//! The instances of a run and their dedicated servers, and fault injection for them.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use tokio::task::block_in_place;
use tokio::time::sleep;

use super::application::{BulkGate, LARGE_PAYLOAD_BYTES};
use super::faults::Fault;
use super::pool::Pool;
use super::table::{self, Shape};
use crate::support::chaos::Effect;
use crate::support::chaos::brokers::Brokers;
use crate::support::chaos::connections::disrupt_connections;
use crate::support::chaos::lanes::FaultTarget;
use crate::support::chaos::supervisor::Supervisor;
use crate::support::database::{TestDatabase, connect_with_retry};
use crate::support::outboxd::Setup;
use crate::support::proxy::{Direction, Fault as LinkFault, Proxy};
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::{eventually, exactly_once, topic};

pub const INSTANCES: usize = 3;
const PASSWORD: &str = "pw";
const PARTITIONS: i32 = 3;
/// The default `max.message.bytes` of a topic.
const DEFAULT_MAX_MESSAGE_BYTES: usize = 1_048_588;
/// The topic setting that makes a record's timestamp the time of its arrival.
const ARRIVAL_TIMESTAMPS: (&str, &str) = ("message.timestamp.type", "LogAppendTime");

/// Slightly more than the time after which a silent instance loses its locks or its lease.
pub const TAKEOVER_TIME: Duration = Duration::from_secs(32);

/// How the instances and the application are deployed.
pub struct Deployment {
    /// The value of `outboxd.poll.instances`.
    pub mode: String,
    pub shape: Shape,
    /// Whether they share a pool of PgBouncer in transaction mode.
    pub is_pooled: bool,
    pub brokers: usize,
    pub is_exactly_once: bool,
    /// A failpoint that makes outboxd violate a rule.
    pub failpoint: Option<String>,
}

impl Deployment {
    pub fn has_leases(&self) -> bool {
        self.is_pooled && self.mode != "any"
    }
}

pub struct Testbed {
    pub bulk_gate: BulkGate,
    pub topic: String,
    pub pool: Option<Pool>,
    database: String,
    shape: Shape,
    instances: Vec<Instance>,
    brokers: Brokers,
    postgres: DedicatedPostgres,
}

/// An instance, which has its own proxy and, without a pool, its own role, so that its sessions can
/// be disrupted alone.
struct Instance {
    supervisor: Supervisor,
    role: String,
    database_proxy: Proxy,
}

/// How the instances' processes ended.
#[derive(Default)]
pub struct Exits {
    pub restarts: usize,
    pub violations: Vec<String>,
    pub logs: String,
}

impl Testbed {
    /// Starts the servers and instances.
    pub async fn start(deployment: &Deployment) -> (Self, TestDatabase) {
        let postgres = DedicatedPostgres::start();
        let brokers = Brokers::start(deployment.brokers).await;
        let database = TestDatabase::empty(Services {
            pg_port: postgres.port(),
            pg_ca: postgres.certificates_dir().join("ca.pem"),
            kafka: brokers.addresses(),
        })
        .await;
        database.execute(&deployment.shape.schema()).await;
        let mut testbed = Self {
            topic: format!("{}.load.events", database.name),
            pool: None,
            database: database.name.clone(),
            shape: deployment.shape,
            instances: Vec::new(),
            bulk_gate: BulkGate::default(),
            brokers,
            postgres,
        };
        testbed
            .brokers
            .create_topic(&testbed.topic, PARTITIONS)
            .await;
        testbed.set_size_limit(DEFAULT_MAX_MESSAGE_BYTES).await;
        for index in 0..INSTANCES {
            let role = format!("relay_{}", if deployment.is_pooled { 0 } else { index });
            let mut setup = set_up_role(&database, &role, deployment);
            if deployment.is_pooled && testbed.pool.is_none() {
                testbed.pool = Some(Pool::start(&database, &role, PASSWORD).await);
            }
            let database_proxy = Proxy::with_postgres_target(testbed.client_port()).await;
            setup.use_database_proxy(&database_proxy);
            testbed.brokers.use_proxy(&mut setup);
            let failpoint = deployment
                .failpoint
                .as_ref()
                .map(|failpoint| format!("{failpoint}=return"));
            testbed.instances.push(Instance {
                supervisor: Supervisor::start(setup, failpoint),
                role,
                database_proxy,
            });
        }
        for instance in &testbed.instances {
            instance.wait_until_polling().await;
        }
        (testbed, database)
    }

    /// Returns the port to which the instances and the application connect.
    pub fn client_port(&self) -> u16 {
        self.pool.as_ref().map_or(self.postgres.port(), Pool::port)
    }

    /// Stops the instances, and checks that none of their processes crashed or gave up.
    pub async fn stop_instances(&mut self) -> Exits {
        let mut exits = Exits::default();
        for (index, instance) in self.instances.drain(..).enumerate() {
            instance.wait_until_polling().await;
            let (name, log) = (format!("instance {index}"), instance.supervisor.log());
            let (code, mut counts) = instance.supervisor.stop().await;
            exits.restarts += counts.values().sum::<usize>();
            counts.retain(|status, _| !is_expected_exit(status));
            if code > 1 || !counts.is_empty() {
                let violation = format!("{name} exited with {counts:?}, and finally with {code}");
                exits.violations.push(violation);
            }
            let _ = writeln!(exits.logs, "--- log of {name}\n{log}");
        }
        exits
    }

    /// Returns the first instance from `index` on that is publishing, or else that instance.
    fn publisher(&self, index: usize) -> &Instance {
        let mut candidates = self.instances.iter().cycle().skip(index).take(INSTANCES);
        let publisher = candidates.find(|instance| instance.is_publishing());
        publisher.unwrap_or(&self.instances[index])
    }

    /// Freezes a publisher until the other instances have delivered the rows that it left behind.
    async fn freeze_until_replaced(&self, index: usize) -> Effect {
        let supervisor = &self.publisher(index).supervisor;
        // The instance then has records to send and rows to mark when it wakes up.
        self.brokers
            .set_link_fault(LinkFault::Stalled(Direction::Both));
        sleep(Duration::from_secs(1)).await;
        supervisor.signal("STOP");
        self.brokers.set_link_fault(LinkFault::None);
        let effect = self.wait_for_takeover().await;
        supervisor.signal("CONT");
        effect
    }

    /// Waits until a silent instance must have been replaced, and then for the resulting backlog.
    async fn wait_for_takeover(&self) -> Effect {
        let started = Instant::now();
        sleep(TAKEOVER_TIME).await;
        self.wait_for_backlog().await?;
        Ok(format!("caught up after {:.0?}", started.elapsed()))
    }

    /// Waits until the rows that are outstanding now have been delivered.
    pub async fn wait_for_backlog(&self) -> Result<(), String> {
        // The rows of a writer whose clock is ahead are read only once all others are delivered.
        let _no_bulk_inserts = self.bulk_gate.write().await;
        let session = connect_with_retry(self.postgres.port(), &self.database).await;
        match table::wait_until_backlog_is_delivered(&session).await {
            0 => Ok(()),
            count => Err(format!("delivery stalled with {count} rows left")),
        }
    }

    async fn terminate_sessions(&self, role: &str) -> Effect {
        let sql =
            "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE usename = $1";
        let session = connect_with_retry(self.postgres.port(), "postgres").await;
        let row = session.query_one(sql, &[&role]).await;
        match row.map_err(|error| format!("{error:?}"))?.get::<_, i64>(0) {
            0 => Err("no session was open".to_owned()),
            count => Ok(format!("{count} sessions")),
        }
    }

    async fn lower_size_limit(&self, duration: Duration) -> Effect {
        let rejections = || -> usize {
            let logs = self.instances.iter().map(|it| it.supervisor.log());
            logs.map(|log| log.matches(" was rejected").count()).sum()
        };
        let before = rejections();
        self.set_size_limit(LARGE_PAYLOAD_BYTES).await;
        sleep(duration).await;
        self.set_size_limit(DEFAULT_MAX_MESSAGE_BYTES).await;
        match rejections() - before {
            0 => Err("no record was rejected".to_owned()),
            count => Ok(format!("{count} rejections")),
        }
    }

    async fn set_size_limit(&self, bytes: usize) {
        let (kafka, bytes) = (self.brokers.addresses(), bytes.to_string());
        let settings = [("max.message.bytes", &*bytes), ARRIVAL_TIMESTAMPS];
        topic::set_configs(&kafka, &self.topic, &settings).await;
    }
}

impl FaultTarget for Testbed {
    type Fault = Fault;

    fn label(fault: Fault) -> String {
        fault.label()
    }

    async fn inject(&self, fault: Fault) -> Effect {
        match fault {
            Fault::Kill(index) => self.publisher(index).kill().await,
            Fault::KillAll => {
                let kills = self.instances.iter().map(Instance::kill);
                let statuses = futures_util::future::try_join_all(kills).await?;
                Ok(statuses.join(", "))
            }
            Fault::Stop(index) => {
                let supervisor = &self.publisher(index).supervisor;
                supervisor.terminate("TERM", "exit status").await
            }
            Fault::Freeze(index, duration) => {
                let supervisor = &self.publisher(index).supervisor;
                supervisor.signal("STOP");
                sleep(duration).await;
                supervisor.signal("CONT");
                Ok(format!("for {duration:.1?}"))
            }
            Fault::FreezeUntilReplaced(index) => self.freeze_until_replaced(index).await,
            Fault::KillLeaseHolder(index) => {
                self.publisher(index).kill().await?;
                self.wait_for_takeover().await
            }
            Fault::TerminateSessions(index) => {
                self.terminate_sessions(&self.publisher(index).role).await
            }
            Fault::DatabaseConnections(index, mode) => {
                disrupt_connections(&self.publisher(index).database_proxy, mode).await
            }
            Fault::KafkaConnections(mode) => self.brokers.disrupt_connections(mode).await,
            Fault::BrokerSuspend(duration) => {
                self.brokers
                    .suspend_leader(&self.topic, duration, async {})
                    .await
            }
            Fault::Coordinator(fault) => self.brokers.disrupt_coordinator(fault, async {}).await,
            Fault::LimitLowered(duration) => self.lower_size_limit(duration).await,
            Fault::ServerRestart(mode) => {
                block_in_place(|| {
                    self.postgres.stop(mode);
                    self.postgres.restart(&[]);
                });
                Ok("the server restarted".to_owned())
            }
            Fault::Migration(migration) => {
                let session = connect_with_retry(self.postgres.port(), &self.database).await;
                migration.apply(&session, self.shape).await
            }
            Fault::Pool(fault) => {
                let pool = self.pool.as_ref().expect("the run should have a pool");
                pool.inject(fault).await
            }
        }
    }
}

impl Instance {
    async fn kill(&self) -> Effect {
        self.supervisor.terminate("KILL", "signal: 9").await
    }

    fn is_publishing(&self) -> bool {
        let log = self.supervisor.current_log();
        log.rfind("Publishing ") > log.rfind("Another instance is publishing")
    }

    async fn wait_until_polling(&self) {
        eventually("the instance is polling", async || {
            let log = self.supervisor.current_log();
            log.contains("Polling ").then_some(())
        })
        .await;
    }
}

/// Returns the setup of an instance, after `outboxd setup` has created its role, the index and
/// any lease table.
fn set_up_role(database: &TestDatabase, role: &str, deployment: &Deployment) -> Setup {
    let mut setup = Setup::new(database);
    setup.use_polling();
    setup.set("outboxd.poll.instances", &deployment.mode);
    if deployment.has_leases() {
        setup.set("outboxd.poll.lease.table", "public.outboxd_leases");
    }
    if deployment.is_exactly_once {
        exactly_once::enable(&mut setup, database);
    }
    // No notification announces that a scheduled row has become due.
    setup.set("outboxd.poll.interval.ms", "500");
    for (option, value) in deployment.shape.mapping() {
        setup.set(&format!("outboxd.poll.{option}"), value);
    }
    setup.use_role_from_setup(database, role, PASSWORD);
    setup
}

/// Returns whether a signal from the test explains an exit status. A process that has just started
/// does not handle SIGTERM yet, and a shutdown that another fault delays too long exits with code 1.
fn is_expected_exit(status: &str) -> bool {
    let is_signal = |signal: &&str| status.starts_with(signal);
    ["signal: 9 ", "signal: 15 "].iter().any(is_signal)
        || ["exit status: 0", "exit status: 1"].contains(&status)
}
