//! Two PostgreSQL nodes under Patroni, and what their administrator does.

use std::collections::HashSet;
use std::path::PathBuf;

use serde_json::Value;
use tokio_postgres::{Client, NoTls};

use crate::guarantee::writer::{Rows, postgres_table_sql};
use crate::support::database::{connect_with_retry, execute, try_connect};
use crate::support::services::{run_dev_script, scratch_dir};
use crate::support::{eventually, http};

/// The name of the database, the publication and the slot, and the prefix of the topics.
pub const NAME: &str = "shop";
pub const RELAY_ROLE: &str = "relay";
pub const OUTBOXES: [(&str, Rows); 2] = [("kept", Rows::Kept), ("deleted", Rows::Deleted)];

const NODES: [&str; 2] = ["a", "b"];
const MANUAL: &str = include_str!("../../../docs/runbooks/high-availability.md");

pub struct Database {
    dir: PathBuf,
    /// HAProxy's port, which leads to the primary.
    pub port: u16,
}

struct Roles {
    primary: &'static str,
    standby: &'static str,
}

impl Database {
    /// Starts the cluster, with the application's tables and publication.
    pub async fn start(relay_password: &str) -> Self {
        let dir = scratch_dir("patroni");
        let port = run_dev_script("servers/patroni", &["start", dir.to_str().unwrap()]);
        let port = port.parse().expect("parse the port");
        let database = Self { dir, port };
        database.wait_for_roles().await;

        let roles = format!(
            "CREATE ROLE application LOGIN PASSWORD 'application';
             CREATE ROLE {RELAY_ROLE} LOGIN REPLICATION PASSWORD '{relay_password}'"
        );
        database.administer(&roles).await;
        database
            .administer(&format!("CREATE DATABASE {NAME} OWNER application"))
            .await;

        for (table, _) in OUTBOXES {
            database.migrate(&postgres_table_sql(table)).await;
        }
        let outboxes = OUTBOXES.map(|(table, _)| table).join(", ");
        let schema = format!(
            "CREATE TABLE business (id bigint PRIMARY KEY);
             CREATE TABLE history AS SELECT generate_series(1, 600000) AS id;
             CREATE PUBLICATION {NAME} FOR TABLE {outboxes};
             GRANT SELECT, DELETE ON {outboxes} TO {RELAY_ROLE}"
        );
        database.migrate(&schema).await;

        database.apply_manual_setting("ignore_slots=");
        database
    }

    /// Makes the connector's slot a permanent one.
    pub async fn declare_slot(&self) {
        self.apply_manual_setting("slots.$SLOT={");
        self.wait_until_redundant().await;
    }

    /// Leaves the slot only on the primary, where Patroni ignores it.
    pub async fn remove_slot_copy(&self) {
        self.apply_manual_setting("slots.$SLOT=null");
        for node in NODES {
            eventually("the node has read the change", async || {
                let config = self.get(node, "/config").await?;
                config["slots"][NAME].is_null().then_some(())
            })
            .await;
        }

        let Roles { standby, .. } = self.wait_for_roles().await;
        let session = connect_with_retry(self.read_port(standby, "port"), NAME).await;
        let sql = format!("SELECT pg_drop_replication_slot('{NAME}')");
        let drop_copy = async || session.batch_execute(&sql).await.ok();
        eventually("Patroni no longer advances the copy", drop_copy).await;
    }

    /// Runs the manual's command for the setting that begins with `prefix`.
    fn apply_manual_setting(&self, prefix: &str) {
        let mut settings = MANUAL.lines().filter_map(|line| {
            let quoted = line.trim().strip_prefix("patronictl edit-config --set ")?;
            Some(quoted.trim_matches('"'))
        });
        let setting = settings.find(|setting| setting.starts_with(prefix));

        let setting = setting.expect("the manual has the setting");
        let setting = setting.replace("$SLOT", NAME).replace("$PGDATABASE", NAME);
        self.patronictl("edit-config", &["--set", &setting]);
    }

    /// Runs statements as the superuser.
    pub async fn administer(&self, sql: &str) {
        execute(&connect_with_retry(self.port, "postgres").await, sql).await;
    }

    /// Runs statements as the application.
    pub async fn migrate(&self, sql: &str) {
        execute(&self.wait_for_session().await, sql).await;
    }

    /// Returns the IDs of the events whose transactions have committed, and survived every failover.
    pub async fn committed_ids(&self) -> HashSet<usize> {
        let session = self.wait_for_session().await;
        let rows = session.query("SELECT id FROM business", &[]).await;
        let rows = rows.expect("read the business rows");
        rows.iter()
            .map(|row| row.get::<_, i64>(0) as usize)
            .collect()
    }

    /// Waits until a slot keeps every new event.
    pub async fn wait_for_position(&self) {
        let session = connect_with_retry(self.port, NAME).await;
        let sql = "SELECT FROM pg_replication_slots WHERE NOT temporary AND confirmed_flush_lsn IS NOT NULL LIMIT 1";
        let find_slot = async || session.query_one(sql, &[]).await.ok();
        eventually("the connector holds a position", find_slot).await;
    }

    /// Waits until a relay streams from the slot, and so has finished any snapshot.
    pub async fn wait_until_slot_is_read(&self) {
        let session = connect_with_retry(self.port, NAME).await;
        let sql = "SELECT FROM pg_stat_replication WHERE usename = $1 AND state = 'streaming'";
        let find_reader = async || session.query_one(sql, &[&RELAY_ROLE]).await.ok();
        eventually("the connector reads its slot", find_reader).await;
    }

