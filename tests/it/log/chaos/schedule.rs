//! Which faults come when: two lanes of them at once, the same for the same seed.

use std::time::Duration;

/// Something that goes wrong, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// outboxd is killed (SIGKILL).
    Kill,
    /// outboxd is asked to stop (SIGTERM), and is started again.
    Stop,
    /// outboxd stands still (SIGSTOP).
    Halt(Duration),
    /// outboxd dies by itself at this failpoint, after so many passes.
    Die(&'static str, u32),
    /// Connections to this end are broken in this way.
    Connections(End, Break),
    /// The server's walsender for our slot is ended.
    TerminateWalsender,
    /// The server ends so (`fast`, `immediate`, `kill`) and starts again.
    ServerRestart(&'static str),
    /// The server and all its sessions stand still.
    ServerHalt(Duration),
    /// A broker ends, as by a crash or cleanly, and starts again.
    BrokerRestart { kill: bool },
    /// A broker stands still.
    BrokerHalt(Duration),
    /// The topic takes only small records for a while, and a large one comes.
    LimitLowered,
    /// outboxd's role may not log in for a while, and its sessions are ended.
    LoginRevoked(Duration),
    /// The publication has another table for a while.
    PublicationAltered(Duration),
    /// Events are taken from the stream.
    Gap(Gap),
}

/// Something after which events do not come although they were written. outboxd has to say so, and
/// what sends them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gap {
    /// Somebody moves the slot to the end of the log after nothing was read for a while.
    SlotAdvanced(Duration),
    /// Somebody drops the slot, and recreates it after this time.
    SlotMadeAnew(Duration),
    /// The publication is without the outbox for a while.
    PublicationWithoutTable(Duration),
    /// The publication is without inserts for a while.
    PublicationWithoutInserts(Duration),
    /// A standby takes the primary's place, and has its slot, or gets a new one.
    PrimaryReplaced { has_slot: bool },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Database,
    Kafka,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Break {
    /// Reset at once.
    Cut,
    /// Reset after so many further bytes, in the middle of a message.
    CutInside(usize),
    /// Gone without a word; new ones work.
    HalfOpen,
    /// Nothing passes for a while.
    Stall(Duration),
    /// So few bytes a second pass for a while.
    Slow(u32, Duration),
}

impl Fault {
    /// Under this name it is counted.
    pub fn kind(&self) -> String {
        match self {
            Self::Kill => "outboxd killed".to_owned(),
            Self::Stop => "outboxd stopped and started".to_owned(),
            Self::Halt(_) => "outboxd halted".to_owned(),
            Self::Die(point, _) => format!("outboxd dies {}", point.replace('-', " ")),
            Self::Connections(end, how) => {
                let end = match end {
                    End::Database => "database",
                    End::Kafka => "Kafka",
                };
                let how = match how {
                    Break::Cut => "cut",
                    Break::CutInside(_) => "cut in a message",
                    Break::HalfOpen => "half-open",
                    Break::Stall(_) => "stalled",
                    Break::Slow(..) => "slow",
                };
                format!("{end} connections {how}")
            }
            Self::TerminateWalsender => "walsender terminated".to_owned(),
            Self::ServerRestart(how) => format!("server restarted ({how})"),
            Self::ServerHalt(_) => "server halted".to_owned(),
            Self::BrokerRestart { kill: true } => "broker killed and started".to_owned(),
            Self::BrokerRestart { kill: false } => "broker restarted".to_owned(),
            Self::BrokerHalt(_) => "broker halted".to_owned(),
            Self::LimitLowered => "topic limit lowered and raised".to_owned(),
            Self::LoginRevoked(_) => "login revoked and granted".to_owned(),
            Self::PublicationAltered(_) => "publication altered".to_owned(),
            Self::Gap(gap) => match gap {
                Gap::SlotAdvanced(_) => "slot advanced",
                Gap::SlotMadeAnew(_) => "slot recreated",
                Gap::PublicationWithoutTable(_) => "publication without the outbox",
                Gap::PublicationWithoutInserts(_) => "publication without inserts",
                Gap::PrimaryReplaced { has_slot: true } => "primary replaced, slot copied",
                Gap::PrimaryReplaced { has_slot: false } => "primary replaced, slot recreated",
            }
            .to_owned(),
        }
    }
}

/// Faults of one kind of thing, one after the other, each after a rest.
pub struct Lane {
    random: fastrand::Rng,
    /// The kinds not tried in this round: all of a lane's come before one comes again.
    left: Vec<usize>,
    make: Make,
    kinds: usize,
    longest_rest: Duration,
}

/// Makes a fault of a kind.
type Make = fn(&mut fastrand::Rng, usize) -> Fault;

impl Lane {
    /// What happens to outboxd and its connections: short things, many of them. With several
    /// brokers the connections to them are left alone.
    pub fn of_the_relay(random: fastrand::Rng, brokers: usize) -> Self {
        let kinds = if brokers > 1 { 9 } else { 14 };
        Self::new(random, relay_fault, kinds, Duration::from_millis(1500))
    }

    /// What happens to the services, and with `gaps` also to what outboxd reads from.
    pub fn of_the_services(random: fastrand::Rng, brokers: usize, gaps: bool) -> Self {
        let (make, kinds): (Make, usize) = match (brokers, gaps) {
            (1, false) => (service_fault, 9),
            (1, true) => (
                |random, kind| or_gap(random, kind, service_fault, 9),
                9 + GAPS,
            ),
            (_, false) => (broker_fault, 3),
            (_, true) => (
                |random, kind| or_gap(random, kind, broker_fault, 3),
                3 + GAPS,
            ),
        };
        Self::new(random, make, kinds, Duration::from_millis(3000))
    }

    /// A gap of each kind, one soon after the other.
    pub fn of_gaps(random: fastrand::Rng) -> impl Iterator<Item = (Duration, Fault)> {
        Self::new(random, gap, GAPS, Duration::from_millis(500)).take(GAPS)
    }

    fn new(random: fastrand::Rng, make: Make, kinds: usize, longest_rest: Duration) -> Self {
        Self {
            random,
            left: Vec::new(),
            make,
            kinds,
            longest_rest,
        }
    }
}

impl Iterator for Lane {
    /// After this rest this happens.
    type Item = (Duration, Fault);

    fn next(&mut self) -> Option<Self::Item> {
        if self.left.is_empty() {
            self.left = (0..self.kinds).collect();
            self.random.shuffle(&mut self.left);
        }
        let kind = self.left.pop()?;
        let rest = self.longest_rest.mul_f64(self.random.f64());
        Some((rest, (self.make)(&mut self.random, kind)))
    }
}

fn relay_fault(random: &mut fastrand::Rng, kind: usize) -> Fault {
    let passes = random.u32(1..1500);
    match kind {
        0 => Fault::Kill,
        1 => Fault::Stop,
        2 => Fault::Halt(milliseconds(random, 200..3000)),
        3 => Fault::Die("after-decode", passes),
        4 => Fault::Die("after-enqueue", passes),
        5 => Fault::Die("after-acknowledgement", passes),
        6 => Fault::Die("before-confirmation", passes / 20),
        7 => Fault::TerminateWalsender,
        8 => Fault::Connections(End::Database, any_break(random)),
        9 => Fault::Connections(End::Database, Break::Cut),
        10 => Fault::Connections(End::Kafka, Break::Cut),
        11 => Fault::Connections(End::Kafka, Break::CutInside(random.usize(..20_000))),
        12 => Fault::Connections(End::Kafka, Break::HalfOpen),
        _ => Fault::Connections(End::Kafka, any_break(random)),
    }
}

fn any_break(random: &mut fastrand::Rng) -> Break {
    match random.u8(..5) {
        0 => Break::Cut,
        1 => Break::CutInside(random.usize(..20_000)),
        2 => Break::HalfOpen,
        3 => Break::Stall(milliseconds(random, 200..4000)),
        _ => Break::Slow(random.u32(2_000..100_000), milliseconds(random, 500..3000)),
    }
}

fn service_fault(random: &mut fastrand::Rng, kind: usize) -> Fault {
    match kind {
        0 => Fault::ServerRestart("fast"),
        1 => Fault::ServerRestart("immediate"),
        2 => Fault::ServerRestart("kill"),
        3 => Fault::ServerHalt(milliseconds(random, 500..4000)),
        4 => Fault::BrokerRestart {
            kill: random.bool(),
        },
        5 => Fault::BrokerHalt(milliseconds(random, 500..5000)),
        6 => Fault::LimitLowered,
        7 => Fault::LoginRevoked(milliseconds(random, 500..3000)),
        _ => Fault::PublicationAltered(milliseconds(random, 500..3000)),
    }
}

/// Each takes the leadership of some partition from the broker.
fn broker_fault(random: &mut fastrand::Rng, kind: usize) -> Fault {
    match kind {
        0 => Fault::BrokerRestart { kill: true },
        1 => Fault::BrokerRestart { kill: false },
        // Longer than its session lasts: it wakes up as one that was replaced.
        _ => Fault::BrokerHalt(milliseconds(random, 4000..9000)),
    }
}

/// How many kinds of gaps there are: of the slot, of the publication, and of the primary.
pub const GAPS: usize = 3;

fn gap(random: &mut fastrand::Rng, kind: usize) -> Fault {
    let (time, is_first) = (milliseconds(random, 0..1500), random.bool());
    Fault::Gap(match (kind, is_first) {
        (0, true) => Gap::SlotAdvanced(time),
        (0, false) => Gap::SlotMadeAnew(time),
        (1, true) => Gap::PublicationWithoutTable(time),
        (1, false) => Gap::PublicationWithoutInserts(time),
        (_, has_slot) => Gap::PrimaryReplaced { has_slot },
    })
}

/// The kinds behind the others are gaps.
fn or_gap(random: &mut fastrand::Rng, kind: usize, other: Make, others: usize) -> Fault {
    match kind.checked_sub(others) {
        Some(kind) => gap(random, kind),
        None => other(random, kind),
    }
}

fn milliseconds(random: &mut fastrand::Rng, range: std::ops::Range<u64>) -> Duration {
    Duration::from_millis(random.u64(range))
}
