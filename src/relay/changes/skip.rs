//! `outboxd skip`: runs the connector until the requested events or an obstacle are skipped.

use std::ops::ControlFlow;

use super::lifecycle::ChangeRelay;
use super::obstacle::{describe_recovery, record_skip};
use super::preflight::{ChangePreflight, ensure_readable};
use super::scan::{EventPosition, ScanEntry, scan};
use crate::config::OnFatal;
use crate::model::Timestamp;
use crate::ops::ConnectorStatus;
use crate::relay::changes::ChangeConfig;
use crate::relay::error::{Failure, RunFailure};
use crate::relay::gaps::changes::ChangeLedger;
use crate::relay::gaps::ledger::{Gap, Skipped};
use crate::relay::stop::Stop;
use crate::relay::supervisor::{ProcessMode, Relay, RunContext, supervise};
use crate::source::changes::{Obstacle, SourcePosition};
use crate::translate::{Event, EventTranslator};

/// A request to skip pending events in a change log permanently.
pub(crate) struct ChangeSkipRequest {
    /// The event ids as text. A position covers a whole transaction, so all of its poison events
    /// must be skipped together.
    pub(crate) events: Vec<String>,
    pub(crate) table: Option<String>,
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
        "nothing was skipped: several events of one transaction have the id {0}; add --table if their \
         outboxes differ, or start outboxd and repeat the command with one --id and no --lsn, which then \
         skips only the one that blocks it"
    )]
    SharedId(String),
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
    /// A row that a snapshot is to leave out.
    pub(super) row: Option<Skipped>,
    /// The first obstacle to pass, with a period that includes the later ones of its kind.
    stretch: Option<Obstacle>,
    /// The gap that stands for them, once they are being passed.
    gap: Option<Gap>,
    /// The position with which the skip is complete. `None` stands for any position.
    end: Option<SourcePosition>,
    pub(super) reason: String,
}

impl ChangeSkip {
    /// Returns whether everything to skip is at or before this position.
    pub(super) fn ends_by(&self, position: &SourcePosition) -> bool {
        self.end.as_ref().is_none_or(|end| position.covers(end))
    }

    /// Returns whether this is the obstacle that the operator has named.
    pub(super) fn names(&self, obstacle: &Obstacle) -> bool {
        let mut stretch = self.stretch.iter();
        stretch.any(|first| first.place == obstacle.place)
    }

    /// Opens the gap and returns `true` if the obstacle is one to pass. The skip ends before any
    /// obstacle that it has not seen.
    pub(super) fn pass(
        &mut self,
        obstacle: &Obstacle,
        ledger: &ChangeLedger,
        status: &ConnectorStatus,
    ) -> bool {
        let Some(stretch) = self
            .stretch
            .as_ref()
            .filter(|first| first.kind == obstacle.kind)
        else {
            return false;
        };

        if self
            .gap
            .as_ref()
            .is_some_and(|gap| ledger.gaps().all().any(|open| open.id == gap.id))
        {
            return true;
        }

        let gap = ledger.change(|record| record.on_obstacle(stretch));
        if self.gap.replace(gap).is_none() {
            record_skip(status, stretch, &self.reason);
        }
        true
    }

