//! What the tests stand on: services, databases, the outboxd process, an independent consumer
//! and a workload that knows what it wrote.

// Each test binary and benchmark uses a part of this.
#![allow(dead_code, reason = "shared by several test binaries")]

pub mod cluster;
pub mod connect;
pub mod cosmos;
pub mod database;
pub mod http;
pub mod memory;
pub mod missing;
pub mod other_reader;
pub mod outboxd;
pub mod polled;
pub mod prometheus;
pub mod proxy;
pub mod runbook;
pub mod second_slot;
pub mod service_bus;
pub mod services;
pub mod token_server;
pub mod topic;
pub mod workload;

use std::time::{Duration, Instant};

/// How long anything may take before a test gives up. Generous: a busy machine is no failure.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// A port for a program that cannot choose its own. No other test of this run gets it.
pub fn free_port() -> u16 {
    services::dev("free-port", &[]).parse().expect("a port")
}

/// Asks until the answer is there; panics with `what` after [`PATIENCE`].
pub async fn eventually<T>(what: &str, mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(answer) = ask().await {
            return answer;
        }
        let waited = started.elapsed();
        assert!(waited < PATIENCE, "waited {PATIENCE:?} in vain: {what}");
        // Each check costs CPU in the test, in outboxd or in a server, so a long wait checks less often.
        tokio::time::sleep((waited / 20).clamp(PAUSE, 5 * PAUSE)).await;
    }
}

/// The pause between two checks of a condition; nothing else ever waits for a time.
const PAUSE: Duration = Duration::from_millis(20);

async fn pause() {
    tokio::time::sleep(PAUSE).await;
}

/// What comes first of each, in order: without what came again.
pub fn first_copies<T: Ord + Clone>(all: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = std::collections::BTreeSet::new();
    all.into_iter()
        .filter(|one| seen.insert(one.clone()))
        .collect()
}
