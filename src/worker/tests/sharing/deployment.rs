//! Real workers that run as the replicas of one deployment.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::world::{Fault, Link, Slot, World};
use crate::model::AdvertisedAddress;
use crate::ops::{ConnectorInfo, ConnectorReport, Monitor};
use crate::relay::RunFailure;
use crate::worker::records::Update;
use crate::worker::tests::peers::load_worker;
use crate::worker::tests::view::config;
use crate::worker::{StatusFactory, Worker};

/// Longer than a session and a reservation together.
const SETTLING_TIME: Duration = Duration::from_secs(45);

pub(super) struct Replica {
    pub(super) link: Arc<Link>,
    pub(super) monitor: Monitor,
    shutdown: CancellationToken,
    task: JoinHandle<Result<(), RunFailure>>,
}

impl Replica {
    pub(super) fn set_fault(&self, fault: Option<Fault>) {
        *self.link.fault.lock() = fault;
    }

    pub(super) fn worker_id(&self) -> String {
        format!("replica-{}:8083", self.link.id)
    }

    /// Returns what the replica's API says about a connector.
    pub(super) fn answer(&self, name: &str) -> ConnectorReport {
        let connector = self.monitor.find(name).unwrap();
        self.monitor.report_on(&connector, "unknown")
    }

    pub(super) async fn stop(self) {
        self.shutdown.cancel();
        assert!(self.task.await.unwrap().is_ok());
    }

    pub(super) fn kill(self) {
        self.set_fault(Some(Fault::Killed));
        self.task.abort();
    }
}

pub(super) struct Deployment {
    pub(super) world: Arc<Mutex<World>>,
    pub(super) replicas: Vec<Replica>,
    /// The host that all further replicas advertise, instead of one each.
    pub(super) common_host: Option<String>,
    /// The source of the member IDs, by which the coordinator orders the members.
    random: fastrand::Rng,
}

impl Deployment {
    /// Registers the connectors `c0`, `c1` and so on, and starts the replicas one after another.
    pub(super) async fn start(connectors: usize, replicas: usize) -> Self {
        let mut deployment = Self {
            world: Arc::default(),
            replicas: Vec::new(),
            common_host: None,
            random: fastrand::Rng::with_seed(1),
        };
        for number in 0..connectors {
            deployment.register(&format!("c{number}"));
        }

        for _ in 0..replicas {
            deployment.add(None).await;
        }
        deployment.forget_history();
        deployment
    }

    pub(super) fn register(&self, name: &str) {
        self.write(name, &Update::Config(Some(config(name, name))));
    }

    pub(super) fn write(&self, name: &str, update: &Update) {
        self.world.lock().configs.append([update.encode(name)]);
    }

    pub(super) async fn add(&mut self, fault: Option<Fault>) {
        self.spawn(fault, true).await;
    }

    /// Adds a replica that joins no sharing group.
    pub(super) async fn add_outside_group(&mut self) {
        self.spawn(None, false).await;
    }

    async fn spawn(&mut self, fault: Option<Fault>, is_sharing: bool) {
        let link = Arc::new(Link {
            id: self.random.u32(..),
            world: Arc::clone(&self.world),
            fault: Mutex::new(fault),
            status_position: Mutex::default(),
            relays: Mutex::default(),
        });
        let mut worker = load_worker();
        worker.settings.topic = link.clone();
        if is_sharing {
            worker.settings.replicas = Some(link.clone());
            let own_host = format!("replica-{}", link.id);
            let address = AdvertisedAddress {
                host: Some(self.common_host.clone().unwrap_or(own_host)),
                port: Some(8083),
            };
            worker.settings.statuses = Some((link.clone(), address));
        }

        let monitor = Monitor::new("test");
        let registry = monitor.clone();
        let new_status: StatusFactory =
            Box::new(move |config| registry.connector(ConnectorInfo::named(&config.name)));
        let shutdown = CancellationToken::new();
        let worker = Worker::with_host(
            link.clone(),
            Arc::new(worker),
            Vec::new(),
            &monitor,
            new_status,
            shutdown.clone(),
        );

        self.replicas.push(Replica {
            link,
            monitor,
            shutdown,
            task: tokio::spawn(worker.run()),
        });
        sleep(Duration::from_secs(6)).await;
    }

    pub(super) async fn settle(&self) {
        sleep(SETTLING_TIME).await;
    }

    /// Returns the number of slots that each replica has. No slot may be free.
    pub(super) fn distribution(&self) -> Vec<usize> {
        let world = self.world.lock();
        let count = |replica: &Replica| {
            let holders = world.slots.values().map(|slot| slot.holder);
            holders.filter(|id| *id == Some(replica.link.id)).count()
        };

        let counts = Vec::from_iter(self.replicas.iter().map(count));
        assert_eq!(counts.iter().sum::<usize>(), world.slots.len());
        counts
    }

    /// Requires that each replica has about its part of the slots, and runs no other connector.
    pub(super) fn assert_balanced(&self) {
        let counts = self.distribution();
        let even = counts.iter().sum::<usize>() / counts.len();
        for (replica, count) in self.replicas.iter().zip(&counts) {
            assert!(count.abs_diff(even) <= 1, "{counts:?}");
            assert_eq!(replica.link.relays.lock().len(), *count);
            assert!(replica.monitor.ready_or_standby().ok);
        }
    }

    /// Returns the highest value that any slot has.
    pub(super) fn worst<T: Ord>(&self, value: impl Fn(&Slot) -> T) -> T {
        self.world.lock().slots.values().map(value).max().unwrap()
    }

    pub(super) fn forget_history(&self) {
        for slot in self.world.lock().slots.values_mut() {
            slot.takeovers = 0;
            slot.longest_pause = Duration::ZERO;
        }
    }
}
