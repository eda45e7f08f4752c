//! Reads the newest delivered rows, and keeps a varied sample of them.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::time::Duration;

use tokio::time::timeout;

use super::fingerprint::RowPrint;
use super::pairing::{Outcome, Pairing, Wanted, content, size};
use crate::convert::comparison::json::hash;
use crate::model::{Column, Relation};
use crate::relay::audit::unix_millis;
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::{OwnedRecord, event_from_row};
use crate::relay::replay::{Replay, SelectedRows, Selection, StoredEvents};
use crate::source::table::survey::ColumnKind;
use crate::source::table::{FetchSize, RowSelection, TableReader};
use crate::translate::{EventTranslator, Position};
use crate::{clock, convert};

/// The limits on the rows that are read. Several tables share them.
pub(super) const SCANNED_ROWS: usize = 2000;
const SCANNED_BYTES: usize = 32 * 1024 * 1024;
const FETCH_BYTES: usize = 1024 * 1024;
/// The limits on the rows that are kept, with their messages.
const KEPT_ROWS: usize = 400;
const KEPT_BYTES: usize = 6 * 1024 * 1024;
/// After this many rows, only every [`STRIDE`]th is kept, and the first few of each kind.
const CONSECUTIVE_ROWS: usize = 100;
const STRIDE: usize = 10;
const ROWS_PER_KIND: usize = 5;
/// A column with more values than this does not hold the event type.
const MAX_KINDS: usize = 64;
/// The time after which no further table is sampled, and the limit for each table.
const TIME_LIMIT: Duration = Duration::from_secs(15);
/// The words in the names of columns that may select how a worker treats a row.
const KIND_WORDS: &str =
    "type topic kind destination routing queue subject channel exchange eventname";

pub(super) struct SampledRow {
    /// The row's number in the [`Pairing`].
    pub(super) slot: usize,
    pub(super) id: String,
    pub(super) values: Vec<Option<String>>,
    /// The connector's message or the reason that it cannot be sent, unless the row is dropped.
    pub(super) message: Option<Result<OwnedRecord, String>>,
}

/// The rows with one value in a column, such as an event type, or with one topic.
pub(crate) struct RowKind {
    pub(crate) column: Option<String>,
    pub(crate) value: String,
}

impl fmt::Display for RowKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.column {
            Some(column) => write!(f, "{column} = {}", self.value),
            None => write!(f, "topic {}", self.value),
        }
    }
}

/// The sampled rows of a table, newest first.
pub(super) struct TableSample {
    pub(super) relation: Relation,
    pub(super) rows: Vec<SampledRow>,
    /// The time at which the rows were selected, in Unix milliseconds.
    pub(super) taken_at: i64,
    /// The creation time of the newest row.
    pub(super) newest: Option<i64>,
    time_column: Option<usize>,
    kind_columns: Vec<usize>,
    /// The number of tables among which the limits are divided.
    tables: usize,
    offered: usize,
    kept_bytes: usize,
    kept_kinds: HashMap<u64, usize>,
}

/// Samples each table, and adds the rows to `pairing`. Tables that take too long go to `unread`.
pub(super) async fn read(
    config: &StoredEvents<'_>,
    pairing: &mut Pairing,
    unread: &mut Vec<String>,
) -> Result<Vec<TableSample>, Failure> {
    let mut rows = Replay::open(config, &Selection::default()).await?;
    let (started_at, mut samples) = (clock::now(), Vec::new());
    for table in &rows.tables {
        let (relation, name) = (&table.table.relation, table.table.name());
        let time_column = table.time_column.as_deref();
        let mut sample = TableSample::new(relation.clone(), time_column, rows.tables.len());
        let fill = sample.fill(&*rows.reader, &mut rows.translator, table, pairing);
        let is_complete = match clock::elapsed(started_at) < TIME_LIMIT {
            true => timeout(TIME_LIMIT, Box::pin(fill)).await.map_err(|_| {
                Failure::NotYet(format!(
                    "timed out reading the delivered rows of {name}; try again when it is not locked"
                ))
            })??,
            false => {
                drop(fill);
                false
            }
        };
        if !is_complete {
            unread.push(format!(
                "The search for delivered rows of {name} took too long."
            ));
        }
        samples.push(sample);
    }
    Ok(samples)
}

