//! `outboxd skip`: runs the connector until the requested events or an obstacle are skipped.

use std::ops::ControlFlow;

use super::obstacle::describe_recovery;
use super::preflight::{Preflight, ensure_readable};
use super::reader::ChangeReader;
use super::scan::{Entry, EventPosition, scan};
use crate::config::OnFatal;
use crate::ops::ConnectorStatus;
use crate::relay::changes::ChangeConfig;
use crate::relay::error::{Failure, RunFailure};
use crate::relay::stop::Stop;
use crate::relay::supervisor::{ProcessMode, Relay, RunContext, supervise};
use crate::source::changes::{Obstacle, SourcePosition};
use crate::translate::{Event, EventTranslator};

/// A request to skip pending events in a change log permanently.
pub(crate) struct ChangeSkipRequest {
    /// The event ids as text. A position covers a whole transaction, so all of its poison events
    /// must be skipped together.
    pub(crate) events: Vec<String>,
    /// The position of the events' transaction as messages show it. It is needed only if an id
    /// occurs in several transactions.
    pub(crate) commit: Option<String>,
    /// The reason to log.
    pub(crate) reason: String,
}

/// The reason a skip did not complete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeSkipError {
    #[error(
        "nothing was skipped: event {event} is not pending in the log{}; use the id from the \
         event's error message",
        .commit.as_ref().map(|commit| format!(" at {commit}")).unwrap_or_default()
    )]
    NotPending {
        event: String,
        commit: Option<String>,
    },
    #[error(
        "nothing was skipped: {count} pending transactions contain an event {event}; to skip the \
         oldest, add --lsn {oldest}"
    )]
    Ambiguous {
        event: String,
        count: usize,
        oldest: SourcePosition,
    },
    #[error(
        "nothing was skipped: no unreadable part of the log stops delivery; to skip an event, give \
         its --id"
    )]
    NoObstacle,
    #[error(
        "nothing was skipped: delivery stops at {0} instead; use the position from the latest error \
         message"
    )]
    OtherPlace(String),
    #[error("{0} was not skipped, because another instance has already passed it")]
    Passed(String),
    #[error("stopped before the skip was complete")]
    Interrupted,
    #[error(transparent)]
    Run(RunFailure),
}

impl From<Failure> for ChangeSkipError {
    fn from(error: Failure) -> Self {
        Self::Run(RunFailure::Preflight(error))
    }
}

/// An event to skip.
struct Target {
    position: EventPosition,
    id: String,
    is_skipped: bool,
}

/// The progress of a skip request, which outlives an attempt.
#[derive(Default)]
pub(super) struct ChangeSkip {
    /// The events in log order.
    targets: Vec<Target>,
    /// The place of the obstacle to pass.
    place: Option<String>,
    /// That obstacle, once it is passed.
    passed: Option<Obstacle>,
    /// The position with which the skip is complete. `None` stands for any position.
    end: Option<SourcePosition>,
    pub(super) reason: String,
}

impl ChangeSkip {
    /// Returns whether everything to skip is at or before this position.
    pub(super) fn ends_by(&self, position: &SourcePosition) -> bool {
        self.end.as_ref().is_none_or(|end| position.covers(end))
    }

    pub(super) fn names(&self, obstacle: &Obstacle) -> bool {
        self.place.as_ref() == Some(&obstacle.place)
    }

    /// Records that the obstacle is passed. Returns `true` the first time.
    pub(super) fn on_passed(&mut self, obstacle: &Obstacle) -> bool {
        self.passed.replace(obstacle.clone()).is_none()
    }

    /// Logs the event and returns `true` if it is one to skip.
    pub(super) fn consume(
        &mut self,
        translator: &EventTranslator,
        event: &Event<'_>,
        position: &EventPosition,
    ) -> bool {
        let Some(target) = self.targets.iter_mut().find(|it| it.position == *position) else {
            return false;
        };
        let identity = translator.identify(event);
        let Some((id, outbox)) = identity.filter(|(id, _)| *id == target.id) else {
            return false;
        };
        if !std::mem::replace(&mut target.is_skipped, true) {
            tracing::warn!(
                "Event {id} from {outbox}, in the transaction that commits at {}, was skipped and will not be sent: {}",
                position.transaction,
                self.reason
            );
        }
        true
    }

    /// Runs the connector until the skip is complete.
    async fn run(
        self,
        config: &dyn ChangeConfig,
        stop: &Stop,
        status: &ConnectorStatus,
    ) -> Result<Self, ChangeSkipError> {
        // The command is interactive: exit on a fatal error so that the user can fix it and retry.
        let mut settings = config.settings().clone();
        settings.on_fatal = OnFatal::Exit;
        let context = RunContext {
            config: &settings,
            stop,
            status,
        };
        let mut reader = ChangeReader::new(config.change_source(), context);
        reader.skip = Some(self);
        let reader = Box::pin(supervise(reader, ProcessMode::Alone)).await;
        let mut reader = reader.map_err(ChangeSkipError::Run)?;
        let is_done = reader.is_done();
        let skip = reader.skip.take().filter(|_| is_done);
        skip.ok_or(ChangeSkipError::Interrupted)
    }
}

