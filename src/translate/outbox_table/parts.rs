//! Chooses the encoders for a table's keys and values.

use std::sync::Arc;

use super::{OutboxTableBuilder, bind, column_name};
use crate::convert::avro::{AvroError, ColumnEncoder};
use crate::convert::{Column, Converter, UnsupportedType};
use crate::model::{KeySource, Relation, TableFacts};
use crate::router::Plan;
use crate::translate::envelope::Envelope;
use crate::translate::payload::{AvroPayload, Payload, PayloadEncoder, PayloadOptions};
use crate::translate::problem::TableProblem;
use crate::translate::selected::KeyEncoder;

impl OutboxTableBuilder<'_> {
    pub(super) fn key_encoder(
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

    pub(super) fn key_with_schema(
        &self,
        relation: &Relation,
        facts: &TableFacts,
        plan: &Plan,
    ) -> Result<Option<Box<(Converter, Column)>>, TableProblem> {
        let converter = &self.converters.key;
        let is_column = self.router.settings().message().key_source() == KeySource::Column;
        if !(is_column && self.chain.has_metadata() && converter.has_schemas()) {
            return Ok(None);
        }

        let column = self
            .columns(relation, facts)
            .column_for(converter, plan.key_column())?;
        Ok(Some(Box::new((converter.clone(), column))))
    }

    pub(super) fn payload_encoder(
        &self,
        relation: &Relation,
        plan: &Plan,
        column: Column,
        name: Arc<str>,
        envelope: Option<Envelope>,
    ) -> Result<Payload, TableProblem> {
        let converter = &self.converters.value;
        let index = plan.payload_column();
        let avro = self.avro.value.as_deref();
        let avro = avro.filter(|avro| envelope.is_some() || avro.accepts(column.schema()));
        let options = PayloadOptions {
            name,
            tombstone_on_empty: self.router.settings().tombstone_on_empty,
            expansion: self.expansion,
            envelope,
            has_metadata: self.chain.has_metadata(),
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
