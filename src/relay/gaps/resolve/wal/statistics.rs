//! Decides whether the server's statistics include the deletions that have been committed.
//!
//! A session reports its counts when it becomes idle or exits, not when a transaction ends. If it has
//! reported within the last second, or the counters are locked, it tries again the next time, or after
//! 10 s of being idle. So a session that is seen idle has reported all but the last
//! [`STATISTICS_DELAY`], unless it has found the counters locked at every attempt.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use crate::clock;
use crate::model::scale_interval;
use crate::source::postgres::{
    Database, SessionActivity, SessionState, SourceError, SourceOptions,
};

/// The time that an idle session takes to report its statistics (`PGSTAT_IDLE_INTERVAL`).
pub(super) const STATISTICS_DELAY: Duration = Duration::from_secs(11);

/// How often, and how many times, the sessions are sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(25);
const MAX_SAMPLES: u32 = 200;

/// What a session whose state is hidden must show to count as idle: this many samples without a
/// transaction, which add up to this much time for each transaction that it has begun.
///
/// A procedure that commits in a loop never reports, but it too has no transaction for a few
/// microseconds after each commit. A client needs a round trip.
const MIN_PAUSES: u32 = 10;
const MIN_PAUSE_LENGTH: Duration = Duration::from_micros(50);

/// Returns a reason if this server's statistics can never show that no event lacks its row.
pub(super) async fn find_blind_spot(database: &Database) -> Result<Option<String>, SourceError> {
    let settings = database.statistics_settings().await?;
    let reason = if !settings.counts_rows {
        "track_counts is off, so nothing shows whether rows have been deleted"
    } else if !settings.includes_idle_sessions {
        "PostgreSQL 14 does not count the changes of an idle session, so nothing shows whether rows have been deleted"
    } else {
        return Ok(None);
    };
    Ok(Some(reason.to_owned()))
}

/// Waits until the sessions that exist now have reported, first for `delay`, and then briefly for
/// the busy ones. Returns a reason if one has not. Later sessions have changed nothing yet.
pub(super) async fn wait_for_reports(
    source: &SourceOptions,
    delay: Duration,
) -> Result<Option<String>, SourceError> {
    // A session that stayed open during the delay would block a smart shutdown.
    let sessions = Database::connect(source).await?.possible_deleters().await?;
    if sessions.is_empty() {
        return Ok(None);
    }
    let mut awaited = AwaitedSessions::new(&sessions);
    sleep(scale_interval(delay)).await;

    let database = Database::connect(source).await?;
    let start = clock::now();
    for _ in 0..MAX_SAMPLES {
        let sessions = database.possible_deleters().await?;
        awaited.add_sample(&sessions, clock::now() - start);
        if awaited.first().is_none() {
            break;
        }
        sleep(scale_interval(SAMPLE_INTERVAL)).await;
    }

    Ok(awaited.first().map(|process| {
        format!(
            "server process {process} may have changed rows, which the statistics show only after its open \
             transaction or procedure ends"
        )
    }))
}

/// The sessions that are not known to have reported, by server process.
struct AwaitedSessions(BTreeMap<i32, SessionSamples>);

impl AwaitedSessions {
    fn new(sessions: &[SessionActivity]) -> Self {
        let processes = sessions.iter().map(|session| session.process);
        Self(
            processes
                .map(|process| (process, SessionSamples::default()))
                .collect(),
        )
    }

    /// Forgets the sessions that have ended or reported. `elapsed` counts from the first sample.
    fn add_sample(&mut self, sessions: &[SessionActivity], elapsed: Duration) {
        let mut remaining = BTreeMap::new();
        for session in sessions {
            if let Some(mut samples) = self.0.remove(&session.process) {
                samples.add(session.state);
                if !samples.has_reported(elapsed) {
                    remaining.insert(session.process, samples);
                }
            }
        }
        self.0 = remaining;
    }

    fn first(&self) -> Option<i32> {
        self.0.keys().next().copied()
    }
}

/// What has been seen of one session.
#[derive(Default)]
struct SessionSamples {
    count: u32,
    was_idle: bool,
    /// The number of samples in which it had no transaction, and its state was hidden.
    pauses: u32,
    /// The numbers of the first and the last transaction that it was seen in.
    transactions: Option<(u32, u32)>,
}

impl SessionSamples {
    fn add(&mut self, state: SessionState) {
        self.count += 1;
        match state {
            SessionState::Idle => self.was_idle = true,
            SessionState::Busy => {}
            SessionState::WithoutTransaction => self.pauses += 1,
            SessionState::InTransaction(number) => {
                let first = self.transactions.map_or(number, |(first, _)| first);
                self.transactions = Some((first, number));
            }
        }
    }

    fn has_reported(&self, elapsed: Duration) -> bool {
        if self.pauses < MIN_PAUSES {
            return self.was_idle;
        }

        let begun = self
            .transactions
            .map_or(0, |(first, last)| last.wrapping_sub(first));
        let paused = elapsed * self.pauses / self.count;
        self.was_idle || paused >= MIN_PAUSE_LENGTH * begun
    }
}

#[cfg(test)]
mod tests {
    use super::SessionState::{Busy, Idle, InTransaction, WithoutTransaction};
    use super::*;

    const fn session(process: i32, state: SessionState) -> SessionActivity {
        SessionActivity { process, state }
    }

    /// Returns whether a session has reported, given its state in each sample.
    fn has_reported(state: impl Fn(u32) -> SessionState) -> bool {
        let mut awaited = AwaitedSessions::new(&[session(1, Idle)]);
        for index in 0..MAX_SAMPLES {
            awaited.add_sample(&[session(1, state(index))], SAMPLE_INTERVAL * index);
        }
        awaited.first().is_none()
    }

    /// Returns the hidden state of a session that begins `rate` transactions per sample, and is found
    /// without one in every `period`th sample.
    fn pausing(rate: u32, period: u32) -> impl Fn(u32) -> SessionState {
        move |index| match (index + 1) % period {
            0 => WithoutTransaction,
            _ => InTransaction((u32::MAX - 5).wrapping_add(index * rate)),
        }
    }

    #[test]
    fn idle_session_and_busy_pool_have_reported() {
        assert!(has_reported(|_| WithoutTransaction));
        assert!(has_reported(pausing(1, 10)));
        assert!(has_reported(pausing(100, 3)));
        assert!(has_reported(|index| if index == 150 {
            Idle
        } else {
            InTransaction(index)
        }));
    }

    #[test]
    fn open_transaction_and_running_procedure_have_not_reported() {
        assert!(!has_reported(|_| InTransaction(7)));
        assert!(!has_reported(InTransaction));
        assert!(!has_reported(|_| Busy));
    }

    #[test]
    fn instants_between_commits_prove_no_report() {
        assert!(!has_reported(pausing(1, 50)));
        assert!(!has_reported(pausing(1_000, 6)));
        assert!(!has_reported(pausing(10_000, 2)));
    }

    #[test]
    fn ended_and_later_sessions_are_not_awaited() {
        let open = InTransaction(7);
        let mut awaited = AwaitedSessions::new(&[session(1, open), session(2, open)]);

        awaited.add_sample(&[session(2, open), session(3, open)], Duration::ZERO);
        assert_eq!(awaited.first(), Some(2));

        awaited.add_sample(&[session(3, open)], SAMPLE_INTERVAL);
        assert_eq!(awaited.first(), None);
    }
}
