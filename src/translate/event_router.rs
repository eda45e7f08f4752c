//! The outbox event router as a transform, which replaces a change envelope with its event.
//!
//! No transform can change the inside of an envelope's row, and the message options need its original
//! text. The event's fields therefore come from the source: see `routed_rows` and `message`.

use std::borrow::Cow;
use std::sync::Arc;

use super::envelope::{UNUSED_NAME, build_envelope};
use super::payload::{TranslationState, is_blank, warn_expansion_failed};
use super::problem::{EventProblem, TranslationFailure};
use crate::convert::avro::Input;
use crate::convert::{
    Converter, Data, Expansion, ExpansionFailure, ExpansionLimit, FieldNames, Kind,
    OversizedPayload, Schema,
};
use crate::model::{JsonPath, Outbox, SchemaMetadata, TopicName};
use crate::router::{ConnectRecord, Part, RecordHeader, RouterSettings};

/// The fields that the router's options select from a row or a message.
pub(super) struct OutboxEvent<'e> {
    pub(super) topic: Arc<TopicName>,
    /// The value that determined the topic.
    pub(super) route: Cow<'e, str>,
    pub(super) partition: Option<i32>,
    pub(super) timestamp: Option<i64>,
    pub(super) key: EventField<'e>,
    pub(super) payload: EventField<'e>,
    pub(super) headers: Vec<RecordHeader>,
    /// The fields that are placed in the value beside the payload, by their names there.
    pub(super) members: Vec<(Arc<str>, EventField<'e>)>,
    /// The version of that value's schema. An invalid one does not matter to a tombstone.
    pub(super) version: Result<Option<i64>, EventProblem>,
    /// The JSON from which a message's fields were decoded.
    pub(super) json: Option<(&'e [u8], FieldNames)>,
}

pub(super) struct EventField<'e> {
    pub(super) name: &'e str,
    pub(super) part: Part,
}

/// The router's key and value, each with its form as the application wrote it. A schema that is selected
/// from a registry is filled from the latter, because expansion drops nulls and empty arrays.
pub(super) struct WrittenParts {
    key: Option<(Part, Input)>,
    value: Option<(Part, Input)>,
}

pub(super) struct EventRouter {
    tombstone_on_empty: bool,
    has_envelope: bool,
    expansion: Option<Expansion>,
    limit: ExpansionLimit,
    /// Whether a payload that no schema fits stays a string.
    needs_schema: bool,
    /// The last value's schema. An equal one is replaced by it, so that later caches recognise it.
    last_schema: Option<Arc<Schema>>,
}

impl EventRouter {
    pub(super) fn new(
        settings: &RouterSettings,
        expansion: Option<Expansion>,
        limit: ExpansionLimit,
        value_converter: &Converter,
    ) -> Self {
        Self {
            tombstone_on_empty: settings.tombstone_on_empty,
            has_envelope: settings.has_envelope(),
            expansion,
            limit,
            needs_schema: value_converter.needs_payload_schema(),
            last_schema: None,
        }
    }

    /// Turns the record of a change into that of its event. `outbox` is named in warnings.
    pub(super) fn apply(
        &mut self,
        record: &mut ConnectRecord,
        mut event: OutboxEvent<'_>,
        outbox: impl FnOnce() -> Outbox,
        state: &mut TranslationState,
    ) -> Result<Option<Box<WrittenParts>>, TranslationFailure> {
        record.topic = event.topic.as_str().into();
        record.partition = event.partition;
        record.timestamp = event.timestamp;
        record.headers.append(&mut event.headers);

        let avro = state.avro.key.as_deref().filter(|it| it.selects_schema());
        let key_input = avro.and_then(|avro| {
            let input = event.input(&event.key, avro.needs_exact_schema(false))?;
            avro.accepts(input.schema()).then_some(input)
        });
        record.key = std::mem::replace(&mut event.key.part, Part::NULL);

        let mut value_input = None;
        if self.tombstone_on_empty && is_empty(&event.payload.part.data) {
            record.value = Part::NULL;
        } else {
            let wrapper = if self.has_envelope {
                let version = std::mem::replace(&mut event.version, Ok(None))?;
                Some((wrapper_name(&record.value, &event.route), version))
            } else {
                None
            };

            value_input = self.value_input(&event, wrapper.as_ref(), state)?;
            if let Some(reason) = self.expand(&mut event)?
                && value_input.is_none()
            {
                warn_expansion_failed(outbox, &reason, &mut state.expansion_warnings);
            }
            record.value = match wrapper {
                Some(wrapper) => wrap(event, wrapper, state),
                None => event.payload.part,
            };
            self.share_schema(&mut record.value);
        }

        let key = key_input.map(|input| (record.key.clone(), input));
        let value = value_input.map(|input| (record.value.clone(), input));
        Ok((key.is_some() || value.is_some()).then(|| Box::new(WrittenParts { key, value })))
    }

    /// Expands the payload if that is configured. Returns the reason if it then stays as it is.
    fn expand(&self, event: &mut OutboxEvent<'_>) -> Result<Option<String>, OversizedPayload> {
        let EventField { name, part } = &mut event.payload;
        match (&self.expansion, &part.data) {
            (Some(expansion), Data::Text(text)) => {
                let expanded = expansion.read_for(self.needs_schema, text, self.limit);
                let tree = expanded
                    .and_then(|expanded| Ok(expanded.to_tree_for(self.needs_schema, name)?));
                match tree {
                    Ok((schema, data)) => *part = Part::new(schema, data),
                    Err(ExpansionFailure::Unsuitable(reason)) => {
                        return Ok(Some(reason.to_string()));
                    }
                    Err(ExpansionFailure::Oversized(error)) => return Err(error),
                }
                Ok(None)
            }
            // Decoding has already expanded a message's objects.
            (Some(_), data) if !data.is_null() && event.json.is_none() => {
                Ok(Some("it is not a string".to_owned()))
            }
            _ => Ok(None),
        }
    }

