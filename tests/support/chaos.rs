//! The parts that chaos tests share: fault schedules, connection faults and a supervisor.

pub mod brokers;
pub mod connections;
pub mod lanes;
pub mod supervisor;

use std::str::FromStr;
use std::time::{Duration, Instant};

/// The effect of a fault, or the reason why it had none.
pub type Effect = Result<String, String>;

/// The maximum time to wait for a fault to have a visible effect.
pub const EFFECT_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns a setting that `dev/checks/chaos` passes, such as `MINUTES`, unless it is empty.
pub fn setting<T: FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(format!("OUTBOXD_CHAOS_{name}")).ok();
    let text = text.filter(|text| !text.is_empty())?;
    let value = text.parse();
    Some(value.unwrap_or_else(|_| panic!("{text} is not a valid value for {name}")))
}

/// Returns whether `dev/checks/chaos` asks for exactly-once delivery.
pub fn is_exactly_once() -> bool {
    setting::<u8>("EXACTLY_ONCE").is_some_and(|value| value != 0)
}

/// Returns a random duration from a range of milliseconds.
pub fn milliseconds(random: &mut fastrand::Rng, range: std::ops::Range<u64>) -> Duration {
    Duration::from_millis(random.u64(range))
}

/// Waits until the condition is true. Fails with `timeout_message` after [`EFFECT_TIMEOUT`].
pub async fn wait_for_effect(
    timeout_message: &str,
    condition: impl Fn() -> bool,
) -> Result<(), String> {
    wait_until(EFFECT_TIMEOUT, timeout_message, condition).await
}

/// Waits until the condition is true. Fails with `timeout_message` after `timeout`.
pub async fn wait_until(
    timeout: Duration,
    timeout_message: &str,
    condition: impl Fn() -> bool,
) -> Result<(), String> {
    let deadline = Instant::now() + timeout;
    while !condition() {
        if Instant::now() > deadline {
            return Err(timeout_message.to_owned());
        }
        super::sleep_poll_interval().await;
    }
    Ok(())
}
