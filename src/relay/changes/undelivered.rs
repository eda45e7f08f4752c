//! Identification of the events in a change log that are not yet delivered.

use std::ops::ControlFlow;
use std::time::SystemTime;

use super::planner::Planner;
use super::preflight::Preflight;
use super::scan::scan;
use crate::relay::changes::ChangeConfig;
use crate::relay::error::Failure;
use crate::source::changes::{ChangeSession, SourcePosition};

/// A snapshot of a connector's position, used later to determine which events were still pending.
pub(in crate::relay) struct PositionSnapshot<'c> {
    session: Box<dyn ChangeSession>,
    planner: Planner<'c>,
    /// `None` if the log had no position yet, so that every event is pending.
    position: Option<SourcePosition>,
}

impl<'c> PositionSnapshot<'c> {
    /// Reads the current position. Returns `None` if the log has no outbox.
    pub(in crate::relay) async fn read(
        config: &'c dyn ChangeConfig,
    ) -> Result<Option<Self>, Failure> {
        let (session, preflight) = Preflight::connect(config).await?;
        if preflight.tables.is_empty() {
            return Ok(None);
        }
        let position = preflight.start.map(|it| session.position_after_gaps(&it));
        Ok(Some(Self {
            position: position.transpose()?,
            session,
            planner: preflight.planner,
        }))
    }

    /// Invokes the callback with the ID of each pending event, and `true`.
    ///
    /// If the log has a [capture boundary](ChangeSession::capture_boundary), this returns it, and
    /// also reports the delivered events of the log, with `false`.
    pub(in crate::relay) async fn for_each_event(
        mut self,
        mut visit: impl FnMut(&[u8], bool),
    ) -> Result<Option<SystemTime>, Failure> {
        let boundary = self.session.capture_boundary().await?;
        let position = self.position.as_ref();
        let after = position.filter(|_| boundary.is_none());
        let (session, planner) = (&mut *self.session, &mut self.planner);
        scan(session, planner, after, |translator, event, at| {
            if let Some(id) = translator.row_id(event) {
                visit(id, !position.is_some_and(|it| it.covers(&at.transaction)));
            }
            Ok(ControlFlow::Continue(()))
        })
        .await?;
        Ok(boundary)
    }
}
