//! Keeps a varied sample of the newest delivered rows, and of older ones with other types.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use super::fingerprint::RowPrint;
use super::lookalikes::content;
use super::pairing::{Pairing, PairingOutcome, Wanted, size};
use crate::clock;
use crate::convert::comparison::json::hash;
use crate::model::{Column, Relation};
use crate::relay::sampler::{
    Extent, MAX_KINDS, RowSampler, RowSource, SampledRow, values_by_column,
};
use crate::relay::{Failure, StoredEvents};
use crate::source::table::RowSelection;
use crate::source::table::survey::ColumnKind;

/// The limits on the rows that are read. Several tables share them.
pub(super) const SCANNED_ROWS: usize = 2000;
pub(super) const SCANNED_BYTES: usize = 32 * 1024 * 1024;
/// The limits on the rows that are kept, with their messages.
const KEPT_ROWS: usize = 400;
const KEPT_BYTES: usize = 6 * 1024 * 1024;
/// After this many rows, only every [`STRIDE`]th is kept, and the first few of each kind.
const CONSECUTIVE_ROWS: usize = 100;
const STRIDE: usize = 10;
const ROWS_PER_KIND: usize = 5;
/// The time after which no further table is sampled.
const TIME_LIMIT: Duration = Duration::from_secs(15);
/// The words in the names of columns that may select how a worker treats a row.
const KIND_WORDS: &str = "type topic kind destination routing queue subject channel exchange \
    eventname transport listener";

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
    /// Each row's number in the [`Pairing`].
    pub(super) slots: Vec<usize>,
    /// The index of the first row that was read only for its type, if such rows were looked for.
    first_older: Option<usize>,
    /// Whether the table is known to have no delivered row of another type.
    pub(super) has_all_kinds: bool,
    /// The time at which the rows were selected, in Unix milliseconds.
    pub(super) taken_at: i64,
    /// The creation time of the newest row.
    pub(super) newest: Option<i64>,
    time_column: Option<usize>,
    kind_columns: Vec<usize>,
    /// The number of tables among which the limits are divided.
    tables: usize,
    offered: usize,
    /// The hashes of the rows that were offered.
    seen: HashSet<u64>,
    kept_bytes: usize,
    kept_kinds: HashMap<u64, usize>,
}

/// Samples each table, and adds the rows to `pairing`. Tables that take too long go to `unread`.
pub(super) async fn read(
    config: &StoredEvents<'_>,
    pairing: &mut Pairing,
    unread: &mut Vec<String>,
) -> Result<Vec<TableSample>, Failure> {
    let (mut sampler, tables) = RowSampler::open(config).await?;
    let (started_at, mut samples) = (clock::now(), Vec::new());
    for table in &tables {
        let (relation, name) = (&table.table.relation, table.table.name());
        let time_column = table.time_column.as_deref();
        let mut sample = TableSample::new(relation.clone(), time_column, tables.len());
        let mut source = sampler.source(&table.table, SCANNED_BYTES / sample.tables);

        let is_complete = clock::elapsed(started_at) < TIME_LIMIT
            && sample.fill(&mut source, &table.delivered, pairing).await?;
        if !is_complete {
            unread.push(format!(
                "The search for delivered rows of {name} took too long."
            ));
        }
        samples.push(sample);
    }
    Ok(samples)
}

/// Returns the indexes of the columns that may hold an event type or a destination.
pub(super) fn find_kind_columns(relation: &Relation) -> Vec<usize> {
    let columns = relation.columns.iter().enumerate();
    columns
        .filter_map(|(index, column)| is_kind_column(column).then_some(index))
        .collect()
}

fn is_kind_column(column: &Column) -> bool {
    let name = column.name.to_lowercase().replace('_', "");
    let kind = ColumnKind::of(column.type_oid);
    let is_named = KIND_WORDS.split(' ').any(|word| name.contains(word))
        || ["name", "event"].contains(&name.as_str());
    is_named && matches!(kind, ColumnKind::Text | ColumnKind::Integer)
}

impl TableSample {
    pub(super) fn new(relation: Relation, time_column: Option<&str>, tables: usize) -> Self {
        let columns = || relation.columns.iter().enumerate();
        Self {
            kind_columns: find_kind_columns(&relation),
            time_column: columns().position(|(_, it)| Some(it.name.as_str()) == time_column),
            relation,
            rows: Vec::new(),
            slots: Vec::new(),
            first_older: None,
            has_all_kinds: true,
            taken_at: 0,
            newest: None,
            tables: tables.max(1),
            offered: 0,
            seen: HashSet::new(),
            kept_bytes: 0,
            kept_kinds: HashMap::new(),
        }
    }