    /// Waits until the relay has confirmed everything that was written so far.
    pub async fn wait_until_confirmed(&self) {
        // An open transaction could still commit an event.
        let session = connect_with_retry(self.port, NAME).await;
        let sql = "SELECT pg_current_wal_lsn()::text WHERE NOT EXISTS (
                       SELECT FROM pg_stat_activity WHERE usename = 'application' AND state <> 'idle')";
        let find_end = async || session.query_one(sql, &[]).await.ok();
        let end: String = eventually("the application is idle", find_end).await.get(0);

        let sql = "SELECT FROM pg_replication_slots WHERE slot_name = $1 AND confirmed_flush_lsn >= $2::text::pg_lsn";
        let find_slot = async || session.query_one(sql, &[&NAME, &end]).await.ok();
        eventually("the relay confirms the last event", find_slot).await;
    }

    /// Returns the logical slots of all nodes, each with its node.
    pub async fn logical_slots(&self) -> Vec<String> {
        let mut slots = Vec::new();
        for node in NODES {
            let session = connect_with_retry(self.read_port(node, "port"), NAME).await;
            let sql =
                "SELECT slot_name::text FROM pg_replication_slots WHERE slot_type = 'logical'";
            for row in session.query(sql, &[]).await.expect("list the slots") {
                slots.push(format!("{} on {node}", row.get::<_, &str>(0)));
            }
        }
        slots
    }

    pub async fn restart_primary(&self) {
        let Roles { primary, .. } = self.wait_for_roles().await;
        self.patronictl("restart", &[primary]);
        self.wait_until_redundant().await;
    }

    pub async fn switch_over(&self) {
        self.promote_standby().await;
        self.wait_until_redundant().await;
    }

    pub async fn promote_standby(&self) {
        let Roles { primary, standby } = self.wait_for_roles().await;
        self.patronictl("switchover", &["--leader", primary, "--candidate", standby]);
        self.wait_for_promotion(standby).await;
    }

    /// Kills the primary's node, and starts it again once the standby has taken over.
    pub async fn kill_primary(&self) {
        let Roles { primary, standby } = self.wait_for_roles().await;
        self.run_script("kill", &[primary]);
        self.wait_for_promotion(standby).await;

        self.run_script("revive", &[primary]);
        self.wait_until_redundant().await;
    }

    /// Replaces the standby by a node with an empty disk.
    pub async fn rebuild_standby(&self) {
        let Roles { standby, .. } = self.wait_for_roles().await;
        self.run_script("kill", &[standby]);
        std::fs::remove_dir_all(self.dir.join(standby).join("data")).expect("remove the data");

        self.run_script("revive", &[standby]);
        self.wait_until_redundant().await;
    }

    /// Returns a session of the application.
    pub async fn wait_for_session(&self) -> Client {
        let connect = async || connect_as_application(self.port).await.ok();
        eventually("HAProxy reaches the primary", connect).await
    }

    async fn wait_for_promotion(&self, node: &str) {
        let is_primary = async || (self.status(node).await?["role"] == "primary").then_some(());
        eventually("the standby is promoted", is_primary).await;
    }

    /// Waits until one node is the primary, and the other streams from it.
    async fn wait_for_roles(&self) -> Roles {
        let [first, second] = NODES;
        eventually("the cluster has a primary and a standby", async || {
            for (primary, standby) in [(first, second), (second, first)] {
                if self.status(primary).await?["role"] == "primary"
                    && self.status(standby).await?["replication_state"] == "streaming"
                {
                    return Some(Roles { primary, standby });
                }
            }
            None
        })
        .await
    }

    /// Waits until the standby has a copy of the slot, and the primary keeps the catalog for it.
    async fn wait_until_redundant(&self) {
        let Roles { primary, standby } = self.wait_for_roles().await;
        for (node, slot) in [(standby, NAME), (primary, standby)] {
            let sql = "SELECT FROM pg_replication_slots WHERE slot_name = $1 AND catalog_xmin IS NOT NULL";
            eventually(&format!("node {node} has slot {slot}"), async || {
                let session = try_connect(self.read_port(node, "port"), NAME).await.ok()?;
                session.query_one(sql, &[&slot]).await.ok()
            })
            .await;
        }
        self.wait_for_session().await;
    }

    async fn status(&self, node: &str) -> Option<Value> {
        self.get(node, "/patroni").await
    }

    async fn get(&self, node: &str, path: &str) -> Option<Value> {
        let address = format!("127.0.0.1:{}", self.read_port(node, "api-port"));
        serde_json::from_str(&http::try_get(&address, path).await?).ok()
    }

    fn read_port(&self, node: &str, file: &str) -> u16 {
        let port = std::fs::read_to_string(self.dir.join(node).join(file)).expect(file);
        port.trim().parse().expect("parse the port")
    }

    fn patronictl(&self, command: &str, arguments: &[&str]) {
        let output = self.run_script("ctl", &[&[command, "--force", "main"], arguments].concat());
        // patronictl exits with code 0 even if the cluster refuses the request.
        assert!(!output.to_lowercase().contains("failed"), "{output}");
    }

    fn run_script(&self, command: &str, arguments: &[&str]) -> String {
        let prefix = [command, self.dir.to_str().unwrap()];
        run_dev_script("servers/patroni", &[&prefix, arguments].concat())
    }
}

pub async fn connect_as_application(port: u16) -> Result<Client, tokio_postgres::Error> {
    let url = format!(
        "postgresql://application:application@127.0.0.1:{port}/{NAME}?target_session_attrs=read-write"
    );
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}
