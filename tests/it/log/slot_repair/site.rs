//! A connector whose primary can fail over, and the order in which each key's versions arrive.

use std::collections::BTreeMap;

use tokio_postgres::Client;

use crate::log::gap_matrix::comment;
use crate::log::holding_slot::STRING_CONVERTER;
use crate::support::database::{TestDatabase, connect, execute};
use crate::support::outboxd::{Outboxd, Setup};
use crate::support::proxy::{Fault, Proxy};
use crate::support::role::Role;
use crate::support::services::{DedicatedPostgres, Services};
use crate::support::{eventually, topic};

const KEYS: usize = 10;

/// A connector that reaches its primary through a proxy.
pub(crate) struct Site {
    pub(crate) database: TestDatabase,
    pub(crate) setup: Setup,
    pub(crate) proxy: Proxy,
    /// A session on the current primary.
    pub(crate) session: Client,
    /// The last one is the primary.
    pub(crate) servers: Vec<DedicatedPostgres>,
}

/// Returns the statement that writes this version of each key.
pub(crate) fn write(version: usize) -> String {
    format!(
        "INSERT INTO outbox (id, aggregate_type, aggregate_id, type, payload)
         SELECT gen_random_uuid(), 'claim', 'k' || n, 'T', '{version}' FROM generate_series(1, {KEYS}) n"
    )
}

impl Site {
    pub(crate) async fn new(role: Role, settings: &[&str]) -> Self {
        let postgres = DedicatedPostgres::start_with(settings);
        let database = TestDatabase::with_outbox(Services::shared().with_postgres(&postgres)).await;
        let proxy = Proxy::with_postgres_target(postgres.port()).await;

        let mut setup = Setup::new(&database);
        role.configure(&mut setup, &database);
        role.create(&setup, &database).await;
        setup.use_database_proxy(&proxy);
        setup.set("key.converter", STRING_CONVERTER);
        setup.set("value.converter", STRING_CONVERTER);
        Self {
            session: database.open_session().await,
            database,
            setup,
            proxy,
            servers: vec![postgres],
        }
    }

    pub(crate) async fn execute(&self, sql: &str) {
        execute(&self.session, sql).await;
    }

    /// Starts the connector, and waits until a checkpoint says that it has delivered what `sql` writes.
    pub(crate) async fn start_and_deliver(&self, sql: &str) -> Outboxd {
        let outboxd = self.setup.start().await;
        self.execute(sql).await;
        self.database.wait_until_confirmed().await;
        eventually("a checkpoint has witnesses and a timeline", async || {
            let checkpoint = comment::read(&self.database).await?["checkpoint"].take();
            checkpoint["mark"]["witnesses"].as_str()?;
            checkpoint["timeline"].as_u64()
        })
        .await;
        outboxd
    }

    /// Like [`Self::start_and_deliver`] for version 1, but also stops the connector.
    pub(crate) async fn run_once(&self) {
        assert_eq!(self.start_and_deliver(&write(1)).await.stop().await, 0);
        self.database.wait_until_slot_is_free().await;
    }

    /// Promotes a standby, which has no slot. The connector cannot reach it yet.
    async fn promote(&mut self) {
        self.proxy.set_fault(Fault::Cut);
        let primary = self.servers.last().unwrap();
        let standby = primary.start_standby().await;
        primary.stop("fast");

        self.session = connect(standby.port(), &self.database.name).await;
        self.execute("SELECT pg_promote()").await;
        self.proxy
            .set_target(&format!("127.0.0.1:{}", standby.port()));
        self.servers.push(standby);
    }

    /// Loses the slot in a failover, together with what `sql` writes afterwards.
    pub(crate) async fn fail_over(&mut self, sql: &str) {
        self.promote().await;
        self.execute(sql).await;
        self.proxy.set_fault(Fault::None);
    }

    /// Returns the versions that each key has in the topic.
    pub(crate) fn read_versions(&self) -> BTreeMap<String, Vec<usize>> {
        let name = format!("{}.claim.events", self.database.name);
        let mut versions = BTreeMap::<_, Vec<_>>::new();
        for record in topic::read_all(&self.database.services.kafka, &name) {
            let version = record.value_text().parse().unwrap();
            versions.entry(record.key_text()).or_default().push(version);
        }
        versions
    }

    /// Writes this version, and asserts that each key's first copies are in order and it ends on that one.
    pub(crate) async fn assert_ordered_up_to(&self, last: usize) {
        self.execute(&write(last)).await;
        let versions = eventually("each key ends on its newest event", async || {
            let versions = self.read_versions();
            let is_newest = |key| versions[&format!("k{key}")].last() == Some(&last);
            (1..=KEYS).all(is_newest).then_some(versions)
        })
        .await;

        for key in 1..=KEYS {
            let mut first_copies = Vec::new();
            for version in &versions[&format!("k{key}")] {
                if !first_copies.contains(version) {
                    first_copies.push(*version);
                }
            }
            assert_eq!(first_copies, Vec::from_iter(1..=last), "{versions:?}");
        }
    }

    /// Asserts that two starts in a row refuse to run, and send nothing.
    pub(crate) fn assert_waits(&self, reason: &str) {
        let before = self.read_versions();
        let mut logs = String::new();
        for _ in 0..2 {
            let (code, log) = self.setup.run_until_exit();
            assert!(code == 3 && log.contains("--resume"), "{code}: {log}");
            logs += &log;
        }
        assert!(logs.contains(reason), "{logs}");
        assert_eq!(self.read_versions(), before);
    }

    /// Runs the printed command, after its preview, and asserts that version 2 precedes later ones.
    pub(crate) async fn assert_command_repairs(&self) {
        self.execute(&write(3)).await;
        let before = self.read_versions();
        let preview = self.setup.run_command("setup", &["--resume"]);
        preview.assert_exit(0, &["Would send ", "Nothing was changed"]);
        assert_eq!(self.read_versions(), before);

        let count = preview.stdout.split(' ').nth(2).unwrap();
        self.setup
            .run_command("setup", &["--apply", "--resume"])
            .assert_exit(0, &[&format!("done: {count} rows")]);

        let _outboxd = self.setup.start().await;
        self.assert_ordered_up_to(4).await;
    }
}
