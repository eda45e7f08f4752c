//! The steps that an outbox's rows take both on the shortcut and through the chain.

use super::event_row::EventRow;
use super::outbox_table::{OutboxTable, RoutedTable, RowPath};
use super::payload::TranslationState;
use super::position::Position;
use super::problem::TranslationFailure;
use super::record::EncodedRecord;
use super::selected::column_text;
use crate::convert::Converter;
use crate::model::{Row, RowDefect, Value, bytea};
use crate::router::{Plan, RecordHeader, Router, SelectorError};

/// The parts of the translator that encoding one row uses.
pub(super) struct RowEncoder<'t> {
    pub(super) router: &'t mut Router,
    pub(super) header_converter: &'t Converter,
    pub(super) context_headers: &'t [RecordHeader],
    pub(super) state: &'t mut TranslationState,
    pub(super) arena: &'t mut Vec<u8>,
}

impl RowEncoder<'_> {
    /// Encodes the parts of an event's record. The text of any computed columns is appended to
    /// `computed_text`, the JSON of a binary payload to `document`, and any converted bytes to the arena.
    /// Returns `None` if a transform drops the record.
    ///
    /// # Errors
    /// Fails if the event is invalid and cannot be sent.
    pub(super) fn encode<'a>(
        &mut self,
        table: &'a mut OutboxTable,
        event: &'a EventRow<'_>,
        position: &Position,
        computed_text: &'a mut Vec<u8>,
        document: &'a mut Vec<u8>,
    ) -> Result<Option<EncodedRecord<'a>>, TranslationFailure> {
        table.refuse_large_object(&event.row)?;
        if event.old_row.is_some() {
            check_update(&table.plan, &event.row)?;
        }

        match &table.computed {
            None => self.encode_row(table, (event, position), &event.row, document),
            Some(computed) => {
                let row = computed.extend(&event.row, computed_text)?;
                self.encode_row(table, (event, position), &row, document)
            }
        }
    }

    /// Encodes a row that includes its computed columns.
    fn encode_row<'a, 'r: 'a>(
        &mut self,
        OutboxTable { table, path, .. }: &'a mut OutboxTable,
        (event, position): (&EventRow<'_>, &Position),
        row: &Row<'r>,
        document: &'a mut Vec<u8>,
    ) -> Result<Option<EncodedRecord<'a>>, TranslationFailure> {
        check_defects(&table.plan, row)?;
        match path {
            RowPath::Shortcut(path) => path.encode(self, table, row, event, document),
            RowPath::Chain(path) => path.encode(self, table, (event, position), row, document),
        }
    }

    /// Collects the headers that the message options add to the event's own.
    pub(super) fn select_headers(
        &mut self,
        table: &RoutedTable,
        row: &Row<'_>,
    ) -> Result<(), TranslationFailure> {
        let selected = &mut self.state.selected_headers;
        selected.clear();

        for (name, index) in table.computed.iter().flat_map(|columns| &columns.headers) {
            let text = column_text(value_at(row, *index))?;
            selected.add(name, text, self.header_converter, self.arena)?;
        }

        if let Some((index, selector)) = &table.selected_headers {
            let json = column_text(value_at(row, *index))?;
            let decoded = json.and_then(bytea::decode);
            let json = decoded.as_deref().or(json);
            let own = table.plan.headers().iter().map(|it| it.name.as_str());
            selected.select((selector, json), own, self.header_converter, self.arena)?;
        }
        Ok(())
    }

    /// Sets the message properties that are computed from the row, such as its routing key.
    pub(super) fn set_properties(
        &mut self,
        table: &RoutedTable,
        row: &Row<'_>,
    ) -> Result<(), TranslationFailure> {
        if let Some(computed) = &table.computed {
            for (property, index) in &computed.properties {
                let text = column_text(value_at(row, *index))?;
                self.state.properties.set(*property, text);
            }
        }
        Ok(())
    }
}

/// Fails if an update's event needs a TOASTed value, for which Debezium would send a placeholder.
fn check_update(plan: &Plan, row: &Row<'_>) -> Result<(), TranslationFailure> {
    let is_missing = |index| row.get(index) == Some(Value::Unchanged) && plan.uses_column(index);
    if !(0..row.len()).any(is_missing) {
        return Ok(());
    }

    let message = "an update has changed the row's key, which makes it a new event, but the WAL lacks a large \
        value that the update left unchanged; skip this event, and if consumers need the row under its new \
        key, send it with `outboxd replay`";
    Err(TranslationFailure::Transform(message.to_owned()))
}

/// Fails if the source could not supply a value that the record needs.
fn check_defects(plan: &Plan, row: &Row<'_>) -> Result<(), TranslationFailure> {
    for defect in row.defects() {
        match defect {
            RowDefect::MissingPayload(property) => {
                return Err(TranslationFailure::MissingPayload(property.to_string()));
            }
            RowDefect::Inconvertible {
                index,
                column,
                reason,
            } if plan.uses_column(*index) => {
                return Err(SelectorError::inconvertible(column, reason).into());
            }
            RowDefect::Inconvertible { .. } => {}
        }
    }
    Ok(())
}

/// Returns the payload, which is the whole column unless an option selects one of its JSON fields.
pub(super) fn select_payload<'r>(
    table: &RoutedTable,
    column: Value<'r>,
    document: &'r mut Vec<u8>,
) -> Result<Value<'r>, TranslationFailure> {
    let Some(selector) = &table.value_field else {
        return Ok(column);
    };

    let mut text = column_text(column)?;
    if bytea::decode_into(document, text.unwrap_or_default()).is_some() {
        text = Some(document.as_slice());
    }
    let json = selector.value(text)?;
    Ok(json.map_or(Value::Null, |json| Value::Text(json.as_bytes())))
}

pub(super) fn value_at<'r>(row: &Row<'r>, index: usize) -> Value<'r> {
    row.get(index).unwrap_or(Value::Unchanged)
}
