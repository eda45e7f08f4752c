//! Reads the rows of outbox tables as events.

mod markers;
mod send;
mod snapshot;

use std::vec;

pub(in crate::relay) use send::{RejectedRows, ScanActivity, ScanProgress, ScanSender};
pub(in crate::relay) use snapshot::SnapshotSender;

use super::event_from_row;
use crate::config::DeliveryOptions;
use crate::model::{RelationId, TableName};
use crate::relay::error::Failure;
use crate::source::table::{Extent, FetchSize, RowSelection, StoredRow, Table, TableReader};
use crate::translate::{Event, EventTranslator, SnapshotMarker};

/// A predicate that selects events.
pub(crate) type RowFilter = dyn Fn(&mut EventTranslator, &Event<'_>) -> bool + Send + Sync;

/// A scan over the rows stored in tables, one table at a time.
pub(crate) struct RowScan<'r> {
    reader: &'r dyn TableReader,
    tables: vec::IntoIter<(&'r Table, &'r RowSelection)>,
    /// The table currently being read.
    table: Option<(RelationId, &'r TableName)>,
    buffered_rows: vec::IntoIter<StoredRow>,
    limits: DeliveryOptions,
    fetch_size: FetchSize,
    /// The number of rows read.
    rows_read: u64,
    /// The ID of the last event fetched from the current table.
    last_event_id: Option<String>,
    /// The events to include; `None` includes all.
    filter: Option<&'r RowFilter>,
    /// Whether a table's locks are held while its rows are read.
    keeps_locks: bool,
    extent: Extent,
}

/// A scanned row and its table.
pub(crate) struct ScannedRow {
    relation: RelationId,
    row: StoredRow,
    /// The number of rows read before this one.
    number: u64,
    marker: Option<SnapshotMarker>,
}

impl ScannedRow {
    /// Converts the row to an event.
    pub(crate) fn event(&self) -> Result<Event<'_>, Failure> {
        Ok(event_from_row(self.relation, &self.row)?)
    }
}

impl<'r> RowScan<'r> {
    pub(crate) fn new(
        reader: &'r dyn TableReader,
        tables: impl Iterator<Item = (&'r Table, &'r RowSelection)>,
        limits: DeliveryOptions,
    ) -> Self {
        Self {
            reader,
            tables: tables.collect::<Vec<_>>().into_iter(),
            table: None,
            buffered_rows: Vec::new().into_iter(),
            limits,
            fetch_size: FetchSize::new(limits.max_read_bytes()),
            rows_read: 0,
            last_event_id: None,
            filter: None,
            keeps_locks: true,
            extent: Extent::Unknown,
        }
    }

    /// Restricts the scan to the given events.
    pub(crate) fn filter(self, filter: Option<&'r RowFilter>) -> Self {
        Self { filter, ..self }
    }

    /// Says that only the first `count` events are needed. Without a filter, the scan can then end early.
    pub(crate) fn first(mut self, count: usize) -> Self {
        /// Room for rows that have no record, or are deleted during the scan.
        const SPARE_ROWS: usize = 1000;

        if self.filter.is_none() {
            self.extent = Extent::First(count.saturating_add(SPARE_ROWS));
        }
        self
    }

    /// Releases table locks early, so that a slow scan blocks no other session. Each table is then
    /// read from a separate snapshot.
    pub(crate) fn without_locks(self) -> Self {
        Self {
            keeps_locks: false,
            ..self
        }
    }

    /// Returns the next row, registering each table's structure with `translator`.
    ///
    /// # Errors
    /// Fails if a table cannot be read or cannot be relayed in its current form.
    pub(crate) async fn next(
        &mut self,
        translator: &mut EventTranslator,
    ) -> Result<Option<ScannedRow>, Failure> {
        loop {
            let Some((relation, table)) = self.table else {
                if self.open_next_table(translator).await? {
                    continue;
                }
                return Ok(None);
            };
            let Some(row) = self.buffered_rows.next() else {
                self.fetch(translator, relation, table).await?;
                continue;
            };

            if let Some(is_selected) = self.filter
                && !is_selected(translator, &event_from_row(relation, &row)?)
            {
                continue;
            }

            let number = self.rows_read;
            self.rows_read += 1;
            return Ok(Some(ScannedRow {
                relation,
                row,
                number,
                marker: None,
            }));
        }
    }

    /// Returns whether the next row, and the one that decides its marker, need no request.
    fn has_rows_at_hand(&self) -> bool {
        self.filter.is_none() && self.buffered_rows.len() > 1
    }

    /// Starts to read the next table. Returns false if there is none.
    async fn open_next_table(&mut self, translator: &mut EventTranslator) -> Result<bool, Failure> {
        let Some((table, selection)) = self.tables.next() else {
            return Ok(false);
        };

        self.reader.open_for(table, selection, self.extent).await?;
        if !self.keeps_locks {
            self.reader.release_locks().await?;
        }

        translator.register_relation(&table.relation, &table.facts)?;
        self.table = Some((table.relation.id, table.name()));
        self.fetch_size = FetchSize::new(self.limits.max_read_bytes());
        self.last_event_id = None;
        Ok(true)
    }

    /// Refills the buffer from the current table, or closes the table if it has no more rows.
    async fn fetch(
        &mut self,
        translator: &mut EventTranslator,
        relation: RelationId,
        table: &TableName,
    ) -> Result<(), Failure> {
        self.fetch_size.set_max_bytes(self.limits.max_read_bytes());
        let fetched = self
            .reader
            .fetch(&mut self.fetch_size)
            .await
            .map_err(|error| {
                Failure::from(error).with_table_context(table, self.last_event_id.take())
            })?;

        if let Some(row) = fetched.last() {
            let event = translator.identify(&event_from_row(relation, row)?);
            self.last_event_id = event.map(|(id, _)| id);
            self.buffered_rows = fetched.into_iter();
        } else {
            self.reader.close().await?;
            self.table = None;
        }
        Ok(())
    }
}
