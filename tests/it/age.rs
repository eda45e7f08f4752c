//! `make bench-age`: what a worker with ten connectors costs as it ages; see `benches/README.md`.

mod limit;
mod site;
mod starts;
mod trend;

use crate::support::services::required_env;

/// Returns the ages to measure, in days.
fn selected_days() -> Vec<f64> {
    let list = required_env("OUTBOXD_TEST_DAYS");
    let parse = |word: &str| word.parse().expect("DAYS should be a list of numbers");
    let days = Vec::from_iter(list.split_whitespace().map(parse));
    assert!(!days.is_empty(), "DAYS is empty");
    days
}
