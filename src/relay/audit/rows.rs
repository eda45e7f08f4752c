//! Reads outbox rows together with the records that they produce.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use super::entry::RowEntry;
use super::ledger::{Ledger, Shard};
use super::proof::{Digest, is_uuid};
use super::verdict::Assumptions;
use super::{CLOCK_SKEW_MS, MAX_ROWS, TIME_ZONE_MS, unix_millis};
use crate::clock;
use crate::config::PoisonPolicy;
use crate::convert;
use crate::model::{Record, Relation, TypeOid, Value, key_id};
use crate::relay::error::{EventLocation, Failure};
use crate::relay::event::ids::IdHash;
use crate::relay::event::scan::RowScan;
use crate::relay::event::{
    ChangeReader, ChangeRecord, ValueForm, event_from_row, selected, unsent,
};
use crate::relay::replay::{Replay, SelectedRows};
use crate::router::ID_HEADER;
use crate::source::table::{RowSelection, StoredRow};
use crate::translate::avro::Form;
use crate::translate::{Event, EventTranslator, Operation, Position, TranslationFailure};

/// A row and its record.
pub(super) struct AuditedRow<'r> {
    pub(super) table: &'r SelectedRows,
    pub(super) id: &'r [u8],
    pub(super) digest: Digest,
    /// See [`IdHash::of_row`].
    pub(super) row_hash: Option<IdHash>,
    /// The value of the table's time column.
    pub(super) written: Option<&'r str>,
    time_type: Option<TypeOid>,
    pub(super) output: RowOutput<'r>,
    pub(super) is_unrouted: bool,
    /// See [`EventTranslator::origin_checksum`].
    pub(super) checksum: Option<u32>,
    /// What the record of an unrouted row says when it is read back.
    pub(super) change: Option<ChangeRecord>,
}

pub(super) enum RowOutput<'r> {
    Record(Record<'r>),
    /// The configuration drops the event.
    Excluded,
    /// The event cannot be sent, for this reason.
    Unsendable(String),
}

impl AuditedRow<'_> {
    /// Returns whether the row's record would be taken for something else, such as a tombstone.
    pub(super) fn is_unrecognisable(&self) -> bool {
        let is_own_insert = |change: &ChangeRecord| {
            let id = change.id.as_deref();
            change.operation == Operation::Insert
                && id.is_none_or(|id| IdHash::new(id) == self.digest.id)
        };
        self.is_unrouted
            && matches!(self.output, RowOutput::Record(_))
            && !self.change.as_ref().is_some_and(is_own_insert)
    }

    /// Returns the earliest time at which the row can have been written according to its time
    /// column, in Unix milliseconds.
    pub(super) fn earliest_time(&self) -> Option<i64> {
        Some(self.time()? - CLOCK_SKEW_MS)
    }

    /// Like [`Self::earliest_time`], but by the clock that filled the column.
    pub(super) fn time(&self) -> Option<i64> {
        let millis = convert::unix_micros(self.written?)? / 1000;
        Some(match self.time_type? {
            TypeOid::TIMESTAMPTZ | TypeOid::DATETIMEOFFSET => millis,
            _ => millis - TIME_ZONE_MS,
        })
    }
}

/// Whether rows must be read in the order in which they were written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Written,
    Any,
}

impl Order {
    /// Returns the cheapest order.
    pub(super) fn cheapest(rows: &Replay) -> Self {
        match rows.reader.can_page_unordered() {
            true => Self::Any,
            false => Self::Written,
        }
    }
}

