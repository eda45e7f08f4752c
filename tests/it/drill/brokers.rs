//! Two Kafka brokers with SCRAM over TLS and with ACLs, and what their administrator does.

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::metadata::MetadataTopic;

use super::database::NAME;
use crate::support::secured_kafka::{SCRAM_MODULE, certificates};
use crate::support::services::{DedicatedKafka, scratch_dir};
use crate::support::{WAIT_TIMEOUT, eventually, free_port, topic};

/// The worker's login and group, and the prefix of its topics.
pub const WORKER: &str = "connect";
/// The login of the connector's producer and admin client.
pub const CONNECTOR: &str = "outbox";
pub const BROKER_COUNT: usize = 2;
pub const PARTITIONS: usize = 4;

const CONTROLLER_ID: usize = 9;

pub struct Brokers {
    brokers: [DedicatedKafka; BROKER_COUNT],
    /// It has its own process, because a quorum of the two brokers would not survive a restart.
    _controller: DedicatedKafka,
}

impl Brokers {
    pub fn start(password: &str) -> Self {
        let controller_port = free_port();
        let brokers = Self {
            _controller: start_controller(controller_port),
            brokers: [1, 2].map(|id| start_broker(id, controller_port)),
        };
        brokers.set_password(password);

        // The ACLs of Apache Kafka's guide to Connect, for a source connector that creates topics.
        brokers.allow(WORKER, &["Read"], &format!("--group {WORKER}"));
        let topics =
            ["configs", "offsets", "status"].map(|name| format!("--topic {WORKER}-{name}"));
        brokers.allow(WORKER, &["Read", "Write", "Create"], &topics.join(" "));
        let topics = format!("--topic {NAME}. --resource-pattern-type prefixed");
        brokers.allow(CONNECTOR, &["Write", "Create"], &topics);
        // The manual adds these for cleanup.
        brokers.allow(CONNECTOR, &["Read", "DescribeConfigs"], &topics);
        brokers
    }

    /// Returns the listeners without a login, for the administrator and the oracle.
    pub fn open_addresses(&self) -> String {
        self.brokers
            .each_ref()
            .map(DedicatedKafka::address)
            .join(",")
    }

    pub fn secured_addresses(&self) -> String {
        let brokers = self.brokers.each_ref();
        brokers
            .map(|broker| broker.listener_address("SECURED"))
            .join(",")
    }

    /// Sets the password of both logins. Open connections remain.
    pub fn set_password(&self, password: &str) {
        for user in [WORKER, CONNECTOR] {
            let credential = format!("SCRAM-SHA-512=[password={password}]");
            self.run_tool(
                "configs",
                &format!("--alter --user {user} --add-config {credential}"),
            );
        }
    }

    pub async fn roll(&self) {
        for index in 0..BROKER_COUNT {
            self.restart(index).await;
        }
    }

    /// Restarts a broker, waits until it has caught up, and has it lead its partitions again. The
    /// controller would otherwise do that up to five minutes later, during another step.
    pub async fn restart(&self, index: usize) {
        self.brokers[index].stop(false);
        self.brokers[index].restart();

        let is_in_sync = |topics: &[MetadataTopic]| {
            let mut partitions = topics.iter().flat_map(MetadataTopic::partitions);
            partitions.all(|partition| partition.isr().len() == BROKER_COUNT)
        };
        self.wait_until("all replicas are in sync", is_in_sync)
            .await;

        self.run_tool(
            "leader-election",
            "--election-type preferred --all-topic-partitions",
        );
    }

    /// Creates a topic whose partitions the brokers lead in turn.
    pub async fn create_topic(&self, name: &str) {
        self.create_with_replicas(name, "1:2,2:1,1:2,2:1").await;
    }

    /// Deletes a topic, and creates it with other leaders, which Kafka would choose at random.
    pub async fn recreate_topic(&self, name: &str) {
        topic::delete(&self.open_addresses(), name).await;
        self.wait_for_partitions(name, 0).await;
        self.create_with_replicas(name, "2:1,1:2,2:1,1:2").await;
    }

