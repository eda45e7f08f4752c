//! Previews the rows of a snapshot that is due. It needs no slot, and no publication.

use std::ops::ControlFlow;

use crate::clock;
use crate::config::PostgresSettings;
use crate::model::Begin;
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::{OwnedRecord, PeekVisitor, event_from_row, translation};
use crate::relay::wal::debt::{select_rows, sort_outboxes};
use crate::relay::wal::due_start::DueSnapshot;
use crate::relay::wal::stored_rows::{OutboxRows, SpaceLimit, order_rows};
use crate::source::postgres::{Database, RowReader, StreamFacts};
use crate::source::table::FetchSize;
use crate::translate::{EventTranslator, Position, SnapshotMarker};

/// The number of a table's rows that are requested first. The server finds these without sorting the
/// others, and they are usually all that is wanted.
const FIRST_RANGE: usize = 100;
const RANGE_GROWTH: usize = 20;

/// Visits the snapshot's events in their order, until the visitor returns `Break`.
pub(super) async fn peek_rows(
    config: &PostgresSettings,
    mut stream: StreamFacts,
    snapshot: DueSnapshot,
    visit: &mut PeekVisitor<'_>,
) -> Result<ControlFlow<()>, Failure> {
    let database = Database::connect(&config.source).await?;
    let horizon = database.horizon(&config.source).await?;

    sort_outboxes(config, &mut stream.tables);
    let mut outboxes = select_rows(config, &stream, &database, snapshot.since).await?;
    let ids = Vec::from_iter(outboxes.iter().map(|rows| rows.outbox.table.id));
    let method = SpaceLimit::default().choose(database.stored_size(&ids).await?);

    let reader = RowReader::begin_current(database).await?;
    order_rows(config, &reader, &mut outboxes, method).await?;

    // Only the snapshot itself knows its position, and which rows are its first and its last.
    let transaction = Begin {
        final_lsn: horizon.log_end,
        commit_time: clock::wall_time().into(),
        xid: horizon.oldest_running,
    };
    let mut preview = RowPreview {
        reader,
        translator: translation::translator(config, "")?,
        position: Position {
            snapshot: Some(SnapshotMarker::Within),
            ..Position::at_begin(transaction)
        },
    };
    for rows in &outboxes {
        if preview.visit_table(rows, visit).await?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

struct RowPreview {
    reader: RowReader,
    translator: EventTranslator,
    /// The position of the next row.
    position: Position,
}

impl RowPreview {
    /// Opens a range without keeping its table locked, because the output may wait for a person.
    async fn open_range(
        &self,
        rows: &OutboxRows<'_>,
        skipped: usize,
        limit: usize,
    ) -> Result<(), Failure> {
        let open = self
            .reader
            .open_range(&rows.table, &rows.selection, skipped, limit);
        open.await?;
        Ok(self.reader.release_table_locks().await?)
    }

    async fn visit_table(
        &mut self,
        rows: &OutboxRows<'_>,
        visit: &mut PeekVisitor<'_>,
    ) -> Result<ControlFlow<()>, Failure> {
        let table = &rows.table;
        self.translator
            .register_relation(&table.relation, &table.facts)?;
        let mut fetch_size = FetchSize::default();
        let mut visited = 0;
        let mut end = FIRST_RANGE;
        self.open_range(rows, 0, end).await?;

        loop {
            let batch = self.reader.fetch(&mut fetch_size).await?;
            if batch.is_empty() {
                self.reader.close().await?;
                if visited < end {
                    return Ok(ControlFlow::Continue(()));
                }
                end = end.saturating_mul(RANGE_GROWTH);
                self.open_range(rows, visited, end - visited).await?;
            }

            for row in &batch {
                let event = event_from_row(table.relation.id, row)?;
                let location = EventLocation::Snapshot;
                let record =
                    OwnedRecord::from_event(&mut self.translator, &event, self.position, location)?;
                visited += 1;
                self.position.sequence += 1;

                if record.is_some_and(|record| visit(record, None).is_break()) {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
    }
}