    fn share_schema(&mut self, value: &mut Part) {
        match (&mut value.schema, &self.last_schema) {
            (Some(schema), Some(last)) if Arc::ptr_eq(schema, last) || **schema == **last => {
                *schema = Arc::clone(last);
            }
            (Some(schema), _) if schema.is_large() => {}
            (schema, _) => self.last_schema.clone_from(schema),
        }
    }

    /// Returns the value as it was written, if its converter selects a schema for it.
    fn value_input(
        &self,
        event: &OutboxEvent<'_>,
        wrapper: Option<&Wrapper>,
        state: &mut TranslationState,
    ) -> Result<Option<Input>, OversizedPayload> {
        let Some(avro) = state.avro.value.as_deref().filter(|it| it.selects_schema()) else {
            return Ok(None);
        };
        let is_exact = avro.needs_exact_schema(wrapper.is_some());

        let Some(mut input) = event.input(&event.payload, is_exact) else {
            return Ok(None);
        };
        if let Some(expansion) = self.expansion {
            input = input.expand((expansion, self.limit), event.payload.name, is_exact)?;
        }
        let Some((route_name, version)) = wrapper else {
            return Ok(avro.accepts(input.schema()).then_some(input));
        };

        let members = event.members.iter();
        let members = members
            .filter_map(|(name, field)| Some((Arc::clone(name), event.input(field, is_exact)?)));
        let name = if is_exact {
            (state.names).get_or_insert(*version, input.schema(), || route_name.clone())
        } else {
            UNUSED_NAME.into()
        };
        Ok(Some(input.wrap(
            [name, route_name.as_str().into()],
            *version,
            members.collect(),
        )))
    }
}

/// The schema name for the event's route, and the version, of a value with fields beside the payload.
type Wrapper = (String, Option<i64>);

/// Inserts the route into the schema name of a change's row (`EventRouterDelegate.getSchemaName`).
fn wrapper_name(change: &Part, route: &str) -> String {
    let row = match change.schema.as_ref().map(|schema| &schema.kind) {
        Some(Kind::Struct(fields)) => fields.iter().find(|field| &*field.name == "after"),
        _ => None,
    };
    match row.and_then(|row| row.schema.name.as_deref()?.rsplit_once('.')) {
        Some((source, suffix)) => format!("{source}.{route}.{suffix}"),
        None => route.to_owned(),
    }
}

fn wrap(event: OutboxEvent<'_>, (name, version): Wrapper, state: &mut TranslationState) -> Part {
    let unshare = |Part { schema, data }| {
        let bytes = || Schema::optional(Kind::Bytes);
        (schema.map_or_else(bytes, Arc::unwrap_or_clone), data)
    };
    let members = event.members.into_iter().map(|(name, field)| {
        let (schema, data) = unshare(field.part);
        (name, schema, data)
    });

    let payload = unshare(event.payload.part);
    let name = state.names.get_or_insert(version, &payload.0, || name);
    let (schema, data) = build_envelope(name, version, payload, members.collect());
    Part::new(schema, data)
}

/// Returns whether a payload is null or a blank string.
fn is_empty(payload: &Data) -> bool {
    match payload {
        Data::Text(text) => is_blank(text.as_bytes()),
        data => data.is_null(),
    }
}

impl OutboxEvent<'_> {
    /// Returns a field as the application wrote it, unless it has no schema.
    fn input(&self, field: &EventField<'_>, needs_exact_schema: bool) -> Option<Input> {
        let (schema, data) = (field.part.schema.as_deref()?, &field.part.data);
        if let Some((content, names)) = self.json
            && !matches!(data, Data::Text(_) | Data::Null)
            && let Ok(Some(json)) = JsonPath::new(vec![field.name.to_owned()]).find(content)
        {
            return Some(Input::from_json(
                schema,
                (json.as_json(), names),
                needs_exact_schema,
            ));
        }
        Some(Input::from_data(schema, data.clone()))
    }
}

impl WrittenParts {
    /// Returns the written forms of the key and the value that later transforms have at most renamed.
    pub(super) fn into_inputs(self, record: &ConnectRecord) -> (Option<Input>, Option<Input>) {
        (
            self.key.and_then(|key| if_unchanged(key, &record.key)),
            self.value
                .and_then(|value| if_unchanged(value, &record.value)),
        )
    }
}

fn if_unchanged((routed, input): (Part, Input), current: &Part) -> Option<Input> {
    let (before, after) = (routed.schema?, current.schema.as_ref()?);
    if before.kind != after.kind || routed.data != current.data {
        return None;
    }

    // A transform can also set the name that the schema already had.
    let is_set = |name: &Arc<str>| (before.name.as_ref()).is_none_or(|it| !Arc::ptr_eq(it, name));
    let metadata = SchemaMetadata {
        name: after.name.clone().filter(is_set),
        version: after.version.filter(|_| after.version != before.version),
    };
    Some(input.with_metadata(Some(&metadata)))
}
