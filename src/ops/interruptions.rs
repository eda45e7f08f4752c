//! History of the periods during which a connector was not delivering events.

mod observe;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, SystemTime};

use serde::Serialize;

use super::metrics::unix_seconds;
use crate::model::Problem;

/// Maximum number of interruptions kept.
const MAX_INTERRUPTIONS: usize = 50;
/// Shorter interruptions are ignored: a broken connection is often restored within milliseconds.
const MIN_DURATION: Duration = Duration::from_secs(1);

/// The interruptions of a connector since the process started.
#[derive(Debug, Default)]
pub(super) struct Interruptions {
    history: VecDeque<Interruption>,
    current: Option<Interruption>,
    totals: BTreeMap<InterruptionKind, InterruptionTotals>,
}

/// The category of an interruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum InterruptionKind {
    /// The database, the broker or the network is unavailable.
    Waiting,
    /// Manual intervention is required.
    Failed,
    /// The connector was paused on request.
    Paused,
}

impl InterruptionKind {
    pub(super) const ALL: [Self; 3] = [Self::Waiting, Self::Failed, Self::Paused];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Failed => "failed",
            Self::Paused => "paused",
        }
    }
}

/// A period without delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Interruption {
    kind: InterruptionKind,
    started_at: SystemTime,
    /// The end time or, for an ongoing interruption, the time of the last observation.
    ended_at: SystemTime,
    /// The most frequent problem and its count. A server restart or a series of failed retries can
    /// produce several different errors.
    problem: (Problem, u32),
    /// The most recent other problem and its count.
    other_problem: Option<(Problem, u32)>,
}

/// An interruption as shown in API responses.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct InterruptionSummary {
    kind: InterruptionKind,
    /// Start time in Unix seconds.
    begin: f64,
    seconds: f64,
    /// Whether the interruption is ongoing.
    now: bool,
    /// The problem's detail. The field is older than typed causes.
    cause: String,
    cause_name: &'static str,
}

/// The count and total duration of the interruptions of one kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct InterruptionTotals {
    pub(super) count: u64,
    pub(super) duration: Duration,
}

impl Interruption {
    pub(super) fn new(kind: InterruptionKind, started_at: SystemTime, problem: Problem) -> Self {
        Self {
            kind,
            started_at,
            ended_at: started_at,
            problem: (problem, 1),
            other_problem: None,
        }
    }

    /// Extends the interruption with a new observation.
    fn extend(&mut self, problem: Problem, now: SystemTime) {
        self.ended_at = now.max(self.started_at);
        if self.problem.0 == problem {
            self.problem.1 += 1;
            return;
        }
        self.other_problem.take_if(|(other, _)| *other != problem);
        let other = self.other_problem.get_or_insert((problem, 0));
        other.1 += 1;
        if other.1 > self.problem.1 {
            std::mem::swap(&mut self.problem, other);
        }
    }

    fn duration(&self) -> Duration {
        self.ended_at
            .duration_since(self.started_at)
            .unwrap_or_default()
    }

    fn is_significant(&self) -> bool {
        self.duration() >= MIN_DURATION
    }
}

impl Interruptions {
    /// Ends the current interruption, if any. `since` is the best estimate of its end time.
    pub(super) fn end_current(&mut self, since: SystemTime, now: SystemTime) {
        if let Some(mut interruption) = self.current.take() {
            interruption.ended_at = match since >= interruption.started_at {
                true => since,
                // An overdue event causes no state change, so `since` predates the interruption.
                false => now.max(interruption.started_at),
            };
            self.archive(interruption);
        }
    }

    /// Records an ongoing interruption. A change of kind starts a new one.
    pub(super) fn observe(&mut self, observation: Interruption, now: SystemTime) {
        match &mut self.current {
            Some(current) if current.kind == observation.kind => {
                current.extend(observation.problem.0, now)
            }
            _ => {
                self.end_current(observation.started_at, now);
                self.current = Some(Interruption {
                    ended_at: now,
                    ..observation
                });
            }
        }
    }

