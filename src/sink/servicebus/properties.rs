//! Mapping of a record's key and headers to the properties of a message, within the service's limits.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fe2o3_amqp::types::messaging::{ApplicationProperties, MessageId, Properties};
use fe2o3_amqp::types::primitives::{Binary, SimpleValue, Symbol};

use super::namespace::NamespaceClient;
use crate::model::{ERROR_HEADER_PREFIX, Header, MessageProperty, Record};
use crate::sink::MessagePreview;
use crate::sink::failure::DeliveryFailure;
use crate::sink::headers::{self, HeaderTarget, JSON_CONTENT_TYPE};
use crate::sink::queued::Transport;

/// The maximum length of a message ID, session ID or partition key, in characters.
const MAX_ID_CHARS: usize = 128;
/// The maximum size of one property's name or value. The service reports a larger one like a
/// transient error, so it must not be sent.
const MAX_PROPERTY_BYTES: usize = 32 * 1024 - 1;
/// The maximum size of all properties.
const MAX_TOTAL_BYTES: usize = 64 * 1024;

/// Returns the system and application properties for a record. The key becomes the group ID.
///
/// # Errors
/// Fails if the record exceeds a limit that applies to all queues and topics.
pub(super) fn from_record(
    record: &Record<'_>,
) -> Result<(Properties, ApplicationProperties), DeliveryFailure> {
    let mut builder = PropertiesBuilder {
        entity: record.topic,
        is_dead_letter: headers::is_dead_letter(record),
        system: Properties::default(),
        application: ApplicationProperties::default(),
        total_bytes: 0,
    };
    for (header, text, target) in headers::map_headers(record) {
        let value = match (text, header.value) {
            (Some(text), _) => SimpleValue::String(text.into_owned()),
            (None, Some(bytes)) => SimpleValue::Binary(Binary::from(bytes)),
            (None, None) => SimpleValue::Null,
        };
        builder.add_header(header.name, target, value)?;
    }
    if let Some(id) = record.properties.get(MessageProperty::MessageId) {
        builder.add_header(
            "id",
            HeaderTarget::Id,
            String::from_utf8_lossy(id).into_owned().into(),
        )?;
    }
    if let Some(key) = record.key {
        builder
            .set_key(Header::decode_text(key).map_or_else(|| STANDARD.encode(key), String::from))?;
    }
    builder.finish()
}

/// Returns a record's properties, with the names that Azure's libraries give them.
///
/// # Errors
/// Fails like [`from_record`].
pub(super) fn preview(record: &Record<'_>) -> Result<MessagePreview, DeliveryFailure> {
    let (system, application) = from_record(record)?;
    let id_text = |id| match id {
        Some(MessageId::String(text)) => Some(text),
        _ => None,
    };
    let properties = [
        ("MessageId", id_text(system.message_id)),
        ("Subject", system.subject),
        ("CorrelationId", id_text(system.correlation_id)),
        ("ContentType", system.content_type.map(|symbol| symbol.0)),
        ("SessionId", system.group_id),
    ];

    let headers = application.0.into_iter().map(|(name, value)| match value {
        SimpleValue::String(text) => (name, Some(text.into_bytes())),
        SimpleValue::Binary(bytes) => (name, Some(bytes.into_vec())),
        _ => (name, None),
    });
    Ok(MessagePreview::new(properties, headers))
}

struct PropertiesBuilder<'r> {
    entity: &'r str,
    /// A dead letter must be deliverable, so what exceeds a limit is omitted from it.
    is_dead_letter: bool,
    system: Properties,
    application: ApplicationProperties,
    total_bytes: usize,
}

impl PropertiesBuilder<'_> {
    fn add_header(
        &mut self,
        name: &str,
        target: HeaderTarget,
        value: SimpleValue,
    ) -> Result<(), DeliveryFailure> {
        let value_bytes = match &value {
            SimpleValue::String(text) => text.len(),
            SimpleValue::Binary(bytes) => bytes.len(),
            _ => 0,
        };
        let size = value_bytes.max(name.len());
        if size > MAX_PROPERTY_BYTES {
            let shown = headers::display_name(name);
            self.reject(format!(
                "header {shown:?} has {size} bytes, but the limit is {MAX_PROPERTY_BYTES}"
            ))?;
            let name = format!("{ERROR_HEADER_PREFIX}header.size");
            return self.add_header(&name, HeaderTarget::Other, size.to_string().into());
        }
        self.total_bytes += name.len() + value_bytes;
        match (target, value) {
            (HeaderTarget::Id, SimpleValue::String(text)) => {
                self.system.message_id = self.check_id("id", &text)?.then(|| text.into());
            }
            (HeaderTarget::Correlation, SimpleValue::String(text)) => {
                let is_valid = self.check_id("correlation id", &text)?;
                self.system.correlation_id = is_valid.then(|| text.into());
            }
            (HeaderTarget::Type, SimpleValue::String(text)) => self.system.subject = Some(text),
            (HeaderTarget::ContentType, SimpleValue::String(text)) => {
                self.system.content_type = Some(Symbol(text));
            }
            (_, value) => drop(self.application.insert(name.to_owned(), value)),
        }
        Ok(())
    }

    fn set_key(&mut self, key: String) -> Result<(), DeliveryFailure> {
        if !self.check_id("key", &key)? {
            let name = format!("{ERROR_HEADER_PREFIX}key");
            return self.add_header(&name, HeaderTarget::Other, key.into());
        }
        self.system.group_id = Some(key).filter(|key| !key.is_empty());
        Ok(())
    }

    /// Returns whether the text can be used as an ID.
    fn check_id(&self, field: &str, text: &str) -> Result<bool, DeliveryFailure> {
        let length = text.chars().count();
        if length > MAX_ID_CHARS {
            self.reject(format!(
                "the message {field} has {length} characters, but the limit is {MAX_ID_CHARS}"
            ))?;
        }
        Ok(length <= MAX_ID_CHARS)
    }

    /// Fails, unless the record is a dead letter.
    fn reject(&self, reason: String) -> Result<(), DeliveryFailure> {
        match self.is_dead_letter {
            true => Ok(()),
            false => Err(NamespaceClient::rejection(self.entity, reason, false)),
        }
    }

    fn finish(mut self) -> Result<(Properties, ApplicationProperties), DeliveryFailure> {
        let total = self.total_bytes;
        if total > MAX_TOTAL_BYTES {
            let reason = format!(
                "the message headers total {total} bytes, but the limit is {MAX_TOTAL_BYTES}"
            );
            return Err(NamespaceClient::rejection(self.entity, reason, true));
        }
        let content_type = &mut self.system.content_type;
        content_type.get_or_insert_with(|| JSON_CONTENT_TYPE.into());
        Ok((self.system, self.application))
    }
}
