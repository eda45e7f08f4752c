//! Shared test support: services, databases, the outboxd process, consumers and workloads.

// Each test binary and benchmark uses only part of this module.
#![allow(dead_code, reason = "shared by several test binaries")]

pub mod ageing;
pub mod backlog;
pub mod chaos;
pub mod cluster;
pub mod collector;
pub mod competing_reader;
pub mod connect;
pub mod cosmos;
pub mod cosmos_proxy;
pub mod database;
pub mod exactly_once;
pub mod guide;
pub mod http;
pub mod java_stores;
pub mod memory;
pub mod missing_events;
pub mod mysql;
pub mod on_call;
pub mod outboxd;
pub mod pgbouncer;
pub mod polled;
mod printed_tsql;
pub mod prometheus;
pub mod proxy;
pub mod rabbitmq;
pub mod reconnect_loop;
pub mod registry;
pub mod request_proxy;
pub mod restricted_kafka;
pub mod role;
pub mod runbook;
pub mod second_slot;
pub mod secured_kafka;
pub mod service_bus;
pub mod services;
pub mod statement_filter;
pub mod tls_gateway;
pub mod token_server;
pub mod topic;
pub mod vector_files;
pub mod worker;
pub mod workload;

use std::time::{Duration, Instant};

/// The timeout for every wait in a test. It is generous so that tests pass on a busy machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Reserves a port for a program that cannot choose its own. No other test in this run gets the
/// same port.
pub fn free_port() -> u16 {
    services::run_dev_script("servers/free-port", &[])
        .parse()
        .expect("parse the port")
}

/// Returns a size from an environment variable, for running a test at full scale by hand.
pub fn size_from_env(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |text| text.parse().expect(name))
}

/// Returns the seed of a randomised test: `OUTBOXD_TEST_SEED`, or else 1.
pub fn seed() -> u64 {
    size_from_env("OUTBOXD_TEST_SEED", 1) as u64
}

/// Polls `check` until it returns `Some`. Panics with `description` after [`WAIT_TIMEOUT`], or as soon
/// as an outboxd process of the test has failed unexpectedly.
pub async fn eventually<T>(description: &str, mut check: impl AsyncFnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = check().await {
            return value;
        }
        outboxd::assert_no_relay_has_failed(description);
        let elapsed = started.elapsed();
        assert!(
            elapsed < WAIT_TIMEOUT,
            "timed out after {WAIT_TIMEOUT:?} waiting until: {description}"
        );
        // Each check costs CPU in the test, outboxd or a server, so poll less often as time passes.
        tokio::time::sleep((elapsed / 20).clamp(POLL_INTERVAL, 5 * POLL_INTERVAL)).await;
    }
}

/// The interval between checks of a condition. Tests wait for conditions, never for a fixed time.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

async fn sleep_poll_interval() {
    tokio::time::sleep(POLL_INTERVAL).await;
}

/// Removes duplicates, keeping the first occurrence of each item in order.
pub fn deduplicate<T: Ord + Clone>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = std::collections::BTreeSet::new();
    items
        .into_iter()
        .filter(|item| seen.insert(item.clone()))
        .collect()
}
