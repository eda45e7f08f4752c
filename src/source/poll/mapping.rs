//! The mapping of a polled table: its identity, order, row states and event columns.

mod accounting;
mod condition;
mod detect;
mod guards;
mod keys;
mod rehearsal;
mod state_columns;
mod state_values;
mod states;
#[cfg(test)]
pub(in crate::source) mod tests;
mod transition;
mod zones;

pub(in crate::source) use condition::SqlCondition;
pub(crate) use guards::DoubtfulRow;
pub(crate) use rehearsal::{
    ColumnRole, ColumnUse, Evaluated, NewRow, Rehearsal, Requirement, TimeFault, TimeTest,
    is_claimed_status,
};
pub(in crate::source) use state_columns::state_columns;
pub(in crate::source) use transition::{AssignedValue, Transition, fit_reason};
pub(in crate::source) use zones::{ColumnZone, ZoneBasis};

use super::{DefaultRow, FailingRows, Keep, PolledRow};
use crate::model::{Column, KeySource, MappingOptions, Predicate, Relation, TableName, TypeOid};
use crate::source::table::{RowSelection, Table};
use guards::StateGuards;
use keys::RowKeys;
use states::RowStates;
use zones::TimeZones;

/// The roles of a polled table's columns. Names are unquoted.
#[derive(Debug, Clone)]
pub struct TableMapping {
    pub(in crate::source) table: Table,
    pub(in crate::source) events: EventColumns,
    pub(in crate::source) keys: RowKeys,
    /// The index of the first order column.
    pub(in crate::source) order_index: usize,
    /// The column that becomes an event's key.
    pub(in crate::source) key: String,
    pub(in crate::source) states: RowStates,
    pub(in crate::source) due: Option<Predicate>,
    pub(in crate::source) ignored: Option<Predicate>,
    /// The conventional mark, by which indexes are recognised.
    pub(in crate::source) processed: Option<ProcessedColumn>,
    pub(in crate::source) default_row: DefaultRow,
    pub(in crate::source) failing_rows: FailingRows,
    pub(in crate::source) guards: StateGuards,
    pub(in crate::source) created: Option<TimeColumn>,
    /// The column with the time until which a third-party worker has leased the row.
    pub(in crate::source) lease_column: Option<String>,
    pub(in crate::source) zones: TimeZones,
    /// The columns that show how often and why a row was rejected.
    pub(in crate::source) attempts: Option<String>,
    pub(in crate::source) error: Option<Column>,
    /// Each column's name as a delimited identifier, which the public accessors return.
    pub(in crate::source) quoted_names: Vec<String>,
    pub(in crate::source) keep: Keep,
    pub(in crate::source) max_attempts: i32,
    /// The indexes of the columns that no event uses. They are not read.
    pub(in crate::source) unused_columns: Vec<usize>,
    /// See [`TableMapping::numbering`].
    pub(in crate::source) numbering: String,
    /// The SQL type of each identity column, if the source's statements need them.
    pub(in crate::source) identity_types: Vec<String>,
    /// Whether a trigger, a rule or a generated column can alter the effect of a mark.
    pub(in crate::source) has_write_hooks: bool,
    /// Whether an index is known to return the pending rows in order.
    pub(in crate::source) has_pending_index: bool,
    /// Whether the server can test text for valid JSON without failing the statement.
    pub(in crate::source) can_validate_json: bool,
    /// Whether the source checked the table and found no error.
    pub(in crate::source) is_known_usable: bool,
}

/// Column properties derived from indexes and defaults, by column name.
#[derive(Debug, Clone, Default)]
pub(crate) struct ColumnProperties {
    /// The columns of each unique index that covers all rows, starting with the primary key.
    pub(in crate::source) unique_keys: Vec<Vec<String>>,
    /// Columns that have a default other than NULL or false.
    pub(in crate::source) with_default: Vec<String>,
    /// Whether the database knows in which order the rows of a transaction were written.
    pub(in crate::source) has_write_order: bool,
    /// The columns in which the database numbers the rows one by one.
    pub(in crate::source) sequences: Vec<String>,
}

/// The column that marks a row as delivered.
#[derive(Debug, Clone)]
pub(in crate::source) struct ProcessedColumn {
    pub(in crate::source) name: String,
    pub(in crate::source) kind: ProcessedKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::source) enum ProcessedKind {
    /// A timestamp that is NULL until the row is delivered.
    Time,
    /// A flag that is false, or NULL if nullable, until the row is delivered.
    Flag { is_nullable: bool },
}

/// A timestamp column.
#[derive(Debug, Clone)]
pub(in crate::source) struct TimeColumn {
    pub(in crate::source) name: String,
    /// The column's index.
    pub(in crate::source) index: usize,
}