fn is_kind_column(column: &Column) -> bool {
    let name = column.name.to_lowercase().replace('_', "");
    let kind = ColumnKind::of(column.type_oid);
    let is_named = KIND_WORDS.split(' ').any(|word| name.contains(word))
        || ["name", "event"].contains(&name.as_str());
    is_named && matches!(kind, ColumnKind::Text | ColumnKind::Integer)
}

/// Selects the delivered rows, in an order that says which are the newest if the table has one.
pub(super) fn select_delivered(table: &SelectedRows) -> RowSelection {
    let order = &table.selection.order_by;
    let mut columns = table.table.relation.columns.iter();
    let first = columns.find(|column| order.first() == Some(&column.name));
    let is_chronological = first.is_some_and(|column| {
        let kind = ColumnKind::of(column.type_oid);
        [
            ColumnKind::Integer,
            ColumnKind::Instant,
            ColumnKind::LocalTime,
        ]
        .contains(&kind)
    });
    RowSelection {
        conditions: Vec::from_iter(table.delivered_condition.clone()),
        order_by: order.iter().filter(|_| is_chronological).cloned().collect(),
    }
}

impl TableSample {
    pub(super) fn new(relation: Relation, time_column: Option<&str>, tables: usize) -> Self {
        let columns = || relation.columns.iter().enumerate();
        let kind_columns = columns().filter(|(_, column)| is_kind_column(column));
        Self {
            kind_columns: kind_columns.map(|(index, _)| index).collect(),
            time_column: columns().position(|(_, it)| Some(it.name.as_str()) == time_column),
            relation,
            rows: Vec::new(),
            taken_at: 0,
            newest: None,
            tables: tables.max(1),
            offered: 0,
            kept_bytes: 0,
            kept_kinds: HashMap::new(),
        }
    }

    /// Reads the rows. Returns `false` if the search was given up before it had found any.
    async fn fill(
        &mut self,
        reader: &dyn TableReader,
        translator: &mut EventTranslator,
        selected: &SelectedRows,
        pairing: &mut Pairing,
    ) -> Result<bool, Failure> {
        let (table, limit) = (&selected.table, (SCANNED_ROWS / self.tables).max(1));
        translator.register_relation(&table.relation, &table.facts)?;
        let selection = select_delivered(selected);
        if !reader.open_newest(table, &selection, limit).await? {
            return Ok(false);
        }
        self.taken_at = unix_millis(clock::wall_time());
        let (mut fetch_size, mut bytes) = (FetchSize::new(FETCH_BYTES), 0);
        while self.offered < limit && bytes < SCANNED_BYTES / self.tables {
            let rows = reader.fetch(&mut fetch_size).await?;
            if rows.is_empty() {
                break;
            }
            for row in rows {
                bytes += row.size();
                let event = event_from_row(table.relation.id, &row)?;
                let id = translator.identify(&event).map(|(id, _)| id);
                let (position, location) = (Position::outside_wal(), EventLocation::Table);
                let message = OwnedRecord::from_event(translator, &event, position, location)?;
                let values = (0..table.relation.columns.len()).map(|index| {
                    let text = row.get(index).ok().flatten();
                    text.map(str::to_owned)
                });
                self.offer(id.unwrap_or_default(), values.collect(), message, pairing);
            }
        }
        reader.close().await?;
        reader.release_locks().await?;
        Ok(true)
    }

