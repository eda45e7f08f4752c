//! Scheduling of standby status updates.
//!
//! A silent server is probed, and the connection is abandoned after the server's own
//! `wal_sender_timeout` (rule R10).

use std::time::Duration;

use tokio::time::Instant;

use crate::model::{ConfirmedLsn, Lsn};

/// The status update intervals and the response timeout. All are derived from the session's
/// `wal_sender_timeout`, after which the server disconnects a silent client (rule R10).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FeedbackTimeouts {
    /// The maximum interval between status updates.
    report_interval: Duration,
    /// The idle time after which a reply is requested.
    request_reply_after: Duration,
    /// The idle time after which the connector is reported as not ready.
    overdue_after: Duration,
}

impl FeedbackTimeouts {
    /// Kept short so that a reply can be requested from an idle server in time.
    const MAX_REPORT_INTERVAL: Duration = Duration::from_secs(5);
    const MAX_REQUEST_REPLY_AFTER: Duration = Duration::from_secs(4);
    const MAX_OVERDUE_AFTER: Duration = Duration::from_secs(9);

    /// Derives the timeouts from `status.update.interval.ms` and `wal_sender_timeout`.
    pub(crate) fn new(configured_interval: Duration, wal_sender_timeout: Duration) -> Self {
        let quarter = wal_sender_timeout / 4;
        Self {
            report_interval: configured_interval
                .min(quarter)
                .min(Self::MAX_REPORT_INTERVAL)
                .max(Feedback::MIN_REPLY_INTERVAL),
            request_reply_after: quarter.min(Self::MAX_REQUEST_REPLY_AFTER),
            overdue_after: (quarter * 3).min(Self::MAX_OVERDUE_AFTER),
        }
    }
}

/// The scheduler that decides which position to report to the server, and when (rules R1 and R5).
///
/// An update is sent when the confirmed position advances, when the server requests one, and at
/// least once per interval, so that the session does not time out while the broker is slow. If the
/// server has been idle for a while, the update requests a reply, so that a dead connection is
/// detected (rule R10).
#[derive(Debug)]
pub(crate) struct Feedback {
    timeouts: FeedbackTimeouts,
    reported_lsn: ConfirmedLsn,
    reported_at: Instant,
    is_reply_requested: bool,
    /// The first and the highest COMMIT end or keepalive position received on this connection.
    received: Option<(Lsn, Lsn)>,
    /// The time of the last message from the server.
    last_activity: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FeedbackReport {
    /// The position. It never decreases, nor exceeds the last position received on this connection.
    pub(crate) position: ConfirmedLsn,
    /// Whether the server must reply.
    pub(crate) reply_requested: bool,
}

impl Feedback {
    /// The minimum interval between updates while the position advances. It is short enough that a
    /// crash causes few duplicates, and long enough that the cost is negligible.
    const MIN_UPDATE_INTERVAL: Duration = Duration::from_millis(10);
    /// The minimum interval between replies. A server that is shutting down requests thousands of
    /// replies per second.
    const MIN_REPLY_INTERVAL: Duration = Duration::from_millis(10);
    const UNREAD_INTERVAL: Duration = Duration::from_millis(100);

    /// Creates the state for a new connection.
    pub(crate) fn new(timeouts: FeedbackTimeouts, now: Instant) -> Self {
        Self {
            timeouts,
            reported_lsn: ConfirmedLsn::NONE,
            reported_at: now,
            is_reply_requested: false,
            received: None,
            last_activity: now,
        }
    }

    /// Records that the server requested a reply.
    pub(crate) fn on_reply_requested(&mut self) {
        self.is_reply_requested = true;
    }

    /// Records a position received in a COMMIT or keepalive message.
    pub(crate) fn received(&mut self, position: Lsn) {
        let (_, highest) = self.received.get_or_insert((position, position));
        *highest = position.max(*highest);
    }

    /// Returns the highest position that was received on this connection.
    pub(crate) fn position(&self) -> Lsn {
        self.received.map_or(Lsn::ZERO, |(_, highest)| highest)
    }

    /// Sends updates more often, because only a failed one shows that an unread stream has ended.
    pub(crate) fn on_unread(&mut self) {
        let interval = &mut self.timeouts.report_interval;
        *interval = Self::UNREAD_INTERVAL.min(*interval);
    }

    /// Returns as much of the confirmed position as this connection has passed. A position from an
    /// earlier connection can be behind the slot, if another process has read it since. Before
    /// PostgreSQL 14.19, 15.14, 16.10 and 17.6, reporting that would move the slot back.
    fn limit(&self, confirmed: ConfirmedLsn) -> ConfirmedLsn {
        match self.received {
            Some((first, highest)) if confirmed.lsn() >= first => confirmed.at_most(highest),
            _ => ConfirmedLsn::NONE,
        }
    }

    /// Resets the idle timer, after a server message or a period in which the socket was not read.
    pub(crate) fn reset_idle_timer(&mut self, now: Instant) {
        self.last_activity = now;
    }

    /// Returns the time since the last message from the server.
    pub(crate) fn idle_time(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.last_activity)
    }

    /// Returns whether a response from the server is overdue.
    pub(crate) fn is_response_overdue(&self, now: Instant) -> bool {
        self.idle_time(now) >= self.timeouts.overdue_after
    }

