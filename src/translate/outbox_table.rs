//! Builds the per-table state needed to translate outbox rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::columns::TableColumns;
use super::envelope::{Envelope, EnvelopeField, read};
use super::payload::{PayloadEncoder, PayloadOptions};
use super::problem::{EventProblem, TableError, TableProblem, TranslateError};
use super::transform::TransformCache;
use crate::convert::{self, Column, Converter, Data, Encoder, Expansion, Field, Kind, Schema};
use crate::model::{Relation, Row, TableFacts, TableName, Value};
use crate::router::{Chain, Plan, Router};

/// An outbox table with the precomputed state that all its events share.
pub(crate) struct OutboxTable {
    pub(crate) name: TableName,
    pub(crate) plan: Plan,
    pub(crate) key: Encoder,
    pub(crate) payload: PayloadEncoder,
    /// One encoder per header, in plan order: the ID first, then the additional fields.
    pub(crate) headers: Vec<Encoder>,
    pub(crate) transforms: Option<TransformCache>,
    /// The table's description, if it was registered without its defaults.
    pub(super) without_defaults: Option<Relation>,
    old_key: OldKey,
    partition: Option<NumericColumn>,
    timestamp: Option<NumericColumn>,
}

/// A numeric column that provides the record's partition or timestamp.
struct NumericColumn {
    index: usize,
    column: Column,
    /// The divisor that converts the column's unit to the record's unit.
    divisor: i64,
}

/// The primary key schema and columns, used for the old-key header.
struct OldKey {
    schema: Schema,
    columns: Vec<(usize, Column)>,
}

