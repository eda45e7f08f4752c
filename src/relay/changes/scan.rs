//! Reading of a change log's events for a command, without delivering them.

use std::ops::ControlFlow;

use super::hold::ChangeHold;
use super::planner::{ChangePlanner, to_failure};
use super::preflight::ensure_readable;
use super::snapshot::SnapshotTables;
use crate::relay::error::{Failure, ProtocolViolation};
use crate::relay::event::event_from_row;
use crate::source::changes::{Change, ChangeSession, Obstacle, SourcePosition};
use crate::translate::{Event, EventTranslator};

/// The location of an event in the log.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct EventPosition {
    pub(super) transaction: SourcePosition,
    /// The number of earlier events in the transaction.
    pub(super) index: u64,
}

/// What a scan meets in the log.
pub(super) enum ScanEntry<'a, 'e> {
    Event(&'a Event<'e>, &'a EventPosition),
    Obstacle(&'a Obstacle),
    End(&'a SourcePosition),
}

type Step = Result<ControlFlow<()>, Failure>;

/// Visits the entries between `after` and the current end of the log, until `visit` breaks.
pub(super) async fn scan(
    session: &mut dyn ChangeSession,
    planner: &mut ChangePlanner<'_>,
    after: Option<&SourcePosition>,
    mut visit: impl FnMut(&mut EventTranslator, ScanEntry<'_, '_>) -> Step,
) -> Result<(), Failure> {
    session.scan(after).await?;
    let limits = planner.settings.delivery;
    let mut hold = ChangeHold::default();
    let mut next = None;
    loop {
        let batch = session.read(planner).await.map_err(to_failure)?;
        ensure_readable(&batch.findings)?;
        let translator = &mut planner.translator;
        hold.receive(batch.changes);
        while let Some(change) = hold.next_change(translator, limits)? {
            let step = match change {
                Change::Begin { position, .. } => {
                    next = Some(EventPosition {
                        transaction: position,
                        index: 0,
                    });
                    continue;
                }
                Change::Insert(relation, row) => {
                    let position = next.as_mut();
                    let position = position.ok_or(ProtocolViolation::EventOutsideTransaction)?;
                    let event = event_from_row(relation, &row)?;
                    let step = visit(translator, ScanEntry::Event(&event, position));
                    position.index += 1;
                    step
                }
                Change::Obstacle(obstacle) => visit(translator, ScanEntry::Obstacle(&obstacle)),
                Change::Update(..) | Change::Suspicion(_) | Change::Table(..) => continue,
                Change::End(position) => {
                    next = None;
                    visit(translator, ScanEntry::End(&position))
                }
            };
            if step?.is_break() {
                return Ok(());
            }
        }
        if !batch.has_more {
            return Ok(());
        }
    }
}

/// Visits the events of a snapshot, until `visit` breaks.
pub(super) async fn scan_snapshot(
    snapshot: &SnapshotTables,
    planner: &mut ChangePlanner<'_>,
    mut visit: impl FnMut(&mut EventTranslator, &Event<'_>) -> Step,
) -> Step {
    let mut rows = snapshot.scan(planner);
    while let Some(row) = rows.next(&mut planner.translator).await? {
        if visit(&mut planner.translator, &row.event()?)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}
