//! Periodic probing of the brokers.
//!
//! They are probed every few seconds unless they are acknowledging records. A throttled broker is
//! waited for, and reported as throttling (rule R10).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::broker_health::BrokerHealth;
use crate::model::{Cause, ExponentialBackoff, Problem, scale_interval};
use crate::sink::{Silence, SinkProbe};

/// The interval between broker probes.
pub(super) const INTERVAL: Duration = Duration::from_secs(4);
/// The minimum probe interval, however short the acknowledgement timeout is.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
/// The interval after the first probe. It doubles after each probe.
///
/// The client requests its producer ID when it receives the broker list. If it is not yet connected
/// to one of those brokers, it retries half a second later. This is the usual case, because the
/// client starts with only the bootstrap address and reconnects using each broker's name
/// (librdkafka 2.11 and later). Receiving the list again also triggers the request, so early probes
/// keep that delay from affecting the first event.
const FIRST_INTERVAL: Duration = Duration::from_millis(30);
/// The interval if probes are expensive: the longest time that an outage may go undetected.
const COSTLY_INTERVAL: Duration = Duration::from_secs(10);
/// The timeout for a probe.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Probes the brokers every few seconds, so that an outage is detected even with no records to
/// send, and determines why an event is stalled (rule R10). Runs until dropped.
pub(crate) async fn watch_brokers(probe: Arc<dyn SinkProbe>, health: BrokerHealth) {
    let mut schedule = ProbeSchedule::new(health.ack_timeout());
    loop {
        let started = Instant::now();
        match observe(&*probe).await {
            Observation::Responsive => diagnose_stall(&*probe, &health).await,
            // Throttling is a problem only once it makes an event overdue.
            Observation::Throttled(reason) => match health.overdue() {
                Some(event) => {
                    health.on_stalled(&event, Some(Problem::new(Cause::BrokerThrottling, reason)))
                }
                None => health.on_reachable(),
            },
            Observation::Undetermined => {}
            Observation::Unresponsive(reason) => health.set_reason(reason),
        }
        schedule.wait(started, probe.is_costly()).await;
    }
}

/// The result of one probe, with the reason to report.
#[derive(Debug, PartialEq, Eq)]
enum Observation {
    Responsive,
    Throttled(String),
    /// The brokers are running, and a later probe will tell why they did not respond.
    Undetermined,
    Unresponsive(Problem),
}

async fn observe(probe: &dyn SinkProbe) -> Observation {
    let Err(reason) = probe.check_reachable(PROBE_TIMEOUT).await else {
        return Observation::Responsive;
    };
    let silence = probe.explain_silence();
    // In these two cases, a new client would not change the result.
    let is_reachable = !matches!(silence, Silence::Throttled(_) | Silence::Unexplained)
        && probe.is_reachable_with_new_client(PROBE_TIMEOUT).await;
    interpret_silence(reason, silence, is_reachable)
}

/// Interprets a failed probe. A throttled connection is as silent as a broken one, and in both
/// cases a new client succeeds.
fn interpret_silence(
    reason: Problem,
    silence: Silence,
    is_reachable_with_new_client: bool,
) -> Observation {
    match silence {
        Silence::Throttled(throttle) => Observation::Throttled(throttle),
        _ if !is_reachable_with_new_client => Observation::Unresponsive(reason),
        Silence::ProbablyThrottled(throttle) => Observation::Throttled(throttle),
        Silence::Undetermined => Observation::Undetermined,
        Silence::AwaitingResponse => Observation::Unresponsive(Problem {
            detail: format!(
                "{reason}; new connections work, so the producer's connection is broken or throttled"
            ),
            ..reason
        }),
        Silence::Unexplained => Observation::Unresponsive(reason),
    }
}

/// The timers of [`watch_brokers`].
struct ProbeSchedule {
    intervals: ExponentialBackoff,
}

impl ProbeSchedule {
    /// Creates a schedule that diagnoses an overdue event soon after the acknowledgement timeout.
    fn new(ack_timeout: Duration) -> Self {
        let max_interval = ack_timeout.min(scale_interval(INTERVAL)).max(MIN_INTERVAL);
        Self {
            intervals: ExponentialBackoff::new(FIRST_INTERVAL, max_interval),
        }
    }

    /// Waits until the next probe is due, counted from the start of the last one.
    async fn wait(&mut self, last_started: Instant, is_costly: bool) {
        let interval = self.intervals.next_delay();
        let delay = if is_costly {
            scale_interval(COSTLY_INTERVAL)
        } else {
            interval
        };
        sleep_until(last_started + delay).await;
    }
}

/// Determines why an overdue event is stalled although the brokers respond.
async fn diagnose_stall(probe: &dyn SinkProbe, health: &BrokerHealth) {
    let Some(event) = health.overdue() else {
        health.on_reachable();
        return;
    };
    let reason = probe
        .diagnose_delay(&event.topic, event.since, PROBE_TIMEOUT)
        .await;
    health.on_stalled(&event, reason);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first ten delays between probes, in milliseconds.
    async fn probe_delays(ack_timeout_ms: u64, is_costly: bool) -> Vec<u128> {
        let mut schedule = ProbeSchedule::new(Duration::from_millis(ack_timeout_ms));
        let mut probe_delays = Vec::new();
        for _ in 0..10 {
            let started = Instant::now();
            schedule.wait(started, is_costly).await;
            probe_delays.push(started.elapsed().as_millis());
        }
        probe_delays
    }

    #[tokio::test(start_paused = true)]
    async fn probe_interval_doubles_up_to_four_seconds() {
        let expected = [30, 60, 120, 240, 480, 960, 1920, 3840, 4000, 4000];
        assert_eq!(probe_delays(30_000, false).await, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn short_ack_timeout_reduces_probe_interval_to_minimum() {
        assert_eq!(probe_delays(1000, false).await.last(), Some(&1000));
        assert_eq!(probe_delays(1, false).await.last(), Some(&250));
    }

    #[tokio::test(start_paused = true)]
    async fn costly_probes_are_ten_seconds_apart() {
        assert_eq!(probe_delays(1000, true).await, [10_000; 10]);
    }

    #[test]
    fn silence_is_throttling_only_if_the_brokers_are_running() {
        use Observation::{Throttled, Undetermined, Unresponsive};
        let silent = || Problem::new(Cause::BrokerUnavailable, "silent");
        let quota = || "quota".to_owned();
        let interpret = |silence, is_reachable| interpret_silence(silent(), silence, is_reachable);
        for (silence, is_reachable, expected) in [
            (Silence::Throttled(quota()), false, Throttled(quota())),
            (
                Silence::ProbablyThrottled(quota()),
                true,
                Throttled(quota()),
            ),
            (
                Silence::ProbablyThrottled(quota()),
                false,
                Unresponsive(silent()),
            ),
            (Silence::Undetermined, true, Undetermined),
            (Silence::Undetermined, false, Unresponsive(silent())),
            (Silence::Unexplained, false, Unresponsive(silent())),
        ] {
            assert_eq!(interpret(silence, is_reachable), expected);
        }
        let awaiting = interpret(Silence::AwaitingResponse, true);
        assert!(matches!(awaiting, Unresponsive(_)));
    }
}
