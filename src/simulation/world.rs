//! What all parts of one run share: the oracle, the rates of faults, and the history.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::fault::{Fault, Kind, ReadFault};
use super::milestone::Milestone;
use super::options::{Options, TABLE_COUNT};
use super::oracle::{EventNumber, Oracle, Promises, Violation};

thread_local! {
    /// The world of the run on this thread.
    pub(super) static CURRENT: RefCell<Weak<World>> = const { RefCell::new(Weak::new()) };
}

/// The longest time that a message takes without a fault.
pub(super) const MAX_LATENCY: Duration = Duration::from_millis(3);

/// Returns a duration from this range of milliseconds.
pub(super) fn millis(range: RangeInclusive<u64>) -> Duration {
    Duration::from_millis(fastrand::u64(range))
}

pub(super) fn latency() -> Duration {
    millis(1..=MAX_LATENCY.as_millis() as u64)
}

/// Returns a delay of up to 8 s. Each order of magnitude is equally likely.
pub(super) fn delay() -> Duration {
    let max = 8 * 10_u64.pow(fastrand::u32(0..=3));
    millis(max / 10..=max)
}

/// The result of a run.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Outcome {
    /// The first violation, which has ended the run.
    pub(super) violation: Option<Violation>,
    pub(super) history: Vec<String>,
    /// The number of times that each fault took effect.
    pub(super) effects: BTreeMap<Fault, u64>,
    pub(super) milestones: BTreeSet<Milestone>,
    pub(super) events: usize,
    pub(super) duration: Duration,
}

pub(super) struct World {
    pub(super) options: Options,
    started: Instant,
    oracle: Mutex<Oracle>,
    /// The share of requests that each fault hits.
    rates: Mutex<BTreeMap<Fault, f32>>,
    read_fault: Mutex<Option<ReadFault>>,
    /// If set, duplicates are allowed once none of these groups has every fault that took effect.
    harmless_faults: Mutex<Option<Vec<Vec<Fault>>>>,
    outcome: Mutex<Outcome>,
    on_milestone: Notify,
    pub(super) has_failed: CancellationToken,
}

impl World {
    pub(super) fn new(options: Options, promises: Promises) -> Arc<Self> {
        let mut oracle = Oracle::new(promises);
        for table in 0..TABLE_COUNT {
            oracle.set_listed(table, options.listing.includes(table));
        }

        let world = Arc::new(Self {
            options,
            started: Instant::now(),
            oracle: Mutex::new(oracle),
            rates: Mutex::default(),
            read_fault: Mutex::default(),
            harmless_faults: Mutex::default(),
            outcome: Mutex::default(),
            on_milestone: Notify::new(),
            has_failed: CancellationToken::new(),
        });
        CURRENT.set(Arc::downgrade(&world));
        world
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(super) fn oracle(&self) -> MutexGuard<'_, Oracle> {
        self.oracle.lock()
    }

    pub(super) fn read_fault(&self) -> Option<ReadFault> {
        *self.read_fault.lock()
    }

    pub(super) fn set_read_fault(&self, fault: Option<ReadFault>) {
        *self.read_fault.lock() = fault;
    }

    pub(super) fn set_rates(&self, rates: BTreeMap<Fault, f32>) {
        *self.rates.lock() = rates;
    }

    /// Forbids duplicates only for as long as all faults that take effect are in one of these groups.
    pub(super) fn set_harmless_faults(&self, groups: Vec<Vec<Fault>>) {
        *self.harmless_faults.lock() = Some(groups);
    }

    /// Decides whether the fault hits a request of `actor`, and records it if so.
    pub(super) fn hits(&self, actor: impl Display, fault: Fault) -> bool {
        let rate = self.rates.lock().get(&fault).copied();
        let is_hit = rate.is_some_and(|rate| fastrand::f32() < rate);
        if is_hit {
            self.on_effect(actor, fault);
        }
        is_hit
    }

    /// Records that a fault has taken effect.
    pub(super) fn on_effect(&self, actor: impl Display, fault: Fault) {
        self.record(actor, format_args!("{fault:?}"));
        *self.outcome.lock().effects.entry(fault).or_default() += 1;
        self.on_cause(fault);
    }

    pub(super) fn has_had(&self, fault: Fault) -> bool {
        self.outcome.lock().effects.contains_key(&fault)
    }

    /// Records that the run has reached an important state.
    pub(super) fn on_reached(&self, actor: impl Display, milestone: Milestone) {
        self.record(actor, format_args!("{milestone:?}"));
        self.outcome.lock().milestones.insert(milestone);
        self.on_milestone.notify_waiters();
    }

    /// Returns whether the run has reached this state.
    pub(super) fn has_reached(&self, milestone: Milestone) -> bool {
        self.outcome.lock().milestones.contains(&milestone)
    }

    /// Returns as soon as the run has reached this state.
    pub(super) async fn wait_for(&self, milestone: Milestone) {
        while !self.has_reached(milestone) {
            self.on_milestone.notified().await;
        }
    }

    /// Records that a fault can explain duplicates from now on.
    pub(super) fn on_cause(&self, fault: Fault) {
        if let Some(groups) = &mut *self.harmless_faults.lock()
            && fault.kind() != Kind::Consequence
        {
            groups.retain(|group| group.contains(&fault));
            if groups.is_empty() {
                self.oracle().allow_duplicates();
            }
        }
    }

    /// Adds a line to the history.
    pub(super) fn record(&self, actor: impl Display, what: impl Display) {
        let (time, mut outcome) = (self.elapsed().as_millis(), self.outcome.lock());
        if outcome.violation.is_none() {
            outcome.history.push(format!("{time:>6} {actor}: {what}"));
        }
    }

    /// Judges that the database may forget an event.
    pub(super) fn on_confirmed(&self, event: EventNumber) {
        let verdict = self.oracle().on_confirmed(event);
        self.judge(verdict);
    }

    /// Judges that outboxd has deleted an event's row.
    pub(super) fn on_deleted(&self, event: EventNumber) {
        self.record("database", format_args!("deletes {event}"));
        let verdict = self.oracle().on_deleted(event);
        self.judge(verdict);
    }

    /// Records that these events need not be delivered. The reason completes "events that".
    pub(super) fn excuse(&self, reason: impl Display, events: &[EventNumber]) {
        if !events.is_empty() {
            self.record("oracle", format_args!("excuses {events:?}, which {reason}"));
        }
        events.iter().for_each(|event| self.oracle().excuse(*event));
    }

    /// Ends the run if the verdict is a violation.
    pub(super) fn judge<T>(&self, verdict: Result<T, Violation>) -> Option<T> {
        verdict.map_err(|violation| self.fail(violation)).ok()
    }

    pub(super) fn fail(&self, violation: Violation) {
        self.record("oracle", &violation);
        self.outcome.lock().violation.get_or_insert(violation);
        self.has_failed.cancel();
    }

    pub(super) fn take_outcome(&self) -> Outcome {
        Outcome {
            events: self.oracle().event_count(),
            duration: self.elapsed(),
            ..std::mem::take(&mut self.outcome.lock())
        }
    }
}
