//! Hooks that let integration tests alter outboxd's behaviour.
//!
//! They have no effect without the `failpoints` feature, which is disabled in releases.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::LazyLock;
use std::time::Duration;

fn env_var(name: &str) -> Option<String> {
    cfg!(feature = "failpoints")
        .then(|| std::env::var(name).ok())
        .flatten()
}

/// Returns the interval divided by `OUTBOXD_TEST_HURRY`.
///
/// Use this only for delays between checks and retries. A shortened timeout would expire on a busy
/// machine.
pub(crate) fn scale_interval(interval: Duration) -> Duration {
    static DIVISOR: LazyLock<u32> = LazyLock::new(|| {
        let divisor = env_var("OUTBOXD_TEST_HURRY").and_then(|text| text.parse().ok());
        divisor.unwrap_or(1).max(1)
    });
    interval / *DIVISOR
}

/// Like [`scale_interval`], for a check that is costly to repeat. `OUTBOXD_TEST_RARE_CHECKS` exempts
/// it, for tests that do not depend on it.
pub(crate) fn scale_check_interval(interval: Duration) -> Duration {
    match env_var("OUTBOXD_TEST_RARE_CHECKS") {
        Some(_) => interval,
        None => scale_interval(interval),
    }
}

/// Returns the limit divided by `OUTBOXD_TEST_LIMIT_DIVISOR`, or by 100 in unit tests, so that a few
/// rows can exceed it.
pub(crate) fn scale_limit(limit: usize) -> usize {
    static DIVISOR: LazyLock<usize> = LazyLock::new(|| {
        let divisor = env_var("OUTBOXD_TEST_LIMIT_DIVISOR").and_then(|text| text.parse().ok());
        divisor.unwrap_or(if cfg!(test) { 100 } else { 1 }).max(1)
    });
    (limit / *DIVISOR).max(1)
}

/// Returns the delay from which events are late, unless `OUTBOXD_TEST_LATE_AFTER` gives another in
/// seconds. Like a timeout, it is not shortened along with the intervals.
pub(super) fn delay_limit(limit: Duration) -> Duration {
    static SECONDS: LazyLock<Option<u64>> =
        LazyLock::new(|| env_var("OUTBOXD_TEST_LATE_AFTER")?.parse().ok());
    SECONDS.map_or(limit, Duration::from_secs)
}

/// Returns whether `OUTBOXD_TEST_SPREAD` is set, with which a Kafka producer adds its extra clients
/// even if no requests queue.
pub(crate) fn always_spreads() -> bool {
    env_var("OUTBOXD_TEST_SPREAD").is_some()
}

/// Returns the address of an HTTP client. If `OUTBOXD_TEST_REMOTE_CLIENTS` is set, every client
/// appears to be remote, so that tests do not need a second network interface.
pub(crate) fn client_address(actual: IpAddr) -> IpAddr {
    match env_var("OUTBOXD_TEST_REMOTE_CLIENTS") {
        // Reserved for documentation (RFC 5737).
        Some(_) => Ipv4Addr::new(198, 51, 100, 1).into(),
        None => actual,
    }
}
