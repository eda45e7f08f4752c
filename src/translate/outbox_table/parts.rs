//! Chooses the path of a table's rows, and prepares it for their keys, values and headers.

use std::sync::Arc;

use super::{OutboxTableBuilder, RowPath, bind, column_name, converter_problem};
use crate::convert::avro::{AvroError, ColumnEncoder};
use crate::convert::{Column, Converter, Kind, Schema, UnsupportedType};
use crate::model::{KeySource, Relation, TableFacts};
use crate::router::{Plan, Transform, TransformChain};
use crate::translate::envelope::Envelope;
use crate::translate::event_router::EventRouter;
use crate::translate::payload::{AvroPayload, Payload, PayloadEncoder, PayloadOptions};
use crate::translate::pipeline::Pipeline;
use crate::translate::problem::TableProblem;
use crate::translate::routed_rows::{ChangeRecords, RoutedRows, RowFields, TypedColumn};
use crate::translate::selected::KeyEncoder;
use crate::translate::shortcut::{Effects, Shortcut};

/// What the router builds a value from.
#[derive(Clone)]
pub(super) struct PayloadColumn {
    pub(super) column: Column,
    pub(super) name: Arc<str>,
    pub(super) envelope: Option<Envelope>,
}

impl OutboxTableBuilder<'_> {
    /// Returns the shortcut, unless a transform can touch the keys or values. The names of the table's
    /// schemas begin with `source`.
    pub(super) fn path(
        &self,
        (relation, facts): (&Relation, &TableFacts),
        plan: &Plan,
        payload: PayloadColumn,
        source: &str,
    ) -> Result<RowPath, TableProblem> {
        let topic = self.source_topic(&relation.table);
        let insert = self.predict(&relation.table)?;
        if !insert.is_routed {
            return Err(TableProblem::Bypassed { topic });
        }

        // Preparing the shortcut also shows whether the converters accept the router's parts.
        let needs_content = insert.outline.needs_content;
        if !needs_content || !self.can_change_types() {
            let shortcut =
                self.shortcut((relation, facts), plan, payload.clone(), topic.clone())?;
            if !needs_content {
                return Ok(RowPath::Shortcut(Box::new(shortcut)));
            }
        }

        // Renaming the schema of a key from a JSON field would move released connectors' keys to other
        // partitions.
        let mut chain = TransformChain::clone(self.chain);
        if self.router.settings().message().key_field().is_some() {
            let steps = &mut chain.steps;
            steps.retain(|it| !matches!(&it.transform, Transform::SetMetadata(it) if it.is_key));
        }

        Ok(RowPath::Chain(Box::new(RoutedRows {
            changes: if insert.needs_envelope {
                ChangeRecords::Complete(Box::new(self.change_table(relation, facts)?))
            } else {
                ChangeRecords::empty(&topic, source)
            },
            fields: self.row_fields((relation, facts), plan, payload)?,
            router: EventRouter::new(
                self.router.settings(),
                self.expansion,
                self.expansion_limit,
                &self.converters.value,
            ),
            pipeline: Pipeline::new(chain, self.converters),
        })))
    }

    /// Returns whether a transform can give the converters other types than the router has produced.
    pub(super) fn can_change_types(&self) -> bool {
        self.chain.reshapes().any(|it| !it.is_unwrap())
    }

    fn row_fields(
        &self,
        (relation, facts): (&Relation, &TableFacts),
        plan: &Plan,
        payload: PayloadColumn,
    ) -> Result<RowFields, TableProblem> {
        let converters = self.converters;
        let typed = |column, converter: &Converter, index: usize| {
            TypedColumn::new(column, converter, index >= relation.columns.len())
        };
        let whole = |converter: &Converter, index| {
            let column = self.columns(relation, facts).column_for(converter, index);
            column.map(|column| typed(column, converter, index))
        };

        let key = match self.router.settings().message().key_source() {
            KeySource::None => None,
            KeySource::Field(_) => Some(typed(Column::text(), &converters.key, plan.key_column())),
            KeySource::Column => Some(whole(&converters.key, plan.key_column())?),
        };
        let mut headers = Vec::new();
        for header in plan.headers() {
            let column = whole(&converters.header, header.column)?;
            headers.push((header.name.as_str().into(), column));
        }

        Ok(RowFields {
            key,
            payload: typed(payload.column, &converters.value, plan.payload_column()),
            payload_name: payload.name,
            headers,
            envelope: payload.envelope,
        })
    }

    fn shortcut(
        &self,
        (relation, facts): (&Relation, &TableFacts),
        plan: &Plan,
        payload: PayloadColumn,
        source_topic: String,
    ) -> Result<Shortcut, TableProblem> {
        let (context, headers) = (self.context_headers.iter(), plan.headers().iter());
        let effects = (!self.chain.is_router_only()).then(|| Effects {
            chain: Arc::clone(self.chain),
            source_topic,
            context_headers: context.map(|it| Arc::clone(&it.name)).collect(),
            router_headers: headers.clone().map(|it| it.name.as_str().into()).collect(),
            known: Default::default(),
        });

        Ok(Shortcut {
            key: self.key_encoder(relation, facts, plan)?,
            payload: self.payload_encoder(relation, plan, payload)?,
            headers: headers
                .map(|header| self.encoder(&self.converters.header, relation, header.column, facts))
                .collect::<Result<_, _>>()?,
            effects,
        })
    }

    fn key_encoder(
        &self,
        relation: &Relation,
        facts: &TableFacts,
        plan: &Plan,
    ) -> Result<KeyEncoder, TableProblem> {
        let converter = &self.converters.key;
        let index = plan.key_column();
        let message = self.router.settings().message();

        if let Some(avro) = &self.avro.key
            && message.key_source() != KeySource::None
        {
            let selector = message.key_field().cloned().map(Box::new);
            let column = match selector {
                Some(_) => Column::text(),
                None => self.columns(relation, facts).column_for(converter, index)?,
            };
            if avro.accepts(column.schema()) {
                let encoder = ColumnEncoder::new(&column, avro.options());
                let encoder = encoder.map_err(|error| avro_problem(relation, index, error))?;
                return Ok(KeyEncoder::Avro(selector, Box::new(encoder)));
            }
        }

        Ok(match message.key_field() {
            Some(selector) => KeyEncoder::Field(
                Box::new(selector.clone()),
                bind(converter, &Column::text(), relation, index)?,
            ),
            None if message.key_source() == KeySource::None => KeyEncoder::None,
            None => KeyEncoder::Column(self.encoder(converter, relation, index, facts)?),
        })
    }

    fn payload_encoder(
        &self,
        relation: &Relation,
        plan: &Plan,
        PayloadColumn {
            column,
            name,
            envelope,
        }: PayloadColumn,
    ) -> Result<Payload, TableProblem> {
        let converter = &self.converters.value;
        let index = plan.payload_column();

        // An envelope is a struct, which not every converter can write.
        if envelope.is_some() {
            let result = converter.check(&Schema::required(Kind::Struct([].into())));
            result.map_err(|error| converter_problem(relation, index, error))?;
        }

        let avro = self.avro.value.as_deref();
        let avro = avro.filter(|avro| envelope.is_some() || avro.accepts(column.schema()));
        let options = PayloadOptions {
            name,
            tombstone_on_empty: self.router.settings().tombstone_on_empty,
            expansion: self.expansion,
            expansion_limit: self.expansion_limit,
            envelope,
        };

        let Some(avro) = avro else {
            let encoder = bind(converter, &column, relation, index)?;
            let encoder = PayloadEncoder::new(encoder, converter, column, options);
            return Ok(Payload::Converted(encoder));
        };
        let encoder = AvroPayload::new(column, converter, avro, options);
        let encoder = encoder.map_err(|error| avro_problem(relation, index, error))?;
        Ok(Payload::Avro(Box::new(encoder)))
    }
}

fn avro_problem(relation: &Relation, index: usize, error: AvroError) -> TableProblem {
    TableProblem::Type {
        column: column_name(relation, index),
        why: UnsupportedType::in_avro(error),
    }
}
