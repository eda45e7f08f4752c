//! The cost of a start, a rollout and a reconnection, at each age.

use std::time::{Duration, Instant};

use procfs::process::Process;

use super::limit::limit_mib;
use super::selected_days;
use super::site::{OFFSETS_TOPIC, Site, assert_running};
use crate::support::request_proxy::RequestProxy;
use crate::support::worker::Worker;

const MIB: f64 = 1024.0 * 1024.0;
/// The most memory that a greater age may take, relative to the least age above zero.
const MAX_GROWTH: f64 = 1.1;
/// The part of the offsets topic that a phase may fetch beyond its due, such as recent records again.
const READ_TOLERANCE: f64 = 0.1;
/// A phase ends when the worker has fetched less than 1 MiB in this time.
const QUIET_TIME: Duration = Duration::from_secs(15);

const HEADER: &str = "\
| Days | Phase        | Peak MiB |   CPU | Until all stream | Offsets topic, MiB | Times read |
|-----:|--------------|---------:|------:|-----------------:|-------------------:|-----------:|";

/// The measurements of one age.
struct Run {
    site: Site,
    days: f64,
    peak_mib: f64,
    violations: Vec<String>,
}

/// The counters at the beginning of a phase.
struct Phase {
    name: &'static str,
    /// How often the worker may read the offsets topic.
    allowed_reads: f64,
    started: Instant,
    cpu_seconds: f64,
    fetched_bytes: u64,
}

impl Phase {
    /// Begins a phase in which a new process starts.
    fn of_new_process(name: &'static str, proxy: &RequestProxy) -> Self {
        Self {
            name,
            allowed_reads: 1.0,
            started: Instant::now(),
            cpu_seconds: 0.0,
            fetched_bytes: proxy.fetched_bytes().positions,
        }
    }
}

impl Run {
    async fn measure(&mut self) {
        let proxy = self.site.start_proxy().await;
        let phase = Phase::of_new_process("start", &proxy);
        let mut first = self.site.setup.spawn().await;
        self.finish(phase, &first, &proxy).await;

        let phase = Phase::of_new_process("rollout", &proxy);
        let second = self.site.under_load(self.site.setup.start()).await;
        self.record_peak(&first);
        assert_eq!(first.process.stop().await, 0);
        self.finish(phase, &second, &proxy).await;

        drop(proxy);
        let proxy = self.site.start_proxy().await;
        let phase = Phase {
            allowed_reads: 0.0,
            cpu_seconds: cpu_seconds(&second),
            ..Phase::of_new_process("reconnection", &proxy)
        };
        self.site.end_sessions().await;
        self.finish(phase, &second, &proxy).await;
    }

    /// Waits until the worker streams and has ended its reads, and prints the phase's row.
    async fn finish(&mut self, phase: Phase, worker: &Worker, proxy: &RequestProxy) {
        let Self { site, days, .. } = &*self;
        let settle = async {
            site.wait_until_streaming(worker).await;
            let seconds = phase.started.elapsed().as_secs_f64();
            site.wait_for_cleanup(worker).await;
            wait_until_quiet(proxy).await;
            site.wait_until_streaming(worker).await;
            seconds
        };
        let seconds = site.under_load(settle).await;

        let name = phase.name;
        let peak = peak_mib(worker);
        let cpu = cpu_seconds(worker) - phase.cpu_seconds;
        let size = site.topic_sizes()[OFFSETS_TOPIC] as f64;
        let reads = (proxy.fetched_bytes().positions - phase.fetched_bytes) as f64 / size;
        println!(
            "| {days:4} | {name:12} | {peak:8.0} | {cpu:3.1} s | {seconds:14.1} s | {:18.1} | {reads:10.2} |",
            size / MIB
        );

        // A new topic consists of nothing but its recent records.
        if *days > 0.0 && reads > phase.allowed_reads + READ_TOLERANCE {
            let violation = format!("{days} days: the {name} read the topic {reads:.2} times");
            self.violations.push(violation);
        }
        self.record_peak(worker);
    }

    fn record_peak(&mut self, worker: &Worker) {
        self.peak_mib = self.peak_mib.max(peak_mib(worker));
    }
}

fn peak_mib(worker: &Worker) -> f64 {
    assert_running(worker);
    worker.process.peak_memory_kib() as f64 / 1024.0
}

fn cpu_seconds(worker: &Worker) -> f64 {
    let process = Process::new(worker.process.pid().try_into().unwrap());
    let stat = process.and_then(|process| process.stat()).unwrap();
    (stat.utime + stat.stime) as f64 / procfs::ticks_per_second() as f64
}

/// Gives up after a few minutes, so that a worker that never stops reading gets its row too.
async fn wait_until_quiet(proxy: &RequestProxy) {
    for _ in 0..20 {
        let before = proxy.fetched_bytes().all;
        tokio::time::sleep(QUIET_TIME).await;
        if proxy.fetched_bytes().all - before < 1 << 20 {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run it with `make bench-age`"]
async fn cost_does_not_grow_with_age() {
    let limit = limit_mib() as f64;
    let mut violations = Vec::new();
    let mut youngest_peak = None;

    println!("\n{HEADER}");
    for days in selected_days() {
        let mut run = Run {
            site: Site::create(days).await,
            days,
            peak_mib: 0.0,
            violations: Vec::new(),
        };
        run.measure().await;
        violations.append(&mut run.violations);

        let peak = run.peak_mib;
        if peak > limit {
            violations.push(format!("{days} days: {peak:.0} MiB exceed {limit} MiB"));
        }
        if days > 0.0 {
            let growth = peak / *youngest_peak.get_or_insert(peak);
            if growth > MAX_GROWTH {
                violations.push(format!("{days} days: {growth:.2} times the memory"));
            }
        }
    }
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}
