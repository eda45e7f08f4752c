//! The brokers of a chaos run, and their faults.

use std::time::{Duration, Instant};

use tokio::task::block_in_place;
use tokio::time::sleep;

use super::connections::{Disruption, disrupt_connections};
use super::{Effect, milliseconds, setting};
use crate::support::cluster::DedicatedCluster;
use crate::support::outboxd::Setup;
use crate::support::proxy::{Fault as LinkFault, Framing, Proxy};
use crate::support::services::DedicatedKafka;
use crate::support::topic;

pub enum Brokers {
    /// One broker, to which outboxd connects through a proxy.
    Single(DedicatedKafka, Proxy),
    Cluster(DedicatedCluster),
}

/// A fault of the broker that coordinates the transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CoordinatorFault {
    Restart { kill: bool },
    Suspend(Duration),
}

impl CoordinatorFault {
    pub const KINDS: usize = 3;
    /// The start of the labels of the restarts.
    pub const RESTARTED: &str = "coordinator restarted";

    pub fn generate(random: &mut fastrand::Rng, kind: usize) -> Self {
        match kind {
            0 => Self::Restart { kill: true },
            1 => Self::Restart { kill: false },
            _ => Self::Suspend(milliseconds(random, 4000..9000)),
        }
    }

    /// Returns the label under which the fault is counted.
    pub fn label(self) -> String {
        match self {
            Self::Restart { kill: true } => format!("{} (killed)", Self::RESTARTED),
            Self::Restart { kill: false } => format!("{} (stopped)", Self::RESTARTED),
            Self::Suspend(_) => "coordinator suspended".to_owned(),
        }
    }
}

impl Brokers {
    /// Returns the number of brokers that `dev/checks/chaos` asks for.
    pub fn configured_count() -> usize {
        match setting("BROKERS").unwrap_or(1) {
            count @ (1 | DedicatedCluster::BROKER_COUNT) => count,
            other => panic!("BROKERS must be 1 or 3, not {other}"),
        }
    }

    pub async fn start(count: usize) -> Self {
        if count > 1 {
            return Self::Cluster(block_in_place(DedicatedCluster::start));
        }
        let proxy = Proxy::new(Framing::Kafka).await;
        Self::Single(DedicatedKafka::start_behind_proxy(&proxy), proxy)
    }

    /// Returns the addresses for the test's own clients, which bypass the proxy.
    pub fn addresses(&self) -> String {
        match self {
            Self::Single(kafka, _) => kafka.address(),
            Self::Cluster(cluster) => cluster.bootstrap_servers(),
        }
    }

    /// Creates a topic with a replica on each broker.
    pub async fn create_topic(&self, name: &str, partitions: i32) {
        let replicas = match self {
            Self::Single(..) => 1,
            Self::Cluster(_) => DedicatedCluster::BROKER_COUNT as i32,
        };
        topic::create_replicated(&self.addresses(), name, partitions, replicas).await;
    }

    /// Makes outboxd connect through the proxy, if there is one.
    pub fn use_proxy(&self, setup: &mut Setup) {
        if let Self::Single(_, proxy) = self {
            setup.use_kafka_proxy(proxy);
        }
    }

    /// Sets the fault of all connections through the proxy, if there is one.
    pub fn set_link_fault(&self, fault: LinkFault) {
        if let Self::Single(_, proxy) = self {
            proxy.set_fault(fault);
        }
    }

    pub async fn disrupt_connections(&self, mode: Disruption) -> Effect {
        match self {
            Self::Single(_, proxy) => disrupt_connections(proxy, mode).await,
            Self::Cluster(_) => Err("no proxy is configured".to_owned()),
        }
    }

    /// Restarts the leader of the topic's first partition.
    pub async fn restart_leader(&self, topic: &str, kill: bool) -> Effect {
        let cluster = match self {
            Self::Single(kafka, _) => {
                block_in_place(|| {
                    kafka.stop(kill);
                    kafka.restart();
                });
                return Ok("the broker restarted".to_owned());
            }
            Self::Cluster(cluster) => cluster,
        };
        let old = cluster.wait_for_leader(topic, 0).await;
        block_in_place(|| cluster.broker(old).stop(kill));
        let new = cluster.wait_for_new_leader(old, topic, 0).await;
        block_in_place(|| cluster.broker(old).restart());
        Ok(format!("leadership moved from broker {old} to {new}"))
    }

    /// Suspends the leader of the topic's first partition, in a cluster at least until another
    /// broker has replaced it, and `after_election` has then finished.
    pub async fn suspend_leader(
        &self,
        topic: &str,
        duration: Duration,
        after_election: impl Future<Output = ()>,
    ) -> Effect {
        let cluster = match self {
            Self::Single(kafka, _) => {
                block_in_place(|| kafka.suspend());
                sleep(duration).await;
                kafka.resume();
                return Ok(format!("for {duration:.1?}"));
            }
            Self::Cluster(cluster) => cluster,
        };
        let old = cluster.wait_for_leader(topic, 0).await;
        block_in_place(|| cluster.broker(old).suspend());
        let suspended_at = Instant::now();
        let new = cluster.wait_for_new_leader(old, topic, 0).await;
        after_election.await;
        sleep(duration.saturating_sub(suspended_at.elapsed())).await;
        cluster.broker(old).resume();
        Ok(format!("leadership moved from broker {old} to {new}"))
    }

    pub async fn disrupt_coordinator(
        &self,
        fault: CoordinatorFault,
        after_election: impl Future<Output = ()>,
    ) -> Effect {
        let topic = DedicatedCluster::TRANSACTION_LOG;
        match fault {
            CoordinatorFault::Restart { kill } => self.restart_leader(topic, kill).await,
            CoordinatorFault::Suspend(duration) => {
                self.suspend_leader(topic, duration, after_election).await
            }
        }
    }
}
