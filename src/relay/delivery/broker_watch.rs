use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::broker_health::BrokerHealth;
use crate::model::hurried;
use crate::sink::Probe;

/// How often it is looked whether the brokers are there.
const INTERVAL: Duration = Duration::from_secs(4);
/// However soon an event has to be acknowledged, the brokers are not asked more often.
const LEAST_INTERVAL: Duration = Duration::from_millis(250);
/// The same after the first look; then twice as long each time.
///
/// The client asks for its producer id when it is told which brokers there are, and again half
/// a second later where it is not connected to one of them yet, as is usual: it knew the address
/// only, and starts again with each broker's name (librdkafka 2.11 and later). It also asks when it
/// is told again, so the first event need not wait for that.
const FIRST_INTERVAL: Duration = Duration::from_millis(30);
/// The same where asking is costly: as seldom as a broker's silence may stay unnoticed.
const COSTLY_INTERVAL: Duration = Duration::from_secs(10);
/// How long they may take to answer.
const PATIENCE: Duration = Duration::from_secs(3);
/// A producer that does not find the brokers is given up when a new client has found them for
/// this long: three times the client's longest pause between two attempts.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// Looks every few seconds whether the brokers answer, since without records to send nobody
/// would notice that they do not, and why they hold an event up (rule R10). Runs until dropped.
///
/// A client can lose them for ever: told by a broker just restarted or shut out for a moment that
/// there are no brokers, it forgets all it knew (librdkafka 2.10 to 2.13, issue 5301).
pub(crate) async fn watch_brokers(probe: Probe, trouble: BrokerHealth) {
    let mut schedule = ProbeSchedule::new(trouble.in_time());
    loop {
        let begun = Instant::now();
        let asked = probe.clone();
        // The client's questions block.
        let answer = tokio::task::spawn_blocking(move || {
            let why = asked.reachable(PATIENCE).err()?;
            Some((why, asked.reachable_anew(PATIENCE)))
        })
        .await;
        let (why, is_lost) = match answer {
            Ok(None) => (None, false),
            Ok(Some((why, is_there))) => (Some(why), is_there),
            Err(_) => (Some("asking the brokers failed".to_owned()), false),
        };
        match why {
            Some(why) => trouble.set_reason(why),
            None => ask_why_it_is_held_up(&probe, &trouble).await,
        }
        if schedule.is_stuck(is_lost) {
            probe.give_up();
            return;
        }
        schedule.wait(begun, probe.is_costly()).await;
    }
}

/// The timers of [`watch_brokers`].
struct ProbeSchedule {
    interval: Duration,
    max_interval: Duration,
    lost_since: Option<Instant>,
}

impl ProbeSchedule {
    /// An event is overdue after `in_time`, and should not wait much longer for a probe to explain why.
    fn new(in_time: Duration) -> Self {
        Self {
            interval: FIRST_INTERVAL,
            max_interval: in_time.min(hurried(INTERVAL)).max(LEAST_INTERVAL),
            lost_since: None,
        }
    }

    /// Records whether only a new client finds the brokers. True once that has lasted too long.
    fn is_stuck(&mut self, is_lost: bool) -> bool {
        if !is_lost {
            self.lost_since = None;
            return false;
        }
        self.lost_since.get_or_insert_with(Instant::now).elapsed() >= STUCK_AFTER
    }

    /// Waits until the next probe is due, counted from the start of the last one.
    async fn wait(&mut self, last_started: Instant, is_costly: bool) {
        let pause = match is_costly {
            true => hurried(COSTLY_INTERVAL),
            false => self.interval,
        };
        self.interval = self.max_interval.min(self.interval * 2);
        sleep_until(last_started + pause).await;
    }
}

/// The brokers answer; that they also take events is another matter.
async fn ask_why_it_is_held_up(probe: &Probe, trouble: &BrokerHealth) {
    let Some(event) = trouble.overdue() else {
        trouble.reachable();
        return;
    };
    let why = probe.held_up(&event.topic, event.since, PATIENCE).await;
    trouble.holds_up(&event, why);
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// The first ten pauses between probes, in milliseconds.
    async fn pauses(in_time_ms: u64, is_costly: bool) -> Vec<u128> {
        let mut schedule = ProbeSchedule::new(Duration::from_millis(in_time_ms));
        let mut pauses = Vec::new();
        for _ in 0..10 {
            let started = Instant::now();
            schedule.wait(started, is_costly).await;
            pauses.push(started.elapsed().as_millis());
        }
        pauses
    }

    #[tokio::test(start_paused = true)]
    async fn probe_interval_doubles_up_to_four_seconds() {
        let expected = [30, 60, 120, 240, 480, 960, 1920, 3840, 4000, 4000];
        assert_eq!(pauses(30_000, false).await, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn probe_interval_follows_a_short_acknowledgement_limit_down_to_250_ms() {
        assert_eq!(pauses(1000, false).await.last(), Some(&1000));
        assert_eq!(pauses(1, false).await.last(), Some(&250));
    }

    #[tokio::test(start_paused = true)]
    async fn costly_probes_are_ten_seconds_apart() {
        assert_eq!(pauses(1000, true).await, [10_000; 10]);
    }

    #[tokio::test(start_paused = true)]
    async fn producer_is_stuck_after_thirty_uninterrupted_seconds_without_brokers() {
        let mut schedule = ProbeSchedule::new(INTERVAL);
        assert!(!schedule.is_stuck(true));
        advance(Duration::from_secs(20)).await;
        assert!(!schedule.is_stuck(false));
        assert!(!schedule.is_stuck(true));
        advance(Duration::from_millis(29_999)).await;
        assert!(!schedule.is_stuck(true));
        advance(Duration::from_millis(1)).await;
        assert!(schedule.is_stuck(true));
    }
}
