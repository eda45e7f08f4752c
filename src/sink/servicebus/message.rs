//! Conversion of records to AMQP messages and batches.

use fe2o3_amqp::types::messaging::{Batch, Data, Header, Message, MessageAnnotations, Properties};
use serde::Serialize;
use serde_amqp::{serialized_size, to_vec};

use super::properties;
use crate::model::Record;
use crate::sink::{DeliveryFailure, queued};

/// The format code of a transfer whose data sections are messages (in Microsoft's clients,
/// `AmqpConstants.AmqpBatchedMessageFormat`).
pub(super) const BATCH_FORMAT: u32 = 0x8001_3700;
const PARTITION_KEY: &str = "x-opt-partition-key";

/// A record converted to a Service Bus message.
#[derive(Debug, Clone)]
pub(super) struct AmqpMessage {
    pub(super) message: Message<Data>,
    /// The encoded size in bytes.
    size: usize,
}

impl AmqpMessage {
    /// Converts a record to a message.
    ///
    /// # Errors
    /// Returns an error if the record exceeds a limit that applies to all queues and topics.
    pub(super) fn from_record(record: &Record<'_>) -> Result<Self, DeliveryFailure> {
        let (properties, application_properties) = properties::from_record(record)?;

        // Sessions use the group ID and partitioning uses the partition key. The two must be equal.
        let annotations = properties.group_id.clone().map(|key| {
            MessageAnnotations::builder()
                .insert(PARTITION_KEY, key)
                .build()
        });

        let message = Message {
            header: Some(durable_header()),
            delivery_annotations: None,
            message_annotations: annotations,
            properties: Some(properties),
            application_properties: (!application_properties.is_empty())
                .then_some(application_properties),
            body: Data::from(record.value.unwrap_or_default()),
            footer: None,
        };
        let size = size(&message);
        Ok(Self { message, size })
    }

    /// Returns the key that is used as the session ID and partition key.
    fn key(&self) -> Option<&str> {
        self.message.properties.as_ref()?.group_id.as_deref()
    }

    /// Returns the encoded message as a data section, which is how a batch contains it.
    fn encode(&self) -> Data {
        let message = &self.message;
        let mut bytes = Vec::with_capacity(self.size);
        bytes.extend(section(message.header.as_ref()));
        bytes.extend(section(message.message_annotations.as_ref()));
        bytes.extend(section(message.properties.as_ref()));
        bytes.extend(section(message.application_properties.as_ref()));
        bytes.extend(section(Some(&message.body)));
        Data::from(bytes)
    }
}

impl queued::EncodedMessage for AmqpMessage {
    fn ordering_key(&self) -> Option<&[u8]> {
        self.key().map(str::as_bytes)
    }

    fn size(&self) -> usize {
        self.size
    }
}

/// Combines messages into a batch, which the service accepts or rejects atomically. The batch uses
/// the message ID, session ID and partition key of the first message.
pub(super) fn build_batch(messages: &[&AmqpMessage]) -> Message<Batch<Data>> {
    let first = messages.first().map(|first| &first.message);
    let first_properties = first.and_then(|message| message.properties.as_ref());
    let properties = first_properties.map(|properties| Properties {
        message_id: properties.message_id.clone(),
        group_id: properties.group_id.clone(),
        ..Properties::default()
    });

    Message {
        header: Some(durable_header()),
        delivery_annotations: None,
        message_annotations: first.and_then(|message| message.message_annotations.clone()),
        properties,
        application_properties: None,
        body: messages.iter().map(|message| message.encode()).collect(),
        footer: None,
    }
}

/// Returns a header that marks the message as durable. Service Bus persists all messages, but other
/// brokers persist only durable ones.
fn durable_header() -> Header {
    Header {
        durable: true,
        ..Header::default()
    }
}

/// Returns the encoded size of a message, without encoding it.
fn size(message: &Message<Data>) -> usize {
    fn section_size(section: Option<&impl Serialize>) -> usize {
        section.map_or(0, |item| serialized_size(item).unwrap_or_default())
    }
    section_size(message.header.as_ref())
        + section_size(message.message_annotations.as_ref())
        + section_size(message.properties.as_ref())
        + section_size(message.application_properties.as_ref())
        + section_size(Some(&message.body))
}

