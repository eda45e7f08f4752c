//! The brokers to which a relay delivers, and the topics of one run on them.

use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use crate::machine;
use crate::network::Link;
use crate::support::services::DedicatedKafka;
use crate::support::{WAIT_TIMEOUT, eventually};
use crate::testbed::{PARTITIONS, client_config};

/// One broker that leads all partitions, and its followers.
pub struct Destination {
    /// The leader's address for the benchmark's own clients, which has no delay.
    pub own_address: String,
    /// The link between the relays and the leader.
    pub link: Link,
    /// The brokers that have a replica of each partition. The first is the leader.
    pub brokers: Vec<Broker>,
    /// The number of partitions in each of the eight topics.
    pub partitions: i32,
}

#[derive(Clone, Copy)]
pub struct Broker {
    pub id: i32,
    pub process_id: u32,
    /// The port to which the relays connect.
    pub port: u16,
}

impl Destination {
    pub fn local(kafka: &DedicatedKafka) -> Self {
        let broker = Broker {
            id: 1,
            process_id: kafka.process_id(),
            port: kafka.port(),
        };
        Self {
            own_address: kafka.address(),
            link: Link::loopback(),
            brokers: vec![broker],
            partitions: PARTITIONS,
        }
    }

    /// Returns the relays' `bootstrap.servers`.
    pub fn relay_address(&self) -> String {
        format!("{}:{}", self.link.host, self.brokers[0].port)
    }

    /// Returns the CPU seconds that the brokers have used together.
    pub fn cpu_seconds(&self) -> f64 {
        let cpu = |broker: &Broker| machine::cpu_seconds(broker.process_id);
        let total: Option<f64> = self.brokers.iter().map(cpu).sum();
        total.expect("the brokers are running")
    }

    pub async fn create_topics(&self, names: Vec<String>, partitions: i32) -> Topics {
        self.create_with_policy(names, partitions, "delete").await
    }

    /// Creates a topic that Kafka or a relay would otherwise create on a broker of Kafka's choice.
    pub async fn create_internal_topic(&self, name: String) {
        self.create_with_policy(vec![name], 1, "compact").await;
    }

    async fn create_with_policy(
        &self,
        names: Vec<String>,
        partitions: i32,
        policy: &str,
    ) -> Topics {
        let replicas: Vec<i32> = self.brokers.iter().map(|broker| broker.id).collect();
        let assignment = vec![replicas.as_slice(); usize::try_from(partitions).unwrap()];
        // A follower that drops out must stop the run instead of making it faster.
        let in_sync = replicas.len().to_string();
        let describe = |name| {
            NewTopic::new(name, partitions, TopicReplication::Variable(&assignment))
                .set("cleanup.policy", policy)
                .set("min.insync.replicas", &in_sync)
        };
        let topics: Vec<NewTopic<'_>> = names.iter().map(String::as_str).map(describe).collect();

        let config = client_config(&self.own_address);
        let admin: AdminClient<DefaultClientContext> = config.create().expect("a client");
        let created = admin.create_topics(&topics, &AdminOptions::new()).await;
        for result in created.expect("topics") {
            result.expect("a topic");
        }

        let consumer: BaseConsumer = config
            .clone()
            .set("group.id", "compare")
            .set("isolation.level", "read_committed")
            .create()
            .expect("a consumer");
        let topics = Topics {
            address: self.own_address.clone(),
            names,
            partitions,
            admin,
            consumer,
        };
        eventually("the topics have leaders", async || topics.try_count()).await;
        topics
    }
}

/// The destination topics of one run.
pub struct Topics {
    /// The broker's address for the benchmark's own clients.
    pub address: String,
    pub names: Vec<String>,
    pub partitions: i32,
    admin: AdminClient<DefaultClientContext>,
    consumer: BaseConsumer,
}

impl Topics {
    /// Returns the number of offsets that a `read_committed` consumer can read, using one request
    /// for all partitions. Without transactions, this is the number of records.
    pub fn count(&self) -> u64 {
        self.try_count().expect("the end offsets")
    }

    fn try_count(&self) -> Option<u64> {
        let mut ends = TopicPartitionList::new();
        for name in &self.names {
            for partition in 0..self.partitions {
                // Used as a timestamp, `Offset::End` requests the end offset.
                ends.add_partition_offset(name, partition, Offset::End)
                    .ok()?;
            }
        }
        let found = self.consumer.offsets_for_times(ends, WAIT_TIMEOUT).ok()?;
        let mut count = 0;
        for element in found.elements() {
            match element.offset() {
                Offset::Offset(end) => count += u64::try_from(end).unwrap_or(0),
                Offset::End => {}
                _ => return None,
            }
        }
        Some(count)
    }

    pub async fn delete(self) {
        let names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        let deleted = self.admin.delete_topics(&names, &AdminOptions::new());
        deleted.await.expect("the topics are deleted");
    }
}
