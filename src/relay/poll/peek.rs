//! `outboxd peek` for polled tables.

use std::ops::ControlFlow;

use super::PolledOutboxes;
use crate::config::{OnRefusal, PollConfig};
use crate::model::finding::Finding;
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::{OwnedRecord, event_from_row};
use crate::source::poll::interface::PollSession;
use crate::source::poll::{Batch, Cursor, PolledRow, ReadRequest, RowSet, Share, TableMapping};
use crate::source::table::FetchSize;
use crate::translate::{EventTranslator, Position};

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
        let blocked_keys = match config.polling.on_refusal {
            OnRefusal::Hold => session.dead_keys(table, PAGE_SIZE).await?,
            OnRefusal::Skip => Vec::new(),
        };

        let mut scan = PendingScan::new(PAGE_SIZE, blocked_keys);
        while let Some(rows) = scan.next(&*session, table).await? {
            for row in &rows {
                let record = preview_row(&mut translator, table, row)?;
                if record.is_some_and(|record| visit(record).is_break()) {
                    return Ok(());
                }
            }
        }

        if let Some(ScanEnd::Doubt(finding)) = &scan.end
            && visit(Err(finding.to_string())).is_break()
        {
            return Ok(());
        }
    }
    Ok(())
}

/// Returns a row's record or the reason that it cannot be sent, or `None` if the row is skipped.
pub(super) fn preview_row(
    translator: &mut EventTranslator,
    table: &TableMapping,
    row: &PolledRow,
) -> Result<Option<Result<OwnedRecord, String>>, Failure> {
    let event = event_from_row(table.relation().id, &row.values)?;
    if let Some(failing) = table.failing_rows().get(row.id()) {
        return Ok(Some(Err(failing.to_finding(table).to_string())));
    }

    let position = Position::outside_wal();
    OwnedRecord::from_event(translator, &event, position, EventLocation::Table)
}

/// One pass over a table's pending rows, which neither claims, locks nor marks them.
pub(super) struct PendingScan {
    page_size: usize,
    blocked_keys: Vec<String>,
    cursor: Cursor,
    visited_rows: RowSet,
    fetch_size: FetchSize,
    pub(super) end: Option<ScanEnd>,
}

/// The reason that a scan has no further rows.
pub(super) enum ScanEnd {
    Complete,
    /// A row has changed during the scan.
    Stale,
    /// It is unclear whether the next row should be sent, so delivery would stop there.
    Doubt(Finding),
}

impl PendingScan {
    pub(super) fn new(page_size: usize, blocked_keys: Vec<String>) -> Self {
        // A source with a position of its own may be in the middle of an earlier scan.
        let mut cursor = Cursor::forward_only();
        cursor.restart();

        Self {
            page_size,
            blocked_keys,
            cursor,
            visited_rows: RowSet::default(),
            fetch_size: FetchSize::default(),
            end: None,
        }
    }

    /// Returns the next rows in delivery order, or `None` once the scan has its [end](Self::end).
    pub(super) async fn next(
        &mut self,
        session: &dyn PollSession,
        table: &mut TableMapping,
    ) -> Result<Option<Vec<PolledRow>>, Failure> {
        if self.end.is_some() {
            return Ok(None);
        }
        let Batch::Rows { mut rows, has_more } = self.read(session, table).await? else {
            self.end = Some(ScanEnd::Stale);
            return Ok(None);
        };

        self.fetch_size.learn(rows.iter().map(|row| &row.values));
        self.end = match table.cut_at_doubt(&mut rows) {
            Some(row) => Some(ScanEnd::Doubt(row.finding)),
            None => (!has_more).then_some(ScanEnd::Complete),
        };
        for row in &rows {
            self.visited_rows.insert(row.id());
        }
        Ok(Some(rows))
    }

    /// Reads a batch. If single rows make that fail, finds them and reads again.
    async fn read(
        &mut self,
        session: &dyn PollSession,
        table: &mut TableMapping,
    ) -> Result<Batch, Failure> {
        let share = Share::unclaimed(table.relation().id);
        let limit = self.fetch_size.rows().min(self.page_size);
        loop {
            let request = ReadRequest {
                blocked_keys: self.blocked_keys.iter().map(String::as_str).collect(),
                ..ReadRequest::new(limit, &self.visited_rows)
            };
            let batch = session.read(table, &share, &mut self.cursor, request).await;

            let has_row_failed = batch
                .as_ref()
                .is_err_and(|error| error.row_failure().is_some());
            if let Some(evaluator) = session.evaluator().filter(|_| has_row_failed)
                && table.search_failing_rows(evaluator).await?
            {
                continue;
            }
            return Ok(batch?);
        }
    }
}
