//! Makes Debezium's records from a change to a PostgreSQL table (`RelationalChangeRecordEmitter`).

mod format;
mod key;
mod message;
mod row_struct;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use super::columns::TableColumns;
use super::event_row::{ChangePart, EventRow, Operation};
use super::headers::OLD_KEY_HEADER;
use super::position::Position;
use super::problem::{TableProblem, TranslationFailure};
use crate::convert::{self, Data, Schema};
use crate::model::{ChangeOptions, Operations, Relation, SourceTopics, TableFacts};
use crate::router::{ConnectRecord, ENVELOPE_SUFFIX, Part, RecordHeader};
use format::EnvelopeFormat;
pub(super) use key::ChangeKey;
pub(crate) use key::excluded_key_column;
pub(super) use message::MessageFormat;
use row_struct::{RowStruct, RowVersion, is_listed};

/// The header of a key change's delete and tombstone.
const NEW_KEY_HEADER: &str = "__debezium.newkey";

/// The topic and schemas of a table's change events, as of one description in the stream.
pub(super) struct ChangeTable {
    topic: Arc<str>,
    /// `None` if the table has no key.
    key: Option<ChangeKey>,
    row: RowStruct,
    envelope: EnvelopeFormat,
    primary_key: Vec<usize>,
    operations: Operations,
    has_tombstones: bool,
    skips_unchanged: bool,
}

impl ChangeTable {
    /// Prepares a table's records.
    ///
    /// # Errors
    /// Fails if Debezium would send a column that cannot be sent in the same form.
    pub(super) fn new(
        relation: &Relation,
        facts: &TableFacts,
        options: &ChangeOptions,
        converters: &convert::Options,
        topic_prefix: &str,
    ) -> Result<Self, TableProblem> {
        let topic = SourceTopics::sanitise(&format!("{topic_prefix}.{}", relation.table));
        let name = |suffix: &str| -> Arc<str> {
            let name = format!("{topic}{suffix}");
            options.adjustments.adjust_schema(&name).into()
        };
        let columns = TableColumns {
            relation,
            facts,
            modes: &converters.modes,
            version: options.version,
            is_own_mapping: false,
            has_schemas: true,
        };

        let key = ChangeKey::new(columns, &topic, options, &converters.key)?;

        let mut listed = Vec::new();
        for (index, column) in relation.columns.iter().enumerate() {
            if is_listed(&relation.table, &column.name, options)? {
                listed.push(index);
            }
        }
        let row = RowStruct::new(columns, &listed, options, &converters.value)?;

        Ok(Self {
            key,
            envelope: EnvelopeFormat::new(
                name(ENVELOPE_SUFFIX),
                row.schema(name(".Value")),
                (topic_prefix, &relation.table),
                options,
            ),
            row,
            topic: topic.into(),
            primary_key: key::primary_key(relation, facts),
            operations: options.operations,
            has_tombstones: options.has_tombstones,
            skips_unchanged: options.skips_unchanged,
        })
    }

    /// Returns the topic with which the records enter the transforms.
    pub(super) fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    pub(super) fn key_schema(&self) -> Option<&Arc<Schema>> {
        self.key.as_ref().map(|key| &key.schema)
    }

    pub(super) fn value_schema(&self) -> &Arc<Schema> {
        &self.envelope.schema
    }

    /// Returns the indexes of the primary key's columns, in the key's order.
    pub(super) fn primary_key(&self) -> &[usize] {
        &self.primary_key
    }

    /// Returns the indexes of the columns in a record's key.
    pub(super) fn key_columns(&self) -> &[usize] {
        self.key.as_ref().map_or(&[], |key| key.fields.indexes())
    }

    /// Returns the indexes of the columns in `before` and `after`.
    pub(super) fn value_columns(&self) -> &[usize] {
        self.row.indexes()
    }

    /// Returns whether this part of a change has a record. As in Debezium, `skipped.operations`
    /// applies to the record's operation, so the create of a key change is never skipped.
    pub(super) fn has_record(&self, change: &EventRow<'_>) -> bool {
        if self.skips_unchanged && self.row.differs(change) == Some(false) {
            return false;
        }

        let has_delete = || {
            self.operations.deletes
                && (change.operation == Operation::Delete || self.changes_key(change))
        };
        match (change.part, change.operation) {
            (ChangePart::Delete, _) => has_delete(),
            (ChangePart::Tombstone, _) => self.has_tombstones && has_delete(),
            (ChangePart::NewRow, Operation::Insert) => true,
            (ChangePart::NewRow, Operation::Update) => {
                self.operations.updates || self.changes_key(change)
            }
            (ChangePart::NewRow, Operation::Delete) => false,
        }
    }

    /// Returns the record for a part of a change that has one, without the context headers.
    ///
    /// # Errors
    /// Fails if a value is not valid for its column's type.
    pub(super) fn record(
        &self,
        change: &EventRow<'_>,
        position: Position,
    ) -> Result<ConnectRecord, TranslationFailure> {
        use RowVersion::{New, Old};
        let changes_key = self.changes_key(change);
        let origin = change.origin.as_deref();
        let row = |version| self.row.read(change, version);
        let wrap = |operation, rows| self.envelope.wrap(operation, rows, &position, origin);

        let value = match change.part {
            ChangePart::Delete => wrap("d", [row(Old)?, Data::Null]),
            ChangePart::Tombstone => Part::NULL,
            ChangePart::NewRow if change.operation == Operation::Update && !changes_key => {
                wrap("u", [row(Old)?, row(New)?])
            }
            ChangePart::NewRow if position.snapshot.is_some() => wrap("r", [Data::Null, row(New)?]),
            ChangePart::NewRow => wrap("c", [Data::Null, row(New)?]),
        };

        let (own, other, header) = match change.part {
            ChangePart::Delete | ChangePart::Tombstone => (Old, New, NEW_KEY_HEADER),
            ChangePart::NewRow => (New, Old, OLD_KEY_HEADER),
        };
        let key = self.key_of(change, own)?;
        let mut record = ConnectRecord::new(Arc::clone(&self.topic), key, value);
        if changes_key {
            let other_key = self.key_of(change, other)?;
            record.headers.push(RecordHeader::new(header, other_key));
        }
        Ok(record)
    }

    fn key_of(
        &self,
        change: &EventRow<'_>,
        version: RowVersion,
    ) -> Result<Part, TranslationFailure> {
        match &self.key {
            Some(key) => key.read(change, version),
            None => Ok(Part::NULL),
        }
    }

    fn changes_key(&self, change: &EventRow<'_>) -> bool {
        let key = self.key.as_ref();
        key.is_some_and(|key| key.is_changed_by(change))
    }
}
