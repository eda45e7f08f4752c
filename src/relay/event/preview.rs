//! Record previews, for commands that show an event instead of sending it.

use std::ops::ControlFlow;

use super::unsent;
use crate::model::{Header, Properties, Record, SchemaSelection};
use crate::registry::{Access, RegistryClient};
use crate::relay::error::{EventLocation, Failure};
use crate::translate::avro::{AvroSerializers, UnresolvedSchema};
use crate::translate::{Event, EventTranslator, Position, TranslationFailure};

/// A callback for a pending event's record, or the reason that it cannot be sent, and the position of
/// its transaction. A row that is read from its table has no position.
pub(crate) type PeekVisitor<'v> =
    dyn FnMut(Result<OwnedRecord, String>, Option<String>) -> ControlFlow<()> + 'v;

/// A record that would be sent.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct OwnedRecord {
    /// The destination topic.
    pub(crate) topic: String,
    /// The partition, if the event specifies one.
    pub(crate) partition: Option<i32>,
    /// Milliseconds since the Unix epoch, if the event specifies a timestamp.
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    /// The headers in order.
    pub(crate) headers: Vec<(String, Option<Vec<u8>>)>,
    pub(crate) properties: Properties,
}

impl OwnedRecord {
    /// Returns the record that would be sent for an event, or the reason it cannot be sent. Returns
    /// `None` if the event is skipped. Avro is in the readable form if it has no schema ID yet.
    ///
    /// # Errors
    /// Fails on errors that are not caused by the event.
    pub(in crate::relay) fn from_event(
        translator: &mut EventTranslator,
        event: &Event<'_>,
        position: Position,
        location: EventLocation,
    ) -> Result<Option<Result<Self, String>>, Failure> {
        let cause = loop {
            let cause = match translator.translate(event, position) {
                Ok(None) => return Ok(None),
                Ok(Some(translated)) => {
                    return Ok(Some(Ok(Self::from_record(&translated.record()))));
                }
                Err(cause) => cause,
            };
            let TranslationFailure::Unresolved(schema) = cause else {
                break cause.into();
            };
            look_up(translator.avro(), *schema);
        };
        match unsent::to_event_error(translator, event, location, cause) {
            error @ Failure::Event(_) => Ok(Some(Err(error.to_string()))),
            error => Err(error),
        }
    }

    pub(crate) fn from_record(record: &Record<'_>) -> Self {
        let to_owned_bytes = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
        let headers = record.headers.iter();
        Self {
            topic: record.topic.to_owned(),
            partition: record.partition,
            timestamp: record.timestamp,
            key: to_owned_bytes(record.key),
            value: to_owned_bytes(record.value),
            headers: headers
                .map(|header| (header.name.to_owned(), to_owned_bytes(header.value)))
                .collect(),
            properties: record.properties.clone(),
        }
    }

    /// Passes the record to `read` in the form that sinks take.
    pub(crate) fn with_record<T>(&self, read: impl FnOnce(&Record<'_>) -> T) -> T {
        let headers = self.headers.iter().map(|(name, value)| Header {
            name,
            value: value.as_deref(),
        });
        read(&Record {
            topic: &self.topic,
            partition: self.partition,
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &Vec::from_iter(headers),
            properties: &self.properties,
        })
    }
}

/// Asks the registry for a schema's ID without registering it, and prints a schema that it lacks.
fn look_up(avro: &mut AvroSerializers, schema: UnresolvedSchema) {
    if avro.is_offline {
        return avro.leave_unresolved(schema);
    }
    let (request, converter) = (&schema.request, &schema.request.converter);
    let error = match RegistryClient::new(converter).resolve(request, Access::ReadOnly) {
        Ok(registered) => return avro.resolve(schema, Ok(registered)),
        Err(error) => error,
    };
    let Some(rejection) = error.to_rejection() else {
        tracing::warn!("Could not look up schema IDs: {error}.");
        avro.is_offline = true;
        return avro.leave_unresolved(schema);
    };
    if converter.selection.uses_own_schema() {
        tracing::warn!(
            "This schema is not yet registered in {}: {}",
            request.subject,
            request.standalone_schema
        );
    }
    match converter.selection {
        SchemaSelection::Register | SchemaSelection::RegisterFirst => avro.leave_unresolved(schema),
        _ => avro.resolve(schema, Err(rejection)),
    }
}

/// Omits the payload.
impl std::fmt::Debug for OwnedRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a record for {}", self.topic)
    }
}
