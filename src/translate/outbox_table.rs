//! Builds the per-table state needed to translate outbox rows.

mod parts;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use super::avro::AvroSerializers;
use super::change::{ChangeKey, ChangeTable};
use super::columns::TableColumns;
use super::computed::ComputedColumns;
use super::envelope::{Envelope, EnvelopeField};
use super::large_objects::LargeObjectColumn;
use super::numeric::{NumericColumn, partition, timestamp, validate_partition};
use super::problem::{EventProblem, TableError, TableProblem, TranslateError};
use super::routed_rows::RoutedRows;
use super::shortcut::Shortcut;
use crate::convert::{self, Column, Converter, Encoder, Expansion, ExpansionLimit, Kind};
use crate::model::{
    ChangeOptions, KeySource, Relation, Row, SourceTopics, TableFacts, TableName, TypeVariant,
    Value,
};
use crate::router::{
    ChainError, Plan, PlanError, Prediction, RecordHeader, Router, Selector, TransformChain,
    ValueKind,
};
use parts::PayloadColumn;

/// A table whose rows the router turns into events.
pub(crate) struct OutboxTable {
    pub(super) table: RoutedTable,
    pub(super) path: RowPath,
    /// The table's description, if it was registered without the catalog's metadata.
    pub(super) without_facts: Option<Relation>,
    /// The payload's column and its index, if it refers to large objects, or until the database
    /// has shown that it does not.
    pub(super) watched_payload: Option<(usize, LargeObjectColumn)>,
}

/// The way from a table's rows to their records.
pub(super) enum RowPath {
    Shortcut(Box<Shortcut>),
    Chain(Box<RoutedRows>),
}

/// What both paths know about a table. It does not change between events.
pub(crate) struct RoutedTable {
    pub(crate) name: TableName,
    pub(crate) plan: Plan,
    pub(super) computed: Option<Box<ComputedColumns>>,
    /// The columns by which the log identifies an updated row.
    pub(super) identity: Vec<usize>,
    has_key: bool,
    /// The selector of the key, if it is a JSON field.
    pub(super) key_field: Option<Selector>,
    /// The selector of the payload, if it is a JSON field.
    pub(super) value_field: Option<Selector>,
    /// The column index and selector of `outboxd.message.headers`.
    pub(super) selected_headers: Option<(usize, Selector)>,
    /// Whether the table's trace contexts are read, if there are any.
    pub(super) is_traced: bool,
    /// Whether a column that the record uses has one text in the log and another in a query's result.
    pub(super) has_two_texts: bool,
    /// The key that the table's changes have before the router replaces it.
    pub(super) change_key: ChangeKey,
    partition: Option<NumericColumn>,
    timestamp: Option<NumericColumn>,
}

/// A builder of [`OutboxTable`] values.
pub(crate) struct OutboxTableBuilder<'m> {
    pub(crate) router: &'m Router,
    pub(crate) converters: &'m convert::Options,
    pub(crate) avro: &'m AvroSerializers,
    pub(crate) expansion: Option<Expansion>,
    pub(crate) expansion_limit: ExpansionLimit,
    pub(crate) chain: &'m Arc<TransformChain>,
    pub(crate) changes: &'m Arc<ChangeOptions>,
    /// The connector's `topic.prefix`.
    pub(crate) topic_prefix: &'m str,
    pub(crate) source_topics: &'m SourceTopics,
    /// The headers that are prepended to every record.
    pub(crate) context_headers: &'m [RecordHeader],
}

