//! Decides how long to wait before the sink is polled for reports again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::{sleep, sleep_until};

use super::broker_health::BrokerHealth;
use crate::clock;
use crate::sink::Reports;

/// The interval between polls for client events while nothing is in flight.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The interval between polls for delivery reports if no further event arrives.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The interval while a Kafka transaction's commit waits for reports, and consumers wait too.
const COMMIT_POLL_INTERVAL: Duration = Duration::from_micros(500);
/// The number of outstanding reports that can arrive within one tick of the timer.
const LAST_REPORTS: usize = 4;
/// The age of the oldest record after which short intervals no longer speed up a commit.
const MAX_COMMIT_POLL_TIME: Duration = Duration::from_millis(200);

/// The initial wait when progress depends on a delivery report.
const SHORT_WAIT: Duration = Duration::from_micros(200);
const MAX_SHORT_WAITS: u32 = 100;
/// The wait when reports are slow because a broker is unavailable or overloaded.
const LONG_WAIT: Duration = Duration::from_millis(20);

/// The timing of the polls. Some clients report nothing unless they are polled, so every wait ends
/// after a delay even without a signal.
pub(super) struct ReportWait {
    reports: Arc<Reports>,
    broker_health: BrokerHealth,
    /// The time at which the sink was last polled.
    pub(super) last_polled: Instant,
    /// The number of consecutive eager waits that produced no report.
    empty_waits: u32,
}

impl ReportWait {
    pub(super) fn new(reports: Arc<Reports>, broker_health: BrokerHealth) -> Self {
        Self {
            reports,
            broker_health,
            last_polled: clock::now(),
            empty_waits: 0,
        }
    }

    /// Waits until the next regular poll is due. `commit_reports` is the number of reports that a
    /// commit waits for, and `oldest` is the time since which the oldest event has been waiting.
    ///
    /// On a low-volume stream, waking up for every delivery is not worthwhile: a delivery report
    /// only triggers a status update to the server, which is sent at most every few milliseconds.
    pub(super) async fn until_due(
        &self,
        is_idle: bool,
        commit_reports: Option<usize>,
        oldest: Option<Instant>,
    ) {
        let is_recent = |since: Instant| self.last_polled < since + MAX_COMMIT_POLL_TIME;
        let interval = match commit_reports.filter(|_| oldest.is_some_and(is_recent)) {
            _ if is_idle => IDLE_POLL_INTERVAL,
            None => POLL_INTERVAL,
            Some(..=LAST_REPORTS) => return clock::sleep_briefly(SHORT_WAIT).await,
            Some(_) => COMMIT_POLL_INTERVAL,
        };

        let due = self.last_polled + interval;
        self.until_signal_or(sleep_until(due.into())).await;
    }

    /// Waits briefly, or longer once many waits in a row have produced no report.
    pub(super) async fn eagerly(&mut self) {
        self.empty_waits = self.empty_waits.saturating_add(1);
        if self.empty_waits > MAX_SHORT_WAITS {
            self.until_signal_or(sleep(LONG_WAIT)).await;
        } else {
            clock::sleep_briefly(SHORT_WAIT).await;
        }
    }

    /// Makes the next eager waits brief again.
    pub(super) fn reset(&mut self) {
        self.empty_waits = 0;
    }

    /// Waits until the sink signals a report, the brokers' health changes, or the delay elapses.
    async fn until_signal_or(&self, delay: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = self.reports.notified() => {}
            () = self.broker_health.changed() => {}
            () = delay => {}
        }
    }
}
