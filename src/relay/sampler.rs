//! Reads the newest rows that meet a condition, with their messages, within limits on rows, bytes
//! and time.
//!
//! The drivers compare such samples with the records of an application's own worker, and `check`
//! looks for their keys.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use crate::config::PostgresSettings;
use crate::relay::changes::ChangeConfig;
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::{OwnedRecord, event_from_row, translation};
use crate::relay::replay::{Replay, SelectedRows, Selection, StoredEvents};
use crate::source::postgres::{Database, RowReader};
use crate::source::table::survey::ColumnKind;
use crate::source::table::{
    FetchSize, OutboxFacts, RowCondition, RowSelection, Table, TableReader,
};
use crate::translate::{EventTranslator, Position};
use crate::{clock, convert};

const FETCH_BYTES: usize = 1024 * 1024;
const READ_TIMEOUT: Duration = Duration::from_secs(15);
/// A column with more values than this is not searched for further ones.
pub(crate) const MAX_KINDS: usize = 64;
/// The rows that one search for further values reads, and the time after which none is started.
const KIND_ROWS: usize = 100;
const KIND_SEARCH_TIME: Duration = Duration::from_secs(4);

#[derive(Clone)]
pub(crate) struct SampledRow {
    pub(crate) id: String,
    pub(crate) values: Vec<Option<String>>,
    /// The connector's message or the reason that it cannot be sent, unless the row is dropped.
    pub(crate) message: Option<Result<OwnedRecord, String>>,
}

impl SampledRow {
    pub(crate) fn text(&self, column: usize) -> Option<&str> {
        self.values.get(column)?.as_deref()
    }

    /// Returns a time in Unix milliseconds. One without a zone counts as UTC.
    pub(crate) fn time(&self, column: usize) -> Option<i64> {
        Some(convert::unix_micros(self.text(column)?)? / 1000)
    }

    /// Returns a number that sorts as the column's integer or time does.
    pub(crate) fn number(&self, column: usize) -> Option<i128> {
        let text = self.text(column)?;
        let time = || convert::unix_micros(text).map(i128::from);
        text.parse().ok().or_else(time)
    }

    pub(crate) fn record(&self) -> Option<&OwnedRecord> {
        self.message.as_ref()?.as_ref().ok()
    }
}

/// How many of the selected rows a read has visited.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    All,
    Newest,
    /// The search took too long.
    Nothing,
}

/// A connection to a connector's tables, with the translator that makes messages of their rows.
pub(crate) struct RowSampler {
    reader: Box<dyn TableReader>,
    translator: EventTranslator,
}

/// One of the tables that a [`RowSampler`] has found.
pub(crate) struct SampledTable {
    pub(crate) table: Table,
    /// The column that contains a row's creation time, if any.
    pub(crate) time_column: Option<String>,
    /// The delivered rows, in an order that says which are the newest if the table has one.
    pub(crate) delivered: RowSelection,
}

impl RowSampler {
    /// Connects, and finds the connector's tables.
    ///
    /// # Errors
    /// Fails if the database cannot be read.
    pub(crate) async fn open(
        config: &StoredEvents<'_>,
    ) -> Result<(Self, Vec<SampledTable>), Failure> {
        let selection = Selection::default();
        let replay = Box::pin(Replay::open(config, &selection)).await?;

        let sampler = Self {
            reader: replay.reader,
            translator: replay.translator,
        };
        let tables = replay.tables.into_iter().map(|rows| SampledTable {
            delivered: select_delivered(&rows),
            table: rows.table,
            time_column: rows.time_column,
        });
        Ok((sampler, tables.collect()))
    }

    /// Like [`Self::open`], without the search for a log's order of rows, which can read whole tables.
    pub(crate) async fn open_unordered(
        config: &StoredEvents<'_>,
    ) -> Result<(Self, Vec<Table>), Failure> {
        match *config {
            StoredEvents::Wal(config) => Self::open_for_wal(config).await,
            StoredEvents::Changes(config) => Self::open_for_changes(config).await,
            StoredEvents::Polled(_) => {
                let (sampler, tables) = Self::open(config).await?;
                let tables = tables.into_iter().map(|sampled| sampled.table);
                Ok((sampler, tables.collect()))
            }
        }
    }

    async fn open_for_wal(config: &PostgresSettings) -> Result<(Self, Vec<Table>), Failure> {
        let database = Database::connect(&config.source).await?;
        let outboxes = database.stream_facts(&config.source).await?.tables;
        let outboxes = database.outboxes_with_data(&outboxes).await?;

        let sampler = Self {
            reader: Box::new(RowReader::begin_current(database).await?),
            translator: translation::translator(config, "")?,
        };
        Ok((
            sampler,
            outboxes.into_iter().map(OutboxFacts::to_table).collect(),
        ))
    }

    async fn open_for_changes(config: &dyn ChangeConfig) -> Result<(Self, Vec<Table>), Failure> {
        let source = config.change_source();
        let database = source.connect_to_tables().await?;
        let tables = Vec::from_iter(database.list().await?.iter().map(OutboxFacts::to_table));
        for table in &tables {
            let columns = table.value_names().map(str::to_owned).collect();
            database.prepare(table, columns, Vec::new()).await?;
        }

        let sampler = Self {
            reader: database.into_reader().await?,
            translator: translation::build_translator(config.settings(), source.origin(), "")?,
        };
        Ok((sampler, tables))
    }

    /// Builds Avro messages in their readable form, without asking for schema IDs.
    pub(crate) fn ignore_registry(&mut self) {
        self.translator.avro().is_offline = true;
    }

    /// Returns the source of one table's rows. `max_bytes` is the limit for each read.
    pub(crate) fn source<'r>(&'r mut self, table: &'r Table, max_bytes: usize) -> RowSource<'r> {
        RowSource {
            reader: &*self.reader,
            translator: &mut self.translator,
            table,
            max_bytes,
        }
    }
}

/// Selects the delivered rows, in an order that says which are the newest if the table has one.
fn select_delivered(table: &SelectedRows) -> RowSelection {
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
    let columns = order
        .iter()
        .filter(|name| is_chronological && *name != RowSelection::WRITE_ORDER);
    RowSelection {
        conditions: Vec::from_iter(table.delivered_condition.clone()),
        order_by: columns.cloned().collect(),
    }
}

pub(crate) struct RowSource<'r> {
    reader: &'r dyn TableReader,
    translator: &'r mut EventTranslator,
    pub(crate) table: &'r Table,
    /// The limit for each read.
    max_bytes: usize,
}

impl RowSource<'_> {
    /// Visits up to `limit` of the selected rows, newest first.
    pub(crate) async fn visit(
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
    pub(crate) async fn visit_other_kinds(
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
pub(crate) fn values_by_column(
    rows: &[SampledRow],
    columns: &[usize],
) -> Vec<(usize, BTreeSet<String>)> {
    let values = |column: usize| {
        let texts = rows.iter().filter_map(|row| row.text(column));
        (column, texts.map(str::to_owned).collect())
    };
    columns.iter().copied().map(values).collect()
}
