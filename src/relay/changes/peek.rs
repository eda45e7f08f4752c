//! Preview of the pending events in a change log.

use std::ops::ControlFlow;

use super::preflight::{Preflight, ensure_readable};
use super::scan::scan;
use crate::relay::changes::ChangeConfig;
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::PeekedRecord;
use crate::source::changes::SourcePosition;
use crate::translate::Position;

type Visitor<'v> = dyn FnMut(Result<PeekedRecord, String>, &SourcePosition) -> ControlFlow<()> + 'v;

/// Invokes the callback for each pending event, with its record (or the reason it cannot be sent)
/// and its transaction's position, until the callback returns `Break`. Does not store a position.
///
/// # Errors
/// Fails if the log cannot be read.
pub(crate) async fn peek_pending_changes(
    config: &dyn ChangeConfig,
    visit: &mut Visitor<'_>,
) -> Result<(), Failure> {
    let (mut session, mut preflight) = Preflight::connect(config).await?;
    ensure_readable(&preflight.findings)?;
    let (planner, after) = (&mut preflight.planner, preflight.start.as_ref());
    scan(&mut *session, planner, after, |translator, event, at| {
        let (position, location) = (Position::outside_wal(), EventLocation::ChangeTable);
        let record = PeekedRecord::from_event(translator, event, position, location)?;
        Ok(record.map_or(ControlFlow::Continue(()), |it| visit(it, &at.transaction)))
    })
    .await
}
