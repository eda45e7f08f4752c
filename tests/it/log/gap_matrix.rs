//! Combines roles, table shapes, topic policies, replicas and incidents, and compares what outboxd reports
//! with what was written and delivered.
//!
//! Each seed determines one case. `OUTBOXD_TEST_SEED=n OUTBOXD_TEST_CASES=1` repeats a case.
//!
//! - `case` defines the combinations, and `limits` what outboxd cannot decide in each.
//! - `scenario` runs a case, using `outbox`, `records`, `replicas` and `incident`.
//! - `oracle` checks the result.
//! - `comment` reads the stored gaps.

mod case;
pub(crate) mod comment;
mod incident;
mod limits;
mod oracle;
mod outbox;
mod records;
mod replicas;
mod scenario;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::thread;

use case::{Case, QUICK_CASE_COUNT};
use oracle::Outcome;

/// The number of cases that share the server in a long run. Each uses up to three slots.
const CONCURRENT_CASES: usize = 4;

/// Returns the value of the environment variable `OUTBOXD_TEST_{name}`, if it is set.
pub(super) fn read_number(name: &str) -> Option<u64> {
    let value = std::env::var(format!("OUTBOXD_TEST_{name}")).ok()?;
    Some(value.parse().expect("the variable should be a number"))
}

/// Runs a case on its own thread, so that a failure does not end the other cases.
fn run_isolated(case: Case) -> Result<Outcome, String> {
    let run = move || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().expect("build a runtime");
        runtime.block_on(Box::pin(scenario::run(case)))
    };
    let thread = thread::Builder::new().name(format!("seed {}", case.seed));
    let result = thread.spawn(run).expect("start a thread").join();
    result.map_err(|panic| {
        let literal = panic.downcast_ref::<&str>().copied();
        let message = panic.downcast_ref::<String>().map(String::as_str);
        format!("{case:?}\n{}", message.or(literal).unwrap_or_default())
    })
}

#[test]
fn every_loss_is_reported_and_repaired_where_provable() {
    let first = read_number("SEED").unwrap_or(0);
    let count = read_number("CASES").unwrap_or(QUICK_CASE_COUNT);
    // Cases that share a server hold back each other's transaction horizon. The quick ones run
    // alone, so that they are reproducible.
    let workers = match count {
        ..=QUICK_CASE_COUNT => 1,
        _ => CONCURRENT_CASES,
    };
    let seeds = Mutex::new(first..first + count);
    let next_case = || seeds.lock().unwrap().next().map(Case::from_seed);
    let results = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                while let Some(case) = next_case() {
                    let result = run_isolated(case);
                    println!("{case:?}: {:?}", result.as_ref().map_err(|_| "failed"));
                    results.lock().unwrap().push(result);
                }
            });
        }
    });
    let (mut outcomes, mut failures) = (BTreeMap::<Outcome, usize>::new(), Vec::new());
    for result in results.into_inner().unwrap() {
        match result {
            Ok(outcome) => *outcomes.entry(outcome).or_default() += 1,
            Err(failure) => failures.push(failure),
        }
    }
    for (outcome, count) in outcomes {
        println!("{count:5} {outcome:?}");
    }
    assert!(
        failures.is_empty(),
        "{} of {count} cases failed; `OUTBOXD_TEST_SEED=n OUTBOXD_TEST_CASES=1` repeats one:\n\n{}",
        failures.len(),
        failures.join("\n\n")
    );
}
