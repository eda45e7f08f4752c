//! The faults of a run, in concurrent lanes.
//!
//! To add a fault, add a variant, list it in a lane, and inject it in `testbed`.

use std::time::Duration;

use fastrand::Rng;

use super::migrations::{MIGRATIONS, Migration, SWAPS};
use super::pool::{POOL_FAULTS, PoolFault};
use super::testbed::{Deployment, INSTANCES};
use crate::support::chaos::brokers::CoordinatorFault;
use crate::support::chaos::connections::{Disruption, Endpoint};
use crate::support::chaos::lanes::{FaultGenerator, Faults, Lane, alternate};
use crate::support::chaos::milliseconds;

/// A fault to inject. An instance number selects the first instance from that one on that is
/// publishing, because a standby has nothing to lose.
#[derive(Debug, Clone, Copy)]
pub enum Fault {
    /// An instance is killed (SIGKILL) and restarted.
    Kill(usize),
    /// All instances are killed and restarted.
    KillAll,
    /// An instance is stopped (SIGTERM) and restarted.
    Stop(usize),
    /// An instance is frozen (SIGSTOP), too briefly to be replaced.
    Freeze(usize, Duration),
    /// An instance with rows in flight is frozen until the others have replaced it, and then wakes.
    FreezeUntilReplaced(usize),
    /// An instance is killed, and the lane waits until its lease has been taken over.
    KillLeaseHolder(usize),
    /// The server terminates an instance's sessions, which releases its keys to the others.
    TerminateSessions(usize),
    /// An instance's database connections are disrupted.
    DatabaseConnections(usize, Disruption),
    /// The Kafka connections of all instances are disrupted.
    KafkaConnections(Disruption),
    /// A broker is suspended, so that rows stay in flight and a backlog builds up.
    BrokerSuspend(Duration),
    Coordinator(CoordinatorFault),
    /// The topic's size limit is temporarily lowered, so that large rows block their keys.
    LimitLowered(Duration),
    /// The server is stopped in the given mode and restarted.
    ServerRestart(&'static str),
    Migration(Migration),
    Pool(PoolFault),
}

impl Fault {
    /// Returns the label under which the fault is counted.
    pub fn label(self) -> String {
        match self {
            Self::Kill(_) => "instance killed".to_owned(),
            Self::KillAll => "all instances killed".to_owned(),
            Self::Stop(_) => "instance stopped and restarted".to_owned(),
            Self::Freeze(..) => "instance frozen briefly".to_owned(),
            Self::FreezeUntilReplaced(_) => "instance frozen until replaced".to_owned(),
            Self::KillLeaseHolder(_) => "instance killed, lease taken over".to_owned(),
            Self::TerminateSessions(_) => "sessions terminated".to_owned(),
            Self::DatabaseConnections(_, mode) => mode.label(Endpoint::Database),
            Self::KafkaConnections(mode) => mode.label(Endpoint::Kafka),
            Self::BrokerSuspend(_) => "broker suspended".to_owned(),
            Self::Coordinator(fault) => fault.label(),
            Self::LimitLowered(_) => "topic limit lowered and raised".to_owned(),
            Self::ServerRestart(mode) => format!("server restarted ({mode})"),
            Self::Migration(migration) => format!("migration: {}", migration.label()),
            Self::Pool(fault) => format!("PgBouncer: {}", fault.label()),
        }
    }
}

type Generator = fn(&mut Rng) -> Fault;

/// The number of entries at the start of [`INSTANCE_FAULTS`] that kill an instance.
const KILLS: usize = 3;

const INSTANCE_FAULTS: &[Generator] = &[
    |random| Fault::Kill(instance(random)),
    |random| Fault::Kill(instance(random)),
    |_| Fault::KillAll,
    |random| Fault::Stop(instance(random)),
    |random| Fault::Freeze(instance(random), milliseconds(random, 200..3000)),
    |random| Fault::TerminateSessions(instance(random)),
    |random| Fault::DatabaseConnections(instance(random), Disruption::Cut),
    |random| Fault::DatabaseConnections(instance(random), Disruption::random(random)),
];

/// The number of entries at the start of [`SERVICE_FAULTS`] that leave all connections intact.
const BROKER_FAULTS: usize = 3;

const SERVICE_FAULTS: &[Generator] = &[
    |random| Fault::BrokerSuspend(milliseconds(random, 2000..5000)),
    |random| Fault::BrokerSuspend(milliseconds(random, 500..2000)),
    |random| Fault::LimitLowered(milliseconds(random, 500..2000)),
    |random| Fault::KafkaConnections(Disruption::random(random)),
    |random| Fault::ServerRestart(if random.bool() { "fast" } else { "immediate" }),
];

fn instance(random: &mut Rng) -> usize {
    random.usize(..INSTANCES)
}

fn lane(
    random: &mut Rng,
    generator: FaultGenerator<Fault>,
    kinds: usize,
    max_delay_ms: u64,
) -> Faults<Fault> {
    let max_delay = Duration::from_millis(max_delay_ms);
    Box::new(Lane::new(random.fork(), generator, kinds, max_delay))
}

/// Returns the lanes of short faults in the instances, the servers, the table and the pool.
///
/// A killed instance keeps its lease, so frequent kills would leave nobody publishing during the
/// other faults. With leases, they are therefore among the [`takeovers`].
pub fn short_lanes(random: &mut Rng, deployment: &Deployment) -> Vec<Faults<Fault>> {
    let kinds = INSTANCE_FAULTS.len();
    let mut lanes = vec![
        match deployment.has_leases() {
            true => lane(
                random,
                |random, kind| INSTANCE_FAULTS[KILLS + kind](random),
                kinds - KILLS,
                2500,
            ),
            false => lane(
                random,
                |random, kind| INSTANCE_FAULTS[kind](random),
                kinds,
                2500,
            ),
        },
        service_lane(random, deployment, SERVICE_FAULTS.len()),
        migration_lane(random, MIGRATIONS.len()),
    ];
    lanes.extend(deployment.is_pooled.then(|| pool_lane(random)));
    lanes
}

/// Returns the faults that last until another instance has taken over.
pub fn takeovers(random: &mut Rng, deployment: &Deployment) -> Vec<Fault> {
    let mut faults = vec![Fault::FreezeUntilReplaced(instance(random))];
    faults.extend(
        deployment
            .has_leases()
            .then(|| Fault::KillLeaseHolder(instance(random))),
    );
    faults
}

/// Returns the lanes that accompany a takeover. They neither restart the server nor swap the
/// table, which would free the keys of a frozen instance without the timeout, nor disrupt Kafka
/// connections, whose own timeouts are longer.
pub fn takeover_lanes(random: &mut Rng, deployment: &Deployment) -> Vec<Faults<Fault>> {
    let broker_lane = service_lane(random, deployment, BROKER_FAULTS);
    let mut lanes = vec![
        broker_lane,
        migration_lane(random, MIGRATIONS.len() - SWAPS),
    ];
    lanes.extend(deployment.is_pooled.then(|| pool_lane(random)));
    lanes
}

fn service_lane(random: &mut Rng, deployment: &Deployment, kinds: usize) -> Faults<Fault> {
    let services = lane(
        random,
        |random, kind| SERVICE_FAULTS[kind](random),
        kinds,
        4000,
    );
    if !deployment.is_exactly_once {
        return services;
    }
    let coordinator = lane(
        random,
        |random, kind| Fault::Coordinator(CoordinatorFault::generate(random, kind)),
        CoordinatorFault::KINDS,
        4000,
    );
    alternate(coordinator, services)
}

fn migration_lane(random: &mut Rng, kinds: usize) -> Faults<Fault> {
    lane(
        random,
        |_, kind| Fault::Migration(MIGRATIONS[kind]),
        kinds,
        3000,
    )
}

fn pool_lane(random: &mut Rng) -> Faults<Fault> {
    lane(
        random,
        |random, kind| Fault::Pool(POOL_FAULTS[kind](random)),
        POOL_FAULTS.len(),
        8000,
    )
}
