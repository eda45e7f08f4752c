//! The seeds that every change must pass.

use super::fault::Fault;
use super::plan::Plan;
use super::seeds;

const CI_SEEDS: std::ops::Range<u64> = 0..1000;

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
    let mut unused = Fault::ALL.to_vec();
    unused.retain(|fault| selected.is_none() && !summary.effects.contains_key(fault));
    assert_eq!(unused, [], "these faults never took effect");
}

#[test]
fn same_seed_gives_the_same_history() {
    for seed in 0..20 {
        let run = move || Plan::new(seed).run();
        // Another thread has other hash keys and another state of tokio's generator.
        assert_eq!(run(), std::thread::spawn(run).join().unwrap(), "{seed}");
    }
}
