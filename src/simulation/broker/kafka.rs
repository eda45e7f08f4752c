//! Kafka's answers to an idempotent client, and to its health check.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio::time::sleep;

use super::transactions::Ticket;
use super::{Broker, BrokerAccess, Refusal, is_before};
use crate::model::{Cause, Problem};
use crate::simulation::fault::Fault;
use crate::simulation::oracle::Record;
use crate::simulation::world::World;
use crate::sink::kafka::simulated::SampleError;
use crate::sink::{Credentials, Reports, Silence, SinkProbe};

#[derive(Clone)]
pub(super) struct Batch {
    /// The name of the producer and the partition.
    pub(super) lane: u64,
    pub(super) number: u64,
    pub(super) ticket: Option<Ticket>,
    pub(super) records: Arc<[Record]>,
}

impl Broker {
    /// Answers a request for a topic's metadata.
    pub(super) fn find(&self, world: &World, topic: &str) -> Result<(), Refusal> {
        if self.is_missing(topic) {
            world.on_effect("broker", Fault::MissingTopic);
            return Err(Refusal::MissingTopic);
        }
        Ok(())
    }

    /// Stores a batch once, and only directly after its predecessor. Like Kafka, it accepts any batch
    /// as a producer's first in a partition.
    pub(super) fn produce(&mut self, world: &World, batch: &Batch) -> Result<(), Refusal> {
        if let Some(ticket) = batch.ticket {
            self.coordinator.check_epoch(world, ticket)?;
        }

        let expected = self.next_batches.get(&batch.lane);
        match expected.map(|expected| batch.number.cmp(expected)) {
            None | Some(Ordering::Equal) => self.admit(world, &batch.records)?,
            Some(Ordering::Greater) => return Err(Refusal::Transient),
            Some(Ordering::Less) => {
                world.on_effect("broker", Fault::RepeatedRequest);
                return Ok(());
            }
        }

        if let Some(ticket) = batch.ticket {
            self.coordinator.add_partition(ticket, batch.lane);
            self.coordinator.add_records(batch.lane, &batch.records)?;
        } else {
            for record in batch.records.iter() {
                self.store(world, record);
            }
        }
        self.next_batches.insert(batch.lane, batch.number + 1);
        Ok(())
    }
}

impl From<Refusal> for SampleError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::TooLarge => Self::TooLarge,
            Refusal::MissingTopic => Self::UnknownTopic,
            Refusal::Transient => Self::NotEnoughReplicas,
            Refusal::Fenced => Self::Fenced,
            Refusal::NotInTransaction => Self::InvalidTransactionState,
        }
    }
}

pub(super) struct Probe {
    pub(super) access: BrokerAccess,
    pub(super) reports: Arc<Reports>,
    /// The version of the producer's password.
    pub(super) password: u32,
}

impl Probe {
    fn can_log_in(&self) -> bool {
        let is_down = self.access.is_down();
        let passwords = &self.access.broker().passwords;
        !is_down && passwords.accepts(passwords.in_file)
    }
}

#[async_trait]
impl SinkProbe for Probe {
    async fn check_reachable(&self, timeout: Duration) -> Result<(), Problem> {
        let is_silent = || self.access.is_down() || self.access.throttle().is_some();
        if is_silent() {
            sleep(timeout).await;
        }
        if is_silent() {
            return Err(Problem::new(Cause::BrokerUnavailable, "no broker responds"));
        }

        self.reports.clear_connection_error();
        self.reports.set_cluster("simulated".to_owned());
        Ok(())
    }

    fn explain_silence(&self) -> Silence {
        let throttle = self.access.throttle().filter(|_| !self.access.is_down());
        throttle.map_or(Silence::Unexplained, Silence::Throttled)
    }

    fn is_broker_busy(&self) -> bool {
        let broker = self.access.broker();
        is_before(broker.throttled_until) || is_before(broker.quota.map(|(_, until)| until))
    }

    async fn could_new_producer_deliver(&self, topic: Option<&str>, _: Duration) -> bool {
        self.can_log_in() && !topic.is_some_and(|topic| self.access.broker().is_missing(topic))
    }

    async fn check_credentials(&self, _: Option<&str>, _: Duration) -> Credentials {
        if self.access.broker().passwords.in_file == self.password {
            return Credentials::Unchanged;
        }
        if !self.can_log_in() {
            return Credentials::Unproved("the login has failed".to_owned());
        }

        let world = self.access.world();
        world.on_effect(&self.access.process, Fault::NewCredentials);
        let are_old_rejected = !self.access.broker().passwords.accepts(self.password);
        Credentials::Proved { are_old_rejected }
    }

    async fn diagnose_delay(&self, topic: &str, _: Instant, _: Duration) -> Option<Problem> {
        let detail = format!("topic {topic} does not exist; create the topic");
        let is_missing = self.access.broker().is_missing(topic);
        is_missing.then(|| Problem::new(Cause::DestinationUnavailable, detail))
    }
}
