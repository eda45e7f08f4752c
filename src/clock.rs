//! The time that the relay's decisions are based on.
//!
//! It follows tokio's clock, so a test that pauses that clock also controls timeouts, backoffs and
//! health.

use std::time::{Duration, Instant, SystemTime};

pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

pub(crate) fn elapsed(since: Instant) -> Duration {
    now().saturating_duration_since(since)
}

/// Returns the time of day. In unit tests, it advances with [`now`].
pub(crate) fn wall_time() -> SystemTime {
    let time = SystemTime::now();
    if !cfg!(test) {
        return time;
    }
    let (real, simulated) = (Instant::now(), now());
    time + simulated.saturating_duration_since(real) - real.saturating_duration_since(simulated)
}

/// Waits for less than a timer can, by blocking the thread once other tasks have had their turn.
pub(crate) async fn sleep_briefly(duration: Duration) {
    // A paused clock advances only for timers.
    if cfg!(test) {
        return tokio::time::sleep(duration).await;
    }
    tokio::task::yield_now().await;
    std::thread::sleep(duration);
}

/// Returns the time since the Unix epoch.
pub(crate) fn unix_time() -> Duration {
    wall_time()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default()
}

/// Returns the milliseconds since the Unix epoch, which is the unit of record timestamps.
pub(crate) fn unix_millis() -> i64 {
    i64::try_from(unix_time().as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn both_clocks_follow_a_paused_runtime() {
        const DAY: Duration = Duration::from_secs(86_400);
        let (start, start_time) = (now(), unix_time());
        tokio::time::sleep(DAY).await;
        assert_eq!(elapsed(start), DAY);
        assert!((unix_time() - start_time).abs_diff(DAY) < DAY / 24);
    }
}