impl OutboxTableBuilder<'_> {
    /// Builds the outbox table for a relation.
    ///
    /// # Errors
    /// Fails with the first problem that prevents the table from being relayed.
    pub(crate) fn build(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Result<OutboxTable, TranslateError> {
        self.try_build(relation, facts)
            .map_err(|error| table_error(&relation.table, error))
    }

    /// Returns all problems that prevent this table from being relayed.
    pub(crate) fn problems(&self, relation: &Relation, facts: &TableFacts) -> Vec<TranslateError> {
        let plan = match self.router.plan(relation) {
            Ok(plan) => plan,
            Err(error) => return vec![table_error(&relation.table, error.into())],
        };

        // Building stops at the first problem, so the columns are first examined one by one.
        let mut problems: Vec<TableProblem> = self
            .encoded_columns(&plan)
            .filter(|_| !self.can_change_types())
            .filter_map(|(converter, index)| self.encoder(converter, relation, index, facts).err())
            .collect();
        if problems.is_empty() {
            problems.extend(self.try_build(relation, facts).err());
        }

        problems
            .into_iter()
            .map(|error| table_error(&relation.table, error))
            .collect()
    }

    fn try_build(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Result<OutboxTable, TableProblem> {
        let plan = self.router.plan_earlier(relation, &facts.later_columns)?;
        let converters = self.converters;
        let columns = self.columns(relation, facts);
        let message = self.router.settings().message();

        // Schemas and their fields are named after the table and its columns.
        let adjustments = message.adjustments;
        let topic = self.source_topics.topic(self.topic_prefix, &relation.table);
        let source = adjustments.adjust_schema(&topic);
        let payload_name = column_name(relation, plan.payload_column());

        let envelope = self.envelope(relation, facts, &plan, &source)?;
        columns.check_types(&plan, message)?;

        let payload = PayloadColumn {
            column: match message.value_field() {
                Some(_) => Column::json(),
                None => columns.column_for(&converters.value, plan.payload_column())?,
            },
            name: adjustments.columns.adjust(&payload_name).into(),
            envelope,
        };
        let path = self.path((relation, facts), &plan, payload, &source)?;

        // Selected headers are text, so the header converter must accept that.
        let selected_headers = plan.selected_headers_column();
        if let Some(index) = selected_headers {
            bind(&converters.header, &Column::text(), relation, index)?;
        }

        let table = RoutedTable {
            name: relation.table.clone(),
            computed: ComputedColumns::new(message, &plan, (relation, facts)).map(Box::new),
            identity: identity_columns(relation, &plan),
            has_key: message.key_source() != KeySource::None,
            key_field: message.key_field().cloned(),
            value_field: message.value_field().cloned(),
            selected_headers: selected_headers.zip(message.headers.clone()),
            has_two_texts: has_two_texts(relation, facts, &plan),
            is_traced: self.chain.is_traced(self.source_topic(&relation.table)),
            change_key: ChangeKey::for_router(columns, &topic, self.changes, &converters.header),
            partition: plan
                .partition_column()
                .map(|index| partition(relation, index, columns.column(index)?))
                .transpose()?,
            timestamp: plan
                .timestamp_column()
                .map(|index| timestamp(relation, index, columns.column(index)?))
                .transpose()?,
            plan,
        };
        Ok(OutboxTable {
            table,
            path,
            without_facts: None,
            watched_payload: None,
        })
    }

    /// Follows a table's inserts through the transforms, which must all be supported.
    pub(super) fn predict(&self, table: &TableName) -> Result<Prediction, PlanError> {
        let insert = self
            .chain
            .predict_any(&self.source_topic(table), ValueKind::Change);
        let insert = insert.map_err(|error| PlanError::Transforms(error.into()))?;
        match insert.unsupported {
            Some(alias) => Err(PlanError::Transforms(ChainError::Unknown(alias))),
            None => Ok(insert),
        }
    }

    /// Prepares the records that Debezium's connector makes of a table's changes.
    pub(super) fn change_table(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Result<ChangeTable, TableProblem> {
        ChangeTable::new(
            relation,
            facts,
            self.changes,
            self.converters,
            self.topic_prefix,
        )
    }

    /// Returns the topic with which a table's changes enter the transforms.
    pub(crate) fn source_topic(&self, table: &TableName) -> String {
        self.chain
            .source_topic(self.source_topics, self.topic_prefix, table)
    }

    /// Returns the envelope that wraps the payload and further columns, if one is configured.
    fn envelope(
        &self,
        relation: &Relation,
        facts: &TableFacts,
        plan: &Plan,
        source: &str,
    ) -> Result<Option<Envelope>, TableProblem> {
        if !self.router.settings().has_envelope() {
            return Ok(None);
        }

        let columns = self.columns(relation, facts);
        let mut fields = Vec::with_capacity(plan.envelope().len());
        for field in plan.envelope() {
            fields.push(EnvelopeField {
                name: field.name.as_str().into(),
                index: field.column,
                column: columns.column_for(&self.converters.value, field.column)?,
            });
        }

        let version = match plan.version_column() {
            None => None,
            Some(index) => {
                let column = columns.column(index)?;
                if column.schema().kind != Kind::Int32 {
                    return Err(TableProblem::NotAnInteger {
                        column: column_name(relation, index),
                        option: "table.field.event.schema.version",
                    });
                }
                Some((index, column))
            }
        };

        Ok(Some(Envelope::new(source.to_owned(), fields, version)))
    }

    /// Returns the columns whose defaults make the records differ from Debezium's.
    pub(crate) fn differing_defaults<'t>(
        &'t self,
        relation: &'t Relation,
        facts: &'t TableFacts,
    ) -> BTreeSet<&'t str> {
        let Ok(plan) = self.router.plan(relation) else {
            return BTreeSet::new();
        };
        let columns = self.columns(relation, facts);
        let envelope = plan.envelope().iter();
        let envelope = envelope.map(|field| (&self.converters.value, field.column));
        self.encoded_columns(&plan)
            .chain(envelope)
            .filter_map(|(converter, index)| columns.differing_default(converter, index))
            .collect()
    }

    /// Returns the columns that are encoded whole as the key, payload or a header, each with its
    /// converter.
    fn encoded_columns(&self, plan: &Plan) -> impl Iterator<Item = (&Converter, usize)> {
        let converters = self.converters;
        let headers = plan.headers().iter();
        let message = self.router.settings().message();
        let is_key_column = message.key_source() == KeySource::Column;
        let is_value_column = message.value_field().is_none();
        [
            is_key_column.then_some((&converters.key, plan.key_column())),
            is_value_column.then_some((&converters.value, plan.payload_column())),
        ]
        .into_iter()
        .flatten()
        .chain(headers.map(|header| (&converters.header, header.column)))
    }

    pub(super) fn columns<'t>(
        &'t self,
        relation: &'t Relation,
        facts: &'t TableFacts,
    ) -> TableColumns<'t> {
        let convert::Options {
            key,
            value,
            header,
            modes,
        } = self.converters;
        TableColumns {
            relation,
            facts,
            modes,
            version: self.changes.version,
            is_own_mapping: self.router.settings().message().is_own_mapping,
            has_schemas: self.avro.is_enabled()
                || [key, value, header].into_iter().any(Converter::has_schemas),
        }
    }

    /// Returns the encoder for the column at `index`.
    fn encoder(
        &self,
        converter: &Converter,
        relation: &Relation,
        index: usize,
        facts: &TableFacts,
    ) -> Result<Encoder, TableProblem> {
        let column = self.columns(relation, facts).column_for(converter, index)?;
        bind(converter, &column, relation, index)
    }
}

