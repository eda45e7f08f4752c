//! Reading of a change log's events for a command, without delivering them.

use std::ops::ControlFlow;

use super::planner::{Planner, to_failure};
use super::preflight::ensure_readable;
use crate::relay::error::{Failure, ProtocolViolation};
use crate::relay::event::event_from_row;
use crate::source::changes::{Change, ChangeSession, SourcePosition};
use crate::translate::{Event, EventTranslator};

/// The location of an event in the log.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct EventPosition {
    pub(super) transaction: SourcePosition,
    /// The number of earlier events in the transaction.
    pub(super) index: u64,
}

/// Visits the events between `after` and the current end of the log, until `visit` breaks.
pub(super) async fn scan(
    session: &mut dyn ChangeSession,
    planner: &mut Planner<'_>,
    after: Option<&SourcePosition>,
    mut visit: impl FnMut(
        &mut EventTranslator,
        &Event<'_>,
        &EventPosition,
    ) -> Result<ControlFlow<()>, Failure>,
) -> Result<(), Failure> {
    session.scan(after).await?;
    let mut next = None;
    loop {
        let batch = session.read(planner).await.map_err(to_failure)?;
        ensure_readable(&batch.findings)?;
        for change in batch.changes {
            match change {
                Change::Begin { position, .. } => {
                    next = Some(EventPosition {
                        transaction: position,
                        index: 0,
                    });
                }
                Change::Insert(relation, row) => {
                    let position = next.as_mut();
                    let position = position.ok_or(ProtocolViolation::EventOutsideTransaction)?;
                    let event = event_from_row(relation, &row)?;
                    if visit(&mut planner.translator, &event, position)?.is_break() {
                        return Ok(());
                    }
                    position.index += 1;
                }
                Change::End(_) => next = None,
            }
        }
        if !batch.has_more {
            return Ok(());
        }
    }
}