/// Passes each selected row to `visit`. A `Break` skips the rest of the current table.
pub(super) async fn for_each_row(
    rows: &mut Replay,
    order: Order,
    mut visit: impl FnMut(AuditedRow<'_>) -> ControlFlow<()>,
) -> Result<(), Failure> {
    let translator = &mut rows.translator;
    for table in &rows.tables {
        let mut selection: RowSelection = table.selection.clone();
        if order == Order::Any {
            selection.order_by.clear();
        }
        let tables = [(&table.table, &selection)].into_iter();
        let mut scan = RowScan::new(&*rows.reader, tables, rows.config.delivery);
        while let Some(row) = scan.next(translator).await? {
            if visit_event(translator, &rows.changes, table, &row.event()?, &mut visit)?.is_break()
            {
                rows.reader.close().await?;
                break;
            }
        }
    }
    Ok(rows.reader.release_locks().await?)
}

/// Passes every selected row to `visit`, in any order. On PostgreSQL the rows are not buffered.
pub(super) async fn for_all_rows(
    rows: &mut Replay,
    mut visit: impl FnMut(AuditedRow<'_>) + Send,
) -> Result<(), Failure> {
    if Order::cheapest(rows) == Order::Written {
        let visit_all = |row: AuditedRow<'_>| {
            visit(row);
            ControlFlow::Continue(())
        };
        return for_each_row(rows, Order::Written, visit_all).await;
    }
    let (translator, mut outcome) = (&mut rows.translator, Ok(()));
    for table in &rows.tables {
        let relation = &table.table.relation;
        translator.register_relation(relation, &table.table.facts)?;
        let mut on_row = |row: &StoredRow| {
            if outcome.is_ok() {
                let event = event_from_row(relation.id, row)?;
                outcome = visit_event(translator, &rows.changes, table, &event, &mut visit);
            }
            Ok(())
        };
        let columns: Vec<&str> = table.table.value_names().collect();
        let reader = &rows.reader;
        reader
            .visit(&table.table, &columns, &table.selection, &mut on_row)
            .await?;
    }
    rows.reader.release_locks().await?;
    outcome
}

/// Translates an event, and passes the result to `visit`.
fn visit_event<T>(
    translator: &mut EventTranslator,
    changes: &ChangeReader,
    table: &SelectedRows,
    event: &Event<'_>,
    visit: &mut impl FnMut(AuditedRow<'_>) -> T,
) -> Result<T, Failure> {
    super::progress::count_row();
    let id = &*translator.row_id(event).unwrap_or_default();
    let is_unrouted = translator.is_change(event);
    let row_hash = IdHash::of_row(translator, event);
    let checksum = translator.origin_checksum(event);
    let mut columns = table.table.relation.columns.iter().enumerate();
    let time_column = columns.find(|(_, column)| table.time_column.as_ref() == Some(&column.name));
    let mut visit = |output: RowOutput<'_>| {
        let (digest, change) = match &output {
            RowOutput::Record(record) => {
                read_own_record(id, record, is_unrouted.then_some(changes))
            }
            RowOutput::Excluded | RowOutput::Unsendable(_) => (Digest::of_unsendable_row(id), None),
        };
        visit(AuditedRow {
            table,
            id,
            digest,
            row_hash,
            written: time_column.and_then(|(index, _)| text(event, index)),
            time_type: time_column.map(|(_, column)| column.type_oid),
            output,
            is_unrouted,
            checksum,
            change,
        })
    };
    let result = with_record(translator, event, |record| match record {
        Some(record) => visit(RowOutput::Record(record)),
        None => visit(RowOutput::Excluded),
    });
    let error = match result? {
        Ok(visited) => return Ok(visited),
        Err(error) => error,
    };
    let reason = describe_rejection(translator, event, error)?;
    Ok(visit(RowOutput::Unsendable(reason)))
}

/// Returns a row's digest. `changes` is given if its table is unrouted.
fn read_own_record(
    id: &[u8],
    record: &Record<'_>,
    changes: Option<&ChangeReader>,
) -> (Digest, Option<ChangeRecord>) {
    match changes.and_then(|changes| changes.read(record)) {
        Some(change) => (Digest::of_change(id, &change), Some(change)),
        None if changes.is_some() => (Digest::of_unsendable_row(id), None),
        None => (Digest::of_row(id, record), None),
    }
}

/// Passes an event's record to `visit`, or `None` if the configuration drops it. The outer error
/// means that a selected schema could not be fetched.
fn with_record<T>(
    translator: &mut EventTranslator,
    event: &Event<'_>,
    visit: impl FnOnce(Option<Record<'_>>) -> T,
) -> Result<Result<T, TranslationFailure>, Failure> {
    let form = ValueForm::of(translator);
    loop {
        let position = Position::outside_wal();
        let schema = match translator.translate_as(Form::Readable, event, position) {
            Ok(None) => return Ok(Ok(visit(None))),
            Ok(Some(translated)) => {
                let record = translated.record();
                let compared = record.value.map(|value| form.apply(value.into()));
                let value = compared.as_deref();
                return Ok(Ok(visit(Some(Record { value, ..record }))));
            }
            Err(TranslationFailure::Unresolved(schema)) => schema,
            Err(error) => return Ok(Err(error)),
        };
        selected::resolve_blocking(translator, *schema)?;
    }
}

fn text<'e>(event: &Event<'e>, index: usize) -> Option<&'e str> {
    match event {
        Event::Row(row) => match row.row.get(index)? {
            Value::Text(text) => std::str::from_utf8(text).ok(),
            _ => None,
        },
        Event::Message(_) => None,
    }
}

