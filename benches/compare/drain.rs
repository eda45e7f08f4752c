//! Measures how fast a backlog is delivered.

use std::time::{Duration, Instant};

use crate::BenchOptions;
use crate::backlog::{Backlog, BacklogShape, SHAPES};
use crate::baseline::{self, Baseline};
use crate::contender::{Contender, Goal, Relay, RelayProcess, RelaySpec};
use crate::destination::Destination;
use crate::footprint::Footprint;
use crate::machine;
use crate::network::Link;
use crate::report::{DrainResult, Report};
use crate::run::BenchRun;
use crate::support::topic::isolation;
use crate::support::{WAIT_TIMEOUT, eventually};
use crate::testbed::Testbed;

/// The backlog that is drained over every link.
pub const MAIN_BACKLOG: &str = "single";
/// This backlog shows whether outboxd's memory grows, so no other relay drains it.
const LARGE_BACKLOG: &str = "single-5m";
/// Untuned Debezium is slow, so it runs on only two backlogs.
const UNTUNED_BACKLOGS: [&str; 2] = ["single", "fifty"];
const EXACTLY_ONCE_BACKLOGS: [&str; 2] = ["single", "fifty"];
const BASELINE_BACKLOGS: [&str; 4] = ["single", "fifty", "1k", "foreign"];
const BASELINES: [Contender; 4] = [
    Contender::EagerReader,
    Contender::PacedReader,
    Contender::SqlReader,
    Contender::Producer,
];
/// Transaction markers take up offsets, so a drain with transactions has ended only once its
/// offsets have not changed for this long. The time is not counted.
const SETTLE_TIME: Duration = Duration::from_secs(2);

pub async fn measure(testbed: &Testbed, options: &BenchOptions, report: &mut Report) {
    let mut is_warm = false;
    for shape in SHAPES {
        let links = match shape.name {
            MAIN_BACKLOG => &testbed.links[..],
            _ => &testbed.links[..1],
        };
        let contenders = options.contenders_on(links, &select_contenders(shape));
        if !options.includes_backlog(shape.name) || contenders.is_empty() {
            continue;
        }
        let backlog = Backlog::create(testbed, shape, options.share).await;
        if !std::mem::replace(&mut is_warm, true) {
            // Warm up the broker's JIT compiler, so that the first contender is not penalised.
            let link = testbed.main_link();
            for _ in 0..3 {
                if shape.format.has_router() {
                    run_baseline(&backlog, link, Contender::Producer).await;
                }
                run_relay(&backlog, link, Contender::Outboxd).await;
            }
            if contenders
                .iter()
                .any(|(contender, _)| contender.is_exactly_once())
            {
                run_relay(&backlog, link, Contender::OutboxdExactlyOnce).await;
            }
        }
        for _ in 0..options.runs {
            for &(contender, link) in &contenders {
                machine::wait_until_idle(0.3).await;
                let result = match BASELINES.contains(&contender) {
                    true => run_baseline(&backlog, link, contender).await,
                    false => run_relay(&backlog, link, contender).await,
                };
                println!("{result}");
                report.drained.push(result);
            }
        }
        backlog.remove().await;
        report.save(options);
    }
}

fn select_contenders(shape: BacklogShape) -> Vec<Contender> {
    if shape.name == LARGE_BACKLOG {
        return vec![Contender::Outboxd];
    }
    if !shape.format.has_router() {
        // Another build can be a release that requires the router.
        return vec![Contender::Outboxd, Contender::DebeziumTuned];
    }
    let mut contenders = vec![
        Contender::Outboxd,
        Contender::OtherBuild,
        Contender::DebeziumTuned,
    ];
    if UNTUNED_BACKLOGS.contains(&shape.name) {
        contenders.push(Contender::DebeziumDefault);
    }
    if EXACTLY_ONCE_BACKLOGS.contains(&shape.name) {
        contenders.extend(Contender::EXACTLY_ONCE);
    }
    if BASELINE_BACKLOGS.contains(&shape.name) {
        contenders.extend(BASELINES);
    }
    contenders
}

/// The CPU time of the brokers and of the whole machine at the start of a run.
struct CpuSnapshot<'d> {
    destination: &'d Destination,
    broker_cpu: f64,
    all_cpu: f64,
    taken_at: Instant,
}

