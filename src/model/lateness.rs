//! The rule that decides, for every source, whether events are late and how the backlog is changing.
//!
//! A *delay* is the age of the oldest undelivered event, by the database's clock. Only events have
//! one, so the changes of other tables never make a connector late.

use std::cmp::Ordering;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Timestamp;
use super::test_hooks::delay_limit;

/// The delay from which events are late. `outboxd alerts` has the same default.
const LATE_AFTER: Duration = Duration::from_secs(60);

pub(crate) fn is_late(delay: Duration) -> bool {
    delay >= delay_limit(LATE_AFTER)
}

/// What is known about the oldest undelivered event. The maximum is that of several outboxes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OldestEvent {
    /// No event is pending.
    None,
    Recent(Duration),
    /// Events may be pending, and may have any age.
    Unknown,
    Late(Duration),
}

impl OldestEvent {
    pub(crate) fn with_age(age: Duration) -> Self {
        if is_late(age) {
            Self::Late(age)
        } else {
            Self::Recent(age)
        }
    }

    pub(crate) fn with_age_seconds(seconds: f64) -> Self {
        Self::with_age(Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX))
    }

    /// Judges the pending rows of a table. Without a column for the creation time, they have no age.
    pub(crate) fn of_rows(pending: u64, age_seconds: Option<f64>) -> Self {
        if pending == 0 {
            return Self::None;
        }
        age_seconds.map_or(Self::Unknown, Self::with_age_seconds)
    }

    /// Judges a commit time. Both times must be from the same clock.
    pub(crate) fn committed_at(commit: Timestamp, now: Timestamp) -> Self {
        let micros = u64::try_from(now.0.saturating_sub(commit.0)).unwrap_or_default();
        Self::with_age(Duration::from_micros(micros))
    }

    pub(crate) const fn is_late(self) -> bool {
        matches!(self, Self::Late(_))
    }

    pub(crate) const fn delay(self) -> Option<Duration> {
        match self {
            Self::None => Some(Duration::ZERO),
            Self::Recent(age) | Self::Late(age) => Some(age),
            Self::Unknown => None,
        }
    }
}

/// A connector's backlog at one time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BacklogSample {
    pub(crate) delay: Duration,
    /// The size in the source's own unit, such as rows or bytes of its log.
    pub(crate) size: Option<u64>,
    /// The number of events that have been delivered so far.
    pub(crate) delivered: u64,
}

/// The direction in which a backlog is changing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum BacklogTrend {
    Shrinking,
    Growing,
    Unchanged,
}

impl BacklogTrend {
    /// Compares two samples. The size decides, because the delay rises even while a burst is being
    /// drained. Returns `None` if the size does not show the deliveries, as within one large
    /// transaction or above the limit of a count.
    pub(crate) fn between(earlier: BacklogSample, later: BacklogSample) -> Option<Self> {
        let sizes = earlier.size.zip(later.size);
        match sizes.map(|(earlier, later)| later.cmp(&earlier)) {
            Some(Ordering::Less) => Some(Self::Shrinking),
            Some(Ordering::Greater) => Some(Self::Growing),
            _ if later.delay < earlier.delay => Some(Self::Shrinking),
            Some(Ordering::Equal) if later.delivered == earlier.delivered => Some(Self::Unchanged),
            _ => None,
        }
    }
}

impl fmt::Display for BacklogTrend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Shrinking => "shrinking",
            Self::Growing => "growing",
            Self::Unchanged => "unchanged",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::BacklogTrend::{Growing, Shrinking, Unchanged};
    use super::*;

    #[test]
    fn events_are_late_after_a_minute_and_unknown_hides_only_recent_ones() {
        let [future, recent, late, ancient] =
            [-5.0, 59.9, 60.0, f64::INFINITY].map(OldestEvent::with_age_seconds);
        assert_eq!(future.delay(), Some(Duration::ZERO));
        assert!(!recent.is_late() && late.is_late() && ancient.is_late());
        assert!([OldestEvent::None, recent, OldestEvent::Unknown, late].is_sorted());
    }

    #[test]
    fn trend_follows_the_size_before_the_delay() {
        let sample = |seconds, size, delivered| BacklogSample {
            delay: Duration::from_secs(seconds),
            size,
            delivered,
        };
        for (case, later, expected) in [
            ("a burst drains", sample(130, Some(400), 9), Some(Shrinking)),
            ("writes surge", sample(90, Some(600), 9), Some(Growing)),
            ("blocked", sample(130, Some(500), 0), Some(Unchanged)),
            ("one transaction", sample(130, Some(500), 9), None),
            ("a capped count", sample(90, Some(500), 9), Some(Shrinking)),
            ("no size", sample(130, None, 0), None),
        ] {
            let trend = BacklogTrend::between(sample(100, Some(500), 0), later);
            assert_eq!(trend, expected, "{case}");
        }
    }
}