fn describe_rejection(
    translator: &EventTranslator,
    event: &Event<'_>,
    error: TranslationFailure,
) -> Result<String, Failure> {
    match unsent::to_event_error(translator, event, EventLocation::Replay, error.into()) {
        Failure::Event(error) => Ok(error.why.to_string()),
        error => Err(error),
    }
}

/// Returns an event's digest, or `None` if the configuration drops it.
pub(super) fn digest_of(
    translator: &mut EventTranslator,
    changes: &ChangeReader,
    event: &Event<'_>,
) -> Option<Digest> {
    let id = &*translator.row_id(event).unwrap_or_default();
    let changes = translator.is_change(event).then_some(changes);
    match with_record(translator, event, |record| {
        Some(read_own_record(id, &record?, changes).0)
    }) {
        Ok(Ok(digest)) => digest,
        _ => Some(Digest::of_unsendable_row(id)),
    }
}

/// A summary of all selected rows.
#[derive(Default)]
pub(super) struct RowSummary {
    pub(super) topics: BTreeSet<String>,
    pub(super) rows: u64,
    pub(super) excluded: u64,
    /// The row with the lowest [`AuditedRow::earliest_time`], and that time.
    pub(super) oldest: Option<(i64, Digest)>,
    pub(super) has_untimed_rows: bool,
    /// Whether a time column has a value in the future, and therefore is not the time of writing.
    pub(super) has_future_rows: bool,
    /// A topic whose records show no id, so that only their content can be matched.
    pub(super) topic_without_ids: Option<String>,
    /// The rows that can be judged missing, if the audit seeks only losses.
    pub(super) new_rows: Vec<Digest>,
}

