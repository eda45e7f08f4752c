//! An outboxd instance and its database server, to which ordinary events happen.

use super::{Event, failover, load};
use crate::support::database::TestDatabase;
use crate::support::eventually;
use crate::support::outboxd::{Outboxd, Setup, State};
use crate::support::proxy::Proxy;
use crate::support::role::Role;
use crate::support::services::{DedicatedPostgres, Services, postgres_version};

/// The fields are dropped in this order, so that the server is the last to go.
pub(super) struct Deployment {
    active: Outboxd,
    /// The setup of each process so far, which holds its log.
    setups: Vec<Setup>,
    role: Role,
    pub(super) keeps_rows: bool,
    pub(super) database: TestDatabase,
    /// The address of the primary, which stays the same after a failover.
    proxy: Proxy,
    postgres: DedicatedPostgres,
}

fn configure(database: &TestDatabase, proxy: &Proxy, role: Role) -> Setup {
    let mut setup = Setup::new(database);
    role.configure(&mut setup, database);
    setup.use_database_proxy(proxy);
    if postgres_version() >= 17 {
        setup.set("slot.failover", "true");
    }
    setup
}

impl Deployment {
    pub(super) async fn start(keeps_rows: bool) -> Self {
        let postgres = DedicatedPostgres::start();
        let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
        database.execute(load::LEDGER_DDL).await;
        let proxy = Proxy::with_postgres_target(postgres.port()).await;

        let role = Role::for_case(u64::from(!keeps_rows));
        let setup = configure(&database, &proxy, role);
        role.create(&setup, &database).await;

        Self {
            active: setup.start().await,
            setups: vec![setup],
            role,
            keeps_rows,
            database,
            proxy,
            postgres,
        }
    }

    /// Returns the port at which clients reach the current primary.
    pub(super) fn port(&self) -> u16 {
        self.proxy.port()
    }

    /// Returns the logs of all processes so far.
    pub(super) fn log(&self) -> String {
        self.setups.iter().map(Setup::combined_log).collect()
    }

    pub(super) async fn undergo(&mut self, event: Event) {
        match event {
            Event::KillAndRestart => {
                self.active.kill();
                let next = self.spawn();
                self.activate(next).await;
            }
            Event::TakeoverAfterKill => {
                let next = self.start_standby().await;
                self.active.kill();
                self.activate(next).await;
            }
            Event::RollingDeployment => {
                let next = self.start_standby().await;
                assert_eq!(self.active.stop().await, 0);
                self.activate(next).await;
            }
            Event::PauseAndResume => self.pause_and_resume().await,
            Event::TerminatedWalSender => self.terminate_wal_sender().await,
            Event::ServerRestart => self.restart_server("fast").await,
            Event::ServerCrash => self.restart_server("immediate").await,
            Event::Failover => {
                self.postgres = failover::fail_over(&self.postgres, &self.database).await;
                let port = self.postgres.port();
                self.proxy.set_target(&format!("127.0.0.1:{port}"));
                self.database.services.pg_port = port;
                self.database.reconnect().await;
            }
            Event::UnrelatedDdl => self.change_other_table().await,
            Event::VacuumFull => self.database.execute("VACUUM FULL outbox").await,
        }
    }

    /// Stops the process cleanly and starts another.
    pub(super) async fn restart(&mut self) {
        assert_eq!(self.active.stop().await, 0);
        let next = self.spawn();
        self.activate(next).await;
    }

    fn spawn(&mut self) -> Outboxd {
        let setup = configure(&self.database, &self.proxy, self.role);
        let outboxd = setup.spawn();
        self.setups.push(setup);
        outboxd
    }

    async fn start_standby(&mut self) -> Outboxd {
        let standby = self.spawn();
        eventually("the second process stands by", async || {
            (standby.metric("outboxd_standby").await? == 1.0).then_some(())
        })
        .await;
        standby
    }

    async fn activate(&mut self, next: Outboxd) {
        self.active = next;
        self.active.wait_until_reading().await;
    }

    async fn pause_and_resume(&self) {
        self.active.send_control("pause").await;
        self.active.wait_for_state(State::Paused).await;
        self.active.send_control("resume").await;
    }

    async fn terminate_wal_sender(&self) {
        let holder = async || self.database.slot_column("active_pid").await;
        let pid = eventually("the slot is active", holder).await;
        let terminate = format!("SELECT pg_terminate_backend({pid})");
        self.database.execute(&terminate).await;
        eventually("outboxd reconnects", async || {
            holder().await.filter(|new| *new != pid)
        })
        .await;
    }

    async fn restart_server(&mut self, mode: &str) {
        self.postgres.stop(mode);
        self.postgres.restart(&[]);
        self.database.reconnect().await;
    }

    async fn change_other_table(&self) {
        let publication = &self.database.name;
        for sql in [
            "CREATE TABLE other (id int PRIMARY KEY)",
            &format!("ALTER PUBLICATION {publication} ADD TABLE other"),
            "INSERT INTO other VALUES (1)",
            "ALTER TABLE other ADD COLUMN note text",
            "CREATE INDEX ON other (note)",
            &format!("ALTER PUBLICATION {publication} DROP TABLE other"),
            "DROP TABLE other",
        ] {
            self.database.execute(sql).await;
        }
    }
}