    /// Logs the event and returns `true` if it is one to skip.
    pub(super) fn consume(
        &mut self,
        translator: &EventTranslator,
        event: &Event<'_>,
        position: &EventPosition,
        ledger: &ChangeLedger,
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

        let checksum = translator.row_checksum(event);
        let skipped = Skipped::event(&id, &outbox.name(), &self.reason, checksum);
        ledger.change(|record| record.gaps.add_skip(&skipped));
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
        let mut reader = ChangeRelay::new(config.change_source(), context);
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
        ensure_one_event(&targets, event, request.commit.as_deref())?;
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

/// Stores the skip of a row that a snapshot or a backfill has yet to send.
pub(in crate::relay) async fn store_row_skip(
    config: &dyn ChangeConfig,
    stop: &Stop,
    status: &ConnectorStatus,
    row: Skipped,
) -> Result<(), RunFailure> {
    let skip = ChangeSkip {
        row: Some(row),
        ..ChangeSkip::default()
    };
    match Box::pin(skip.run(config, stop, status)).await {
        Ok(_) => Ok(()),
        Err(ChangeSkipError::Run(error)) => Err(error),
        Err(error) => Err(RunFailure::Preflight(Failure::Unusable(error.to_string()))),
    }
}

/// Passes the first obstacle, which must be at `place`, and the following ones of its kind, as one gap.
/// The readable changes before and between them are delivered. Returns the sentences that say how to
/// send the missing events.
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
    let (stretch, end) = tokio::select! {
        biased;
        stretch = Box::pin(find_stretch(config, &place)) => stretch?,
        () = stop.requested() => return Err(ChangeSkipError::Interrupted),
    };
    let skip = ChangeSkip {
        stretch: Some(stretch),
        end,
        reason,
        ..ChangeSkip::default()
    };
    match Box::pin(skip.run(config, stop, status)).await?.gap {
        Some(gap) => Ok(describe_recovery(config.settings(), &gap)),
        None => Err(ChangeSkipError::Passed(place)),
    }
}

/// Checks that the first obstacle is at `place`, and returns it with the period of its whole stretch.
/// Also returns the first position that passes the stretch, or `None` for a gap after the position.
async fn find_stretch(
    config: &dyn ChangeConfig,
    place: &str,
) -> Result<(Obstacle, Option<SourcePosition>), ChangeSkipError> {
    let (mut session, mut preflight) = ChangePreflight::connect(config).await?;
    let (first, end) = match preflight.gap.take() {
        Some(gap) => (gap.obstacle, None),
        None => {
            ensure_readable(&preflight.findings)?;
            let mut stretch = Stretch::default();
            let after = preflight.log_start();
            let planner = &mut preflight.planner;
            let visit = |_: &mut _, entry: ScanEntry<'_, '_>| Ok(stretch.extend(&entry));
            let outcome = scan(&mut *session, planner, after.as_ref(), visit).await;

            // Whatever stops the scan after the stretch is a problem for later.
            let Some((first, end)) = stretch.first.zip(stretch.end) else {
                outcome?;
                return Err(ChangeSkipError::NoObstacle);
            };
            (first, Some(end))
        }
    };

    if first.place != place {
        return Err(ChangeSkipError::OtherPlace(first.place));
    }
    Ok((first, end))
}

/// The obstacles of one kind, up to the first of another.
#[derive(Default)]
struct Stretch {
    first: Option<Obstacle>,
    /// The first position after the last complete transaction with such an obstacle.
    end: Option<SourcePosition>,
    /// Whether the scan has met an obstacle since `end`.
    is_inside: bool,
}

impl Stretch {
    fn extend(&mut self, entry: &ScanEntry<'_, '_>) -> ControlFlow<()> {
        match *entry {
            ScanEntry::Obstacle(obstacle) => {
                let first = self.first.get_or_insert_with(|| obstacle.clone());
                if first.kind != obstacle.kind {
                    return ControlFlow::Break(());
                }
                let times = first.since.zip(obstacle.since);
                first.since = times.map(|(first, other)| Timestamp(first.0.min(other.0)));
                self.is_inside = true;
            }
            ScanEntry::End(position) if self.is_inside => {
                self.end = Some(position.clone());
                self.is_inside = false;
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Returns the pending events that match the request.
async fn find_targets(
    config: &dyn ChangeConfig,
    request: &ChangeSkipRequest,
) -> Result<Vec<Target>, Failure> {
    let (mut session, mut preflight) = ChangePreflight::connect(config).await?;
    ensure_readable(&preflight.findings)?;
    let (after, planner) = (preflight.log_start(), &mut preflight.planner);
    let mut targets = Vec::new();
    scan(
        &mut *session,
        planner,
        after.as_ref(),
        |translator, entry| {
            if let ScanEntry::Event(event, at) = entry
                && let Some((id, outbox)) = translator.identify(event)
                && request.table.iter().all(|table| *table == outbox.name())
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

fn ensure_one_event(
    targets: &[Target],
    event: &str,
    commit: Option<&str>,
) -> Result<(), ChangeSkipError> {
    let matches = targets.iter().filter(|target| target.id == event);
    let mut transactions = Vec::from_iter(matches.map(|target| &target.position.transaction));
    let event_count = transactions.len();
    transactions.dedup();

    let (event, commit) = (event.to_owned(), commit.map(str::to_owned));
    match transactions[..] {
        [] => Err(ChangeSkipError::NotPending { event, commit }),
        [_] if event_count > 1 => Err(ChangeSkipError::SharedId(event)),
        [_] => Ok(()),
        [oldest, ..] => Err(ChangeSkipError::Ambiguous {
            event,
            count: transactions.len(),
            oldest: oldest.clone(),
        }),
    }
}
