//! Generates two concurrent lanes of faults, deterministically from a seed.

use std::time::Duration;

/// A fault to inject, with its duration where applicable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// outboxd is killed (SIGKILL).
    Kill,
    /// outboxd is stopped (SIGTERM) and restarted.
    Stop,
    /// outboxd is suspended (SIGSTOP).
    Suspend(Duration),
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
    BrokerRestart { kill: bool },
    /// A broker is suspended.
    BrokerSuspend(Duration),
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Endpoint {
    Database,
    Kafka,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disruption {
    /// The connections are reset immediately.
    Cut,
    /// The connections are reset mid-message, after this many more bytes.
    CutMidMessage(usize),
    /// Existing connections silently drop all traffic. New connections work.
    HalfOpen,
    /// All traffic is temporarily blocked.
    Stall(Duration),
    /// Traffic is temporarily limited to this many bytes per second.
    Slow(u32, Duration),
}

impl Fault {
    /// Returns the label under which the fault is counted.
    pub fn kind(&self) -> String {
        match self {
            Self::Kill => "outboxd killed".to_owned(),
            Self::Stop => "outboxd stopped and restarted".to_owned(),
            Self::Suspend(_) => "outboxd suspended".to_owned(),
            Self::Crash(failpoint, _) => format!("outboxd crashed {}", failpoint.replace('-', " ")),
            Self::Connections(endpoint, mode) => {
                let endpoint = match endpoint {
                    Endpoint::Database => "database",
                    Endpoint::Kafka => "Kafka",
                };
                let mode = match mode {
                    Disruption::Cut => "cut",
                    Disruption::CutMidMessage(_) => "cut mid-message",
                    Disruption::HalfOpen => "half-open",
                    Disruption::Stall(_) => "stalled",
                    Disruption::Slow(..) => "slow",
                };
                format!("{endpoint} connections {mode}")
            }
            Self::TerminateWalsender => "walsender terminated".to_owned(),
            Self::ServerRestart(mode) => format!("server restarted ({mode})"),
            Self::ServerSuspend(_) => "server suspended".to_owned(),
            Self::BrokerRestart { kill: true } => "broker killed and restarted".to_owned(),
            Self::BrokerRestart { kill: false } => "broker restarted".to_owned(),
            Self::BrokerSuspend(_) => "broker suspended".to_owned(),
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

/// A sequence of related faults, each preceded by a delay.
pub struct Lane {
    random: fastrand::Rng,
    /// The kinds not yet used in this round. Every kind is used before any is repeated.
    remaining_kinds: Vec<usize>,
    generator: FaultGenerator,
    kinds: usize,
    max_delay: Duration,
}

/// A function that generates a fault of the given kind.
type FaultGenerator = fn(&mut fastrand::Rng, usize) -> Fault;

impl Lane {
    /// Creates a lane of short, frequent faults in outboxd and its connections. With several
    /// brokers, Kafka connections are not disrupted.
    pub fn with_relay_faults(random: fastrand::Rng, brokers: usize) -> Self {
        let kinds = if brokers > 1 { 9 } else { 14 };
        Self::new(random, relay_fault, kinds, Duration::from_millis(1500))
    }

    /// Creates a lane of PostgreSQL and Kafka faults, including stream gaps if `gaps` is set.
    pub fn with_service_faults(random: fastrand::Rng, brokers: usize, gaps: bool) -> Self {
        let (generator, kinds): (FaultGenerator, usize) = match (brokers, gaps) {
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
        Self::new(random, generator, kinds, Duration::from_millis(3000))
    }

    /// Returns one gap of each kind, in quick succession.
    pub fn gap_sequence(random: fastrand::Rng) -> impl Iterator<Item = (Duration, Fault)> {
        Self::new(random, gap, GAP_KINDS, Duration::from_millis(500)).take(GAP_KINDS)
    }

    fn new(
        random: fastrand::Rng,
        generator: FaultGenerator,
        kinds: usize,
        max_delay: Duration,
    ) -> Self {
        Self {
            random,
            remaining_kinds: Vec::new(),
            generator,
            kinds,
            max_delay,
        }
    }
}

impl Iterator for Lane {
    /// A delay and the fault that follows it.
    type Item = (Duration, Fault);

    fn next(&mut self) -> Option<Self::Item> {
        if self.remaining_kinds.is_empty() {
            self.remaining_kinds = (0..self.kinds).collect();
            self.random.shuffle(&mut self.remaining_kinds);
        }
        let kind = self.remaining_kinds.pop()?;
        let delay = self.max_delay.mul_f64(self.random.f64());
        Some((delay, (self.generator)(&mut self.random, kind)))
    }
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
        8 => Fault::Connections(Endpoint::Database, random_disruption(random)),
        9 => Fault::Connections(Endpoint::Database, Disruption::Cut),
        10 => Fault::Connections(Endpoint::Kafka, Disruption::Cut),
        11 => Fault::Connections(
            Endpoint::Kafka,
            Disruption::CutMidMessage(random.usize(..20_000)),
        ),
        12 => Fault::Connections(Endpoint::Kafka, Disruption::HalfOpen),
        _ => Fault::Connections(Endpoint::Kafka, random_disruption(random)),
    }
}

fn random_disruption(random: &mut fastrand::Rng) -> Disruption {
    match random.u8(..5) {
        0 => Disruption::Cut,
        1 => Disruption::CutMidMessage(random.usize(..20_000)),
        2 => Disruption::HalfOpen,
        3 => Disruption::Stall(milliseconds(random, 200..4000)),
        _ => Disruption::Slow(random.u32(2_000..100_000), milliseconds(random, 500..3000)),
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
    other: FaultGenerator,
    others: usize,
) -> Fault {
    match kind.checked_sub(others) {
        Some(kind) => gap(random, kind),
        None => other(random, kind),
    }
}

fn milliseconds(random: &mut fastrand::Rng, range: std::ops::Range<u64>) -> Duration {
    Duration::from_millis(random.u64(range))
}
