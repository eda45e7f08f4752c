//! The slots, the topics and the group coordinator that several replicas have in common.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::config::{ConfigErrors, Connector, LoadedConnector};
use crate::model::finding::Finding;
use crate::model::{Cause, Lsn, Problem, SlotView, SubmittedConfig};
use crate::ops::ConnectorStatus;
use crate::relay::RunFailure;
use crate::relay::ack::{AckWindow, Limits};
use crate::sink::{
    BrokerError, ConfigRecord, ConfigTail, ConfigTopic, GroupView, ReplicaGroup, StatusTopic,
};
use crate::worker::host::{CallError, WorkerHost};
use crate::worker::tests::peers::load_connector;
use crate::worker::tests::topic::Topic;

const PARTITIONS: usize = 25;
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which a relay looks at its slot.
const STEP: Duration = Duration::from_millis(200);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Killed,
    /// The replica reaches no broker. As in production, a relay keeps its slot until it is stopped.
    CutOff,
    DeniedGroup,
    DeniedStatusTopic,
    NoDatabase,
    /// The replica reaches neither a broker nor the database.
    Isolated,
    /// A relay can stand by, but fails as soon as it has the slot.
    FailsOnTakeover,
    /// The same, with the cause of an outage.
    DisconnectsOnTakeover,
    /// A relay that has the slot is sending a snapshot.
    Snapshot,
    /// A relay does not end when it is stopped.
    Stalled,
}

#[derive(Default)]
pub(super) struct Slot {
    pub(super) holder: Option<u32>,
    /// The number of times that a relay has taken the slot.
    pub(super) takeovers: usize,
    /// The number of times that a relay has left events in flight, which are then sent again.
    pub(super) repetitions: usize,
    freed_at: Option<Instant>,
    pub(super) longest_pause: Duration,
    position: u64,
    /// The last position that each replica has confirmed.
    pub(super) confirmed: BTreeMap<u32, u64>,
    /// The replica and the position of each offset that has been stored, in order.
    pub(super) offsets: Vec<(u32, u64)>,
}

#[derive(Default)]
pub(super) struct World {
    pub(super) configs: Topic,
    pub(super) statuses: Topic,
    /// The number of requests that the brokers have denied.
    pub(super) denials: usize,
    pub(super) slots: BTreeMap<String, Slot>,
    /// The note of each member of the group, and the time of its last heartbeat.
    members: BTreeMap<u32, (String, Instant)>,
}

/// One replica's connection to the world.
pub(super) struct Link {
    pub(super) id: u32,
    pub(super) world: Arc<Mutex<World>>,
    pub(super) fault: Mutex<Option<Fault>>,
    /// The offset of the next record in the status topic.
    pub(super) status_position: Mutex<i64>,
    /// The relays that are running, whether or not they deliver.
    pub(super) relays: Mutex<BTreeMap<String, ConnectorStatus>>,
}

impl Link {
    fn has(&self, fault: Fault) -> bool {
        *self.fault.lock() == Some(fault)
    }

    fn reach_brokers(&self) -> Result<(), BrokerError> {
        if self.has(Fault::CutOff) || self.has(Fault::Isolated) || self.has(Fault::Killed) {
            return Err(BrokerError::unavailable("no broker responded"));
        }
        Ok(())
    }

    fn reaches_group(&self) -> bool {
        self.reach_brokers().is_ok() && !self.has(Fault::DeniedGroup)
    }

    /// Takes the slot if it is free. Returns whether this replica has it.
    fn acquire(&self, name: &str) -> bool {
        let mut world = self.world.lock();
        let slot = world.slots.entry(name.to_owned()).or_default();
        if slot.holder.is_none() {
            let pause = slot.freed_at.map(|time| time.elapsed());
            slot.longest_pause = slot.longest_pause.max(pause.unwrap_or_default());
            slot.takeovers += 1;
        }
        *slot.holder.get_or_insert(self.id) == self.id
    }

    fn release(&self, name: &str, is_clean: bool) {
        let mut world = self.world.lock();
        let slot = world.slots.entry(name.to_owned()).or_default();
        if slot.holder.take_if(|holder| *holder == self.id).is_some() {
            slot.freed_at = Some(Instant::now());
            slot.repetitions += usize::from(!is_clean);
        }
    }

    fn confirm(&self, name: &str, status: &ConnectorStatus) {
        let mut world = self.world.lock();
        let slot = world.slots.get_mut(name).unwrap();
        slot.position += 1;
        slot.confirmed.insert(self.id, slot.position);

        let mut window = AckWindow::new(Limits {
            events: 1,
            bytes: 1,
        });
        window.idle_position(Lsn::new(slot.position));
        status.record_progress(SystemTime::UNIX_EPOCH, false, window.confirmed());
    }