    /// Returns the time at which the next update is due, given the current confirmed position.
    pub(crate) fn due_at(&self, confirmed: ConfirmedLsn) -> Instant {
        let interval = if self.limit(confirmed) > self.reported_lsn {
            Self::MIN_UPDATE_INTERVAL
        } else if self.is_reply_requested {
            Self::MIN_REPLY_INTERVAL
        } else {
            self.timeouts.report_interval
        };
        self.reported_at + interval
    }

    /// Returns the update to send now, and records it as sent.
    pub(crate) fn report(&mut self, confirmed: ConfirmedLsn, now: Instant) -> FeedbackReport {
        self.reported_lsn = self.reported_lsn.max(self.limit(confirmed));
        self.reported_at = now;
        self.is_reply_requested = false;

        FeedbackReport {
            position: self.reported_lsn,
            reply_requested: self.idle_time(now) >= self.timeouts.request_reply_after,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn confirmed_at(offset: u64) -> ConfirmedLsn {
        ConfirmedLsn::everything_before(Lsn::new(offset))
    }

    /// Returns timeouts with this update interval and a `wal_sender_timeout` of one minute.
    fn timeouts(interval: Duration) -> FeedbackTimeouts {
        FeedbackTimeouts {
            report_interval: interval,
            ..FeedbackTimeouts::new(interval, 60 * SECOND)
        }
    }

    /// Returns the state of a connection that has received WAL from position 1 to 100.
    fn feedback(interval: Duration, start: Instant) -> Feedback {
        let mut feedback = Feedback::new(timeouts(interval), start);
        feedback.received(Lsn::new(1));
        feedback.received(Lsn::new(100));
        feedback
    }

    #[test]
    fn update_is_due_on_progress_request_or_interval() {
        let start = Instant::now();
        let mut feedback = feedback(10 * SECOND, start);
        assert_eq!(feedback.due_at(ConfirmedLsn::NONE), start + 10 * SECOND);
        assert_eq!(
            feedback.due_at(confirmed_at(5)),
            start + Feedback::MIN_UPDATE_INTERVAL
        );
        feedback.on_reply_requested();
        assert_eq!(
            feedback.due_at(ConfirmedLsn::NONE),
            start + Feedback::MIN_REPLY_INTERVAL
        );
        assert_eq!(
            feedback.report(confirmed_at(5), start + SECOND).position,
            confirmed_at(5)
        );
        assert_eq!(feedback.due_at(confirmed_at(5)), start + 11 * SECOND);
    }

    #[test]
    fn reported_position_never_decreases() {
        let start = Instant::now();
        let mut feedback = feedback(SECOND, start);
        feedback.report(confirmed_at(9), start);
        assert_eq!(
            feedback.report(confirmed_at(3), start).position,
            confirmed_at(9)
        );
    }

    #[test]
    fn reported_position_is_among_those_received() {
        let start = Instant::now();
        let mut feedback = Feedback::new(timeouts(10 * SECOND), start);
        assert_eq!(
            feedback.report(confirmed_at(50), start).position,
            ConfirmedLsn::NONE
        );
        assert_eq!(feedback.due_at(confirmed_at(50)), start + 10 * SECOND);
        feedback.received(Lsn::new(30));
        assert_eq!(
            feedback.report(confirmed_at(20), start).position,
            ConfirmedLsn::NONE
        );
        assert_eq!(
            feedback.report(confirmed_at(50), start).position,
            confirmed_at(30)
        );
        feedback.received(Lsn::new(70));
        assert_eq!(
            feedback.report(confirmed_at(50), start).position,
            confirmed_at(50)
        );
    }

    #[test]
    fn reply_is_requested_from_idle_server() {
        let start = Instant::now();
        let mut feedback = feedback(SECOND, start);
        assert!(
            !feedback
                .report(confirmed_at(1), start + SECOND)
                .reply_requested
        );
        assert!(
            feedback
                .report(confirmed_at(1), start + 5 * SECOND)
                .reply_requested
        );
        feedback.reset_idle_timer(start + 5 * SECOND);
        assert!(
            !feedback
                .report(confirmed_at(1), start + 6 * SECOND)
                .reply_requested
        );
        assert_eq!(feedback.idle_time(start + 7 * SECOND), 2 * SECOND);
    }

    #[test]
    fn update_interval_is_capped_to_keep_session_alive() {
        let report = |configured_interval, timeout| {
            FeedbackTimeouts::new(configured_interval, timeout).report_interval
        };
        assert_eq!(report(10 * SECOND, 60 * SECOND), 5 * SECOND);
        assert_eq!(report(SECOND, 60 * SECOND), SECOND);
        assert_eq!(report(30 * SECOND, 8 * SECOND), 2 * SECOND);
    }

    /// Includes a `wal_sender_timeout` as short as one second.
    #[test]
    fn reply_is_requested_before_response_is_overdue() {
        let start = Instant::now();
        for timeout in [1, 2, 3, 5, 10, 60, 3600].map(|seconds| seconds * SECOND) {
            let timeouts = FeedbackTimeouts::new(10 * SECOND, timeout);
            let mut feedback = Feedback::new(timeouts, start);
            let requested_at = loop {
                let now = feedback.due_at(ConfirmedLsn::NONE);
                if feedback.report(ConfirmedLsn::NONE, now).reply_requested {
                    break now;
                }
            };
            assert!(requested_at <= start + timeout / 2, "{timeout:?}");
            assert!(!feedback.is_response_overdue(requested_at), "{timeout:?}");
            assert!(feedback.is_response_overdue(start + timeout * 3 / 4));
        }
    }
}