/// Returns the columns of the table's key, or without one that of the event's ID.
fn identity_columns(relation: &Relation, plan: &Plan) -> Vec<usize> {
    let columns = relation.columns.iter().enumerate();
    let keys = Vec::from_iter(columns.filter_map(|(index, column)| column.is_key.then_some(index)));
    if keys.is_empty() {
        vec![plan.id_column()]
    } else {
        keys
    }
}

fn has_two_texts(relation: &Relation, facts: &TableFacts, plan: &Plan) -> bool {
    let mut columns = relation.columns.iter().enumerate();
    columns.any(|(index, column)| {
        facts.variants.get(&column.name) == Some(&TypeVariant::TwoTexts) && plan.uses_column(index)
    })
}

/// Returns the encoder for values that are taken from the column at `index`.
fn bind(
    converter: &Converter,
    values: &Column,
    relation: &Relation,
    index: usize,
) -> Result<Encoder, TableProblem> {
    // A computed column holds bytes as readily as text.
    let is_computed = index >= relation.columns.len();
    let encoder = if is_computed && converter.check(values.schema()).is_err() {
        Converter::Plain.encoder(values)
    } else {
        converter.encoder(values)
    };
    encoder.map_err(|error| converter_problem(relation, index, error))
}

impl Deref for OutboxTable {
    type Target = RoutedTable;

    fn deref(&self) -> &RoutedTable {
        &self.table
    }
}

impl RoutedTable {
    /// Returns the key before conversion, or `None` if there is none or it cannot be extracted.
    pub(super) fn raw_key<'a>(&self, column: Option<&'a [u8]>) -> Option<Cow<'a, [u8]>> {
        let Some(selector) = &self.key_field else {
            return column.filter(|_| self.has_key).map(Cow::Borrowed);
        };
        Some(match selector.key(column).ok()?? {
            Cow::Borrowed(key) => Cow::Borrowed(key.as_bytes()),
            Cow::Owned(key) => Cow::Owned(key.into_bytes()),
        })
    }

    /// Returns whether the row has a NULL in a column that is used to build events.
    pub(super) fn has_null(&self, row: &Row<'_>) -> bool {
        (0..row.len())
            .any(|index| row.get(index) == Some(Value::Null) && self.plan.uses_column(index))
    }

    /// Returns the event's explicit partition, if any.
    pub(crate) fn partition(&self, row: &Row<'_>) -> Result<Option<i32>, EventProblem> {
        let Some(number) = &self.partition else {
            return Ok(None);
        };
        number.read(row)?.map(validate_partition).transpose()
    }

    /// Returns the record timestamp in milliseconds, if the event has one.
    pub(crate) fn timestamp(&self, row: &Row<'_>) -> Result<Option<i64>, EventProblem> {
        let Some(number) = &self.timestamp else {
            return Ok(None);
        };
        match number.read(row)? {
            Some(millis) if millis < 0 => Err(EventProblem::Timestamp { millis }),
            millis => Ok(millis),
        }
    }
}

/// Returns a column's name. A computed column needs one only in an envelope, as its payload.
pub(super) fn column_name(relation: &Relation, index: usize) -> String {
    let column = relation.columns.get(index);
    column.map_or("payload", |column| &column.name).to_owned()
}

fn converter_problem(
    relation: &Relation,
    index: usize,
    error: convert::ConvertError,
) -> TableProblem {
    TableProblem::Converter {
        column: column_name(relation, index),
        why: error,
    }
}

pub(super) fn table_error(table: &TableName, problem: TableProblem) -> TranslateError {
    TranslateError::from(Box::new(TableError {
        table: table.clone(),
        why: problem,
    }))
}
