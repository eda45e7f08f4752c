//! Preview of the pending events in a change log.

use std::ops::ControlFlow;

use super::obstacle;
use super::preflight::{ChangePreflight, ensure_readable};
use super::scan::{ScanEntry, scan, scan_snapshot};
use super::snapshot::SnapshotTables;
use crate::relay::changes::ChangeConfig;
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::{OwnedRecord, PeekVisitor};
use crate::source::changes::SourcePosition;
use crate::translate::{Event, EventTranslator, Position};

/// Invokes the callback for each pending event, with its record (or the reason it cannot be sent)
/// and its transaction's position, until the callback returns `Break`. The rows of a snapshot that
/// is due come first, without a position. Does not store a position.
///
/// # Errors
/// Fails if the log cannot be read, and where delivery would stop at an obstacle.
pub(crate) async fn peek_pending_changes(
    config: &dyn ChangeConfig,
    visit: &mut PeekVisitor<'_>,
) -> Result<(), Failure> {
    let (mut session, mut preflight) = ChangePreflight::connect(config).await?;
    ensure_readable(&preflight.findings)?;
    let mut show = |translator: &mut EventTranslator,
                    event: &Event<'_>,
                    commit: Option<&SourcePosition>|
     -> Result<_, Failure> {
        let location = commit.map_or(EventLocation::Snapshot, |_| EventLocation::ChangeTable);
        let record = OwnedRecord::from_event(translator, event, Position::outside_wal(), location)?;
        Ok(record.map_or(ControlFlow::Continue(()), |record| {
            visit(record, commit.map(ToString::to_string))
        }))
    };
    let (after, is_snapshot_due) = (preflight.log_start(), preflight.is_snapshot_due());
    let (source, planner) = (config.change_source(), &mut preflight.planner);
    if is_snapshot_due {
        let snapshot = Box::pin(SnapshotTables::open(&*source, None, None, planner)).await?;
        let rows = scan_snapshot(&snapshot, planner, |it, event| show(it, event, None));
        if Box::pin(rows).await?.is_break() {
            return Ok(());
        }
    }
    scan(
        &mut *session,
        planner,
        after.as_ref(),
        |translator, entry| match entry {
            ScanEntry::Event(event, at) => show(translator, event, Some(&at.transaction)),
            ScanEntry::Obstacle(it) => Err(obstacle::to_finding(config.settings(), it).into()),
            ScanEntry::End(_) => Ok(ControlFlow::Continue(())),
        },
    )
    .await
}
