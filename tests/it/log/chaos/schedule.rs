//! Generates two concurrent lanes of faults, deterministically from a seed.

use std::time::Duration;

use crate::support::chaos::brokers::CoordinatorFault;
use crate::support::chaos::connections::{Disruption, Endpoint};
use crate::support::chaos::lanes::{FaultGenerator, Lane};
use crate::support::chaos::milliseconds;
use crate::support::exactly_once::COMMIT_FAILPOINTS;

/// The label of [`Fault::FreezeUntilReplaced`].
pub const FROZEN_UNTIL_REPLACED: &str = "outboxd frozen until replaced";

/// A fault to inject, with its duration where applicable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// outboxd is killed (SIGKILL).
    Kill,
    /// outboxd is stopped (SIGTERM) and restarted.
    Stop,
    /// outboxd is suspended (SIGSTOP).
    Suspend(Duration),
    /// The active replica is suspended until this long after the other one has taken over.
    FreezeUntilReplaced(Duration),
    /// outboxd crashes at the failpoint after passing it the given number of times.
    Crash(&'static str, u32),
    /// The connections to an endpoint are disrupted.
    Connections(Endpoint, Disruption),
    /// The slot's walsender is terminated.
    TerminateWalsender,
    /// The server is stopped in the given mode (`fast`, `immediate`, `kill`) and restarted.
    ServerRestart(&'static str),
    /// The server and all its backends are suspended.
    ServerSuspend(Duration),
    /// A broker is killed or stopped cleanly, then restarted.
    BrokerRestart {
        kill: bool,
    },
    /// A broker is suspended.
    BrokerSuspend(Duration),
    Coordinator(CoordinatorFault),
    /// The topic's size limit is temporarily lowered, and a large event is written.
    LimitLowered,
    /// outboxd's role temporarily loses `LOGIN`, and its sessions are terminated.
    LoginRevoked(Duration),
    /// Another table is temporarily added to the publication.
    PublicationAltered(Duration),
    /// Events are removed from the stream.
    Gap(Gap),
}

/// A fault that keeps committed events out of the stream. outboxd must report the missing events
/// and the command that replays them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gap {
    /// The slot is advanced to the end of the WAL after streaming has stalled for this long.
    SlotAdvanced(Duration),
    /// The slot is dropped, then recreated after this delay.
    SlotRecreated(Duration),
    /// The outbox table is temporarily removed from the publication.
    PublicationWithoutTable(Duration),
    /// The publication temporarily stops publishing inserts.
    PublicationWithoutInserts(Duration),
    /// A standby is promoted, with either a copy of the slot or a new slot.
    PrimaryReplaced { has_slot: bool },
}

impl Fault {
    /// Returns the label under which the fault is counted.
    pub fn kind(&self) -> String {
        match self {
            Self::Kill => "outboxd killed".to_owned(),
            Self::Stop => "outboxd stopped and restarted".to_owned(),
            Self::Suspend(_) => "outboxd suspended".to_owned(),
            Self::FreezeUntilReplaced(_) => FROZEN_UNTIL_REPLACED.to_owned(),
            Self::Crash(failpoint, _) => format!("outboxd crashed {}", failpoint.replace('-', " ")),
            Self::Connections(endpoint, mode) => mode.label(*endpoint),
            Self::TerminateWalsender => "walsender terminated".to_owned(),
            Self::ServerRestart(mode) => format!("server restarted ({mode})"),
            Self::ServerSuspend(_) => "server suspended".to_owned(),
            Self::BrokerRestart { kill: true } => "broker killed and restarted".to_owned(),
            Self::BrokerRestart { kill: false } => "broker restarted".to_owned(),
            Self::BrokerSuspend(_) => "broker suspended".to_owned(),
            Self::Coordinator(fault) => fault.label(),
            Self::LimitLowered => "topic limit lowered and raised".to_owned(),
            Self::LoginRevoked(_) => "login revoked and granted".to_owned(),
            Self::PublicationAltered(_) => "publication altered".to_owned(),
            Self::Gap(gap) => match gap {
                Gap::SlotAdvanced(_) => "slot advanced",
                Gap::SlotRecreated(_) => "slot recreated",
                Gap::PublicationWithoutTable(_) => "publication without the outbox",
                Gap::PublicationWithoutInserts(_) => "publication without inserts",
                Gap::PrimaryReplaced { has_slot: true } => "primary replaced, slot copied",
                Gap::PrimaryReplaced { has_slot: false } => "primary replaced, slot recreated",
            }
            .to_owned(),
        }
    }
}

/// Creates a lane of short, frequent faults in outboxd and its connections. With several
/// brokers, Kafka connections are not disrupted.
pub fn relay_lane(random: fastrand::Rng, brokers: usize) -> Lane<Fault> {
    let kinds = if brokers > 1 { 9 } else { 14 };
    Lane::new(random, relay_fault, kinds, Duration::from_millis(1500))
}

/// Creates a lane of PostgreSQL and Kafka faults, including stream gaps if `gaps` is set.
pub fn service_lane(random: fastrand::Rng, brokers: usize, gaps: bool) -> Lane<Fault> {
    let (generator, kinds): (FaultGenerator<Fault>, usize) = match (brokers, gaps) {
        (1, false) => (service_fault, 9),
        (1, true) => (
            |random, kind| fault_or_gap(random, kind, service_fault, 9),
            9 + GAP_KINDS,
        ),
        (_, false) => (broker_fault, 3),
        (_, true) => (
            |random, kind| fault_or_gap(random, kind, broker_fault, 3),
            3 + GAP_KINDS,
        ),
    };
    Lane::new(random, generator, kinds, Duration::from_millis(3000))
}

