//! Shows the events of a change log as they are committed, without a claim or a stored position.

use std::convert::Infallible;

use super::config::ChangeConfig;
use super::hold::ChangeHold;
use super::planner::to_failure;
use super::preflight::{ChangePreflight, ensure_readable};
use crate::model::Timestamp;
use crate::relay::error::{EventLocation, Failure, ProtocolViolation};
use crate::relay::event::{FollowQueue, FollowUpdate, OwnedRecord, event_from_row};
use crate::relay::run_id::new_run_id;
use crate::source::changes::{Change, ChangeSession, SourcePosition, TableFact};
use crate::translate::{EventTranslator, Position};

/// The position and the commit time of the open transaction.
type OpenCommit = Option<(SourcePosition, Timestamp)>;

/// Passes each event that reaches the log from now on to the follower.
///
/// # Errors
/// Fails if the log cannot be read, has no outbox, or may hide events.
pub(crate) async fn follow_changes(
    config: &dyn ChangeConfig,
    follower: &FollowQueue,
) -> Result<Infallible, Failure> {
    let source = config.change_source();
    let mut session = source.connect().await?;
    let run_id = new_run_id().to_string();
    let preflight =
        ChangePreflight::inspect(config.settings(), &*source, &mut *session, &run_id).await?;
    ensure_readable(&preflight.findings)?;
    if preflight.tables.is_empty() {
        return Err(Failure::Unusable(format!(
            "no outbox table is visible in {}; `outboxd check FILE` says why",
            source.location()
        )));
    }

    session.watch().await?;
    let mut description = session.describe();
    follower
        .send(FollowUpdate::Listening(description.clone()))
        .await;

    let mut planner = preflight.planner;
    let limits = config.settings().delivery;
    let mut hold = ChangeHold::default();
    let mut commit = None;
    loop {
        session.readable().await;
        let batch = session.read(&mut planner).await.map_err(to_failure)?;
        ensure_readable(&batch.findings)?;
        for finding in &batch.findings {
            let notice = FollowUpdate::Notice(finding.to_string());
            follower.send(notice).await;
        }
        hold.receive(batch.changes);
        while let Some(change) = hold.next_change(&planner.translator, limits)? {
            if let Some(update) = to_update(change, &mut commit, &mut planner.translator)? {
                follower.send(update).await;
            }
        }

        if !batch.has_more {
            ensure_visible(&*session, &description)?;
            let current = session.describe();
            if current != description {
                let notice = format!("the outboxes have changed; now reading {current}");
                follower.send(FollowUpdate::Notice(notice)).await;
                description = current;
            }
        }
    }
}

/// Fails if no further events would arrive.
fn ensure_visible(session: &dyn ChangeSession, description: &str) -> Result<(), Failure> {
    if !session.has_outbox() {
        return Err(Failure::Unusable(format!(
            "the events of {description} can no longer be seen, because the table was dropped or \
             renamed; follow it again once it exists"
        )));
    }

    match session.standstill().or_else(|| session.holdup()) {
        Some(problem) => Err(Failure::Unusable(problem.detail)),
        None => Ok(()),
    }
}

/// Returns what there is to show for an entry of the log. Fails at an obstacle, as delivery does.
fn to_update(
    change: Change,
    commit: &mut OpenCommit,
    translator: &mut EventTranslator,
) -> Result<Option<FollowUpdate>, Failure> {
    match change {
        Change::Begin {
            position,
            committed,
        } => {
            *commit = Some((position, committed));
            Ok(None)
        }
        Change::End(_) => {
            *commit = None;
            Ok(None)
        }
        Change::Insert(relation, row) => {
            let (transaction, committed) = commit
                .as_ref()
                .ok_or(ProtocolViolation::EventOutsideTransaction)?;
            let event = event_from_row(relation, &row)?;
            let position = Position::outside_wal_at(*committed);
            let location = EventLocation::ChangeTable;

            let record = OwnedRecord::from_event(translator, &event, position, location)?;
            Ok(record.map(|record| FollowUpdate::Event {
                record,
                position: Some(transaction.to_string()),
            }))
        }
        Change::Obstacle(obstacle) => {
            let remedy = obstacle.remedy.as_deref();
            Err(Failure::Unusable(format!(
                "{}; {}",
                obstacle.problem.trim_end_matches('.'),
                remedy.unwrap_or("follow again to see the later events")
            )))
        }
        Change::Suspicion(suspicion) => Ok(Some(FollowUpdate::Notice(format!(
            "events may not have been shown: {}",
            suspicion.cause
        )))),
        Change::Table(table, TableFact::Hidden) => Ok(Some(FollowUpdate::Notice(format!(
            "rows of table {table} were not shown, because the account cannot see the table"
        )))),
        Change::Update(..) | Change::Table(..) => Ok(None),
    }
}
