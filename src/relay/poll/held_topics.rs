//! Topics and queues that do not accept events, such as missing or full ones.
//!
//! Their rows stay in the table instead of filling the producer's queue, so that other destinations
//! are not delayed. One row at a time is sent as a trial, and its acknowledgement ends the hold.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::model::{Cause, Problem, RelationId, scale_interval};
use crate::source::poll::RowId;

/// The pause between a trial that was withdrawn and the next.
const TRIAL_INTERVAL: Duration = Duration::from_secs(5);

/// The topics whose rows are not sent, by name.
#[derive(Debug, Default)]
pub(super) struct HeldTopics {
    topics: BTreeMap<String, HeldTopic>,
    /// Whether all rows have the same topic, so that holding it would make room for nothing.
    has_fixed_topic: bool,
}

#[derive(Debug)]
struct HeldTopic {
    reason: Problem,
    /// The values of the route column that are known to lead to the topic.
    routes: BTreeSet<String>,
    trial: Trial,
    /// Whether later rows with the same keys may go to other topics meanwhile.
    is_bypassed: bool,
}

/// The state of the attempt that shows whether a held topic accepts events again.
#[derive(Debug, PartialEq, Eq)]
enum Trial {
    /// No row is sent to the topic until this time.
    NotBefore(Instant),
    /// The topic's rows are read, and the first becomes the trial.
    Wanted,
    /// This row has been sent.
    InFlight(RelationId, RowId),
}

impl HeldTopics {
    pub(super) fn new(has_fixed_topic: bool) -> Self {
        Self {
            has_fixed_topic,
            ..Self::default()
        }
    }

    pub(super) fn can_hold(&self) -> bool {
        !self.has_fixed_topic
    }

    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub(super) fn contains(&self, topic: &str) -> bool {
        self.topics.contains_key(topic)
    }

    /// Holds the topic's rows. A topic that is already held keeps its reason unless one is given.
    pub(super) fn hold(
        &mut self,
        topic: &str,
        reason: Option<Problem>,
        is_bypassed: bool,
        now: Instant,
    ) {
        let held = self.topics.entry(topic.to_owned()).or_insert(HeldTopic {
            reason: Problem::new(
                Cause::DestinationUnavailable,
                format!("{topic} does not accept events; check that it exists and is not full"),
            ),
            routes: BTreeSet::new(),
            trial: Trial::Wanted,
            is_bypassed,
        });
        held.is_bypassed = is_bypassed;
        held.trial = Trial::NotBefore(now + scale_interval(TRIAL_INTERVAL));

        // A new producer inherits the rejection that ended the last, which is not this topic's fault.
        if let Some(reason) = reason.filter(|reason| reason.cause != Cause::EventRejected) {
            held.reason = reason;
        }
    }

    /// Returns whether no held topic holds back the other rows with its keys.
    pub(super) fn are_bypassed(&self) -> bool {
        self.topics.values().all(|held| held.is_bypassed)
    }

    /// Returns why the first topic is held.
    pub(super) fn reason(&self) -> Option<Problem> {
        self.topics.values().next().map(|held| held.reason.clone())
    }

    /// Returns the route values whose rows must not be read.
    pub(super) fn routes(&self) -> Vec<&str> {
        let topics = self
            .topics
            .values()
            .filter(|held| held.trial != Trial::Wanted);
        let routes = topics.flat_map(|held| &held.routes);
        routes.map(String::as_str).collect()
    }

    /// Returns whether a row for this topic may be sent, possibly as a trial.
    pub(super) fn admit(
        &mut self,
        topic: &str,
        route: &str,
        table: RelationId,
        row: &RowId,
    ) -> bool {
        let Some(held) = self.topics.get_mut(topic) else {
            return true;
        };
        held.routes.insert(route.to_owned());

        let is_wanted = held.trial == Trial::Wanted;
        if is_wanted {
            held.trial = Trial::InFlight(table, row.clone());
        }
        is_wanted
    }

    /// Schedules the trials that are due, and replaces those that are no longer in flight. Returns
    /// whether rows must be read for them.
    pub(super) fn schedule_trials(
        &mut self,
        now: Instant,
        mut is_unmarked: impl FnMut(RelationId, &RowId) -> bool,
    ) -> bool {
        let mut is_any_wanted = false;
        for held in self.topics.values_mut() {
            match &held.trial {
                Trial::NotBefore(time) if *time <= now => {
                    held.trial = Trial::Wanted;
                    is_any_wanted = true;
                }
                Trial::InFlight(table, row) if !is_unmarked(*table, row) => {
                    held.trial = Trial::NotBefore(now + scale_interval(TRIAL_INTERVAL));
                }
                _ => {}
            }
        }
        is_any_wanted
    }

    /// Releases the topics whose trial is among these delivered rows. Returns whether there was one.
    pub(super) fn on_delivered<'r>(
        &mut self,
        table: RelationId,
        rows: impl Iterator<Item = &'r RowId> + Clone,
    ) -> bool {
        let count = self.topics.len();
        self.topics.retain(|_, held| match &held.trial {
            Trial::InFlight(id, trial) => *id != table || rows.clone().all(|row| row != trial),
            _ => true,
        });
        self.topics.len() < count
    }

    /// Forgets the topics for which no row was found, after every table has been read to its end.
    ///
    /// `awaited` is the topic of the oldest record in flight. It stays held, because that record can
    /// be a dead letter, which is sent without being a trial.
    pub(super) fn on_caught_up(&mut self, awaited: Option<&str>) {
        self.topics
            .retain(|topic, held| held.trial != Trial::Wanted || awaited == Some(topic));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_trial_at_a_time_is_sent_until_it_is_delivered() {
        let (table, now) = (RelationId(1), Instant::now());
        let [first, second] = [1, 2].map(|key| RowId::from_bytes(&[key]));
        let mut topics = HeldTopics::default();
        let reason = Some(Problem::new(Cause::DestinationUnavailable, "it is full"));
        topics.hold("full", reason.clone(), false, now);
        assert!(topics.admit("other", "b", table, &first));
        assert!(!topics.admit("full", "a", table, &first));
        assert_eq!(topics.routes(), ["a"]);

        assert!(topics.schedule_trials(now + TRIAL_INTERVAL, |_, _| true));
        assert!(topics.routes().is_empty());
        assert!(topics.admit("full", "a", table, &first));
        assert!(!topics.admit("full", "a", table, &second));
        topics.on_caught_up(None);
        assert!(!topics.on_delivered(table, [&second].into_iter()));
        assert_eq!(topics.reason(), reason);
        assert!(topics.on_delivered(table, [&first].into_iter()) && topics.is_empty());
    }
}