/// Creates a lane of the faults in outboxd that are specific to exactly-once delivery. It starts
/// with a takeover, so that even a short run has one.
pub fn transaction_lane(mut random: fastrand::Rng) -> impl Iterator<Item = (Duration, Fault)> {
    let takeover = (milliseconds(&mut random, 1000..3000), freeze(&mut random));
    let (kinds, max_delay) = (COMMIT_FAILPOINTS.len() + 3, Duration::from_millis(1500));
    std::iter::once(takeover).chain(Lane::new(random, transaction_fault, kinds, max_delay))
}

pub fn coordinator_lane(random: fastrand::Rng) -> Lane<Fault> {
    let generator: FaultGenerator<Fault> =
        |random, kind| Fault::Coordinator(CoordinatorFault::generate(random, kind));
    Lane::new(
        random,
        generator,
        CoordinatorFault::KINDS,
        Duration::from_millis(3000),
    )
}

fn transaction_fault(random: &mut fastrand::Rng, kind: usize) -> Fault {
    match kind {
        0 | 1 => freeze(random),
        2 => Fault::Crash("after-fence", 0),
        _ => Fault::Crash(COMMIT_FAILPOINTS[kind - 3], random.u32(..20)),
    }
}

fn freeze(random: &mut fastrand::Rng) -> Fault {
    Fault::FreezeUntilReplaced(milliseconds(random, 0..2000))
}

/// Returns one gap of each kind, in quick succession.
pub fn gap_sequence(random: fastrand::Rng) -> impl Iterator<Item = (Duration, Fault)> {
    Lane::new(random, gap, GAP_KINDS, Duration::from_millis(500)).take(GAP_KINDS)
}

fn relay_fault(random: &mut fastrand::Rng, kind: usize) -> Fault {
    let passes = random.u32(1..1500);
    match kind {
        0 => Fault::Kill,
        1 => Fault::Stop,
        2 => Fault::Suspend(milliseconds(random, 200..3000)),
        3 => Fault::Crash("after-decode", passes),
        4 => Fault::Crash("after-enqueue", passes),
        5 => Fault::Crash("after-acknowledgement", passes),
        6 => Fault::Crash("before-confirmation", passes / 20),
        7 => Fault::TerminateWalsender,
        8 => Fault::Connections(Endpoint::Database, Disruption::random(random)),
        9 => Fault::Connections(Endpoint::Database, Disruption::Cut),
        10 => Fault::Connections(Endpoint::Kafka, Disruption::Cut),
        11 => Fault::Connections(
            Endpoint::Kafka,
            Disruption::CutMidMessage(random.usize(..20_000)),
        ),
        12 => Fault::Connections(Endpoint::Kafka, Disruption::HalfOpen),
        _ => Fault::Connections(Endpoint::Kafka, Disruption::random(random)),
    }
}

fn service_fault(random: &mut fastrand::Rng, kind: usize) -> Fault {
    match kind {
        0 => Fault::ServerRestart("fast"),
        1 => Fault::ServerRestart("immediate"),
        2 => Fault::ServerRestart("kill"),
        3 => Fault::ServerSuspend(milliseconds(random, 500..4000)),
        4 => Fault::BrokerRestart {
            kill: random.bool(),
        },
        5 => Fault::BrokerSuspend(milliseconds(random, 500..5000)),
        6 => Fault::LimitLowered,
        7 => Fault::LoginRevoked(milliseconds(random, 500..3000)),
        _ => Fault::PublicationAltered(milliseconds(random, 500..3000)),
    }
}

/// Generates a fault that moves partition leadership away from a broker.
fn broker_fault(random: &mut fastrand::Rng, kind: usize) -> Fault {
    match kind {
        0 => Fault::BrokerRestart { kill: true },
        1 => Fault::BrokerRestart { kill: false },
        // Longer than the broker's session timeout, so it has been replaced by the time it resumes.
        _ => Fault::BrokerSuspend(milliseconds(random, 4000..9000)),
    }
}

/// The number of gap kinds: slot, publication and primary.
pub const GAP_KINDS: usize = 3;

fn gap(random: &mut fastrand::Rng, kind: usize) -> Fault {
    let (duration, is_first) = (milliseconds(random, 0..1500), random.bool());
    Fault::Gap(match (kind, is_first) {
        (0, true) => Gap::SlotAdvanced(duration),
        (0, false) => Gap::SlotRecreated(duration),
        (1, true) => Gap::PublicationWithoutTable(duration),
        (1, false) => Gap::PublicationWithoutInserts(duration),
        (_, has_slot) => Gap::PrimaryReplaced { has_slot },
    })
}

/// Generates a fault with `other` if `kind` is less than `others`, and a gap otherwise.
fn fault_or_gap(
    random: &mut fastrand::Rng,
    kind: usize,
    other: FaultGenerator<Fault>,
    others: usize,
) -> Fault {
    match kind.checked_sub(others) {
        Some(kind) => gap(random, kind),
        None => other(random, kind),
    }
}
