//! The resources of a worker that runs for hours under a light load.

use std::time::Duration;

use procfs::process::Process;

use super::limit::limit_mib;
use super::selected_days;
use super::site::{GROUP, Site, assert_running};
use crate::support::size_from_env;
use crate::support::worker::Worker;

const INTERVALS: u32 = 24;
const COLUMNS: [&str; 8] = [
    "Resident KiB",
    "Anonymous KiB",
    "Descriptors",
    "Threads",
    "Offsets KiB",
    "Configs KiB",
    "Status KiB",
    "Events KiB",
];

type Sample = [f64; COLUMNS.len()];

fn take_sample(site: &Site, worker: &Worker) -> Sample {
    assert_running(worker);
    let process = Process::new(worker.process.pid().try_into().unwrap());
    let status = process.and_then(|process| process.status()).unwrap();
    let (threads, descriptors) = worker.process.thread_and_fd_counts();

    let sizes = site.topic_sizes();
    let topic_kib = |prefix: &str| {
        let topics = sizes.iter().filter(|(name, _)| name.starts_with(prefix));
        topics.map(|(_, bytes)| bytes).sum::<u64>() / 1024
    };
    [
        status.vmrss.unwrap(),
        status.rssanon.unwrap(),
        descriptors as u64,
        threads as u64,
        topic_kib(&format!("{GROUP}-offsets")),
        topic_kib(&format!("{GROUP}-configs")),
        topic_kib(&format!("{GROUP}-status")),
        topic_kib("t_"),
    ]
    .map(|value| value as f64)
}

/// Returns the slope of each column's least-squares line, per sample.
fn fit_slopes(samples: &[Sample]) -> Sample {
    let middle = (samples.len() - 1) as f64 / 2.0;
    let distances = || (0..samples.len()).map(|index| index as f64 - middle);
    let variance: f64 = distances().map(|distance| distance * distance).sum();

    std::array::from_fn(|column| {
        let pairs = distances().zip(samples);
        let products = pairs.map(|(distance, sample)| distance * sample[column]);
        products.sum::<f64>() / variance
    })
}

fn print_row(label: &str, cells: [impl std::fmt::Display; COLUMNS.len()]) {
    let cells = cells.map(|cell| format!("{cell:>13}"));
    println!("| {label:>13} | {} |", cells.join(" | "));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run it with `make bench-age MINUTES=120`"]
async fn long_run_stays_within_the_limit() {
    let minutes = size_from_env("OUTBOXD_TEST_MINUTES", 120) as u64;
    let interval = Duration::from_secs(minutes * 60) / INTERVALS;
    let site = Site::create(selected_days()[0]).await;
    let _proxy = site.start_proxy().await;
    let worker = site.setup.spawn().await;

    println!();
    print_row("Minute", COLUMNS);
    print_row("--:", ["--:"; COLUMNS.len()]);
    let mut samples = Vec::new();
    site.under_load(async {
        site.wait_until_streaming(&worker).await;
        let mut ticks = tokio::time::interval(interval);
        for number in 0..=INTERVALS {
            ticks.tick().await;
            let sample = take_sample(&site, &worker);
            let minute = (interval * number).as_secs_f64() / 60.0;
            print_row(&format!("{minute:.1}"), sample);
            samples.push(sample);
        }
        site.wait_until_streaming(&worker).await;
    })
    .await;

    // The first half includes the start's reads, and the release of their memory.
    let slopes = fit_slopes(&samples[samples.len() / 2..]);
    let per_hour = slopes.map(|slope| format!("{:+.1}", slope * 3600.0 / interval.as_secs_f64()));
    print_row("Trend an hour", per_hour);

    let peak = worker.process.peak_memory_kib() / 1024;
    println!("\nPeak memory: {peak} MiB, of {} MiB", limit_mib());
    for line in worker.process.warnings_and_errors() {
        println!("{line}");
    }
    assert!(peak < limit_mib(), "the worker has exceeded its limit");
}
