//! Takes the changes of a table that no router handles through the chain.

use super::change::ChangeTable;
use super::event_row::EventRow;
use super::outbox_table::OutboxTableBuilder;
use super::pipeline::Pipeline;
use super::position::Position;
use super::problem::{TableProblem, TranslationFailure};
use super::record::EncodedRecord;
use super::row_encoder::RowEncoder;
use crate::convert::{self, Converter};
use crate::model::key_id::IdColumns;
use crate::model::{Relation, TableFacts, TableName};
use crate::router::TransformChain;

/// A table whose changes are sent as Debezium's change records.
pub(super) struct UnroutedTable {
    pub(super) name: TableName,
    pub(super) changes: ChangeTable,
    pub(super) id: IdColumns,
    pipeline: Pipeline,
}

impl UnroutedTable {
    pub(super) fn new(
        builder: &OutboxTableBuilder<'_>,
        relation: &Relation,
        facts: &TableFacts,
    ) -> Result<Self, TableProblem> {
        builder.predict(&relation.table)?;
        let changes = builder.change_table(relation, facts)?;
        Ok(Self {
            name: relation.table.clone(),
            id: IdColumns::new(relation, changes.primary_key()),
            changes,
            pipeline: Pipeline::new(
                TransformChain::clone(builder.chain),
                &change_converters(builder.converters),
            ),
        })
    }

    /// Encodes one of a change's records. Returns `None` if there is no such record, or it is dropped.
    pub(super) fn encode(
        &mut self,
        encoder: &mut RowEncoder<'_>,
        change: &EventRow<'_>,
        position: &Position,
    ) -> Result<Option<EncodedRecord<'_>>, TranslationFailure> {
        if !self.changes.has_record(change) {
            return Ok(None);
        }

        let mut record = self.changes.record(change, *position)?;
        record.headers.extend_from_slice(encoder.context_headers);
        encoder.state.selected_headers.clear();

        let Some(record) = self.pipeline.transform(record)? else {
            return Ok(None);
        };
        let avro = &mut encoder.state.avro;
        self.pipeline.convert(record, avro, encoder.arena).map(Some)
    }
}

/// Returns the converters for change records. A change is not a payload, so its struct keeps
/// Debezium's text. A binary column that the transforms make the whole value is one, and keeps its bytes.
pub(super) fn change_converters(converters: &convert::Options) -> convert::Options {
    convert::Options {
        value: converters.value.with_text_converter(Converter::Plain),
        ..converters.clone()
    }
}
