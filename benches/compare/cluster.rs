//! Measures latency and drains with a replicated broker, and with a distant one.

mod brokers;
mod setup;
pub mod tables;

use std::time::Duration;

use serde::Serialize;

use crate::BenchOptions;
use crate::backlog::{Backlog, SHAPES};
use crate::contender::{Contender, Goal};
use crate::destination::Destination;
use crate::drain::{self, MAIN_BACKLOG};
use crate::footprint::Footprint;
use crate::latency::{self, LOAD_DURATION};
use crate::load::Arrivals;
use crate::report::{DrainResult, LatencyResult, Report};
use crate::run::BenchRun;
use crate::testbed::Testbed;
use brokers::Brokers;
pub use setup::Setup;

const CONTENDERS: [Contender; 4] = [
    Contender::Outboxd,
    Contender::OtherBuild,
    Contender::DebeziumTuned,
    Contender::OutboxdExactlyOnce,
];
const BACKLOGS: [&str; 3] = [MAIN_BACKLOG, "fifty", "10k"];
/// The rate at which latency is measured, in events per second.
const RATE: u32 = 1000;

/// The rates and seconds of the load before a measurement. The JVM compiles a method after a
/// number of calls, so Debezium starts with a higher rate.
const OUTBOXD_WARM_UP: &[(u32, u64)] = &[(RATE, 6)];
const DEBEZIUM_WARM_UP: &[(u32, u64)] = &[(4 * RATE, 15), (RATE, 15)];
/// The duration of the load that warms up the brokers, once.
const BROKER_WARM_UP: Duration = Duration::from_secs(40);
/// The time in which the follower starts to fetch new topics.
const FOLLOWER_DELAY: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize)]
pub struct SetupResults {
    pub setup: Setup,
    latencies: Vec<LatencyResult>,
    drained: Vec<DrainResult>,
}

impl SetupResults {
    pub fn latencies(&self, contender: Contender) -> Vec<&LatencyResult> {
        let is_match = |run: &&LatencyResult| run.contender == contender.name();
        self.latencies.iter().filter(is_match).collect()
    }

    pub fn drains(&self, backlog: &str, contender: Contender) -> Vec<&DrainResult> {
        let is_match =
            |run: &&DrainResult| run.backlog == backlog && run.contender == contender.name();
        self.drained.iter().filter(is_match).collect()
    }
}

pub async fn measure(testbed: &Testbed, options: &BenchOptions, report: &mut Report) {
    let has_latency = options.includes_benchmark("cluster-latency");
    let has_drain = options.includes_benchmark("cluster-drain");
    let setups = select_setups(options);
    if !(has_latency || has_drain) || setups.is_empty() {
        return;
    }
    let Some(network) = &testbed.network else {
        println!("The part cluster is skipped, because it needs a network namespace.");
        return;
    };

    let brokers = Brokers::start(network).await;
    report
        .cluster
        .extend(setups.iter().map(|&setup| SetupResults {
            setup,
            latencies: Vec::new(),
            drained: Vec::new(),
        }));
    if has_drain {
        measure_drains(testbed, &brokers, options, report).await;
    }
    if has_latency {
        measure_latencies(testbed, &brokers, options, report).await;
    }
}

fn select_setups(options: &BenchOptions) -> Vec<Setup> {
    let is_selected = |setup: &Setup| options.setup.is_empty() || options.setup.contains(setup);
    let has_contenders = |setup: &Setup| !select_contenders(options, *setup).is_empty();
    Setup::ALL
        .into_iter()
        .filter(is_selected)
        .filter(has_contenders)
        .collect()
}

fn select_contenders(options: &BenchOptions, setup: Setup) -> Vec<Contender> {
    let mut contenders = options.contenders(&CONTENDERS);
    contenders.retain(|contender| setup == Setup::MAIN || !contender.is_exactly_once());
    contenders
}

async fn measure_latencies(
    testbed: &Testbed,
    brokers: &Brokers,
    options: &BenchOptions,
    report: &mut Report,
) {
    // The first contender must not be penalised by the brokers' JIT compilers.
    let first = report.cluster[0].setup;
    let warm_up = BROKER_WARM_UP.mul_f64(options.share);
    measure_latency(
        testbed,
        &brokers.destination(first),
        Contender::Outboxd,
        warm_up,
    )
    .await;

    let duration = LOAD_DURATION.mul_f64(options.share);
    for _ in 0..options.runs {
        for results in &mut report.cluster {
            let destination = brokers.destination(results.setup);
            for contender in select_contenders(options, results.setup) {
                let result = measure_latency(testbed, &destination, contender, duration).await;
                println!("{:<13} {result}", results.setup.name);
                results.latencies.push(result);
            }
        }
        report.save(options);
    }
}

async fn measure_latency(
    testbed: &Testbed,
    destination: &Destination,
    contender: Contender,
    duration: Duration,
) -> LatencyResult {
    let link = testbed.main_link();
    let run = BenchRun::with_destination(testbed, destination).await;
    let (_relay, mut process) =
        latency::start_relay_for(&run, link, contender, Goal::Latency).await;
    let arrivals = Arrivals::subscribe(&run.topics);

    let warm_up = if contender.is_outboxd() {
        OUTBOXD_WARM_UP
    } else {
        DEBEZIUM_WARM_UP
    };
    for &(rate, seconds) in warm_up {
        let count = latency::write(testbed, rate, Duration::from_secs(seconds), 0).await;
        arrivals.wait_for(count).await;
        arrivals.take();
    }

    let writing = latency::write(testbed, RATE, duration, 0);
    let mut result = latency::measure_at_rate(
        contender.name(),
        &destination.link,
        RATE,
        &process,
        &arrivals,
        writing,
    )
    .await;
    result.footprint = Some(Footprint::of(&process, destination));

    process.stop();
    drop(arrivals);
    run.clean_up().await;
    result
}

async fn measure_drains(
    testbed: &Testbed,
    brokers: &Brokers,
    options: &BenchOptions,
    report: &mut Report,
) {
    let is_selected = |name: &str| {
        if options.backlog.is_empty() {
            return name == MAIN_BACKLOG;
        }
        BACKLOGS.contains(&name) && options.includes_backlog(name)
    };
    for shape in SHAPES.into_iter().filter(|shape| is_selected(shape.name)) {
        let backlog = Backlog::create(testbed, shape, options.share).await;
        // The first contender must not be penalised by the brokers' JIT compilers.
        let first = brokers.destination(report.cluster[0].setup);
        measure_drain(&backlog, &first, Contender::Outboxd).await;

        for _ in 0..options.runs {
            for results in &mut report.cluster {
                let destination = brokers.destination(results.setup);
                for contender in select_contenders(options, results.setup) {
                    let result = measure_drain(&backlog, &destination, contender).await;
                    println!("{:<13} {result}", results.setup.name);
                    results.drained.push(result);
                }
            }
            report.save(options);
        }
        backlog.remove().await;
    }
}

async fn measure_drain(
    backlog: &Backlog<'_>,
    destination: &Destination,
    contender: Contender,
) -> DrainResult {
    let testbed = backlog.testbed();
    let run = BenchRun::with_destination(testbed, destination).await;
    backlog.copy_slot(&run.slot).await;
    tokio::time::sleep(FOLLOWER_DELAY).await;
    drain::run_relay_for(run, backlog, testbed.main_link(), contender).await
}
