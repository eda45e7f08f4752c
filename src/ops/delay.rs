//! Collects the facts from which a running connector's delay and the trend of its backlog follow.
//!
//! Polled tables report the age of their oldest row. A log is delivered in commit order, so its
//! oldest event is the first one in flight. With none in flight, the delay is zero only if the
//! reader is near the end of the log.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::{Duration, Instant, SystemTime};

use super::ConnectorStatus;
use crate::clock;
use crate::model::{
    BacklogSample, BacklogTrend, CaptureView, Cause, LogEnds, Lsn, OldestEvent, Problem, SlotView,
    Timestamp, format_age, is_late, scale_interval,
};

/// The time for which a delivered event's delay stands for that of the next one. If reading is the
/// slow stage, nothing is in flight for most of the time.
const LAST_DELAY_LIFETIME: Duration = Duration::from_secs(10);
/// The period of a trend. Half of it suffices, since sources measure their backlog every 10 s.
const TREND_PERIOD: Duration = Duration::from_secs(30);
/// The error of a database's time, which may be rounded to seconds.
const CLOCK_PRECISION: Duration = Duration::from_secs(1);

/// What a connector has reported about its delay.
#[derive(Debug, Default)]
pub(super) struct DelayWatch {
    /// The microseconds by which the database's clock is ahead of this host's.
    clock_offset: i64,
    /// The commit time of the log's oldest event in flight.
    oldest_commit: Option<Timestamp>,
    /// The time and the delay of the log's last delivered event.
    last_delivery: Option<(Instant, OldestEvent)>,
    wal_ends: LogEnds<Lsn>,
    /// Whether a change log's reader may have late events ahead of it.
    is_far_behind: bool,
    /// The size of a change log's backlog.
    log_backlog: Option<u64>,
    /// The samples of the last period, while the connector is behind.
    samples: VecDeque<(Instant, BacklogSample)>,
    is_lateness_logged: bool,
}

impl DelayWatch {
    fn judge(&self, commit: Timestamp, now: Timestamp) -> OldestEvent {
        OldestEvent::committed_at(commit, Timestamp(now.0.saturating_add(self.clock_offset)))
    }

    fn add_sample(&mut self, sample: BacklogSample, now: Instant) {
        let period = scale_interval(TREND_PERIOD);
        self.samples.retain(|(at, _)| now <= *at + period);
        self.samples.push_back((now, sample));
    }

    /// Returns the first and the last sample, if they are far enough apart to be compared.
    fn comparable_samples(&self) -> Option<(BacklogSample, BacklogSample)> {
        let measured = self
            .samples
            .iter()
            .find(|(_, sample)| sample.size.is_some());
        let (start, first) = *measured.or(self.samples.front())?;
        let (end, last) = *self.samples.back()?;
        (end >= start + scale_interval(TREND_PERIOD) / 2).then_some((first, last))
    }
}

/// The facts.
impl ConnectorStatus {
    /// Records the database's time, from a query that began at `asked_at` and has just returned.
    /// Only the difference that the query's duration cannot explain counts as an offset.
    pub(crate) fn record_database_time(&self, time: Timestamp, asked_at: SystemTime) {
        let earliest = Timestamp::from(asked_at - CLOCK_PRECISION);
        let latest = Timestamp::from(clock::wall_time() + CLOCK_PRECISION);
        let local = time.max(earliest).min(latest);
        self.delay_watch().clock_offset = time.0.saturating_sub(local.0);
    }

    /// Sets the commit time of the oldest event in flight, if it is from a log.
    pub(crate) fn set_oldest_commit(&self, commit: Option<Timestamp>) {
        self.delay_watch().oldest_commit = commit;
    }

    /// Records the commit time of a log's event that was acknowledged at this time of this host.
    pub(crate) fn record_delivered_commit(&self, commit: Timestamp, now: Timestamp) {
        let mut watch = self.delay_watch();
        watch.last_delivery = Some((clock::now(), watch.judge(commit, now)));
    }

    /// Records where the WAL ends at the start of a stream.
    pub(crate) fn set_initial_wal_end(&self, end: Lsn) {
        self.delay_watch().wal_ends = LogEnds::starting_at(end);
    }

    /// Records where the WAL ends now, and how far the slot has come.
    pub(super) fn record_wal_end(&self, slot: &SlotView) {
        let Some((confirmed, lag)) = slot.confirmed_flush.zip(slot.confirmed_lag) else {
            return;
        };

        let current_end = Lsn::new(confirmed.offset().saturating_add(lag));
        let mut watch = self.delay_watch();
        watch.wal_ends.observe(current_end, clock::now());
        watch.wal_ends.pass(|end| *end <= confirmed);
    }

    /// Sets whether the unread part of a change log may have events that are already late.
    pub(crate) fn set_far_behind(&self, is_far_behind: bool) {
        self.delay_watch().is_far_behind = is_far_behind;
    }

