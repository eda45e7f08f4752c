//! Measures insert-to-consumer latency at steady rates.

use std::time::{Duration, Instant};

use crate::BenchOptions;
use crate::backlog::SCHEMA;
use crate::contender::{Contender, Goal, Relay, RelayProcess};
use crate::load::{self, Arrivals};
use crate::machine;
use crate::network::Link;
use crate::report::{LatencyResult, Report};
use crate::run::BenchRun;
use crate::support::eventually;
use crate::testbed::Testbed;

/// The default rates, in events per second.
const RATES: [u32; 3] = [100, 1000, 5000];
/// The default rate on every link but the main one.
const FURTHER_LINK_RATES: [u32; 1] = [1000];
pub const LOAD_DURATION: Duration = Duration::from_secs(20);
/// Long enough for the JVM's JIT compilation to finish.
const WARM_UP: Duration = Duration::from_secs(15);

const DATABASE: &str = "bench_live";

/// Creates the database for the live-load benchmarks, unless it exists.
pub async fn ensure_database(testbed: &Testbed) {
    if testbed
        .query_value(&format!(
            "SELECT datname::text FROM pg_database WHERE datname = '{DATABASE}'"
        ))
        .await
        .is_none()
    {
        testbed
            .execute(&format!("CREATE DATABASE {DATABASE}"))
            .await;
        let sql = testbed.session(DATABASE).await;
        sql.batch_execute(SCHEMA).await.expect("the tables");
    }
}

/// Starts a relay on the live-load database and waits until it is streaming.
pub async fn start_relay<'t>(
    testbed: &'t Testbed,
    link: &Link,
    contender: Contender,
    goal: Goal,
) -> (BenchRun<'t>, Relay, RelayProcess) {
    let run = BenchRun::begin(testbed).await;
    let (relay, process) = start_relay_for(&run, link, contender, goal).await;
    (run, relay, process)
}

/// Like [`start_relay`], for a run that has its topics.
pub async fn start_relay_for(
    run: &BenchRun<'_>,
    link: &Link,
    contender: Contender,
    goal: Goal,
) -> (Relay, RelayProcess) {
    let testbed = run.testbed;
    ensure_database(testbed).await;
    let sql = testbed.session(DATABASE).await;
    let slot = format!(
        "SELECT pg_create_logical_replication_slot('{}', 'pgoutput')",
        run.slot
    );
    sql.batch_execute(&slot).await.expect("a slot");
    let relay = Relay::new(contender, &run.relay_spec(link, DATABASE, goal));
    let process = relay.start();
    relay.submit_connector().await;
    eventually("the relay reads the slot", async || {
        testbed.walsender(&run.slot).await
    })
    .await;
    if !contender.is_outboxd() {
        eventually("Debezium reports its task as running", async || {
            relay.is_running().await.then_some(())
        })
        .await;
    }
    (relay, process)
}

/// Calls [`load::write`] on the live-load database.
pub async fn write(testbed: &Testbed, per_second: u32, duration: Duration, first: i64) -> i64 {
    load::write(
        testbed,
        DATABASE,
        load::INSERT_EVENT,
        per_second,
        duration,
        first,
    )
    .await
}

/// Measures the latency of the events that `writing` inserts.
pub async fn measure_at_rate(
    contender: &str,
    link: &Link,
    per_second: u32,
    relay: &RelayProcess,
    arrivals: &Arrivals,
    writing: impl Future<Output = i64>,
) -> LatencyResult {
    arrivals.take();
    let (before, start) = (machine::cpu_seconds(relay.pid()), Instant::now());
    let all_before = machine::total_cpu_seconds();
    let forwarder_cpu = link.watch_forwarder();
    let count = writing.await;
    let seconds = start.elapsed().as_secs_f64();
    let forwarder_cores = forwarder_cpu().map(|cpu| cpu / seconds);
    let used = machine::cpu_seconds(relay.pid()).zip(before);
    let all_cores = (machine::total_cpu_seconds() - all_before) / seconds;
    arrivals.wait_for(count).await;
    let mut latencies: Vec<f64> = arrivals
        .take()
        .iter()
        .map(|arrival| arrival.latency.as_secs_f64() * 1000.0)
        .collect();
    latencies.sort_unstable_by(f64::total_cmp);
    let percentile = |fraction: f64| latencies[((latencies.len() - 1) as f64 * fraction) as usize];
    LatencyResult {
        contender: contender.to_owned(),
        link: link.name.clone(),
        per_second,
        events: count,
        p50: percentile(0.5),
        p95: percentile(0.95),
        p99: percentile(0.99),
        longest: percentile(1.0),
        cores: used.map_or(0.0, |(now, before)| (now - before) / seconds),
        forwarder_cores,
        all_cores,
        megabytes: machine::resident_megabytes(relay.pid()).unwrap_or_default(),
        footprint: None,
    }
}

/// Warms up the broker's JIT compiler for transactions, so that the first contender is not penalised.
async fn warm_up_transactions(testbed: &Testbed, duration: Duration) {
    let contender = Contender::OutboxdExactlyOnce;
    let (run, _relay, mut process) =
        start_relay(testbed, testbed.main_link(), contender, Goal::Latency).await;
    write(testbed, 1000, duration, 0).await;
    process.stop();
    run.clean_up().await;
}

pub async fn measure(testbed: &Testbed, options: &BenchOptions, report: &mut Report) {
    let duration = LOAD_DURATION.mul_f64(options.share);
    let relays = [&Contender::RELAYS[..], &Contender::EXACTLY_ONCE].concat();
    let contenders = options.contenders_on(&testbed.links, &relays);
    if contenders.iter().any(|(it, _)| it.is_exactly_once()) {
        warm_up_transactions(testbed, WARM_UP.mul_f64(4.0 * options.share)).await;
    }
    for _ in 0..options.runs {
        for &(contender, link) in &contenders {
            let (run, _relay, mut process) =
                start_relay(testbed, link, contender, Goal::Latency).await;
            let arrivals = Arrivals::subscribe(&run.topics);
            let mut first = 0;
            let count = write(testbed, 1000, WARM_UP.mul_f64(options.share), first).await;
            arrivals.wait_for(count).await;
            let rates: &[u32] = match link.name == testbed.main_link().name {
                true => &RATES,
                false => &FURTHER_LINK_RATES,
            };
            for &rate in options.rates(rates) {
                first += 10_000_000;
                let writing = write(testbed, rate, duration, first);
                let latency =
                    measure_at_rate(contender.name(), link, rate, &process, &arrivals, writing)
                        .await;
                println!("{latency}");
                report.latencies.push(latency);
            }
            process.stop();
            drop(arrivals);
            run.clean_up().await;
        }
    }
}
