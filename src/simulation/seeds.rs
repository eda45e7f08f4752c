//! Runs a range of seeds on all cores, and reports on them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::fault::Fault;
use super::milestone::Milestone;
use super::plan::Plan;
use super::world::Outcome;

/// The number of failed seeds at which a run ends.
const MAX_FAILURES: usize = 20;
/// The number of lines that are shown for a failed seed of a range.
const SHORT_HISTORY: usize = 40;

#[derive(Default)]
pub(super) struct Summary {
    seeds: u64,
    events: usize,
    virtual_time: Duration,
    pub(super) effects: BTreeMap<Fault, u64>,
    /// The number of seeds that reached each important state.
    pub(super) milestones: BTreeMap<Milestone, u64>,
    /// The violation of each failed seed.
    pub(super) failures: BTreeMap<u64, String>,
}

impl Summary {
    fn add(&mut self, seed: u64, outcome: Outcome) {
        self.seeds += 1;
        self.events += outcome.events;
        self.virtual_time += outcome.duration;
        for (fault, count) in outcome.effects {
            *self.effects.entry(fault).or_default() += count;
        }
        for milestone in outcome.milestones {
            *self.milestones.entry(milestone).or_default() += 1;
        }
        (self.failures).extend(outcome.violation.map(|it| (seed, it.to_string())));
    }
}

/// Parses `N`, or `A..B`, which includes `B`.
pub(super) fn parse_range(text: &str) -> Option<Range<u64>> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    let range = first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?;
    (!range.is_empty()).then_some(range)
}

pub(super) fn run(seeds: Range<u64>) -> Summary {
    let (started, is_single) = (Instant::now(), seeds.end - seeds.start == 1);
    let (remaining, summary) = (Mutex::new(seeds.clone()), Mutex::new(Summary::default()));
    let next =
        || (summary.lock().failures.len() < MAX_FAILURES).then(|| remaining.lock().next())?;
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let outcome = Plan::new(seed).run();
                    summary.lock().add(seed, outcome);
                }
            });
        }
    });
    let summary = summary.into_inner();
    match summary.failures.keys().next() {
        _ if is_single => println!("{}", describe(seeds.start, usize::MAX)),
        Some(seed) => println!("{}", describe(*seed, SHORT_HISTORY)),
        None => {}
    }
    let (count, faults) = (summary.seeds as f64, summary.effects.values().sum::<u64>());
    println!(
        "{count} seeds, {:.0} per minute. On average, each had {:.0} events and {:.0} faults in {:.0} virtual seconds.\n{:?}\n{:?}",
        count * 60.0 / started.elapsed().as_secs_f64(),
        summary.events as f64 / count,
        faults as f64 / count,
        summary.virtual_time.as_secs_f64() / count,
        summary.effects,
        summary.milestones,
    );
    for (seed, violation) in &summary.failures {
        let options = Plan::new(*seed).options;
        println!(
            "make sim SEED={seed}  # {:?}, {:?}: {violation}",
            options.source, options.sink
        );
    }
    summary
}

/// Runs a seed again, this time with outboxd's log, and returns the end of its history.
fn describe(seed: u64, lines: usize) -> String {
    let plan = Plan::new(seed);
    let subscriber = tracing_subscriber::fmt()
        .without_time()
        .with_ansi(false)
        .with_target(false);
    let subscriber = subscriber.with_writer(|| LogWriter).finish();
    let history = tracing::subscriber::with_default(subscriber, || plan.run()).history;
    let mut text = format!(
        "Seed {seed}: {:?}\nFaults: {:?}\n",
        plan.options, plan.faults
    );
    for line in &history[history.len().saturating_sub(lines)..] {
        writeln!(text, "{line}").unwrap();
    }
    text
}

/// A destination for the log that adds each line to the history of this thread's run.
struct LogWriter;

impl io::Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let world = super::world::CURRENT.with_borrow(std::sync::Weak::upgrade);
        world.inspect(|it: &Arc<_>| it.record("log", String::from_utf8_lossy(line).trim()));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