    fn current_kind(&self) -> Option<InterruptionKind> {
        self.current.as_ref().map(|interruption| interruption.kind)
    }

    fn archive(&mut self, interruption: Interruption) {
        if !interruption.is_significant() {
            return;
        }
        let total = self.totals.entry(interruption.kind).or_default();
        total.count += 1;
        total.duration += interruption.duration();
        if self.history.len() == MAX_INTERRUPTIONS {
            self.history.pop_front();
        }
        self.history.push_back(interruption);
    }

    /// Returns the interruptions, newest first.
    pub(super) fn all(&self) -> Vec<InterruptionSummary> {
        let current = self
            .current
            .iter()
            .filter(|interruption| interruption.is_significant());
        let current = current.map(|interruption| InterruptionSummary::new(interruption, true));
        let past = self.history.iter().rev();
        current
            .chain(past.map(|interruption| InterruptionSummary::new(interruption, false)))
            .collect()
    }

    /// Returns the totals for a kind, including the ongoing interruption.
    pub(super) fn total(&self, kind: InterruptionKind) -> InterruptionTotals {
        let mut total = self.totals.get(&kind).copied().unwrap_or_default();
        let current = self.current.as_ref();
        if let Some(interruption) = current
            .filter(|interruption| interruption.kind == kind && interruption.is_significant())
        {
            total.count += 1;
            total.duration += interruption.duration();
        }
        total
    }
}

impl InterruptionSummary {
    fn new(interruption: &Interruption, is_ongoing: bool) -> Self {
        Self {
            kind: interruption.kind,
            begin: unix_seconds(interruption.started_at),
            seconds: interruption.duration().as_secs_f64(),
            now: is_ongoing,
            cause: interruption.problem.0.detail.clone(),
            cause_name: interruption.problem.0.cause.name(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;
    use crate::model::Cause;

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn waiting(begin: u64, detail: &str) -> Interruption {
        let problem = Problem::new(Cause::DatabaseUnavailable, detail);
        Interruption::new(InterruptionKind::Waiting, at(begin), problem)
    }

    #[test]
    fn records_start_duration_and_main_cause() {
        let mut interruptions = Interruptions::default();
        interruptions.observe(waiting(100, "the session was ended"), at(101));
        for now in 102..=159 {
            interruptions.observe(waiting(102, "no route"), at(now));
        }
        interruptions.observe(waiting(130, "starting up"), at(160));
        let interruption = &interruptions.all()[0];
        assert_eq!((interruption.begin, interruption.seconds), (100.0, 60.0));
        assert!(interruption.now && interruption.cause == "no route");
        assert_eq!(interruptions.total(InterruptionKind::Waiting).count, 1);

        // The error becomes permanent.
        let problem = Problem::new(Cause::PositionLost, "slot lost");
        let failed = Interruption::new(InterruptionKind::Failed, at(170), problem);
        interruptions.observe(failed, at(171));
        interruptions.end_current(at(200), at(201));
        let summaries: Vec<_> = interruptions
            .all()
            .iter()
            .map(|summary| (summary.kind, summary.seconds))
            .collect();
        assert_eq!(
            summaries,
            [
                (InterruptionKind::Failed, 30.0),
                (InterruptionKind::Waiting, 70.0)
            ]
        );
        assert_eq!(
            interruptions.total(InterruptionKind::Waiting).duration,
            Duration::from_secs(70)
        );
        assert!(interruptions.all().iter().all(|summary| !summary.now));
    }

    #[test]
    fn ignores_brief_interruptions_and_counts_evicted_ones() {
        let mut interruptions = Interruptions::default();
        interruptions.observe(waiting(10, "a moment"), at(11));
        interruptions.end_current(at(10), at(11));
        assert_eq!(interruptions.all(), []);
        for number in 1..=60 {
            interruptions.observe(waiting(number * 100, "away"), at(number * 100 + 1));
            interruptions.end_current(at(0), at(number * 100 + 2));
        }
        assert_eq!(interruptions.all().len(), MAX_INTERRUPTIONS);
        assert_eq!(interruptions.total(InterruptionKind::Waiting).count, 60);
    }
}