    /// Indexes the next older row, and keeps it if it adds to the sample.
    pub(super) fn offer(
        &mut self,
        id: String,
        values: Vec<Option<String>>,
        message: Option<Result<OwnedRecord, String>>,
        pairing: &mut Pairing,
    ) {
        let text = |index: &usize| values.get(*index)?.as_deref();
        let written = self.time_column.as_ref().and_then(text);
        let written = written.and_then(convert::unix_micros).map(|it| it / 1000);
        self.newest = self.newest.max(written);
        let record = message.iter().flatten().next();
        let topic = record.map(|record| record.topic.clone());
        let kinds: Vec<_> = self.kind_columns.iter().map(text).collect();
        let kind = hash((self.relation.id, kinds, &topic));

        let of_kind = self.kept_kinds.get(&kind).copied().unwrap_or_default();
        let is_regular = self.offered < CONSECUTIVE_ROWS || self.offered.is_multiple_of(STRIDE);
        // Large rows of a common kind must leave room for the other kinds.
        let max_bytes = match of_kind {
            0 => KEPT_BYTES / self.tables,
            _ => KEPT_BYTES / self.tables / 2,
        };
        let is_kept = (is_regular || of_kind < ROWS_PER_KIND)
            && (self.rows.len() < KEPT_ROWS || of_kind == 0 && self.kept_kinds.len() < MAX_KINDS)
            && self.kept_bytes < max_bytes;
        self.offered += 1;

        let value = record.and_then(|record| record.value.as_deref());
        let print = RowPrint::new(&self.relation, &values, &id, value);
        let wanted = is_kept.then(|| Wanted {
            id: id.clone(),
            written,
            kind,
            topic,
            content: record.map(content),
        });
        let slot = pairing.add_row(&print, wanted);
        if is_kept {
            *self.kept_kinds.entry(kind).or_default() += 1;
            self.kept_bytes += values.iter().flatten().map(String::len).sum::<usize>();
            self.kept_bytes += record.map_or(0, size);
            self.rows.push(SampledRow {
                slot,
                id,
                values,
                message,
            });
        }
    }

    /// Returns each row's values in the columns that may hold an event type or a destination.
    pub(super) fn kind_values(&self) -> impl Iterator<Item = &str> {
        self.rows.iter().flat_map(|row| {
            let columns = self.kind_columns.iter();
            columns.filter_map(|index| row.values.get(*index)?.as_deref())
        })
    }

    /// Returns the ids of the rows without a record that are newer than half of those with one.
    /// Partitions expire, and are read back, to different times, so older rows say nothing.
    pub(super) fn unmatched_ids(&self, outcomes: &[Outcome]) -> Vec<String> {
        let found = outcomes.iter().enumerate();
        let found = Vec::from_iter(found.filter(|(_, it)| matches!(it, Outcome::Found(_))));
        let recent = found.get(found.len() / 2).map_or(0, |(index, _)| *index);
        let rows = self.rows.iter().zip(outcomes).take(recent);
        let rows = rows.filter(|(_, outcome)| matches!(outcome, Outcome::NotFound));
        rows.map(|(row, _)| row.id.clone()).collect()
    }

    /// Returns the event types and topics of which no row has a record of the worker.
    pub(super) fn unmatched_kinds(&self, outcomes: &[Outcome]) -> Vec<RowKind> {
        let unmatched = |column: Option<&String>,
                         value_of: &dyn Fn(&SampledRow) -> Option<String>| {
            let mut kinds = BTreeMap::<String, bool>::new();
            for (row, outcome) in self.rows.iter().zip(outcomes) {
                if let Some(value) = value_of(row).filter(|_| !matches!(outcome, Outcome::Own)) {
                    *kinds.entry(value).or_default() |= !matches!(outcome, Outcome::NotFound);
                }
            }
            let is_kind = kinds.len() <= MAX_KINDS;
            kinds.retain(|_, is_matched| is_kind && !*is_matched);
            let values = kinds.into_keys();
            Vec::from_iter(values.map(|value| RowKind {
                column: column.cloned(),
                value,
            }))
        };
        let columns = self.relation.columns.iter().enumerate();
        let columns = columns.filter(|(index, _)| self.kind_columns.contains(index));
        let by_column = columns.flat_map(|(index, column)| {
            unmatched(Some(&column.name), &|row| row.values.get(index)?.clone())
        });
        let mut kinds: Vec<RowKind> = by_column.collect();
        if kinds.is_empty() {
            kinds = unmatched(None, &|row| {
                Some(row.message.iter().flatten().next()?.topic.clone())
            });
        }
        kinds
    }
}
