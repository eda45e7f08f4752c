//! `outboxd peek` for polled tables.

use std::ops::ControlFlow;

use super::PolledOutboxes;
use crate::config::{OnRefusal, PollConfig};
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::{OwnedRecord, event_from_row};
use crate::source::poll::{Batch, Cursor, ReadRequest, RowSet, Share};
use crate::source::table::FetchSize;
use crate::translate::Position;

/// The maximum number of rows per read.
const PAGE_SIZE: usize = 50;

/// Invokes the callback for each pending row, with its record or the reason it cannot be sent,
/// until the callback returns `Break`. Rows are visited table by table in delivery order, and are
/// not marked.
///
/// # Errors
/// Fails if the tables cannot be polled or read.
pub(crate) async fn peek_pending_rows(
    config: PollConfig<'_>,
    visit: &mut dyn FnMut(Result<OwnedRecord, String>) -> ControlFlow<()>,
) -> Result<(), Failure> {
    let PolledOutboxes {
        session,
        mut tables,
        mut translator,
        ..
    } = PolledOutboxes::open(config).await?;
    for table in &mut tables {
        let id = table.relation().id;
        let (share, mut cursor) = (Share::unclaimed(id), Cursor::forward_only());
        let blocked_keys = match config.polling.on_refusal {
            OnRefusal::Hold => session.dead_keys(table, PAGE_SIZE).await?,
            OnRefusal::Skip => Vec::new(),
        };
        let mut visited_rows = RowSet::default();
        let mut fetch_size = FetchSize::default();
        loop {
            let request = ReadRequest {
                blocked_keys: blocked_keys.iter().map(String::as_str).collect(),
                ..ReadRequest::new(fetch_size.rows().min(PAGE_SIZE), &visited_rows)
            };
            let batch = session.read(table, &share, &mut cursor, request).await;
            let has_row_failed = batch
                .as_ref()
                .is_err_and(|error| error.row_failure().is_some());
            if let Some(evaluator) = session.evaluator().filter(|_| has_row_failed)
                && table.search_failing_rows(evaluator).await?
            {
                continue;
            }
            let Batch::Rows { mut rows, has_more } = batch? else {
                break;
            };

            fetch_size.learn(rows.iter().map(|row| &row.values));
            let doubtful_row = table.cut_at_doubt(&mut rows);
            for row in &rows {
                visited_rows.insert(row.id());
                let event = event_from_row(id, &row.values)?;
                let position = Position::outside_wal();
                let record = match table.failing_rows().get(row.id()) {
                    Some(failing) => Some(Err(failing.to_finding(table).to_string())),
                    None => {
                        let location = EventLocation::Table;
                        OwnedRecord::from_event(&mut translator, &event, position, location)?
                    }
                };
                if record.is_some_and(|record| visit(record).is_break()) {
                    return Ok(());
                }
            }
            if let Some(row) = &doubtful_row
                && visit(Err(row.finding.to_string())).is_break()
            {
                return Ok(());
            }
            if !has_more || doubtful_row.is_some() {
                break;
            }
        }
    }
    Ok(())
}
