//! `outboxd skip`: runs the connector until the requested changes are skipped.

use std::collections::{BTreeMap, BTreeSet};

use super::preflight::CdcPreflight;
use super::reader::ChangeReader;
use super::window::ChangeWindow;
use crate::config::SqlServerSettings;
use crate::ops::ConnectorStatus;
use crate::relay::error::{Failure, PreflightError, RunFailure};
use crate::relay::event::event_from_row;
use crate::relay::stop::Stop;
use crate::relay::supervisor::{ProcessMode, Relay, RunContext, supervise};
use crate::source::sqlserver::{ChangeLog, ChangePosition, LogPosition};
use crate::translate::{Event, EventTranslator};

/// A request to skip pending events in the change tables permanently.
pub(crate) struct ChangeSkipRequest {
    /// The event ids as text. A position covers a whole transaction, so all of its poison events
    /// must be skipped together.
    pub(crate) events: Vec<String>,
    /// The commit of the events, which is needed only if an id occurs in several transactions.
    pub(crate) commit: Option<LogPosition>,
    /// The reason to log.
    pub(crate) reason: String,
}

/// The reason a skip did not complete.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChangeSkipError {
    #[error(
        "nothing was skipped: event {event} is not pending in a change table{}; use the id from the \
         event's error message",
        .commit.map(|commit| format!(" at {commit}")).unwrap_or_default()
    )]
    NotPending {
        event: String,
        commit: Option<LogPosition>,
    },
    #[error(
        "nothing was skipped: {count} pending transactions contain an event {event}; to skip the \
         oldest, add --lsn {oldest}"
    )]
    Ambiguous {
        event: String,
        count: usize,
        oldest: LogPosition,
    },
    #[error("event {0} was not skipped, because another instance has already passed it")]
    Passed(String),
    #[error("stopped before the skip was complete")]
    Interrupted,
    #[error(transparent)]
    Run(RunFailure),
}

/// The progress of a skip request, which outlives an attempt.
pub(super) struct ChangeSkip {
    /// The id of each change to skip.
    targets: BTreeMap<ChangePosition, String>,
    skipped: BTreeSet<ChangePosition>,
    reason: String,
}

impl ChangeSkip {
    /// Returns the commit of the last change to skip.
    pub(super) fn last_commit(&self) -> LogPosition {
        let last = self.targets.last_key_value();
        last.map(|(place, _)| place.commit).unwrap_or_default()
    }

    /// Logs the event and returns `true` if it is one to skip.
    pub(super) fn consume(
        &mut self,
        translator: &EventTranslator,
        event: &Event<'_>,
        place: ChangePosition,
    ) -> bool {
        let Some(target) = self.targets.get(&place) else {
            return false;
        };
        let Some((id, outbox)) = translator.identify(event).filter(|(id, _)| id == target) else {
            return false;
        };
        if self.skipped.insert(place) {
            tracing::warn!(
                "Event {id} from {outbox}, in the transaction that commits at {}, was skipped and will not be sent: {}",
                place.commit,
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
    config: &SqlServerSettings,
    stop: &Stop,
    status: &ConnectorStatus,
    request: ChangeSkipRequest,
) -> Result<usize, ChangeSkipError> {
    let targets = tokio::select! {
        targets = Box::pin(find_targets(config, &request)) => targets,
        () = stop.requested() => return Err(ChangeSkipError::Interrupted),
    };
    let targets = targets.map_err(|error| ChangeSkipError::Run(RunFailure::Preflight(error)))?;
    for event in &request.events {
        ensure_one_transaction(&targets, event, request.commit)?;
    }
    let context = RunContext {
        config,
        stop,
        status,
    };
    let mut reader = ChangeReader::new(config, context);
    reader.skip = Some(ChangeSkip {
        targets,
        skipped: BTreeSet::new(),
        reason: request.reason,
    });
    let reader = Box::pin(supervise(reader, ProcessMode::Alone)).await;
    let reader = reader.map_err(ChangeSkipError::Run)?;
    let Some(skip) = reader.skip.as_ref().filter(|_| reader.is_done()) else {
        return Err(ChangeSkipError::Interrupted);
    };
    let mut targets = skip.targets.iter();
    match targets.find(|(place, _)| !skip.skipped.contains(place)) {
        Some((_, event)) => Err(ChangeSkipError::Passed(event.clone())),
        None => Ok(skip.skipped.len()),
    }
}

/// Returns the pending changes that match the request, with their ids.
async fn find_targets(
    config: &SqlServerSettings,
    request: &ChangeSkipRequest,
) -> Result<BTreeMap<ChangePosition, String>, Failure> {
    let log = ChangeLog::connect(&config.source).await?;
    let preflight = CdcPreflight::run(&log, config, "").await?;
    if let Some(error) = PreflightError::from_findings(&preflight.findings) {
        return Err(error.into());
    }
    let newest = log.capture_progress().await?.map(|it| it.position);
    let after = preflight.start_position(config, newest).unwrap_or_default();
    let until = newest.unwrap_or_default();
    let mut window = ChangeWindow::new(&log, &preflight.tables, after, until);
    let mut targets = BTreeMap::new();
    while let Some((relation, change)) = window.next().await? {
        let event = event_from_row(relation, &change.row)?;
        if let Some((id, _)) = preflight.translator.identify(&event)
            && request.events.contains(&id)
            && request.commit.is_none_or(|it| it == change.place.commit)
        {
            targets.insert(change.place, id);
        }
    }
    Ok(targets)
}

fn ensure_one_transaction(
    targets: &BTreeMap<ChangePosition, String>,
    event: &str,
    commit: Option<LogPosition>,
) -> Result<(), ChangeSkipError> {
    let matches = targets.iter().filter(|(_, id)| *id == event);
    let commits: BTreeSet<LogPosition> = matches.map(|(place, _)| place.commit).collect();
    let event = event.to_owned();
    match (commits.first(), commits.len()) {
        (None, _) => Err(ChangeSkipError::NotPending { event, commit }),
        (Some(_), 1) => Ok(()),
        (Some(&oldest), count) => Err(ChangeSkipError::Ambiguous {
            event,
            count,
            oldest,
        }),
    }
}