    async fn create_with_replicas(&self, name: &str, replicas: &str) {
        self.run_tool(
            "topics",
            &format!("--create --topic {name} --replica-assignment {replicas}"),
        );
        self.wait_for_partitions(name, PARTITIONS).await;
    }

    pub async fn add_partitions(&self, name: &str) {
        let count = topic::partitions(&self.open_addresses(), name) + 2;
        self.run_tool(
            "topics",
            &format!("--alter --topic {name} --partitions {count}"),
        );
        self.wait_for_partitions(name, count).await;
    }

    async fn wait_for_partitions(&self, name: &str, count: usize) {
        let has_count = |topics: &[MetadataTopic]| {
            let topic = topics.iter().find(|topic| topic.name() == name);
            topic.map_or(0, |topic| topic.partitions().len()) == count
        };
        self.wait_until(&format!("{name} has {count} partitions"), has_count)
            .await;
    }

    async fn wait_until(&self, description: &str, check: impl Fn(&[MetadataTopic]) -> bool) {
        for broker in &self.brokers {
            let client: BaseConsumer = ClientConfig::new()
                .set("bootstrap.servers", broker.address())
                .create()
                .expect("create a client");
            eventually(description, async || {
                let metadata = client.fetch_metadata(None, WAIT_TIMEOUT / 10).ok()?;
                check(metadata.topics()).then_some(())
            })
            .await;
        }
    }

    fn allow(&self, user: &str, operations: &[&str], resources: &str) {
        let operations = operations.join(" --operation ");
        let grant =
            format!("--add --allow-principal User:{user} --operation {operations} {resources}");
        self.run_tool("acls", &grant);
    }

    fn run_tool(&self, name: &str, arguments: &str) {
        self.brokers[0].run_tool(name, &Vec::from_iter(arguments.split(' ')));
    }
}

fn start_controller(port: u16) -> DedicatedKafka {
    let properties = format!(
        "process.roles=controller
         node.id={CONTROLLER_ID}
         listeners=CONTROLLER://127.0.0.1:{port}
         advertised.listeners=CONTROLLER://127.0.0.1:{port}"
    );
    start_node(port, &properties, &[])
}

fn start_broker(id: usize, controller_port: u16) -> DedicatedKafka {
    let open_port = free_port();
    let secured_port = free_port();
    let listeners = format!("PLAINTEXT://127.0.0.1:{open_port},SECURED://127.0.0.1:{secured_port}");

    // With LogAppendTime, a record tells when it arrived.
    let properties = format!(
        "process.roles=broker
         node.id={id}
         listeners={listeners}
         advertised.listeners={listeners}
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SECURED:SASL_SSL
         sasl.enabled.mechanisms=SCRAM-SHA-512
         listener.name.secured.scram-sha-512.sasl.jaas.config={SCRAM_MODULE};
         ssl.keystore.type=PEM
         ssl.keystore.location={}
         auto.create.topics.enable=false
         offsets.topic.replication.factor={BROKER_COUNT}
         log.message.timestamp.type=LogAppendTime",
        certificates().join("store.pem").display()
    );
    let port_files = [("port", open_port), ("SECURED-port", secured_port)];
    start_node(controller_port, &properties, &port_files)
}

fn start_node(
    controller_port: u16,
    properties: &str,
    port_files: &[(&str, u16)],
) -> DedicatedKafka {
    let dir = scratch_dir("kafka");
    for (file, port) in port_files {
        std::fs::write(dir.join(file), port.to_string()).expect("record the port");
    }

    let properties = format!(
        "{properties}
         controller.quorum.voters={CONTROLLER_ID}@127.0.0.1:{controller_port}
         broker.session.timeout.ms=9000
         default.replication.factor={BROKER_COUNT}
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
         super.users=User:ANONYMOUS"
    );
    let arguments = properties.lines().flat_map(|line| ["--prop", line.trim()]);
    DedicatedKafka::start_in(dir, &Vec::from_iter(arguments))
}