impl<'d> CpuSnapshot<'d> {
    fn now(destination: &'d Destination) -> Self {
        Self {
            destination,
            broker_cpu: destination.cpu_seconds(),
            all_cpu: machine::total_cpu_seconds(),
            taken_at: Instant::now(),
        }
    }

    fn broker_cpu(&self) -> f64 {
        self.destination.cpu_seconds() - self.broker_cpu
    }

    /// Returns the cores used by unrelated processes, excluding the broker and `known` CPU seconds.
    fn other_cores(&self, known: f64) -> f64 {
        let all = machine::total_cpu_seconds() - self.all_cpu;
        (all - known - self.broker_cpu()) / self.taken_at.elapsed().as_secs_f64()
    }
}

async fn run_relay(backlog: &Backlog<'_>, link: &Link, contender: Contender) -> DrainResult {
    run_relay_for(backlog.begin_run().await, backlog, link, contender).await
}

/// Drains the backlog in a run that has its topics and its slot, and removes both.
pub async fn run_relay_for(
    run: BenchRun<'_>,
    backlog: &Backlog<'_>,
    link: &Link,
    contender: Contender,
) -> DrainResult {
    let (testbed, events) = (backlog.testbed(), backlog.shape.events);
    let spec = RelaySpec {
        format: backlog.shape.format,
        ..run.relay_spec(link, &backlog.database, Goal::Throughput)
    };
    let relay = Relay::new(contender, &spec);
    let before = CpuSnapshot::now(run.destination);
    let forwarders = [link, &run.destination.link].map(Link::watch_forwarder);
    let own_cpu = machine::cpu_seconds(std::process::id()).expect("the benchmark's CPU time");
    let postmaster = testbed.postmaster();
    let server_cpu = machine::family_cpu_seconds(postmaster);
    let mut process = relay.start();
    relay.submit_connector().await;
    let (mut ready, mut first, mut half) = (None, None, None);
    let mut stalls = StallTracker::default();
    let (mut last_count, mut done, mut relay_cpu) = (0, process.started, 0.0);
    loop {
        let count = run.topics.count();
        let now = Instant::now();
        if ready.is_none() && (count > 0 || relay.is_running().await) {
            ready = Some(now);
        }
        if count > last_count {
            (last_count, done, relay_cpu) = (count, now, cpu(&process));
            first.get_or_insert(now);
        }
        if (1..events).contains(&count) {
            stalls.observe(backlog.confirmed_lsn(&run.slot).await);
        }
        if count >= events / 2 {
            half.get_or_insert((now, count, cpu(&process)));
        }
        if count >= events && (!contender.is_exactly_once() || now - done >= SETTLE_TIME) {
            break;
        }
        let is_stuck = process.has_exited() || done.elapsed() > 5 * WAIT_TIMEOUT;
        assert!(!is_stuck, "{count} of {events} events:\n{}", relay.log());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // The server's work for batches goes on after their last event.
    tokio::time::sleep(SETTLE_TIME).await;
    let walsender_cpu = machine::family_cpu_seconds(postmaster) - server_cpu;
    let own_cpu =
        machine::cpu_seconds(std::process::id()).expect("the benchmark's CPU time") - own_cpu;
    let forwarder_cpu = forwarders
        .iter()
        .filter_map(|cpu| cpu())
        .reduce(|sum, cpu| sum + cpu);
    let known = relay_cpu + walsender_cpu + own_cpu + forwarder_cpu.unwrap_or_default();
    let other_cores = before.other_cores(known);
    let broker_cpu = before.broker_cpu();
    let peak = machine::peak_megabytes(process.pid()).expect("the relay is running");
    let footprint = Footprint::of(&process, run.destination);
    let shutdown_time = process.stop();
    // Debezium confirms nothing after the last event unless it receives further changes.
    let is_outboxd = contender.is_outboxd();
    let confirmed = backlog.is_confirmed(&run.slot).await;
    let mut delivered = run.topics.count();
    if contender.is_exactly_once() {
        assert_eq!(delivered, last_count, "the drain had not ended");
        let read = |topic: &String| isolation::read_committed(&run.topics.address, topic);
        delivered = run
            .topics
            .names
            .iter()
            .map(|topic| read(topic).len() as u64)
            .sum();
        assert!(delivered >= events, "{delivered} of {events} events");
    }
    run.clean_up().await;

    let since = |from: Option<Instant>| (done - from.expect("delivery started")).as_secs_f64();
    let per_million = |cpu: f64| cpu * 1e6 / events as f64;
    let (half_at, half_count, half_cpu) = half.expect("half of the events arrived");
    let remaining = (events - half_count.min(events)) as f64;
    let per_second = events as f64 / since(ready);
    // outboxd needs no warm-up, and decodes batches ahead, which would flatter its second half.
    let warm_per_second = if is_outboxd {
        per_second
    } else {
        remaining / since(Some(half_at)).max(0.001)
    };
    DrainResult {
        contender: contender.name().to_owned(),
        backlog: backlog.shape.name.to_owned(),
        link: link.name.clone(),
        events,
        first_seconds: first.map(|first| (first - process.started).as_secs_f64()),
        per_second,
        second_half_per_second: Some(warm_per_second),
        second_half_cpu: Some((relay_cpu - half_cpu) * 1e6 / remaining.max(1.0)),
        cpu: per_million(relay_cpu),
        walsender_cpu: Some(per_million(walsender_cpu)),
        broker_cpu: Some(per_million(broker_cpu)),
        forwarder_cpu: forwarder_cpu.map(per_million),
        temporary_bytes: None,
        peak_megabytes: Some(peak),
        footprint: Some(footprint),
        stop_seconds: Some(shutdown_time.as_secs_f64()),
        longest_unconfirmed_seconds: Some(stalls.longest.as_secs_f64()),
        confirmed_at_the_end: is_outboxd.then_some(confirmed),
        came_twice: Some(delivered - events),
        other_cores,
    }
}

/// Tracks the longest time for which the confirmed position did not advance.
#[derive(Default)]
struct StallTracker {
    last: Option<(String, Instant)>,
    longest: Duration,
}

impl StallTracker {
    fn observe(&mut self, confirmed: Option<String>) {
        let Some(confirmed) = confirmed else { return };
        match &self.last {
            Some((last, since)) if *last == confirmed => {
                self.longest = self.longest.max(since.elapsed());
            }
            _ => self.last = Some((confirmed, Instant::now())),
        }
    }
}

async fn run_baseline(backlog: &Backlog<'_>, link: &Link, contender: Contender) -> DrainResult {
    let testbed = backlog.testbed();
    let run = backlog.begin_run().await;
    let spec = run.relay_spec(link, &backlog.database, Goal::Throughput);
    let (arguments, events) =
        Baseline::arguments(contender, &spec, backlog.shape.events).expect("a baseline contender");
    let temporary_before = backlog.temporary_bytes().await;
    let (before, forwarder_cpu) = (CpuSnapshot::now(&testbed.local), link.watch_forwarder());
    let (timing, walsender_cpu) = baseline::run(&arguments).await;
    let forwarder_cpu = forwarder_cpu();
    let known =
        timing.cpu_seconds + walsender_cpu.unwrap_or_default() + forwarder_cpu.unwrap_or_default();
    let mut temporary_bytes = None;
    if contender == Contender::SqlReader {
        eventually(
            "the backend has exited and left its statistics",
            async || {
                timing
                    .backend
                    .and_then(machine::cpu_seconds)
                    .is_none()
                    .then_some(())
            },
        )
        .await;
        temporary_bytes = Some(backlog.temporary_bytes().await - temporary_before);
    }
    let per_million = |cpu: f64| cpu * 1e6 / events as f64;
    let is_producer = contender == Contender::Producer;
    let result = DrainResult {
        contender: contender.name().to_owned(),
        backlog: backlog.shape.name.to_owned(),
        link: link.name.clone(),
        events,
        first_seconds: None,
        per_second: events as f64 / timing.seconds,
        second_half_per_second: None,
        second_half_cpu: None,
        cpu: per_million(timing.cpu_seconds),
        walsender_cpu: walsender_cpu.map(per_million),
        broker_cpu: is_producer.then(|| per_million(before.broker_cpu())),
        forwarder_cpu: forwarder_cpu.map(per_million),
        temporary_bytes: temporary_bytes.map(|bytes| bytes / events as f64),
        peak_megabytes: None,
        footprint: None,
        stop_seconds: None,
        longest_unconfirmed_seconds: None,
        confirmed_at_the_end: None,
        came_twice: None,
        // The producer first loads its rows with SQL, which would count as unrelated load.
        other_cores: if is_producer {
            0.0
        } else {
            before.other_cores(known)
        },
    };
    run.clean_up().await;
    result
}

fn cpu(process: &RelayProcess) -> f64 {
    machine::cpu_seconds(process.pid()).unwrap_or_default()
}