/// Delivers the changes up to the last transaction with a requested event, except those events, and
/// stores the position. Returns the number of skipped events.
///
/// # Errors
/// Fails before anything is sent if an event is not pending, and otherwise like
/// [`run`](crate::relay::run) with `outboxd.on.fatal=exit`.
pub(crate) async fn skip_changes(
    config: &dyn ChangeConfig,
    stop: &Stop,
    status: &ConnectorStatus,
    request: ChangeSkipRequest,
) -> Result<usize, ChangeSkipError> {
    let targets = tokio::select! {
        biased;
        targets = Box::pin(find_targets(config, &request)) => targets?,
        () = stop.requested() => return Err(ChangeSkipError::Interrupted),
    };
    for event in &request.events {
        ensure_one_transaction(&targets, event, request.commit.as_deref())?;
    }
    let skip = ChangeSkip {
        end: targets.last().map(|it| it.position.transaction.clone()),
        targets,
        reason: request.reason,
        ..ChangeSkip::default()
    };
    let skip = Box::pin(skip.run(config, stop, status)).await?;
    match skip.targets.iter().find(|target| !target.is_skipped) {
        Some(target) => Err(ChangeSkipError::Passed(format!("event {}", target.id))),
        None => Ok(skip.targets.len()),
    }
}

/// Delivers the changes up to the first obstacle, which must be at `place`, and stores a position
/// after it. Returns a clause with the commands that send the missing events.
///
/// # Errors
/// Fails before anything is sent if delivery does not stop there, and otherwise like
/// [`skip_changes`].
pub(crate) async fn skip_obstacle(
    config: &dyn ChangeConfig,
    stop: &Stop,
    status: &ConnectorStatus,
    place: String,
    reason: String,
) -> Result<String, ChangeSkipError> {
    let end = tokio::select! {
        biased;
        end = Box::pin(find_obstacle(config, &place)) => end?,
        () = stop.requested() => return Err(ChangeSkipError::Interrupted),
    };
    let skip = ChangeSkip {
        place: Some(place.clone()),
        end,
        reason,
        ..ChangeSkip::default()
    };
    match Box::pin(skip.run(config, stop, status)).await?.passed {
        Some(obstacle) => Ok(describe_recovery(config.settings(), &obstacle)),
        None => Err(ChangeSkipError::Passed(place)),
    }
}

/// Checks that the first obstacle is at `place`. Returns the first position that passes it, or
/// `None` for a gap.
async fn find_obstacle(
    config: &dyn ChangeConfig,
    place: &str,
) -> Result<Option<SourcePosition>, ChangeSkipError> {
    let (mut session, mut preflight) = Preflight::connect(config).await?;
    let (mut first, mut end) = (preflight.gap.take().map(|gap| gap.obstacle.place), None);
    if first.is_none() {
        ensure_readable(&preflight.findings)?;
        let (after, planner) = (preflight.log_start(), &mut preflight.planner);
        scan(&mut *session, planner, after.as_ref(), |_, entry| {
            match entry {
                Entry::Obstacle(it) if first.is_none() => first = Some(it.place.clone()),
                Entry::End(position) if first.is_some() => {
                    end = Some(position.clone());
                    return Ok(ControlFlow::Break(()));
                }
                _ => {}
            }
            Ok(ControlFlow::Continue(()))
        })
        .await?;
        first = first.filter(|_| end.is_some());
    }
    match first {
        None => Err(ChangeSkipError::NoObstacle),
        Some(first) if first != place => Err(ChangeSkipError::OtherPlace(first)),
        Some(_) => Ok(end),
    }
}

/// Returns the pending events that match the request.
async fn find_targets(
    config: &dyn ChangeConfig,
    request: &ChangeSkipRequest,
) -> Result<Vec<Target>, Failure> {
    let (mut session, mut preflight) = Preflight::connect(config).await?;
    ensure_readable(&preflight.findings)?;
    let (after, planner) = (preflight.log_start(), &mut preflight.planner);
    let mut targets = Vec::new();
    scan(
        &mut *session,
        planner,
        after.as_ref(),
        |translator, entry| {
            if let Entry::Event(event, at) = entry
                && let Some((id, _)) = translator.identify(event)
                && request.events.contains(&id)
                && (request.commit.as_ref()).is_none_or(|it| *it == at.transaction.to_string())
            {
                targets.push(Target {
                    position: at.clone(),
                    id,
                    is_skipped: false,
                });
            }
            Ok(ControlFlow::Continue(()))
        },
    )
    .await?;
    Ok(targets)
}

fn ensure_one_transaction(
    targets: &[Target],
    event: &str,
    commit: Option<&str>,
) -> Result<(), ChangeSkipError> {
    let matches = targets.iter().filter(|target| target.id == event);
    let mut transactions = Vec::from_iter(matches.map(|target| &target.position.transaction));
    transactions.dedup();
    let (event, commit) = (event.to_owned(), commit.map(str::to_owned));
    match transactions[..] {
        [] => Err(ChangeSkipError::NotPending { event, commit }),
        [_] => Ok(()),
        [oldest, ..] => Err(ChangeSkipError::Ambiguous {
            event,
            count: transactions.len(),
            oldest: oldest.clone(),
        }),
    }
}