/// The columns from which events are built, as selected by the event router's options.
#[derive(Debug, Clone, Default)]
pub struct EventColumns {
    pub id: String,
    /// The column that holds the key, or the JSON that contains it. If records have no key, this
    /// is the id column.
    pub key: String,
    pub key_index: usize,
    pub key_source: KeySource,
    /// The column whose value selects the topic. It is empty if the topic is fixed.
    pub route: String,
    /// The indexes of all columns that a record needs.
    pub used: Vec<usize>,
}

pub(super) fn is_integer(column: &Column) -> bool {
    [TypeOid::INT2, TypeOid::INT4, TypeOid::INT8].contains(&column.type_oid)
}

pub(super) fn is_timestamp(column: &Column) -> bool {
    matches!(
        column.type_oid,
        TypeOid::TIMESTAMP | TypeOid::TIMESTAMPTZ | TypeOid::DATETIMEOFFSET
    )
}

impl TableMapping {
    /// The start of the error that a discard records, which its reason follows.
    pub(crate) const DISCARDED: &str = "discarded: ";

    pub(crate) fn error_column_name(&self) -> Option<&str> {
        Some(&self.error.as_ref()?.name)
    }

    pub(crate) fn mark_column_name(&self) -> Option<&str> {
        Some(&self.mark_column()?.name)
    }

    /// Creates a mapping for a source that tracks order, delivery and expiry without SQL columns.
    pub(in crate::source) fn without_sql(table: Table, key: &str, max_attempts: i32) -> Self {
        Self {
            table,
            events: EventColumns::default(),
            keys: RowKeys::default(),
            order_index: 0,
            key: key.to_owned(),
            states: RowStates::from_columns(None, None, None, max_attempts),
            due: None,
            ignored: None,
            processed: None,
            default_row: DefaultRow::Harmless,
            failing_rows: FailingRows::default(),
            guards: StateGuards::default(),
            created: None,
            lease_column: None,
            zones: TimeZones::default(),
            attempts: None,
            error: None,
            quoted_names: Vec::new(),
            keep: Keep::Forever,
            max_attempts,
            unused_columns: Vec::new(),
            numbering: String::new(),
            identity_types: Vec::new(),
            has_write_hooks: false,
            has_pending_index: false,
            can_validate_json: false,
            is_known_usable: false,
        }
    }

    /// Sets the columns from which events are built. No other columns are read.
    pub(in crate::source) fn set_event_columns(&mut self, events: EventColumns) {
        self.read_only(|column| events.used.contains(&column));
        self.events = events;
        self.guard_state_columns();
    }

    pub(crate) const fn event_columns(&self) -> &EventColumns {
        &self.events
    }

    pub const fn table(&self) -> &Table {
        &self.table
    }

    pub(crate) const fn name(&self) -> &TableName {
        self.table.name()
    }

    /// Restricts reads to the needed columns and those that polling requires. The rest are NULL.
    pub fn read_only(&mut self, is_needed: impl Fn(usize) -> bool) {
        let required = [Some(self.order_index), self.created()];
        self.unused_columns = (0..self.table.relation.columns.len())
            .filter(|index| !is_needed(*index) && !required.contains(&Some(*index)))
            .filter(|index| !self.keys.order.contains(index))
            .collect();
    }

    /// Returns the table's columns as the WAL would describe them.
    pub fn relation(&self) -> &Relation {
        &self.table.relation
    }

    /// Returns the column that counts rejections, if any. Without it, no row can be dead.
    pub fn attempts(&self) -> Option<&str> {
        Some(self.quoted_name(self.attempts.as_ref()?))
    }

    /// Returns the index of the creation time column, if any.
    pub fn created(&self) -> Option<usize> {
        self.created.as_ref().map(|created| created.index)
    }

    /// Returns the first column that determines the read order.
    pub fn order_column(&self) -> &str {
        self.column_name(self.order_index)
    }

    /// Returns the order in which rows are sent, for [`RowSelection::order_by`].
    pub(crate) fn selection_order(&self) -> Vec<String> {
        let names = self.sending_order(RowSelection::WRITE_ORDER);
        names.into_iter().map(str::to_owned).collect()
    }

    /// Returns the columns in whose order rows are sent, followed by the name `write_order` if the
    /// order of writing breaks their ties.
    pub(in crate::source) fn sending_order(&self, write_order: &'static str) -> Vec<&str> {
        let mut names = self.order_columns();
        if let Some(count) = self.keys.write_order_after {
            names.truncate(count);
            names.push(write_order);
        }
        names
    }

    /// Returns the columns of an index that has the rows in order, and without ties.
    pub(crate) fn order_columns(&self) -> Vec<&str> {
        let others = self.keys.order.iter().skip(1);
        let others = others.map(|index| self.column_name(*index));
        std::iter::once(self.order_column()).chain(others).collect()
    }