/// Reads the rows into a ledger. The first shard is split for as long as it is too large.
pub(super) async fn survey(
    rows: &mut Replay,
    assumptions: &Assumptions,
    shard: &mut Shard,
) -> Result<(RowSummary, Ledger), Failure> {
    let (mut survey, mut entries) = (RowSummary::default(), Vec::new());
    let mut values: Vec<(IdHash, u64)> = Vec::new();
    let mut checksums: Vec<(Digest, u32)> = Vec::new();
    let has_dead_letters = matches!(rows.config.poison, PoisonPolicy::DeadLetter(_));
    let now = unix_millis(clock::wall_time());
    let has_several_outboxes = rows.has_several_outboxes;
    let has_row_ids = has_row_ids(rows);
    for_all_rows(rows, |row| {
        survey.rows += 1;
        match &row.output {
            RowOutput::Excluded => {
                survey.excluded += 1;
                return;
            }
            RowOutput::Record(record) if row.is_unrouted => {
                survey.topics.insert(record.topic.to_owned());
                if row.change.as_ref().is_none_or(|change| change.id.is_none()) {
                    survey.topic_without_ids = Some(record.topic.to_owned());
                }
            }
            RowOutput::Record(record) if !survey.topics.contains(record.topic) => {
                survey.topics.insert(record.topic.to_owned());
                if !has_row_ids || record.headers.iter().all(|it| it.name != ID_HEADER) {
                    survey.topic_without_ids = Some(record.topic.to_owned());
                }
            }
            RowOutput::Record(_) | RowOutput::Unsendable(_) => {}
        }
        match row.earliest_time() {
            Some(time) => {
                survey.has_future_rows |= time > now;
                if survey.oldest.is_none_or(|(oldest, _)| time < oldest) {
                    survey.oldest = Some((time, row.digest));
                }
            }
            None => survey.has_untimed_rows = true,
        }
        if assumptions.seeks_only_losses && row.time() >= assumptions.new_since {
            survey.new_rows.push(row.digest);
        }
        if entries.len() == MAX_ROWS && shard.index == 0 {
            shard.count *= 2;
            entries.retain(|entry: &RowEntry| shard.contains(entry.digest().id));
            values.retain(|(id, _)| shard.contains(*id));
            checksums.retain(|(row, _)| shard.contains(row.id));
        }
        if shard.contains(row.digest.id) {
            let may_reuse_key = |change: &&ChangeRecord| {
                change.needs_values || assumptions.may_reuse_keys && !is_uuid(row.id)
            };
            let compared = row.change.as_ref().filter(may_reuse_key);
            values.extend(compared.map(|change| (row.digest.id, change.values)));
            let needs_checksum = if row.is_unrouted {
                has_dead_letters || row.change.is_none()
            } else {
                has_several_outboxes && !is_uuid(row.id)
            };
            let checksum = row.checksum.filter(|_| needs_checksum);
            checksums.extend(checksum.map(|checksum| (row.digest, checksum)));
            entries.push(if row.is_unrouted {
                RowEntry::unrouted(row.digest, compared.is_some())
            } else {
                RowEntry::routed(row.digest)
            });
        }
    })
    .await?;

    let ledger = Ledger::new(entries, *shard).with_values(values);
    Ok((survey, ledger.with_checksums(checksums)))
}

/// Returns whether a record can be traced to its row by the `id` header. Rows of two tables can have the
/// same id and key, and only their values tell those apart.
pub(super) fn has_row_ids(rows: &Replay) -> bool {
    let is_ambiguous =
        rows.has_several_outboxes && ValueForm::of(&rows.translator) == ValueForm::Ignored;
    rows.config.router.message().sends_id_column() && !is_ambiguous
}

/// Returns the name of a table's id column, or of its [composite ID](key_id::column_name).
///
/// # Errors
/// Fails if the id header does not contain the column's text, so that the two cannot be compared.
pub(in crate::relay) fn id_column(
    translator: &mut EventTranslator,
    table: &SelectedRows,
) -> Result<String, Failure> {
    let relation: &Relation = &table.table.relation;
    translator.register_relation(relation, &table.table.facts)?;
    if let Some(name) = translator.key_id_column(relation) {
        return Ok(name);
    }

    let plan = translator.plan(relation.id);
    let Some(id) = plan.and_then(|plan| relation.columns.get(plan.id_column())) else {
        let message = format!("{} is not an outbox table", relation.table);
        return Err(Failure::Unusable(message));
    };
    let reason = match (id.type_oid, id.type_modifier) {
        (TypeOid::BYTEA, 16) if translator.sends_binary_ids() => return Ok(id.name.clone()),
        (TypeOid::BYTEA, 16) => "is binary, and header.converter does not send its content",
        (oid, _) if key_id::is_comparable(oid) => return Ok(id.name.clone()),
        _ => "is not a UUID, text or an integer",
    };
    Err(Failure::Unusable(format!(
        "{} cannot be audited, because its column {} {reason}",
        relation.table, id.name
    )))
}
