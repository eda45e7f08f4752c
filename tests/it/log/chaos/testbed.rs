//! Dedicated PostgreSQL and Kafka servers for a chaos run, and fault injection for them.

mod gaps;
mod replicas;

use std::time::Duration;

use tokio::sync::Mutex;

use super::ChaosRun;
use super::sampler::LeaderLookup;
use super::schedule::Fault;
use crate::support::chaos::brokers::Brokers;
use crate::support::chaos::connections::{Disruption, Endpoint, disrupt_connections};
use crate::support::chaos::lanes::FaultTarget;
use crate::support::chaos::supervisor::Supervisor;
use crate::support::chaos::{Effect, wait_for_effect};
use crate::support::database::{self, TestDatabase};
use crate::support::outboxd::Setup;
use crate::support::proxy::{Fault as LinkFault, Proxy};
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::workload::mixed;
use crate::support::{exactly_once, topic};

pub const PARTITIONS: i32 = 3;

/// Server settings. The short timeout releases the slot of a dead connection during the run.
const SERVER_SETTINGS: [&str; 1] = ["wal_sender_timeout=5s"];
/// The default `max.message.bytes` of a topic.
const DEFAULT_MAX_MESSAGE_BYTES: &str = "1048588";

pub struct Testbed {
    pub supervisor: Supervisor,
    pub second_replica: Option<Supervisor>,
    pub topic: String,
    pub leader_lookup: LeaderLookup,
    slot: String,
    role: String,
    database_proxy: Proxy,
    brokers: Brokers,
    /// Held by a fault that terminates outboxd or that relies on its in-memory state.
    restart_lock: Mutex<()>,
    /// Held while outboxd searches for missing events, so that no other fault starts.
    search_lock: Mutex<()>,
    /// The LSNs to which the test, rather than outboxd, moved the slot.
    pub moved_lsns: std::sync::Mutex<Vec<u64>>,
    /// The number of log bytes already scanned for replay commands.
    scanned_log_len: Mutex<usize>,
    /// The server, which must outlive its databases.
    postgres: DedicatedPostgres,
}

impl Testbed {
    /// Starts the servers and outboxd.
    pub async fn start(run: &ChaosRun) -> (Self, TestDatabase) {
        let postgres = DedicatedPostgres::start_with(&SERVER_SETTINGS);
        let brokers = Brokers::start(run.brokers).await;
        let services = Services {
            pg_port: postgres.port(),
            pg_ca: postgres.certificates_dir().join("ca.pem"),
            kafka: brokers.addresses(),
        };
        let database = TestDatabase::with_outbox(services).await;
        let topic = format!("{}.load.events", database.name);
        brokers.create_topic(&topic, PARTITIONS).await;
        let (name, role) = (database.name.clone(), format!("{}_relay", database.name));
        database
            .execute(&format!(
                "CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'pw'; GRANT SELECT ON outbox TO {role};
                 CREATE PUBLICATION {name} FOR TABLE outbox WITH (publish = 'insert');
                 ALTER PUBLICATION {name} OWNER TO {role}"
            ))
            .await;
        let database_proxy = Proxy::with_postgres_target(postgres.port()).await;
        let new_setup = || {
            let mut setup = Setup::new(&database);
            setup.set("database.user", &role);
            setup.set("database.password", "pw");
            setup.use_database_proxy(&database_proxy);
            brokers.use_proxy(&mut setup);
            // Position headers distinguish streamed records from replayed ones, which have none.
            setup.set("outboxd.position.headers", "true");
            if run.is_exactly_once {
                exactly_once::enable(&mut setup, &database);
            }
            if run.has_batches {
                setup.set("outboxd.catch.up.batch.bytes", "64000000");
            }
            if run.has_several_clients() {
                setup.use_several_kafka_clients();
                setup.set("outboxd.kafka.max.clients", &(PARTITIONS + 1).to_string());
            }
            setup.with_bootstrap_override()
        };
        let setup = new_setup();
        // Create the slot first: outboxd does not deliver events committed before the slot exists.
        assert_eq!(setup.start().await.stop().await, 0);
        let failpoint = run.failpoint.as_ref().map(|name| format!("{name}=return"));
        let supervise = |setup| Supervisor::start(setup, failpoint.clone());
        let testbed = Self {
            supervisor: supervise(setup),
            second_replica: run.is_exactly_once.then(|| supervise(new_setup())),
            topic,
            leader_lookup: LeaderLookup::default(),
            slot: name,
            role,
            database_proxy,
            brokers,
            restart_lock: Mutex::default(),
            search_lock: Mutex::default(),
            moved_lsns: std::sync::Mutex::default(),
            scanned_log_len: Mutex::default(),
            postgres,
        };
        (testbed, database)
    }

    /// Clears all connection faults.
    pub fn clear_faults(&self) {
        self.database_proxy.set_fault(LinkFault::None);
        self.brokers.set_link_fault(LinkFault::None);
    }