    pub(in crate::source) fn is_ordered_by_integer(&self) -> bool {
        let column = self.table.relation.columns.get(self.order_index);
        column.is_some_and(is_integer)
    }

    /// Returns the columns that identify a row.
    pub(in crate::source) fn identity_columns(&self) -> Vec<&str> {
        let identity = self.keys.identity.iter();
        identity.map(|index| self.column_name(*index)).collect()
    }

    pub(in crate::source) fn column_name(&self, index: usize) -> &str {
        let column = self.table.relation.columns.get(index);
        column.map_or("", |column| &column.name)
    }

    pub(super) fn processed_column(&self) -> Option<&str> {
        Some(&self.processed.as_ref()?.name)
    }

    /// Returns the processed column, unless delivered rows are deleted instead.
    pub(in crate::source) fn mark_column(&self) -> Option<&ProcessedColumn> {
        self.mark_transition().and(self.processed.as_ref())
    }

    /// Returns the time columns that decide when a row is due.
    pub(in crate::source) fn due_time_columns(&self) -> impl Iterator<Item = &str> {
        let times = self
            .relation()
            .columns
            .iter()
            .filter(|column| is_timestamp(column));
        let names = times.map(|column| column.name.as_str());
        names.filter(|name| self.due.iter().any(|due| due.uses_column(name)))
    }

    /// Returns each configured predicate with the name of its option.
    pub(in crate::source) fn predicates(&self) -> impl Iterator<Item = (&'static str, &Predicate)> {
        let due = self.due.iter().map(|due| (MappingOptions::DUE, due));
        let states = self.states.predicates.iter();
        states.map(|(option, it)| (*option, it)).chain(due)
    }

    /// Like [`Self::predicates`], but includes the one that has no effect on delivery.
    pub(in crate::source) fn all_predicates(
        &self,
    ) -> impl Iterator<Item = (&'static str, &Predicate)> {
        let ignored = self.ignored.iter().map(|it| (MappingOptions::IGNORED, it));
        self.predicates().chain(ignored)
    }

    /// Returns whether two events can have the same record key, so that their order matters.
    pub(crate) fn has_shared_keys(&self) -> bool {
        let events = &self.events;
        match events.key_source {
            KeySource::Column => events.key.is_empty() || events.key != events.id,
            KeySource::Field(_) => true,
            KeySource::None => false,
        }
    }

    /// Returns the creation time column, if any.
    pub fn created_column(&self) -> Option<&str> {
        let column = self.table.relation.columns.get(self.created()?);
        column.map(|column| column.name.as_str())
    }

    /// Returns the retention of delivered rows.
    pub fn keep(&self) -> Keep {
        self.keep
    }

    /// Returns the column that stores the reason for the last rejection, if any.
    pub fn error(&self) -> Option<&str> {
        Some(self.quoted_name(&self.error.as_ref()?.name))
    }

    fn quoted_name<'m>(&'m self, name: &'m str) -> &'m str {
        let quoted = self
            .table
            .column_index(name)
            .and_then(|it| self.quoted_names.get(it));
        quoted.map_or(name, String::as_str)
    }

    /// Returns whether the age of a pending row can be determined.
    pub fn has_creation_time(&self) -> bool {
        self.created.is_some()
    }

    /// Returns whether a row's delivery time, or at least its creation time, is recorded.
    pub fn has_retention_time(&self) -> bool {
        let has_delivered_rows = self.has_sql_states() || self.processed.is_some();
        has_delivered_rows && self.retention_column().is_some()
    }

    pub(crate) const fn is_known_usable(&self) -> bool {
        self.is_known_usable
    }

    /// Returns the ID of a row's event, for a message.
    pub(crate) fn event_id<'r>(&self, row: &'r PolledRow) -> &'r str {
        let index = self.table.column_index(&self.events.id);
        let id = index.and_then(|index| row.values.get(index).ok()?);
        id.unwrap_or("without an id")
    }

    /// Returns whether the row handles of the other mapping are valid for this one.
    pub(crate) fn has_same_row_ids(&self, other: &Self) -> bool {
        self.numbering == other.numbering
            && self.keys.is_numbered == other.keys.is_numbered
            && self.identity_columns() == other.identity_columns()
            && self.identity_types == other.identity_types
    }

    /// Returns whether a row can be abandoned or not yet due.
    pub(in crate::source) const fn has_unsendable_rows(&self) -> bool {
        self.has_sql_states() || self.due.is_some() || self.has_guards()
    }

    /// Returns whether the row states are configured as SQL.
    pub(crate) const fn has_sql_states(&self) -> bool {
        !self.states.predicates.is_empty()
    }

    /// Returns whether delivered rows are eventually deleted.
    pub fn cleans_up(&self) -> bool {
        matches!(self.keep, Keep::Days(_)) && self.has_retention_time()
    }
}