    /// Returns whether events are late or halfway there, so that the backlog's size is needed.
    pub(crate) fn is_behind(&self) -> bool {
        !self.delay_watch().samples.is_empty()
    }

    /// Sets the size of a change log's backlog, in any one unit.
    pub(crate) fn set_log_backlog(&self, size: Option<u64>) {
        self.delay_watch().log_backlog = size;
    }
}

/// What follows from them.
impl ConnectorStatus {
    /// Returns what is known about the oldest undelivered event.
    pub(super) fn oldest_event(&self, now: Instant) -> OldestEvent {
        let tables = self.tables();
        match tables.iter().map(|(_, table)| table.oldest_row()).max() {
            Some(oldest) => oldest,
            None => self.oldest_in_log(now),
        }
    }

    fn oldest_in_log(&self, now: Instant) -> OldestEvent {
        let is_ready = self.health().check_ready(now).is_ok();
        let (in_flight, _) = self.counters().unacknowledged();
        let unread = self.oldest_unread(now);

        let watch = self.delay_watch();
        match (watch.oldest_commit, watch.last_delivery) {
            (Some(commit), _) if in_flight > 0 => watch.judge(commit, clock::wall_time().into()),
            // A connector that does not read its log cannot know what is in it.
            _ if !is_ready || self.counters().is_snapshot_running() => OldestEvent::Unknown,
            (_, Some((at, delay))) if now < at + scale_interval(LAST_DELAY_LIFETIME) => {
                delay.max(unread)
            }
            _ => unread,
        }
    }

    /// Judges the part of the log that has not been read, or not even captured.
    fn oldest_unread(&self, now: Instant) -> OldestEvent {
        let capture_age = self.capture_view().map_or(0, |capture| capture.age);
        let is_capture_stale = capture_age > u64::from(CaptureView::MAX_IDLE_AGE);

        if self.is_reader_far_behind(now) || is_capture_stale {
            OldestEvent::Unknown
        } else {
            OldestEvent::None
        }
    }

    /// Returns whether the unread part of the log may have events that are already late.
    pub(super) fn is_reader_far_behind(&self, now: Instant) -> bool {
        let confirmed = self.confirmed();

        let mut watch = self.delay_watch();
        watch.wal_ends.pass(|end| Some(*end) <= confirmed);
        watch.is_far_behind || watch.wal_ends.is_far_behind(now)
    }

    /// Returns the size of the backlog, in the source's own unit.
    pub(super) fn backlog_size(&self, now: Instant) -> Option<u64> {
        let tables = self.tables();
        if !tables.is_empty() {
            return Some(tables.iter().map(|(_, table)| table.pending_rows).sum());
        }
        if let Some(slot) = self.slot_watch().last(now) {
            return slot.view.filter(|_| !slot.is_stale)?.confirmed_lag;
        }
        self.delay_watch().log_backlog
    }

    pub(super) fn backlog_trend(&self) -> Option<BacklogTrend> {
        let (first, last) = self.delay_watch().comparable_samples()?;
        BacklogTrend::between(first, last)
    }

    /// Returns the problem of late events. For polled tables, it names the table with the oldest row.
    pub(super) fn lateness(&self, now: Instant) -> Option<Problem> {
        let OldestEvent::Late(delay) = self.oldest_event(now) else {
            return None;
        };

        let tables = self.tables();
        let (cause, subject) = match tables.iter().max_by_key(|(_, table)| table.oldest_row()) {
            Some((name, _)) => (Cause::RowsLate, format!("Events from {name}")),
            None => (Cause::EventsLate, "Events".to_owned()),
        };
        let trend = match self.backlog_trend() {
            Some(trend) => format!("The backlog is {trend}."),
            None => "It is not known yet whether the backlog is shrinking.".to_owned(),
        };

        let detail = format!("{subject} are {} late. {trend}", format_age(delay));
        Some(Problem::new(cause, detail))
    }

    /// Samples the backlog, and logs when lateness begins and ends. A backlog that is gone before
    /// its trend can be measured is not logged.
    pub(super) fn track_delay(&self, now: Instant) {
        let delay = self.oldest_event(now).delay();
        match delay.filter(|delay| is_late(delay.saturating_mul(2))) {
            Some(delay) => {
                let sample = BacklogSample {
                    delay,
                    size: self.backlog_size(now),
                    delivered: self.counters().events(),
                };
                self.delay_watch().add_sample(sample, now);
            }
            None => self.delay_watch().samples.clear(),
        }

        let lateness = self.lateness(now);
        let mut watch = self.delay_watch();
        match lateness {
            Some(problem) if !watch.is_lateness_logged && watch.comparable_samples().is_some() => {
                watch.is_lateness_logged = true;
                drop(watch);
                tracing::warn!(cause = %problem.cause, "{problem}");
            }
            None if watch.is_lateness_logged && delay.is_some() => {
                watch.is_lateness_logged = false;
                drop(watch);
                tracing::info!("Events are no longer late.");
            }
            _ => {}
        }
    }
}