    async fn lower_size_limit(&self) -> Effect {
        let kafka = self.brokers.addresses();
        let rejections = || -> usize {
            let logs = self.replicas().map(Supervisor::log);
            logs.map(|log| log.matches("in-flight records was rejected").count())
                .sum()
        };
        let before = rejections();
        topic::set_config(&kafka, &self.topic, "max.message.bytes", "5000").await;
        let mut session = self.session().await;
        // The seed does not matter, because the event ID is always unique.
        let written = mixed::insert_large_event(&mut session, &mut fastrand::Rng::new()).await;
        let rejected = wait_for_effect("no record was rejected", || rejections() > before).await;
        topic::set_config(
            &kafka,
            &self.topic,
            "max.message.bytes",
            DEFAULT_MAX_MESSAGE_BYTES,
        )
        .await;
        written.map_err(|error| format!("{error:?}"))?;
        rejected.map(|()| "a large record was rejected".to_owned())
    }

    async fn revoke_login(&self, duration: Duration) -> Effect {
        let role = &self.role;
        self.execute(&format!("ALTER ROLE {role} NOLOGIN")).await?;
        let sql =
            "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE usename = $1";
        let terminated = self.count_affected(sql, role, "sessions").await;
        tokio::time::sleep(duration).await;
        self.execute(&format!("ALTER ROLE {role} LOGIN")).await?;
        terminated
    }

    async fn alter_publication(&self, duration: Duration) -> Effect {
        let name = &self.slot;
        // The outbox table itself is not affected, so its rows are still published.
        self.execute(&format!(
            "ALTER PUBLICATION {name} ADD TABLE counters; ALTER PUBLICATION {name} SET (publish = 'insert, update')"
        ))
        .await?;
        tokio::time::sleep(duration).await;
        self.execute(&format!(
            "ALTER PUBLICATION {name} SET TABLE outbox; ALTER PUBLICATION {name} SET (publish = 'insert')"
        ))
        .await?;
        Ok("updates to the counters table were published".to_owned())
    }

    async fn session(&self) -> tokio_postgres::Client {
        database::connect_with_retry(self.postgres.port(), &self.slot).await
    }

    async fn execute(&self, sql: &str) -> Result<(), String> {
        let session = self.session().await;
        let result = session.batch_execute(sql).await;
        result.map_err(|error| format!("{error:?}"))
    }

    /// Runs a statement that takes `name` as its parameter and returns an affected count.
    async fn count_affected(&self, sql: &str, name: &String, label: &str) -> Effect {
        let session = self.session().await;
        match session.query_one(sql, &[name]).await {
            Ok(row) if row.get::<_, i64>(0) > 0 => Ok(format!("{label}: {}", row.get::<_, i64>(0))),
            Ok(_) => Err(format!("no {label} found")),
            Err(error) => Err(format!("{error:?}")),
        }
    }
}

impl FaultTarget for Testbed {
    type Fault = Fault;

    fn label(fault: Fault) -> String {
        fault.kind()
    }

    async fn inject(&self, fault: Fault) -> Effect {
        drop(self.search_lock.lock().await);
        match fault {
            Fault::Kill => self.terminate_outboxd("KILL", "signal: 9").await,
            Fault::Stop => self.terminate_outboxd("TERM", "exit status: 0").await,
            Fault::Suspend(duration) => {
                let (active, _) = self.active_and_standby();
                active.signal("STOP");
                tokio::time::sleep(duration).await;
                active.signal("CONT");
                Ok(format!("for {duration:.1?}"))
            }
            Fault::Crash(failpoint, passes) => self.crash_at(failpoint, passes).await,
            Fault::FreezeUntilReplaced(delay) => self.freeze_until_replaced(delay).await,
            Fault::Connections(Endpoint::Kafka, mode) => {
                self.brokers.disrupt_connections(mode).await
            }
            Fault::Connections(Endpoint::Database, mode) => {
                // A start can take a minute to notice a silence. `timeouts::silent_proxy` tests that.
                if mode == Disruption::HalfOpen {
                    let sql =
                        "SELECT count(*) FROM pg_replication_slots WHERE slot_name = $1 AND active";
                    self.count_affected(sql, &self.slot, "walsender").await?;
                }
                disrupt_connections(&self.database_proxy, mode).await
            }
            Fault::TerminateWalsender => {
                let sql = "SELECT count(pg_terminate_backend(active_pid)) FROM pg_replication_slots WHERE slot_name = $1 AND active";
                self.count_affected(sql, &self.slot, "walsender").await
            }
            Fault::ServerRestart(mode) => {
                tokio::task::block_in_place(|| {
                    self.postgres.stop(mode);
                    self.postgres.restart(&SERVER_SETTINGS);
                });
                Ok("the server restarted".to_owned())
            }
            Fault::ServerSuspend(duration) => {
                tokio::task::block_in_place(|| self.postgres.suspend());
                tokio::time::sleep(duration).await;
                self.postgres.resume();
                Ok(format!("for {duration:.1?}"))
            }
            Fault::BrokerRestart { kill } => self.brokers.restart_leader(&self.topic, kill).await,
            Fault::BrokerSuspend(duration) => {
                let lookup = self.leader_lookup.run();
                self.brokers
                    .suspend_leader(&self.topic, duration, lookup)
                    .await
            }
            Fault::Coordinator(fault) => {
                self.brokers
                    .disrupt_coordinator(fault, self.leader_lookup.run())
                    .await
            }
            Fault::LimitLowered => self.lower_size_limit().await,
            Fault::LoginRevoked(duration) => self.revoke_login(duration).await,
            Fault::PublicationAltered(duration) => self.alter_publication(duration).await,
            Fault::Gap(gap) => self.inject_gap(gap).await,
        }
    }
}
