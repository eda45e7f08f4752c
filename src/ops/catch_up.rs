//! Logs a connector's progress through a backlog or a snapshot, for every source.
//!
//! The monitor samples the counters once a second, so events pay nothing for this. Only work that
//! lasts is logged, and only while it advances: a connector that is stuck reports a problem instead.

#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use super::ConnectorStatus;
use crate::model::{format_age, format_size, quantity};

/// The delay from which a connector is behind.
const MIN_DELAY: Duration = Duration::from_secs(10);
/// The number of pending rows from which it is behind, if the rows have no creation time.
const MIN_ROWS: u64 = 1000;
/// The number of pending rows at which a table's count stops.
const MAX_COUNTED_ROWS: u64 = 100_000;
/// The time before the first line. It doubles after each line, up to the maximum.
const FIRST_INTERVAL: Duration = Duration::from_secs(10);
const MAX_INTERVAL: Duration = Duration::from_secs(60);

/// Where a connector is in relation to the application's latest events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BacklogState {
    Near,
    /// It is sending the rows that predate its position.
    Snapshot,
    /// It has old events or many rows left.
    Backlog,
    /// It is reading an old part of the log, which may have no events.
    OldLog,
    Unknown,
}

/// A connector's totals at one time.
#[derive(Debug, Clone, Copy)]
struct CounterSample {
    at: Instant,
    delivered: u64,
    /// A number that rises with each confirmed position.
    steps: u64,
}

/// A period in which a connector is behind.
#[derive(Debug)]
struct BehindPeriod {
    /// The totals at the last line, or at the beginning.
    reported: CounterSample,
    interval: Duration,
    has_line: bool,
}

/// What the log has said about a connector's backlog.
#[derive(Debug, Default)]
pub(super) struct CatchUpLog {
    previous: Option<CounterSample>,
    period: Option<BehindPeriod>,
}

/// A line that is due.
#[derive(Debug, Clone, Copy)]
enum CatchUpLine {
    Progress { events_per_second: f64 },
    CaughtUp,
}

impl CatchUpLog {
    /// Returns the line that is due, if any. The state was measured at `measured_at`.
    fn observe(
        &mut self,
        sample: CounterSample,
        state: BacklogState,
        measured_at: Instant,
    ) -> Option<CatchUpLine> {
        let previous = self.previous.replace(sample).unwrap_or(sample);
        let has_delivered = sample.delivered > previous.delivered;
        let has_advanced = match state {
            BacklogState::Near => {
                let period = self.period.take()?;
                return period.has_line.then_some(CatchUpLine::CaughtUp);
            }
            BacklogState::Unknown => {
                // A backlog that has been announced outlasts a reconnection.
                self.period.take_if(|period| !period.has_line);
                return None;
            }
            BacklogState::Snapshot | BacklogState::Backlog => has_delivered,
            BacklogState::OldLog => has_delivered || sample.steps > previous.steps,
        };

        let period = self.period.get_or_insert(BehindPeriod {
            reported: sample,
            interval: FIRST_INTERVAL,
            has_line: false,
        });
        let elapsed = sample.at.saturating_duration_since(period.reported.at);
        // Rows that were counted earlier may all have been delivered since.
        let is_confirmed = measured_at > period.reported.at;
        if elapsed < period.interval || !has_advanced || !is_confirmed {
            return None;
        }

        let events = sample.delivered.saturating_sub(period.reported.delivered);
        *period = BehindPeriod {
            reported: sample,
            interval: MAX_INTERVAL.min(period.interval * 2),
            has_line: true,
        };
        let events_per_second = events as f64 / elapsed.as_secs_f64();
        Some(CatchUpLine::Progress { events_per_second })
    }
}

impl ConnectorStatus {
    /// Samples the connector, and returns the line about its backlog that is due, if any.
    pub(super) fn track_catch_up(&self, now: Instant) -> Option<String> {
        let steps = self.progress().steps();
        let sample = CounterSample {
            at: now,
            delivered: self.counters().events(),
            steps,
        };
        let state = self.backlog_state(now);
        let tables = self.tables();
        let counted_at = tables.iter().filter_map(|(_, table)| table.seen).max();

        let measured_at = counted_at.unwrap_or(now);
        let line = self.catch_up_log().observe(sample, state, measured_at)?;

        let events = quantity(sample.delivered, "event", "events");
        let total = format!("{events} delivered since the start");
        let CatchUpLine::Progress { events_per_second } = line else {
            return Some(format!("Caught up: {total}."));
        };

        let decimals = usize::from(events_per_second < 1.0);
        let progress = format!("{total}, now {events_per_second:.decimals$}/s");
        if state == BacklogState::Snapshot {
            let rows = self.snapshot_progress().map(|rows| format!("; {rows}"));
            return Some(format!("Snapshot: {progress}{}.", rows.unwrap_or_default()));
        }

        let delay = self.oldest_event(now).delay();
        let mut parts = vec![progress];
        parts.extend(delay.map(|delay| format!("{} behind", format_age(delay))));
        parts.extend(self.describe_backlog(now));
        Some(format!("Catching up: {}.", parts.join("; ")))
    }

    fn backlog_state(&self, now: Instant) -> BacklogState {
        if self.counters().is_snapshot_running() {
            return BacklogState::Snapshot;
        }

        let tables = self.tables();
        let rows: u64 = tables.iter().map(|(_, table)| table.pending_rows).sum();
        let is_counted = !tables.is_empty() && tables.iter().all(|(_, table)| table.is_current);
        match self.oldest_event(now).delay() {
            Some(delay) if delay >= MIN_DELAY => BacklogState::Backlog,
            Some(_) => BacklogState::Near,
            None if self.health().check_ready(now).is_err() => BacklogState::Unknown,
            None if rows >= MIN_ROWS => BacklogState::Backlog,
            None if is_counted => BacklogState::Near,
            None if self.is_reader_far_behind(now) => BacklogState::OldLog,
            None => BacklogState::Unknown,
        }
    }

    /// Describes what is left in the source's own unit, if that says more than the delay.
    fn describe_backlog(&self, now: Instant) -> Option<String> {
        let size = self.backlog_size(now)?;
        if !self.tables().is_empty() {
            let bound = if size >= MAX_COUNTED_ROWS {
                "at least "
            } else {
                ""
            };
            return Some(format!("{bound}{} left", quantity(size, "row", "rows")));
        }

        let log = if self.class().database.has_binlog() {
            "binlog"
        } else {
            // Change tables have no slot, and measure their backlog in seconds.
            self.slot_watch().last(now).map(|_| "WAL")?
        };
        Some(format!("{} of {log} left", format_size(size)))
    }
}
