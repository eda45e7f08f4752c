//! Tracking of the last observed state of a replication slot.

use std::time::{Duration, Instant};

use crate::model::SlotView;

/// The last observed state of the slot.
#[derive(Debug, Default)]
pub(super) struct SlotWatch {
    latest: Option<(Instant, Option<SlotView>)>,
    /// Whether the latest query for the slot failed.
    is_stale: bool,
    has_existed: bool,
    /// The name of the slot that is observed in place of the configured one, during a first start.
    pub(super) holding_slot: Option<String>,
    /// The name and state of the slot that holds a new position after the configured one was lost.
    pub(super) recovery_slot: Option<(String, SlotView)>,
    /// The time at which this process first saw the slot inactive. PostgreSQL reports this only in
    /// version 17 and later.
    inactive_since: Option<Instant>,
}

/// The latest observation of the slot.
#[derive(Debug, Clone, Copy)]
pub(super) struct SlotObservation<'s> {
    /// `None` if the slot does not exist.
    pub(super) view: Option<&'s SlotView>,
    /// Time since the observation.
    pub(super) age: Duration,
    /// Whether the server has stopped responding since the observation.
    pub(super) is_stale: bool,
    /// Whether any observation has found the slot.
    pub(super) has_existed: bool,
    /// The slot's name, if it is not the configured one.
    pub(super) holding_slot: Option<&'s str>,
}

impl SlotWatch {
    /// Records an observation (`None` if the slot does not exist) and returns how long the slot has
    /// been inactive.
    pub(super) fn record(&mut self, view: Option<&SlotView>, now: Instant) -> Duration {
        let inactive_duration = match view {
            Some(view) if view.active => {
                self.inactive_since = None;
                Duration::ZERO
            }
            Some(SlotView {
                inactive: Some(time),
                ..
            }) => *time,
            _ => {
                let since = *self.inactive_since.get_or_insert(now);
                now.saturating_duration_since(since)
            }
        };
        self.latest = Some((now, view.cloned()));
        self.is_stale = false;
        self.has_existed |= view.is_some();
        inactive_duration
    }

    /// Records a failed or incomplete query. Returns whether the last observation predates the
    /// query and is therefore stale.
    pub(super) fn record_failure(&mut self, started_at: Instant) -> bool {
        self.is_stale = self
            .latest
            .as_ref()
            .is_some_and(|(observed_at, _)| *observed_at < started_at);
        self.is_stale
    }

    /// Returns the latest observation, or `None` before the first one.
    pub(super) fn last(&self, now: Instant) -> Option<SlotObservation<'_>> {
        let (observed_at, view) = self.latest.as_ref()?;
        Some(SlotObservation {
            view: view.as_ref(),
            age: now.saturating_duration_since(*observed_at),
            is_stale: self.is_stale,
            has_existed: self.has_existed,
            holding_slot: self.holding_slot.as_deref(),
        })
    }

    /// Returns the slot's last observed state, if the slot exists.
    pub(super) fn view(&self) -> Option<&SlotView> {
        self.latest.as_ref()?.1.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inactive_time_comes_from_server_or_local_tracking() {
        const SECOND: Duration = Duration::from_secs(1);
        let started_at = Instant::now();
        let mut watch = SlotWatch::default();
        let mut view = SlotView::default();
        assert_eq!(watch.record(Some(&view), started_at), Duration::ZERO);
        assert_eq!(
            watch.record(Some(&view), started_at + 20 * SECOND),
            20 * SECOND
        );
        view.inactive = Some(300 * SECOND);
        assert_eq!(
            watch.record(Some(&view), started_at + 30 * SECOND),
            300 * SECOND
        );
        view.active = true;
        assert_eq!(
            watch.record(Some(&view), started_at + 40 * SECOND),
            Duration::ZERO
        );
        view.active = false;
        view.inactive = None;
        assert_eq!(
            watch.record(Some(&view), started_at + 50 * SECOND),
            Duration::ZERO
        );
        assert_eq!(watch.record(None, started_at + 60 * SECOND), 10 * SECOND);
        assert!(watch.view().is_none());
    }

    #[test]
    fn observation_becomes_stale_after_a_failed_query() {
        let started_at = Instant::now();
        let later = started_at + Duration::from_secs(60);
        let mut watch = SlotWatch::default();
        assert!(!watch.record_failure(started_at) && watch.last(started_at).is_none());
        watch.record(Some(&SlotView::default()), started_at);
        assert!(
            !watch.record_failure(started_at),
            "the slot was observed during this query"
        );
        assert!(watch.record_failure(later));
        let observation = watch.last(later).unwrap();
        assert!(observation.is_stale && observation.age == Duration::from_secs(60));
        watch.record(None, later);
        assert!(!watch.last(later).unwrap().is_stale);
    }
}
