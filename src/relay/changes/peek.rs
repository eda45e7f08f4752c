//! Preview of the pending changes in the change tables.

use std::ops::ControlFlow;

use super::preflight::CdcPreflight;
use super::window::ChangeWindow;
use crate::config::SqlServerSettings;
use crate::model::Lsn;
use crate::relay::error::{EventLocation, Failure, PreflightError};
use crate::relay::event::{PeekedRecord, event_from_row};
use crate::source::sqlserver::{ChangeLog, LogPosition};
use crate::translate::Position;

/// Invokes the callback for each pending change, with its record (or the reason it cannot be sent)
/// and its commit position, until the callback returns `Break`. Does not store a position.
///
/// # Errors
/// Fails if the change tables cannot be read.
pub(crate) async fn peek_changes(
    config: &SqlServerSettings,
    visit: &mut dyn FnMut(Result<PeekedRecord, String>, LogPosition) -> ControlFlow<()>,
) -> Result<(), Failure> {
    let log = ChangeLog::connect(&config.source).await?;
    let mut preflight = CdcPreflight::run(&log, config, "").await?;
    if let Some(error) = PreflightError::from_findings(&preflight.findings) {
        return Err(error.into());
    }
    let Some(capture_progress) = log.capture_progress().await? else {
        return Ok(());
    };
    let after = preflight.start_position(config, Some(capture_progress.position));
    let mut window = ChangeWindow::new(
        &log,
        &preflight.tables,
        after.unwrap_or_default(),
        capture_progress.position,
    );
    while let Some((relation, change)) = window.next().await? {
        let event = event_from_row(relation, &change.row)?;
        let position = Position::from_table_row(Lsn::ZERO, 0);
        let (translator, location) = (&mut preflight.translator, EventLocation::ChangeTable);
        if let Some(record) = PeekedRecord::from_event(translator, &event, position, location)?
            && visit(record, change.place.commit).is_break()
        {
            break;
        }
    }
    Ok(())
}