/// Encodes one section. An encoded message is the concatenation of its sections.
fn section(section: Option<&impl Serialize>) -> Vec<u8> {
    section
        .and_then(|item| to_vec(item).ok())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use fe2o3_amqp::types::primitives::SimpleValue;

    use super::*;
    use crate::model::{Header as RecordHeader, MessageProperty, Properties};

    fn build_message(key: &[u8], headers: &[(&str, &str)]) -> Result<AmqpMessage, DeliveryFailure> {
        build_with_id(None, key, headers)
    }

    fn build_with_id(
        id: Option<&[u8]>,
        key: &[u8],
        headers: &[(&str, &str)],
    ) -> Result<AmqpMessage, DeliveryFailure> {
        let headers: Vec<RecordHeader<'_>> = headers
            .iter()
            .map(|(name, value)| RecordHeader {
                name,
                value: Some(value.as_bytes()),
            })
            .collect();
        AmqpMessage::from_record(&Record {
            topic: "claims",
            key: Some(key),
            value: Some(b"{}"),
            headers: &headers,
            properties: &Properties::only(MessageProperty::MessageId, id),
            ..Record::EMPTY
        })
    }

    #[test]
    fn key_is_independent_of_the_converter() {
        let with_schema = br#"{"schema":{"type":"string","optional":false},"payload":"CLM-1"}"#;
        for key in [b"CLM-1".as_slice(), b"\"CLM-1\"", with_schema] {
            assert_eq!(build_message(key, &[]).unwrap().key(), Some("CLM-1"));
        }
        assert_eq!(
            build_message(b"{\"a\":1}", &[]).unwrap().key(),
            Some("{\"a\":1}")
        );
        assert_eq!(build_message(b"17", &[]).unwrap().key(), Some("17"));
        assert_eq!(build_message(&[0xff, 0], &[]).unwrap().key(), Some("/wA="));
    }

    #[test]
    fn overlong_id_is_rejected_except_for_dead_letters() {
        let long_id = "x".repeat(129);
        for result in [
            build_message(long_id.as_bytes(), &[]),
            build_message(b"k", &[("id", &long_id)]),
            build_message(b"k", &[("correlation-id", &long_id)]),
        ] {
            let message = result.unwrap_err().to_string();
            assert!(
                message.contains("has 129 characters, but the limit is 128"),
                "{message}"
            );
        }
        let error_header = ("__outboxd.error.reason", "its key has 129 characters");
        let dead_letter = build_message(long_id.as_bytes(), &[error_header]).unwrap();
        assert_eq!(dead_letter.key(), None);
        let properties = dead_letter.message.application_properties.unwrap();
        assert_eq!(properties.get("__outboxd.error.key"), Some(&long_id.into()));
        let umlauts = "ä".repeat(128);
        assert!(
            build_message(umlauts.as_bytes(), &[]).is_ok(),
            "the limit applies to characters, not bytes"
        );
    }

    fn application_properties(message: AmqpMessage) -> Vec<String> {
        let properties = message.message.application_properties.unwrap_or_default();
        let text = |(name, value): (&String, &SimpleValue)| match value {
            SimpleValue::String(text) => format!("{name}={text}"),
            other => format!("{name}={other:?}"),
        };
        properties.iter().map(text).collect()
    }

    #[test]
    fn header_that_loses_its_property_becomes_an_application_property() {
        let headers = [
            ("id", "7"),
            ("eventType", "Paid"),
            ("type", "order"),
            ("ID", "8"),
        ];
        let message = build_with_id(Some(b"digest"), b"k", &headers).unwrap();
        let properties = message.message.properties.clone().unwrap();
        assert_eq!(properties.subject.as_deref(), Some("order"));
        assert_eq!(properties.message_id, Some("digest".to_owned().into()));
        assert_eq!(
            application_properties(message),
            ["id=7", "eventType=Paid", "ID=8"]
        );
    }

    #[test]
    fn oversized_property_is_rejected_except_for_dead_letters() {
        let (fitting, oversized) = ("x".repeat(32_767), "x".repeat(32_768));
        assert!(build_message(b"k", &[("trace", &fitting)]).is_ok());
        for name in ["trace", "type", "content-type"] {
            let failure = build_message(b"k", &[(name, &oversized)]).unwrap_err();
            let expected = format!("header \"{name}\" has 32768 bytes, but the limit is 32767");
            assert!(failure.to_string().contains(&expected), "{failure}");
            let headers = [(name, oversized.as_str()), ("__outboxd.error.reason", "r")];
            assert_eq!(
                application_properties(build_message(b"k", &headers).unwrap()),
                [
                    "__outboxd.error.header.size=32768",
                    "__outboxd.error.reason=r"
                ]
            );
        }
        assert!(build_message(b"k", &[(&oversized, "v")]).is_err());
        let failure = build_message(b"k", &[("trace", &fitting), ("type", &fitting)]).unwrap_err();
        assert!(failure.to_string().contains("headers total"), "{failure}");
    }

    #[test]
    fn size_matches_encoded_length() {
        for headers in [&[][..], &[("id", "1"), ("tenant", "north")]] {
            let message = build_message(b"k", headers).unwrap();
            let Data(bytes) = message.encode();
            assert_eq!(message.size, bytes.len());
        }
    }

    #[test]
    fn messages_and_batches_are_durable() {
        let message = build_message(b"key", &[]).unwrap();
        assert!(build_batch(&[&message]).header.unwrap().durable);
        assert!(message.message.header.unwrap().durable);
    }
}
