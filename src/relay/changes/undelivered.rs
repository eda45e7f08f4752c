//! Identification of the events in a change log that are not yet delivered.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::SystemTime;

use super::planner::ChangePlanner;
use super::preflight::ChangePreflight;
use super::scan::{ScanEntry, scan, scan_snapshot};
use super::snapshot::SnapshotTables;
use crate::relay::changes::ChangeConfig;
use crate::relay::error::Failure;
use crate::source::changes::{ChangeSession, ChangeSource, SourcePosition};

/// A snapshot of a connector's position, used later to determine which events were still pending.
pub(in crate::relay) struct PositionSnapshot<'c> {
    session: Box<dyn ChangeSession>,
    planner: ChangePlanner<'c>,
    /// `None` if the log had no position yet, so that every event is pending.
    position: Option<SourcePosition>,
    /// The source, if a snapshot is due, so that its rows are pending.
    snapshot: Option<Arc<dyn ChangeSource>>,
}

impl<'c> PositionSnapshot<'c> {
    /// Reads the current position. Returns `None` if the log has no outbox.
    pub(in crate::relay) async fn read(
        config: &'c dyn ChangeConfig,
    ) -> Result<Option<Self>, Failure> {
        let (session, mut preflight) = ChangePreflight::connect(config).await?;
        if preflight.tables.is_empty() {
            return Ok(None);
        }
        if let Some(gap) = preflight.gap.take() {
            preflight.start = Some(gap.resume);
        }
        Ok(Some(Self {
            snapshot: preflight.is_snapshot_due().then(|| config.change_source()),
            position: preflight.log_start(),
            session,
            planner: preflight.planner,
        }))
    }

    /// Returns whether the log receives changes some time after their commit.
    pub(in crate::relay) async fn is_captured_late(&self) -> Result<bool, Failure> {
        Ok(self.session.capture_boundary().await?.is_some())
    }

    /// Invokes the callback with the ID and the table's checksum of each pending event, and `true`.
    ///
    /// If the log has a [capture boundary](ChangeSession::capture_boundary), this returns it, and
    /// also reports the delivered events of the log, with `false`.
    pub(in crate::relay) async fn for_each_event(
        mut self,
        mut visit: impl FnMut(&[u8], Option<u32>, bool),
    ) -> Result<Option<SystemTime>, Failure> {
        let boundary = self.session.capture_boundary().await?;
        let position = self.position.as_ref();
        let after = position.filter(|_| boundary.is_none());
        let (session, planner) = (&mut *self.session, &mut self.planner);
        if let Some(source) = &self.snapshot {
            let snapshot = Box::pin(SnapshotTables::open(&**source, None, None, planner)).await?;
            let snapshot = snapshot.in_any_order();
            let rows = scan_snapshot(&snapshot, planner, |translator, event| {
                if let Some(id) = translator.row_id(event) {
                    visit(&id, translator.origin_checksum(event), true);
                }
                Ok(ControlFlow::Continue(()))
            });
            let _ = Box::pin(rows).await?;
        }
        // The events that an obstacle hides will not be sent, so they are not pending.
        scan(session, planner, after, |translator, entry| {
            if let ScanEntry::Event(event, at) = entry
                && let Some(id) = translator.row_id(event)
            {
                let is_delivered = position.is_some_and(|stored| stored.covers(&at.transaction));
                visit(&id, translator.origin_checksum(event), !is_delivered);
            }
            Ok(ControlFlow::Continue(()))
        })
        .await?;
        Ok(boundary)
    }
}
