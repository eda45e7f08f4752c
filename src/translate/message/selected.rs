//! Passes a message's key and value to a converter that selects its schema.

use super::{DecodedEvent, EventMessage, MessageOutbox, TypedValue};
use crate::convert::Data;
use crate::convert::avro::Input;
use crate::model::{JsonPath, SchemaMetadata};
use crate::router::Place;
use crate::translate::envelope::UNUSED_NAME;
use crate::translate::payload::TranslationState;
use crate::translate::problem::TranslationFailure;

impl MessageOutbox {
    /// Sets the value to the payload, in an envelope if one is configured.
    pub(super) fn set_selected_value(
        &self,
        message: &EventMessage<'_>,
        event: &DecodedEvent,
        route: &str,
        payload: TypedValue<'_>,
        metadata: Option<&SchemaMetadata>,
        state: &mut TranslationState,
    ) -> Result<(), TranslationFailure> {
        let Some(avro) = state.avro.value.as_deref_mut() else {
            return Ok(());
        };
        let has_envelope = self.router.has_envelope();
        let is_exact = avro.needs_exact_schema(has_envelope);

        let (field, _) = self.router.part_columns().payload;
        let mut input = self.field_input(message, field, payload, is_exact);
        if let Some(expansion) = self.expansion {
            input = input.expand(expansion, field, is_exact);
        }

        if has_envelope {
            let placements = self.router.placements.iter();
            let members = placements.filter(|placement| placement.place == Place::Envelope);
            let members = members.filter_map(|placement| {
                let field = &placement.column;
                let input = self.field_input(message, field, event.get(field)?, is_exact);
                Some((placement.name.as_str().into(), input))
            });
            let version = self.version(event)?;
            let name = if is_exact {
                state
                    .names
                    .get_or_insert(version, input.schema(), || route.to_owned())
            } else {
                UNUSED_NAME.into()
            };
            input = input.wrap([name, route.into()], version, members.collect());
        }

        Ok(avro.set_input(input.with_metadata(metadata))?)
    }

    /// Returns a field as the application wrote it. Decoding has dropped its nulls and rounded its
    /// numbers.
    pub(super) fn field_input(
        &self,
        message: &EventMessage<'_>,
        field: &str,
        (schema, data): TypedValue<'_>,
        needs_exact_schema: bool,
    ) -> Input {
        if !matches!(data, Data::Text(_) | Data::Null)
            && let Ok(Some(json)) = JsonPath::new(vec![field.to_owned()]).find(message.content)
        {
            let json = (json.as_json(), self.decoder.field_names);
            return Input::from_json(schema, json, needs_exact_schema);
        }
        Input::from_data(schema, data.clone())
    }
}
