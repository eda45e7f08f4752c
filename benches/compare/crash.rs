//! Measures duplicates and the delivery gap after a crash and after a clean shutdown.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use crate::BenchOptions;
use crate::contender::{Contender, Goal};
use crate::latency::{start_relay, write};
use crate::load::{Arrival, Arrivals};
use crate::report::{CrashResult, Report};
use crate::testbed::Testbed;

const RATE: u32 = 1000;
const LOAD_DURATION: Duration = Duration::from_secs(20);
const STOP_AFTER: Duration = Duration::from_secs(8);

pub async fn measure(testbed: &Testbed, options: &BenchOptions, report: &mut Report) {
    for _ in 0..options.runs {
        for contender in options.contenders(&[Contender::Outboxd, Contender::DebeziumTuned]) {
            for is_crash in [true, false] {
                let crash = restart_under_load(testbed, contender, is_crash).await;
                println!("{crash}");
                report.crashes.push(crash);
            }
        }
    }
}

/// Stops or kills the relay under steady load, and restarts it immediately.
async fn restart_under_load(
    testbed: &Testbed,
    contender: Contender,
    is_crash: bool,
) -> CrashResult {
    let (run, relay, mut process) =
        start_relay(testbed, testbed.main_link(), contender, Goal::Throughput).await;
    let arrivals = Arrivals::subscribe(&run.topics);
    let (written, shutdown_time) = tokio::join!(write(testbed, RATE, LOAD_DURATION, 0), async {
        tokio::time::sleep(STOP_AFTER).await;
        let shutdown_time = match is_crash {
            true => {
                process.kill();
                None
            }
            false => Some(process.stop()),
        };
        process = relay.start();
        shutdown_time
    });
    arrivals.wait_for(written).await;
    process.stop();
    let seen = arrivals.take();
    drop(arrivals);
    run.clean_up().await;

    let numbers: HashSet<i64> = seen.iter().map(|arrival| arrival.number).collect();
    CrashResult {
        contender: contender.name().to_owned(),
        signal: if is_crash { "KILL" } else { "TERM" }.to_owned(),
        events: written,
        came_twice: seen.len() - numbers.len(),
        missing: written - i64::try_from(numbers.len()).unwrap(),
        out_of_order: count_out_of_order(&seen),
        longest_silence: longest_gap(&seen).as_secs_f64(),
        stop_seconds: shutdown_time.map(|shutdown_time| shutdown_time.as_secs_f64()),
    }
}

/// Counts events that first arrived after a later event with the same key.
fn count_out_of_order(seen: &[Arrival]) -> usize {
    let (mut known, mut last) = (HashSet::new(), HashMap::new());
    let mut count = 0;
    for arrival in seen {
        if known.insert(arrival.number) {
            let last = last.entry(&arrival.key).or_insert(-1);
            count += usize::from(arrival.number < *last);
            *last = arrival.number.max(*last);
        }
    }
    count
}

/// Returns the longest interval without a new event. Duplicates are ignored.
fn longest_gap(seen: &[Arrival]) -> Duration {
    let mut known = HashSet::new();
    let first_arrivals: Vec<&Arrival> = seen
        .iter()
        .filter(|arrival| known.insert(arrival.number))
        .collect();
    let gaps = first_arrivals
        .windows(2)
        .map(|pair| pair[1].at - pair[0].at);
    gaps.max().unwrap_or_default()
}
