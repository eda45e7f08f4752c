//! The seeds that every change must pass, and scripted cases.

mod backlogs;
mod blocked_rows;
mod changes;
mod contract;
mod deletion;
mod final_positions;
mod first_start;
mod gaps;
mod held_routes;
mod messages;
mod missing_bindings;
mod missing_topics;
mod outages;
mod pacing;
mod poison;
mod progress;
mod renames;
mod repairs;
mod replacement;
mod restarts;
mod restores;
mod row_failures;
mod script;
mod several_clients;
mod shutdown;
mod stores;
mod takeovers;
mod wal;
mod window;

use std::rc::Rc;
use std::time::Duration;

use super::fault::Fault;
use super::milestone::Milestone;
use super::options::Options;
use super::oracle::EventNumber;
use super::plan::Plan;
use super::scenario::{NewEvent, Scenario, event, simulate};
use super::seeds;

const CI_SEEDS: std::ops::Range<u64> = 0..2500;

/// Runs a script with several timings. The oracle judges it like a seed with these faults.
#[track_caller]
fn check(options: Options, faults: &[Fault], script: impl AsyncFn(Rc<Scenario>)) {
    for seed in 0..3 {
        let faults = faults.iter().copied().collect();
        let outcome = simulate(seed, (options, &faults), &script);
        assert_eq!(outcome.violation, None, "{}", outcome.history.join("\n"));
    }
}

impl Scenario {
    async fn commit(&self, events: &[NewEvent]) {
        self.write(events, Duration::ZERO).await;
    }

    /// Returns the events that consumers can read in this topic, in order.
    fn stored(&self, topic: &str) -> Vec<EventNumber> {
        let broker = self.broker.lock();
        let records = broker.stored.iter().filter(|(_, it)| it.topic == topic);
        records.map(|(number, _)| *number).collect()
    }
}

/// `make sim` selects other seeds with `OUTBOXD_TEST_SIMULATION_SEEDS`.
#[test]
fn seeded_faults_violate_no_promise() {
    let selected = std::env::var("OUTBOXD_TEST_SIMULATION_SEEDS").ok();
    let selected = selected.filter(|text| !text.is_empty()).map(|text| {
        seeds::parse_range(&text).expect("SEED must be a number, or a range such as 1..500")
    });
    let summary = seeds::run(selected.clone().unwrap_or(CI_SEEDS));
    assert!(
        summary.failures.is_empty(),
        "{:#?}",
        summary.failures.keys()
    );
    if selected.is_some() {
        return;
    }

    let mut unused = Fault::ALL.to_vec();
    unused.retain(|fault| !summary.effects.contains_key(fault));
    assert_eq!(unused, [], "these faults never took effect");

    let mut unreached = Milestone::ALL.to_vec();
    unreached.retain(|milestone| !summary.milestones.contains_key(milestone));
    // A repair is too short for that. `repairs` has the test.
    unreached.retain(|milestone| *milestone != Milestone::LostRecoverySlot);
    assert_eq!(unreached, [], "no seed reached these states");
}

#[test]
fn same_seed_gives_the_same_history() {
    for seed in 0..20 {
        let run = move || Plan::new(seed).run();
        // Another thread has other hash keys and another state of tokio's generator.
        assert_eq!(run(), std::thread::spawn(run).join().unwrap(), "{seed}");
    }
}