    /// Does what a relay does next, and returns the time until the step after that.
    fn step(&self, name: &str, status: &ConnectorStatus) -> Duration {
        let problem = |cause| Problem::new(cause, "simulated");
        if self.has(Fault::NoDatabase) || self.has(Fault::Isolated) {
            self.release(name, true);
            status.report_waiting(problem(Cause::DatabaseUnavailable));
        } else if !self.acquire(name) {
            status.report_standby(problem(Cause::Standby));
        } else if self.has(Fault::FailsOnTakeover) {
            self.release(name, true);
            status.report_failed(problem(Cause::AuthenticationFailed));
            return RETRY_INTERVAL;
        } else if self.has(Fault::DisconnectsOnTakeover) {
            self.release(name, true);
            status.report_waiting(problem(Cause::DatabaseUnavailable));
            return RETRY_INTERVAL;
        } else {
            let outage = self.has(Fault::CutOff).then_some(Cause::BrokerUnavailable);
            status.set_snapshot_running(self.has(Fault::Snapshot));
            status.report_streaming(outage.map(problem));
            status.record_delivered(&format!("{name}.{}", self.id), 1);
            self.confirm(name, status);
        }
        STEP
    }
}

#[async_trait]
impl WorkerHost for Link {
    async fn load(
        &self,
        name: &str,
        submitted: &SubmittedConfig,
    ) -> Result<LoadedConnector, CallError<ConfigErrors>> {
        load_connector(name, submitted).map_err(CallError::Returned)
    }

    async fn log_in(&self, _: &Connector) -> Result<Option<SlotView>, CallError<Finding>> {
        Ok(None)
    }

    async fn run(
        &self,
        config: Connector,
        status: ConnectorStatus,
        stop: CancellationToken,
    ) -> Result<(), RunFailure> {
        let name = &config.name;
        self.relays.lock().insert(name.clone(), status.clone());
        while !stop.is_cancelled() && !self.has(Fault::Killed) {
            let wait = sleep(self.step(name, &status));
            status.alive_during(stop.run_until_cancelled(wait)).await;
        }

        while self.has(Fault::Stalled) {
            sleep(STEP).await;
        }

        let is_clean = self.reach_brokers().is_ok() && !self.has(Fault::Snapshot);
        self.release(name, is_clean);
        self.relays.lock().remove(name);
        Ok(())
    }
}

#[async_trait]
impl ReplicaGroup for Link {
    fn view(&self) -> Option<GroupView> {
        let members = &mut self.world.lock().members;
        members.retain(|_, (_, heartbeat)| heartbeat.elapsed() < SESSION_TIMEOUT);

        let rank = members.keys().position(|id| *id == self.id)?;
        let others = members.iter().filter(|(id, _)| **id != self.id);
        self.reaches_group().then(|| GroupView {
            partitions: PARTITIONS,
            owned: BTreeSet::from_iter((rank..PARTITIONS).step_by(members.len())),
            notes: others.map(|(_, (note, _))| note.clone()).collect(),
        })
    }

    fn publish(&self, note: String) {
        if self.reaches_group() {
            let members = &mut self.world.lock().members;
            members.insert(self.id, (note, Instant::now()));
        }
    }

    async fn leave(&self) {
        if self.reaches_group() {
            self.world.lock().members.remove(&self.id);
        }
    }

    async fn check(&self) -> Finding {
        unimplemented!("only `outboxd check` calls this")
    }
}

#[async_trait]
impl StatusTopic for Link {
    async fn read_recent(&self, _: Duration) -> Result<Vec<ConfigRecord>, BrokerError> {
        self.reach_brokers()?;
        let mut world = self.world.lock();
        if self.has(Fault::DeniedStatusTopic) {
            world.denials += 1;
            return Err(BrokerError::refusal("denied"));
        }

        let start = std::mem::replace(&mut *self.status_position.lock(), world.statuses.end);
        let records = world.statuses.read(start).records.into_iter();
        Ok(records.map(|(_, record)| record).collect())
    }

    async fn write(&self, records: Vec<ConfigRecord>) -> Result<(), BrokerError> {
        // Another replica can write between this one's read and write.
        sleep(STEP).await;
        self.reach_brokers()?;
        self.world.lock().statuses.append(records);
        Ok(())
    }
}

#[async_trait]
impl ConfigTopic for Link {
    fn name(&self) -> &str {
        "configs"
    }

    fn group(&self) -> &str {
        "connect"
    }

    async fn read(&self, from: i64) -> Result<ConfigTail, BrokerError> {
        // The replicas must not act in step.
        sleep(Duration::from_millis((self.id % 97).into())).await;
        self.reach_brokers()?;
        Ok(self.world.lock().configs.read(from))
    }

    async fn append(&self, records: Vec<ConfigRecord>) -> Result<i64, BrokerError> {
        self.reach_brokers()?;
        Ok(self.world.lock().configs.append(records))
    }

    async fn store_offsets(&self, _: &str, records: Vec<ConfigRecord>) -> Result<(), BrokerError> {
        self.reach_brokers()?;
        let mut world = self.world.lock();
        for record in records {
            let (name, _): (String, Value) = serde_json::from_str(&record.key).unwrap();
            let offset: Value = serde_json::from_slice(&record.value.unwrap()).unwrap();
            let slot = world.slots.get_mut(&name).unwrap();
            slot.offsets
                .push((self.id, offset["lsn"].as_u64().unwrap()));
        }
        Ok(())
    }

    async fn check_retention(&self) -> Result<Option<Finding>, BrokerError> {
        Ok(None)
    }

    async fn is_connect_active(&self) -> Result<bool, BrokerError> {
        self.reach_brokers().map(|()| false)
    }
}
