//! Settings through which integration tests change the program. Without the feature `failpoints`,
//! which no release has, they have no effect.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::LazyLock;
use std::time::Duration;

fn variable(name: &str) -> Option<String> {
    cfg!(feature = "failpoints")
        .then(|| std::env::var(name).ok())
        .flatten()
}

/// The interval, divided by `OUTBOXD_TEST_HURRY`.
///
/// Only for pauses between checks and retries. A shortened timeout would expire on a busy machine.
pub(crate) fn hurried(interval: Duration) -> Duration {
    static DIVISOR: LazyLock<u32> = LazyLock::new(|| {
        let divisor = variable("OUTBOXD_TEST_HURRY").and_then(|text| text.parse().ok());
        divisor.unwrap_or(1).max(1)
    });
    interval / *DIVISOR
}

/// The address of an HTTP client. With `OUTBOXD_TEST_REMOTE_CLIENTS` set, every client appears to be on
/// another host, so that a test needs no second network interface.
pub(crate) fn client_address(actual: IpAddr) -> IpAddr {
    match variable("OUTBOXD_TEST_REMOTE_CLIENTS") {
        // Reserved for documentation (RFC 5737).
        Some(_) => Ipv4Addr::new(198, 51, 100, 1).into(),
        None => actual,
    }
}
