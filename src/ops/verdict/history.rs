//! How long each cause has lasted, and the reminders of it in the log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use super::Verdict;
use crate::clock;
use crate::model::{Cause, Problem, ProblemSeverity, format_age};

/// The age at which a problem is first repeated, and the interval for one that pages.
const PAGE_INTERVAL: Duration = Duration::from_secs(60);
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);

/// The causes that were present at the last verdict.
#[derive(Debug, Default)]
pub(super) struct ProblemHistory(BTreeMap<Cause, Episode>);

#[derive(Debug)]
struct Episode {
    since: SystemTime,
    reminded_at: Option<Instant>,
}

impl ProblemHistory {
    /// Gives each problem the time at which its cause began, and forgets the causes that have ended.
    pub(super) fn date<'p>(&mut self, problems: impl Iterator<Item = &'p mut Problem>) {
        let mut earlier = std::mem::take(&mut self.0);
        for problem in problems {
            let episode = self.0.entry(problem.cause).or_insert_with(|| {
                earlier.remove(&problem.cause).unwrap_or(Episode {
                    since: problem.since,
                    reminded_at: None,
                })
            });
            problem.since = episode.since;
        }
    }

    /// Logs the first problem of each cause that is due.
    pub(super) fn remind(&mut self, verdict: &Verdict, now: Instant) {
        for problem in verdict.problems() {
            let Problem { cause, since, .. } = *problem;
            let interval = match cause.severity() {
                ProblemSeverity::Page => PAGE_INTERVAL,
                ProblemSeverity::Warn => WARNING_INTERVAL,
                ProblemSeverity::Info => continue,
            };
            let age = clock::wall_time().duration_since(since).unwrap_or_default();
            let Some(episode) = self.0.get_mut(&cause) else {
                continue;
            };
            if age < PAGE_INTERVAL || episode.reminded_at.is_some_and(|at| now < at + interval) {
                continue;
            }
            episode.reminded_at = Some(now);
            let state = match verdict.stoppage.as_ref() == Some(problem) {
                true => "not delivering",
                false => "unresolved",
            };
            let message = format!(
                "Still {state} after {} ({cause}): {problem}",
                format_age(age)
            );
            match cause.severity() {
                ProblemSeverity::Page => tracing::error!(%cause, "{message}"),
                _ => tracing::warn!(%cause, "{message}"),
            }
        }
    }
}