    /// Reads the rows. Returns `false` if the search was given up before it had found any.
    async fn fill(
        &mut self,
        source: &mut RowSource<'_>,
        selection: &RowSelection,
        pairing: &mut Pairing,
    ) -> Result<bool, Failure> {
        let limit = (SCANNED_ROWS / self.tables).max(1);
        let extent = source
            .visit(selection, limit, &mut |row| self.offer(row, pairing))
            .await?;
        self.taken_at = clock::unix_millis();

        // A source may return fewer rows than it has, but not as few as this.
        if extent == Extent::Newest || self.offered >= CONSECUTIVE_ROWS {
            self.first_older = Some(self.rows.len());
            let known = values_by_column(&self.rows, &self.kind_columns);
            let mut offer = |row| self.offer(row, pairing);
            let has_all_kinds = source
                .visit_other_kinds(selection, known, &mut offer)
                .await?;
            self.has_all_kinds = has_all_kinds;
        }
        Ok(extent != Extent::Nothing)
    }

    /// Returns the number of rows that are among the table's newest.
    pub(super) fn recent_rows(&self) -> usize {
        self.first_older.unwrap_or(self.rows.len())
    }

    /// Returns the creation times of the other rows.
    pub(super) fn older_times(&self) -> impl Iterator<Item = i64> {
        let older = self.rows.iter().skip(self.recent_rows());
        older.filter_map(|row| row.time(self.time_column?))
    }

    /// Indexes the next older row, and keeps it if it adds to the sample.
    pub(super) fn offer(&mut self, row: SampledRow, pairing: &mut Pairing) {
        // A row that is indexed twice would have nothing that is unique to it.
        let is_repeated = !self.seen.insert(hash(&row.values));
        if is_repeated && self.first_older.is_some() {
            return;
        }

        let text = |index: &usize| row.text(*index);
        let written = self.time_column.and_then(|column| row.time(column));
        self.newest = self.newest.max(written);
        let record = row.record();
        let topic = record.map(|record| record.topic.clone());
        let kinds: Vec<_> = self.kind_columns.iter().map(text).collect();
        let kind = hash((self.relation.id, kinds, &topic));

        let of_kind = self.kept_kinds.get(&kind).copied().unwrap_or_default();
        let is_regular = self.first_older.is_none()
            && (self.offered < CONSECUTIVE_ROWS || self.offered.is_multiple_of(STRIDE));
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
        let print = RowPrint::new(&self.relation, &row.values, &row.id, value);
        let wanted = is_kept.then(|| Wanted {
            id: row.id.clone(),
            written,
            kind,
            topic,
            content: record.map(content),
        });
        let slot = pairing.add_row(&print, wanted);
        if is_kept {
            *self.kept_kinds.entry(kind).or_default() += 1;
            self.kept_bytes += row.values.iter().flatten().map(String::len).sum::<usize>();
            self.kept_bytes += record.map_or(0, size);
            self.slots.push(slot);
            self.rows.push(row);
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
    pub(super) fn unmatched_ids(&self, outcomes: &[PairingOutcome]) -> Vec<String> {
        let found = outcomes.iter().take(self.recent_rows()).enumerate();
        let found = Vec::from_iter(found.filter(|(_, it)| matches!(it, PairingOutcome::Found(..))));
        let recent = found.get(found.len() / 2).map_or(0, |(index, _)| *index);
        let rows = self.rows.iter().zip(outcomes).take(recent);
        let rows = rows.filter(|(_, outcome)| matches!(outcome, PairingOutcome::NotFound));
        rows.map(|(row, _)| row.id.clone()).collect()
    }

    /// Returns the event types and topics of which no recent row has a record of the worker.
    /// Rows that outboxd has sent do not count.
    pub(super) fn unmatched_kinds(&self, outcomes: &[PairingOutcome]) -> Vec<RowKind> {
        self.find_kinds_without_record(outcomes, |outcome| !matches!(outcome, PairingOutcome::Own))
    }

    /// Like [`Self::unmatched_kinds`], but includes the kinds that only outboxd has sent.
    pub(super) fn uncompared_kinds(&self, outcomes: &[PairingOutcome]) -> Vec<RowKind> {
        self.find_kinds_without_record(outcomes, |_| true)
    }

    fn find_kinds_without_record(
        &self,
        outcomes: &[PairingOutcome],
        is_counted: impl Fn(&PairingOutcome) -> bool,
    ) -> Vec<RowKind> {
        let unmatched = |column: Option<&String>,
                         value_of: &dyn Fn(&SampledRow) -> Option<String>| {
            let mut kinds = BTreeMap::<String, bool>::new();
            for (row, outcome) in self.rows.iter().zip(outcomes).take(self.recent_rows()) {
                if let Some(value) = value_of(row).filter(|_| is_counted(outcome)) {
                    *kinds.entry(value).or_default() |=
                        !matches!(outcome, PairingOutcome::NotFound | PairingOutcome::Own);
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
