//! Reads the newest rows that meet a condition, with their messages, within limits on rows, bytes
//! and time.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::{OwnedRecord, event_from_row};
use crate::source::table::{FetchSize, RowCondition, RowSelection, Table, TableReader};
use crate::translate::{EventTranslator, Position};
use crate::{clock, convert};

const FETCH_BYTES: usize = 1024 * 1024;
const READ_TIMEOUT: Duration = Duration::from_secs(15);
/// A column with more values than this is not searched for further ones.
pub(super) const MAX_KINDS: usize = 64;
/// The rows that one search for further values reads, and the time after which none is started.
const KIND_ROWS: usize = 100;
const KIND_SEARCH_TIME: Duration = Duration::from_secs(4);

#[derive(Clone)]
pub(super) struct SampledRow {
    pub(super) id: String,
    pub(super) values: Vec<Option<String>>,
    /// The connector's message or the reason that it cannot be sent, unless the row is dropped.
    pub(super) message: Option<Result<OwnedRecord, String>>,
}

impl SampledRow {
    pub(super) fn text(&self, column: usize) -> Option<&str> {
        self.values.get(column)?.as_deref()
    }

    /// Returns a time in Unix milliseconds. One without a zone counts as UTC.
    pub(super) fn time(&self, column: usize) -> Option<i64> {
        Some(convert::unix_micros(self.text(column)?)? / 1000)
    }

    /// Returns a number that sorts as the column's integer or time does.
    pub(super) fn number(&self, column: usize) -> Option<i128> {
        let text = self.text(column)?;
        let time = || convert::unix_micros(text).map(i128::from);
        text.parse().ok().or_else(time)
    }

    pub(super) fn record(&self) -> Option<&OwnedRecord> {
        self.message.as_ref()?.as_ref().ok()
    }
}

/// How many of the selected rows a read has visited.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    All,
    Newest,
    /// The search took too long.
    Nothing,
}

pub(super) struct RowSource<'r> {
    pub(super) reader: &'r dyn TableReader,
    pub(super) translator: &'r mut EventTranslator,
    pub(super) table: &'r Table,
    /// The limit for each read.
    pub(super) max_bytes: usize,
}

impl RowSource<'_> {
    /// Visits up to `limit` of the selected rows, newest first.
    pub(super) async fn visit(
        &mut self,
        selection: &RowSelection,
        limit: usize,
        visit: &mut dyn FnMut(SampledRow),
    ) -> Result<Extent, Failure> {
        let name = self.table.name();
        let scan = Box::pin(self.scan(selection, limit, visit));
        timeout(READ_TIMEOUT, scan).await.map_err(|_| {
            Failure::NotYet(format!(
                "timed out reading the rows of {name}; try again when it is not locked"
            ))
        })?
    }

    async fn scan(
        &mut self,
        selection: &RowSelection,
        limit: usize,
        visit: &mut dyn FnMut(SampledRow),
    ) -> Result<Extent, Failure> {
        let table = self.table;
        self.translator
            .register_relation(&table.relation, &table.facts)?;
        if !self.reader.open_newest(table, selection, limit).await? {
            return Ok(Extent::Nothing);
        }

        let mut fetch_size = FetchSize::new(FETCH_BYTES);
        let mut count = 0;
        let mut bytes = 0;
        let extent = loop {
            if count >= limit || bytes >= self.max_bytes {
                break Extent::Newest;
            }
            let rows = self.reader.fetch(&mut fetch_size).await?;
            if rows.is_empty() {
                break Extent::All;
            }

            for row in rows.iter().take(limit - count) {
                count += 1;
                bytes += row.size();

                let event = event_from_row(table.relation.id, row)?;
                let id = self.translator.identify(&event).map(|(id, _)| id);
                let position = Position::outside_wal();
                let text = |index: usize| row.get(index).ok().flatten().map(str::to_owned);
                visit(SampledRow {
                    id: id.unwrap_or_default(),
                    values: (0..table.relation.columns.len()).map(text).collect(),
                    message: OwnedRecord::from_event(
                        self.translator,
                        &event,
                        position,
                        EventLocation::Table,
                    )?,
                });
            }
        };

        self.reader.close().await?;
        self.reader.release_locks().await?;
        Ok(extent)
    }

    /// Visits some selected rows for each further value of the columns in `known`. Returns whether
    /// all values were found.
    pub(super) async fn visit_other_kinds(
        &mut self,
        selection: &RowSelection,
        known: Vec<(usize, BTreeSet<String>)>,
        visit: &mut dyn FnMut(SampledRow),
    ) -> Result<bool, Failure> {
        let started_at = clock::now();
        let mut is_complete = true;
        for (index, mut values) in known {
            let Some(column) = self.table.relation.columns.get(index) else {
                continue;
            };

            is_complete &= loop {
                let count = values.len();
                if !(1..=MAX_KINDS).contains(&count)
                    || clock::elapsed(started_at) > KIND_SEARCH_TIME
                {
                    break false;
                }

                let mut others = selection.clone();
                others.conditions.push(RowCondition::NoneOf {
                    column: column.name.clone(),
                    texts: values.iter().cloned().collect(),
                });
                let mut add = |row: SampledRow| {
                    if let Some(value) = row.text(index) {
                        values.insert(value.to_owned());
                        visit(row);
                    }
                };
                let extent = self.visit(&others, KIND_ROWS, &mut add).await?;
                if values.len() == count {
                    break extent == Extent::All;
                }
            };
        }
        Ok(is_complete)
    }
}

/// Returns the values that these rows have in each of the columns.
pub(super) fn values_by_column(
    rows: &[SampledRow],
    columns: &[usize],
) -> Vec<(usize, BTreeSet<String>)> {
    let values = |column: usize| {
        let texts = rows.iter().filter_map(|row| row.text(column));
        (column, texts.map(str::to_owned).collect())
    };
    columns.iter().copied().map(values).collect()
}
