//! A Kafka cluster of three combined broker/controller nodes, for testing leader changes.

use std::time::Instant;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};

use super::services::{DedicatedKafka, scratch_dir};
use super::{WAIT_TIMEOUT, free_port, sleep_poll_interval};

pub struct DedicatedCluster {
    brokers: Vec<DedicatedKafka>,
}

impl DedicatedCluster {
    pub const BROKER_COUNT: usize = 3;
    /// The topic whose only partition is led by the coordinator of all transactions.
    pub const TRANSACTION_LOG: &str = "__transaction_state";

    /// Starts the cluster with a replication factor of 3 and `min.insync.replicas=2`.
    pub fn start() -> Self {
        // Each node needs the controller ports of all nodes before it starts.
        let ports: Vec<u16> = (0..Self::BROKER_COUNT).map(|_| free_port()).collect();
        let voters: Vec<String> = (1..)
            .zip(&ports)
            .map(|(id, port)| format!("{id}@127.0.0.1:{port}"))
            .collect();
        let voters = format!("controller.quorum.voters={}", voters.join(","));
        // Start the nodes in parallel, because none is ready until two form a quorum.
        let threads: Vec<_> = (1..)
            .zip(ports)
            .map(|(id, port)| {
                let voters = voters.clone();
                std::thread::spawn(move || start_broker(id, port, &voters))
            })
            .collect();
        let brokers = threads
            .into_iter()
            .map(|thread| thread.join().expect("start the broker"));
        Self {
            brokers: brokers.collect(),
        }
    }

    /// Returns the addresses of all brokers, formatted for `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> String {
        let list: Vec<String> = self.brokers.iter().map(DedicatedKafka::address).collect();
        list.join(",")
    }

    /// Returns the broker with the given ID. IDs start at 1.
    pub fn broker(&self, id: i32) -> &DedicatedKafka {
        &self.brokers[usize::try_from(id).expect("broker ID should be positive") - 1]
    }

    /// Waits until the partition has a leader and returns its broker ID.
    pub async fn wait_for_leader(&self, topic: &str, partition: i32) -> i32 {
        self.wait_for_new_leader(0, topic, partition).await
    }

    /// Waits until a broker other than `old_leader` leads the partition and returns its ID.
    /// Unresponsive brokers are skipped.
    pub async fn wait_for_new_leader(&self, old_leader: i32, topic: &str, partition: i32) -> i32 {
        let bootstrap_servers = self.bootstrap_servers();
        // Avoid an async closure here, because the future must be `Send` for every lifetime.
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            match fetch_leader(&bootstrap_servers, topic, partition) {
                Some(id) if id != old_leader => return id,
                _ => assert!(
                    Instant::now() < deadline,
                    "timed out waiting for a new leader"
                ),
            }
            sleep_poll_interval().await;
        }
    }
}

fn start_broker(id: i32, controller_port: u16, voters: &str) -> DedicatedKafka {
    let dir = scratch_dir("kafka");
    std::fs::write(dir.join("controller-port"), controller_port.to_string())
        .expect("write the controller's port");
    let id = format!("node.id={id}");
    let properties = [
        id.as_str(),
        voters,
        "default.replication.factor=3",
        "min.insync.replicas=2",
        "transaction.state.log.replication.factor=3",
        "transaction.state.log.min.isr=2",
    ];
    let arguments: Vec<&str> = properties
        .iter()
        .flat_map(|property| ["--prop", property])
        .collect();
    DedicatedKafka::start_in(dir, &arguments)
}

fn fetch_leader(bootstrap_servers: &str, topic: &str, partition: i32) -> Option<i32> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap_servers)
        .set("allow.auto.create.topics", "false")
        .create()
        .expect("create a consumer");
    let metadata =
        tokio::task::block_in_place(|| consumer.fetch_metadata(Some(topic), WAIT_TIMEOUT / 10));
    let metadata = metadata.ok()?;
    let partitions = metadata.topics().first()?.partitions();
    let found = partitions
        .iter()
        .find(|candidate| candidate.id() == partition)?;
    // The leader ID is -1 if the partition has no leader.
    (found.leader() > 0).then_some(found.leader())
}