/// A builder of [`OutboxTable`] values.
pub(crate) struct OutboxTableBuilder<'m> {
    pub(crate) router: &'m Router,
    pub(crate) converters: &'m convert::Options,
    pub(crate) expansion: Option<Expansion>,
    pub(crate) chain: &'m Arc<Chain>,
    /// The connector's `topic.prefix`.
    pub(crate) topic_prefix: &'m str,
    /// The names of the headers that are prepended to every record.
    pub(crate) context_headers: Vec<String>,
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
            .map_err(|error| table_error(relation, error).into())
    }

    /// Returns all problems that prevent this table from being relayed.
    pub(crate) fn problems(&self, relation: &Relation, facts: &TableFacts) -> Vec<TranslateError> {
        let plan = match self.router.plan(relation) {
            Ok(plan) => plan,
            Err(error) => return vec![table_error(relation, error.into()).into()],
        };
        let column_problems: Vec<TableProblem> = self
            .encoded_columns(&plan)
            .filter_map(|(converter, index)| self.encoder(converter, relation, index, facts).err())
            .collect();
        let problems = match column_problems.is_empty() {
            true => self.try_build(relation, facts).err().into_iter().collect(),
            false => column_problems,
        };
        let problems = problems.into_iter();
        problems
            .map(|error| table_error(relation, error).into())
            .collect()
    }

    fn try_build(
        &self,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Result<OutboxTable, TableProblem> {
        let plan = self.router.plan(relation)?;
        let converters = self.converters;
        let column = |index| self.columns(relation, facts).column(index);
        let source = format!("{}.{}", self.topic_prefix, relation.table);
        let headers = plan.headers().iter();
        let envelope = self.envelope(relation, facts, &plan, &source)?;
        if envelope.is_some() {
            let check = converters
                .value
                .check(&Schema::required(Kind::Struct([].into())));
            check.map_err(|error| converter_problem(relation, plan.payload_column(), error))?;
        }
        let key_fields = relation.columns.iter().enumerate().filter(|(_, column)| {
            let catalog_facts = facts.column(&column.name);
            catalog_facts.map_or(column.is_key, |catalog_facts| catalog_facts.in_primary_key)
        });
        // An unsupported primary key type does not disqualify the table, because the old key is
        // rarely needed.
        let key_fields = key_fields.filter_map(|(index, _)| Some((index, column(index).ok()?)));
        Ok(OutboxTable {
            name: relation.table.clone(),
            key: self.encoder(&converters.key, relation, plan.key_column(), facts)?,
            payload: PayloadEncoder::new(
                self.encoder(&converters.value, relation, plan.payload_column(), facts)?,
                &converters.value,
                column(plan.payload_column())?,
                PayloadOptions {
                    tombstone_on_empty: self.router.options().tombstone_on_empty,
                    expansion: self.expansion,
                    envelope,
                },
            ),
            headers: plan
                .headers()
                .iter()
                .map(|header| self.encoder(&converters.header, relation, header.column, facts))
                .collect::<Result<_, _>>()?,
            transforms: TransformCache::new(
                self.chain,
                source.clone(),
                self.context_headers.clone(),
                headers.map(|header| header.name.clone()).collect(),
            )?,
            without_defaults: None,
            old_key: OldKey::new(relation, key_fields.collect(), &source),
            partition: plan
                .partition_column()
                .map(|index| partition(relation, index, column(index)?))
                .transpose()?,
            timestamp: plan
                .timestamp_column()
                .map(|index| timestamp(relation, index, column(index)?))
                .transpose()?,
            plan,
        })
    }

    fn envelope(
        &self,
        relation: &Relation,
        facts: &TableFacts,
        plan: &Plan,
        source: &str,
    ) -> Result<Option<Envelope>, TableProblem> {
        if !self.router.options().has_envelope() {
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

    /// Returns the key, payload and header columns, each with its converter.
    fn encoded_columns(&self, plan: &Plan) -> impl Iterator<Item = (&Converter, usize)> {
        let converters = self.converters;
        let headers = plan.headers().iter();
        [
            (&converters.key, plan.key_column()),
            (&converters.value, plan.payload_column()),
        ]
        .into_iter()
        .chain(headers.map(|header| (&converters.header, header.column)))
    }

    fn columns<'t>(&'t self, relation: &'t Relation, facts: &'t TableFacts) -> TableColumns<'t> {
        TableColumns {
            relation,
            facts,
            modes: &self.converters.modes,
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
        let encoder = converter.encoder(&column);
        encoder.map_err(|error| converter_problem(relation, index, error))
    }
}

impl OutboxTable {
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

    /// Returns the schema and value of the old-key header for a row's previous version.
    pub(crate) fn old_key(&self, before: &Row<'_>) -> Result<(&Schema, Data), EventProblem> {
        let columns = self.old_key.columns.iter();
        let values = columns.map(|(index, column)| read(before, *index, column));
        let values = values.collect::<Result<_, _>>()?;
        Ok((&self.old_key.schema, Data::Struct(values)))
    }
}

/// Validates a partition number, which must be non-negative and fit in an `i32`.
pub(crate) fn validate_partition(partition: i64) -> Result<i32, EventProblem> {
    match i32::try_from(partition) {
        Ok(number) if number >= 0 => Ok(number),
        _ => Err(EventProblem::Partition { partition }),
    }
}

impl OldKey {
    fn new(relation: &Relation, columns: Vec<(usize, Column)>, source: &str) -> Self {
        let fields = columns.iter().map(|(index, column)| Field {
            name: column_name(relation, *index).into(),
            schema: column.schema().clone(),
        });
        let mut schema = Schema::required(Kind::Struct(fields.collect()));
        schema.name = Some(format!("{source}.Key").into());
        Self { schema, columns }
    }
}

impl NumericColumn {
    fn read(&self, row: &Row<'_>) -> Result<Option<i64>, EventProblem> {
        Ok(match read(row, self.index, &self.column)? {
            Data::Integer(number) => Some(number / self.divisor),
            _ => None,
        })
    }
}

/// Validates the partition column, which must be of type `integer`, as in Debezium.
fn partition(
    relation: &Relation,
    index: usize,
    column: Column,
) -> Result<NumericColumn, TableProblem> {
    if column.schema().kind != Kind::Int32 {
        return Err(TableProblem::NotAnInteger {
            column: column_name(relation, index),
            option: "the partition placement",
        });
    }
    Ok(NumericColumn {
        index,
        column,
        divisor: 1,
    })
}

/// Validates the timestamp column, which must be `timestamp without time zone`, as in Debezium.
fn timestamp(
    relation: &Relation,
    index: usize,
    column: Column,
) -> Result<NumericColumn, TableProblem> {
    let divisor = match column.schema().name.as_deref() {
        Some("io.debezium.time.Timestamp") => 1,
        Some("io.debezium.time.MicroTimestamp") => 1000,
        Some("io.debezium.time.NanoTimestamp") => 1_000_000,
        _ => {
            return Err(TableProblem::NotATimestamp {
                column: column_name(relation, index),
            });
        }
    };
    Ok(NumericColumn {
        index,
        column,
        divisor,
    })
}

fn column_name(relation: &Relation, index: usize) -> String {
    let column = relation.columns.get(index);
    column.map_or_else(String::new, |column| column.name.clone())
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

fn table_error(relation: &Relation, error: TableProblem) -> Box<TableError> {
    Box::new(TableError {
        table: relation.table.clone(),
        why: error,
    })
}
