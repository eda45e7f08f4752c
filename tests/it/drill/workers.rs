//! Two replicas of a Kafka Connect worker and their connector. Both products get the same files.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::brokers::{BROKER_COUNT, CONNECTOR, PARTITIONS, WORKER};
use super::database::{NAME, OUTBOXES, RELAY_ROLE};
use super::replica::{Product, Replica};
use crate::guarantee::deployment::STRING_CONVERTER;
use crate::support::ageing::CLEANUP_AFTER;
use crate::support::secured_kafka::{SCRAM_MODULE, certificates};
use crate::support::services::scratch_dir;
use crate::support::{WAIT_TIMEOUT, eventually};

pub const DATABASE_SECRET: &str = "database.properties";
pub const KAFKA_SECRET: &str = "kafka.properties";
const TRUST_STORE: &str = "truststore.jks";

pub struct Workers {
    pub replicas: [Replica; 2],
    pub connector: Value,
    secrets: PathBuf,
}

impl Workers {
    pub fn new(product: Product, brokers: &str, database_port: u16, logs: &Path) -> Self {
        let secrets = scratch_dir("secrets");
        let settings = worker_settings(brokers, &secrets);
        let new_replica = |log| Replica::new(product, &settings, &logs.join(log));

        Self {
            replicas: ["replica-1.log", "replica-2.log"].map(new_replica),
            connector: connector_settings(database_port, &secrets),
            secrets,
        }
    }

    /// Replaces a secret's file atomically, as Kubernetes does.
    pub fn write_password(&self, secret: &str, password: &str) {
        let draft = self.secrets.join("draft");
        std::fs::write(&draft, format!("password={password}\n")).expect("write the secret");
        std::fs::rename(draft, self.secrets.join(secret)).expect("replace the secret");
    }

    pub fn write_trust_store(&self) {
        let draft = self.secrets.join("draft");
        let output = Command::new("keytool")
            .args(["-importcert", "-noprompt", "-storepass", "changeit"])
            .args(["-storetype", "JKS"])
            .arg("-file")
            .arg(certificates().join("root.pem"))
            .arg("-keystore")
            .arg(&draft)
            .output()
            .expect("run keytool");
        assert!(output.status.success(), "{output:?}");

        std::fs::rename(draft, self.secrets.join(TRUST_STORE)).expect("replace the trust store");
    }

    /// Creates or updates the connector.
    pub async fn register(&self) {
        let path = format!("/connectors/{NAME}/config");
        eventually("the worker accepts the connector", async || {
            let request = self.replicas[0].api.request("PUT", &path, &self.connector);
            let (code, body) = tokio::time::timeout(WAIT_TIMEOUT, request).await.ok()?;
            // A worker that is starting or rebalancing asks its client to try again.
            assert!(
                matches!(code, 200 | 201 | 409 | 500 | 503),
                "{code}: {body}"
            );
            matches!(code, 200 | 201).then_some(())
        })
        .await;
    }

    /// Restarts one replica after the other.
    pub async fn roll(&self) {
        for replica in &self.replicas {
            replica.restart("TERM").await;
        }
    }

    pub async fn wait_for_active(&self) -> &Replica {
        eventually("a replica runs the connector", async || {
            for replica in &self.replicas {
                if replica.is_running_task(NAME).await == Some(true) {
                    return Some(replica);
                }
            }
            None
        })
        .await
    }

    pub fn write_to_logs(&self, heading: &str) {
        for replica in &self.replicas {
            replica.write_to_log(heading);
        }
    }
}

pub fn topic_of(aggregate_type: &str) -> String {
    format!("{NAME}.{aggregate_type}")
}

fn password_reference(secrets: &Path, secret: &str) -> String {
    format!("${{file:{}:password}}", secrets.join(secret).display())
}

fn worker_settings(brokers: &str, secrets: &Path) -> String {
    // By default, Connect leaves the tasks of a worker that has left unassigned for five minutes.
    let mut settings = format!(
        "bootstrap.servers={brokers}
         group.id={WORKER}
         rest.advertised.host.name=127.0.0.1
         scheduled.rebalance.max.delay.ms=0
         key.converter={STRING_CONVERTER}
         value.converter={STRING_CONVERTER}
         config.providers=file
         config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n"
    );

    for (store, topic) in [
        ("config", "configs"),
        ("offset", "offsets"),
        ("status", "status"),
    ] {
        settings += &format!(
            "{store}.storage.topic={WORKER}-{topic}
             {store}.storage.replication.factor={BROKER_COUNT}\n"
        );
    }

    let password = password_reference(secrets, KAFKA_SECRET);
    for (client, user) in [
        ("", WORKER),
        ("producer.", CONNECTOR),
        ("admin.", CONNECTOR),
    ] {
        settings += &format!(
            "{client}security.protocol=SASL_SSL
             {client}sasl.mechanism=SCRAM-SHA-512
             {client}sasl.jaas.config={SCRAM_MODULE} username=\"{user}\" password=\"{password}\";
             {client}ssl.truststore.location={}
             {client}ssl.truststore.password=changeit\n",
            secrets.join(TRUST_STORE).display()
        );
    }
    Vec::from_iter(settings.lines().map(str::trim)).join("\n")
}

fn connector_settings(port: u16, secrets: &Path) -> Value {
    json!({
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": port.to_string(),
        "database.dbname": NAME,
        "database.user": RELAY_ROLE,
        "database.password": password_reference(secrets, DATABASE_SECRET),
        "plugin.name": "pgoutput",
        "slot.name": NAME,
        "publication.name": NAME,
        "publication.autocreate.mode": "disabled",
        "table.include.list": OUTBOXES.map(|(table, _)| format!("public.{table}")).join(","),
        "tombstones.on.delete": "false",
        "outboxd.cleanup.after": CLEANUP_AFTER,
        "topic.prefix": NAME,
        "topic.creation.default.partitions": PARTITIONS.to_string(),
        "topic.creation.default.replication.factor": BROKER_COUNT.to_string(),
        "transforms": "outbox",
        "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
        "transforms.outbox.route.topic.replacement": topic_of("${routedByValue}"),
    })
}
