//! `outboxd skip`: runs the connector until the requested changes are skipped.

use std::ops::ControlFlow;

use super::preflight::{Preflight, ensure_readable};
use super::reader::ChangeReader;
use super::scan::{EventPosition, scan};
use crate::config::OnFatal;
use crate::ops::ConnectorStatus;
use crate::relay::changes::ChangeConfig;
use crate::relay::error::{Failure, RunFailure};
use crate::relay::stop::Stop;
use crate::relay::supervisor::{ProcessMode, Relay, RunContext, supervise};
use crate::source::changes::SourcePosition;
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
        "nothing was skipped: event {event} is not pending in a change table{}; use the id from the \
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
    #[error("event {0} was not skipped, because another instance has already passed it")]
    Passed(String),
    #[error("stopped before the skip was complete")]
    Interrupted,
    #[error(transparent)]
    Run(RunFailure),
}

/// An event to skip.
struct Target {
    position: EventPosition,
    id: String,
    is_skipped: bool,
}

/// The progress of a skip request, which outlives an attempt.
pub(super) struct ChangeSkip {
    /// The events in log order.
    targets: Vec<Target>,
    reason: String,
}

impl ChangeSkip {
    /// Returns whether all events to skip are at or before this position.
    pub(super) fn ends_by(&self, position: &SourcePosition) -> bool {
        let last = self.targets.last();
        last.is_none_or(|last| position.covers(&last.position.transaction))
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
        targets = Box::pin(find_targets(config, &request)) => targets,
        () = stop.requested() => return Err(ChangeSkipError::Interrupted),
    };
    let targets = targets.map_err(|error| ChangeSkipError::Run(RunFailure::Preflight(error)))?;
    for event in &request.events {
        ensure_one_transaction(&targets, event, request.commit.as_deref())?;
    }
    // The command is interactive: exit on a fatal error so that the user can fix it and retry.
    let mut settings = config.settings().clone();
    settings.on_fatal = OnFatal::Exit;
    let context = RunContext {
        config: &settings,
        stop,
        status,
    };
    let mut reader = ChangeReader::new(config.change_source(), context);
    reader.skip = Some(ChangeSkip {
        targets,
        reason: request.reason,
    });
    let reader = Box::pin(supervise(reader, ProcessMode::Alone)).await;
    let reader = reader.map_err(ChangeSkipError::Run)?;
    let Some(skip) = reader.skip.as_ref().filter(|_| reader.is_done()) else {
        return Err(ChangeSkipError::Interrupted);
    };
    match skip.targets.iter().find(|target| !target.is_skipped) {
        Some(target) => Err(ChangeSkipError::Passed(target.id.clone())),
        None => Ok(skip.targets.len()),
    }
}

/// Returns the pending events that match the request.
async fn find_targets(
    config: &dyn ChangeConfig,
    request: &ChangeSkipRequest,
) -> Result<Vec<Target>, Failure> {
    let (mut session, mut preflight) = Preflight::connect(config).await?;
    ensure_readable(&preflight.findings)?;
    let (planner, after) = (&mut preflight.planner, preflight.start.as_ref());
    let mut targets = Vec::new();
    scan(&mut *session, planner, after, |translator, event, at| {
        if let Some((id, _)) = translator.identify(event)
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
    })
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
