//! Seeded sequences of faults (lanes), which run concurrently.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use super::Effect;
use crate::support::WAIT_TIMEOUT;

/// The servers and processes of a chaos run.
pub trait FaultTarget: Send + Sync + 'static {
    type Fault: Debug + Copy + Send + Sync;

    /// Returns the label under which a fault is counted.
    fn label(fault: Self::Fault) -> String;

    /// Injects a fault, then reverts it.
    fn inject(&self, fault: Self::Fault) -> impl Future<Output = Effect> + Send;
}

/// A sequence of faults, each paired with the delay that precedes it.
pub type Faults<F> = Box<dyn Iterator<Item = (Duration, F)> + Send>;

/// A function that generates a fault of the given kind.
pub type FaultGenerator<F> = fn(&mut fastrand::Rng, usize) -> F;

/// An endless sequence of related faults, each preceded by a delay.
pub struct Lane<F> {
    random: fastrand::Rng,
    /// The kinds not yet used in this round. Every kind is used before any is repeated.
    remaining_kinds: Vec<usize>,
    generator: FaultGenerator<F>,
    kinds: usize,
    max_delay: Duration,
}

impl<F> Lane<F> {
    pub fn new(
        random: fastrand::Rng,
        generator: FaultGenerator<F>,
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

impl<F> Iterator for Lane<F> {
    /// A delay and the fault that follows it.
    type Item = (Duration, F);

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

/// Merges two lanes whose faults must not overlap, taking from each in turn.
pub fn alternate<F: Send + 'static>(
    first: impl Iterator<Item = (Duration, F)> + Send + 'static,
    second: impl Iterator<Item = (Duration, F)> + Send + 'static,
) -> Faults<F> {
    Box::new(first.zip(second).flat_map(<[_; 2]>::from))
}

/// The stop condition shared by all lanes.
struct Schedule {
    deadline: Instant,
    required: usize,
    /// The number of faults that took effect, across all lanes.
    effective: AtomicUsize,
}

impl Schedule {
    /// Returns whether the lanes should stop. A slow machine injects fewer faults in the same time,
    /// so the deadline is extended until enough have taken effect.
    fn is_over(&self) -> bool {
        let extension = match self.effective.load(Ordering::Relaxed) >= self.required {
            true => Duration::ZERO,
            false => WAIT_TIMEOUT,
        };
        Instant::now() >= self.deadline + extension
    }
}

/// The label and effect of each fault that was injected.
pub struct InjectedFaults(Vec<(String, Effect)>);

impl InjectedFaults {
    /// Returns the number of faults that took effect.
    pub fn effective(&self) -> usize {
        self.0.iter().filter(|(_, effect)| effect.is_ok()).count()
    }

    /// Returns whether a fault whose label starts with `prefix` took effect.
    pub fn has_effective(&self, prefix: &str) -> bool {
        let mut faults = self.0.iter();
        faults.any(|(label, effect)| label.starts_with(prefix) && effect.is_ok())
    }

    /// Adds a fault that was injected outside the lanes.
    pub fn push(&mut self, label: String, effect: Effect) {
        self.0.push((label, effect));
    }

    pub fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    /// Prints how often each kind of fault was tried and took effect.
    pub fn print(&self) {
        let mut kinds: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
        for (kind, effect) in &self.0 {
            let counts = kinds.entry(kind).or_default();
            counts.0 += 1;
            counts.1 += usize::from(effect.is_ok());
        }
        println!("{:<40} {:>5} {:>7}", "fault", "tried", "effect");
        for (kind, (tried, effective)) in kinds {
            println!("{kind:<40} {tried:>5} {effective:>7}");
        }
    }
}

/// Runs the lanes until `duration` has passed and `required` faults have taken effect.
pub async fn run_lanes<T: FaultTarget>(
    target: &Arc<T>,
    lanes: Vec<Faults<T::Fault>>,
    duration: Duration,
    required: usize,
) -> InjectedFaults {
    let schedule = Arc::new(Schedule {
        deadline: Instant::now() + duration,
        required,
        effective: AtomicUsize::new(0),
    });
    let run = |lane| run_lane(Arc::clone(target), lane, Arc::clone(&schedule));
    join_lanes(lanes.into_iter().map(run)).await
}

/// Runs the lanes until each kind of fault has taken effect once, however long that takes.
pub async fn run_each_kind<T: FaultTarget>(
    target: &Arc<T>,
    lanes: Vec<Faults<T::Fault>>,
) -> InjectedFaults {
    let run = |lane| run_each_kind_of_lane(Arc::clone(target), lane);
    let faults = join_lanes(lanes.into_iter().map(run)).await;
    for (label, effect) in &faults.0 {
        assert!(
            faults.has_effective(label),
            "{label} never took effect: {effect:?}"
        );
    }
    faults
}

async fn run_each_kind_of_lane<T: FaultTarget>(
    target: Arc<T>,
    lane: Faults<T::Fault>,
) -> Vec<(String, Effect)> {
    // This many faults contain even a rare kind more than ten times.
    const PLANNED_FAULTS: usize = 2000;
    let (mut effects, mut effective) = (Vec::new(), BTreeSet::new());
    for (delay, fault) in lane.take(PLANNED_FAULTS) {
        let label = T::label(fault);
        if effective.contains(&label) {
            continue;
        }
        tokio::time::sleep(delay).await;
        let effect = target.inject(fault).await;
        println!("{fault:?}: {effect:?}");
        effective.extend(effect.is_ok().then(|| label.clone()));
        effects.push((label, effect));
    }
    effects
}

async fn join_lanes(
    lanes: impl Iterator<Item = impl Future<Output = Vec<(String, Effect)>> + Send + 'static>,
) -> InjectedFaults {
    let tasks: Vec<_> = lanes.map(tokio::spawn).collect();
    let mut faults = Vec::new();
    for task in tasks {
        faults.extend(task.await.expect("the lane should not panic"));
    }
    InjectedFaults(faults)
}

/// Injects the faults of a lane in order until the schedule ends.
async fn run_lane<T: FaultTarget>(
    target: Arc<T>,
    lane: Faults<T::Fault>,
    schedule: Arc<Schedule>,
) -> Vec<(String, Effect)> {
    let mut effects = Vec::new();
    for (delay, fault) in lane {
        tokio::time::sleep(delay).await;
        if schedule.is_over() {
            break;
        }
        let effect = target.inject(fault).await;
        println!("{fault:?}: {effect:?}");
        let effective = usize::from(effect.is_ok());
        schedule.effective.fetch_add(effective, Ordering::Relaxed);
        effects.push((T::label(fault), effect));
    }
    effects
}
