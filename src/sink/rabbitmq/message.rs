//! Conversion of records to AMQP 0-9-1 messages, within the protocol's limits.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable, ShortString};

use super::Format;
use super::connection::MAX_FRAME_BYTES;
use super::error::short_string;
use crate::clock;
use crate::model::{ERROR_HEADER_PREFIX, Header, MessageProperty, Record};
use crate::sink::headers::{self, HeaderTarget, JSON_CONTENT_TYPE};
use crate::sink::{MessagePreview, queued};

/// The delivery mode with which a durable queue writes a message to disk.
const PERSISTENT: u8 = 2;
/// The size of a header frame without properties.
const EMPTY_FRAME_BYTES: usize = 22;

/// A record converted to a message.
pub(super) struct RabbitMessage {
    /// The record's key, within which order is kept.
    key: Option<Box<[u8]>>,
    pub(super) content: Arc<Content>,
}

/// What is published. It has no `Debug`, because payloads must never be logged.
#[derive(Clone)]
pub(super) struct Content {
    pub(super) routing_key: ShortString,
    /// Whether the routing key is the event's key, which errors must not show.
    is_routed_by_key: bool,
    pub(super) properties: BasicProperties,
    /// Kept apart, because a dead letter must not expire, and the client cannot remove a property.
    expiration: Option<ShortString>,
    pub(super) body: Bytes,
    /// A dead letter must be deliverable, so what exceeds a limit is omitted from it.
    pub(super) is_dead_letter: bool,
}

impl queued::EncodedMessage for RabbitMessage {
    fn ordering_key(&self) -> Option<&[u8]> {
        self.key.as_deref()
    }

    fn is_dead_letter(&self) -> bool {
        self.content.is_dead_letter
    }

    fn route(&self) -> &str {
        self.content.routing_key.as_str()
    }

    /// RabbitMQ's size limit applies to the body alone.
    fn size(&self) -> usize {
        self.content.body.len()
    }
}

impl RabbitMessage {
    /// Converts a record to a message.
    ///
    /// # Errors
    /// Returns the reason why no exchange would accept it.
    pub(super) fn from_record(record: &Record<'_>, format: &Format) -> Result<Self, String> {
        let mut builder = Builder {
            is_dead_letter: headers::is_dead_letter(record),
            ..Builder::default()
        };

        let (delivery_mode, null_value) = match format {
            Format::Plain => {
                for (header, text, target) in headers::map_headers(record) {
                    builder.add_header(header, text, target)?;
                }
                builder.add_defaults(record.timestamp);
                (PERSISTENT, "")
            }
            Format::Debezium(debezium) => {
                for header in record.headers {
                    let text = header.value.map(String::from_utf8_lossy);
                    builder.add_header(*header, text, HeaderTarget::Other)?;
                }
                (debezium.delivery_mode, debezium.null_value.as_str())
            }
        };
        for (property, value) in record.properties.iter() {
            builder.add_property(property, value)?;
        }

        let properties = builder.properties.with_delivery_mode(delivery_mode);
        let content = Arc::new(Content {
            is_routed_by_key: record.key == Some(builder.routing_key.as_str().as_bytes()),
            routing_key: builder.routing_key,
            properties: properties.with_headers(builder.headers),
            expiration: builder.expiration,
            body: Bytes::copy_from_slice(record.value.unwrap_or(null_value.as_bytes())),
            is_dead_letter: builder.is_dead_letter,
        });
        Ok(Self {
            key: record.key.map(Box::from),
            content: content.within_frame(MAX_FRAME_BYTES)?,
        })
    }
}

/// The routing key, properties and headers of a message that is being converted.
#[derive(Default)]
struct Builder {
    is_dead_letter: bool,
    routing_key: ShortString,
    properties: BasicProperties,
    expiration: Option<ShortString>,
    headers: FieldTable,
}

impl Builder {
    /// Adds a header, and sets the property that it stands for, if any.
    fn add_header(
        &mut self,
        header: Header<'_>,
        text: Option<Cow<'_, str>>,
        target: HeaderTarget,
    ) -> Result<(), String> {
        // Some consumers read only the header, so it stays.
        if let Some(text) = &text {
            self.set_property(target, text)?;
        }

        let name = match header.name {
            // RabbitMQ closes the channel unless these are arrays.
            name @ ("CC" | "BCC") => Err(format!(
                "RabbitMQ reserves the header {name} for further routing keys"
            )),
            name => short_string("the name of a header", name),
        };
        let value = match (text, header.value) {
            (Some(text), _) => AMQPValue::LongString(text.into_owned().into()),
            (None, Some(bytes)) => AMQPValue::ByteArray(bytes.into()),
            (None, None) => AMQPValue::Void,
        };

        if let Some(name) = self.omit_from_dead_letter(name)? {
            self.headers.insert(name, value);
        }
        Ok(())
    }

    fn set_property(&mut self, target: HeaderTarget, text: &str) -> Result<(), String> {
        type Setter = fn(BasicProperties, ShortString) -> BasicProperties;
        let (subject, set): (&str, Setter) = match target {
            HeaderTarget::Id => ("the message id", BasicProperties::with_message_id),
            HeaderTarget::Type => ("the type", BasicProperties::with_type),
            HeaderTarget::Correlation => {
                ("the correlation id", BasicProperties::with_correlation_id)
            }
            HeaderTarget::ContentType => ("the content type", BasicProperties::with_content_type),
            HeaderTarget::Other => return Ok(()),
        };

        if let Some(value) = self.omit_from_dead_letter(short_string(subject, text))? {
            self.properties = set(std::mem::take(&mut self.properties), value);
        }
        Ok(())
    }

    /// Sets a property that the record carries apart from its headers.
    fn add_property(&mut self, property: MessageProperty, value: &[u8]) -> Result<(), String> {
        let text = short_string("a property", property.validate(value)?)?;

        let mut properties = std::mem::take(&mut self.properties);
        match property {
            MessageProperty::RoutingKey => self.routing_key = text,
            MessageProperty::Expiration => self.expiration = Some(text),
            MessageProperty::MessageId => properties = properties.with_message_id(text),
            MessageProperty::ReplyTo => properties = properties.with_reply_to(text),
            MessageProperty::ContentEncoding => properties = properties.with_content_encoding(text),
            MessageProperty::Priority => {
                properties = properties.with_priority(text.as_str().parse().unwrap_or_default())
            }
        }
        self.properties = properties;
        Ok(())
    }

    /// Sets the timestamp, and the content type unless a header has given one.
    fn add_defaults(&mut self, millis: Option<i64>) {
        let seconds = match millis {
            Some(millis) => u64::try_from(millis / 1000).unwrap_or_default(),
            None => {
                let since_epoch = clock::wall_time().duration_since(UNIX_EPOCH);
                since_epoch.unwrap_or_default().as_secs()
            }
        };

        let properties = std::mem::take(&mut self.properties).with_timestamp(seconds);
        self.properties = match properties.content_type() {
            Some(_) => properties,
            None => properties.with_content_type(JSON_CONTENT_TYPE.into()),
        };
    }

    /// Turns an error into `None` if the record is a dead letter, which goes without the invalid part.
    fn omit_from_dead_letter<T>(&self, result: Result<T, String>) -> Result<Option<T>, String> {
        if self.is_dead_letter {
            Ok(result.ok())
        } else {
            result.map(Some)
        }
    }
}

fn error_header(name: &str, value: impl Into<Vec<u8>>) -> (ShortString, AMQPValue) {
    let name = ShortString::truncated(format!("{ERROR_HEADER_PREFIX}{name}"));
    (name, AMQPValue::LongString(value.into().into()))
}

/// Returns the encoded size of a header.
fn header_bytes((name, value): (&ShortString, &AMQPValue)) -> usize {
    let value_bytes = match value {
        AMQPValue::LongString(text) => 4 + text.len(),
        AMQPValue::ByteArray(bytes) => 4 + bytes.len(),
        _ => 0,
    };
    2 + name.len() + value_bytes
}

impl Content {
    /// Returns a noun phrase for the routing key.
    pub(super) fn describe_routing_key(&self) -> String {
        if self.is_routed_by_key {
            "the event's key as routing key".to_owned()
        } else {
            format!("routing key {:?}", self.routing_key.as_str())
        }
    }

    pub(super) fn headers(&self) -> impl Iterator<Item = (&ShortString, &AMQPValue)> {
        self.properties.headers().iter().flatten()
    }

    /// Returns the properties to publish, with the headers.
    pub(super) fn to_properties(&self) -> BasicProperties {
        let properties = self.properties.clone();
        match &self.expiration {
            Some(millis) => properties.with_expiration(millis.clone()),
            None => properties,
        }
    }

    fn text_properties(&self) -> [(&'static str, &Option<ShortString>); 7] {
        [
            ("message_id", self.properties.message_id()),
            ("type", self.properties.kind()),
            ("correlation_id", self.properties.correlation_id()),
            ("content_type", self.properties.content_type()),
            ("content_encoding", self.properties.content_encoding()),
            ("reply_to", self.properties.reply_to()),
            ("expiration", &self.expiration),
        ]
    }

    pub(super) fn preview(&self) -> MessagePreview {
        let texts = self.text_properties().into_iter();
        let texts = texts.map(|(name, value)| (name, value.as_ref().map(ToString::to_string)));
        let priority = self.properties.priority().map(|number| number.to_string());

        let headers = self.headers().map(|(name, value)| {
            let bytes = match value {
                AMQPValue::LongString(text) => Some(text.as_bytes().to_vec()),
                AMQPValue::ByteArray(bytes) => Some(bytes.as_slice().to_vec()),
                _ => None,
            };
            (name.to_string(), bytes)
        });
        MessagePreview::new(texts.chain([("priority", priority)]), headers)
    }

    /// Returns the size of the frame with the properties and headers, which cannot be split.
    fn frame_bytes(&self) -> usize {
        let texts = self
            .text_properties()
            .into_iter()
            .flat_map(|(_, text)| text);
        let texts: usize = texts.map(|text| 1 + text.len()).sum();
        let headers = 4 + self.headers().map(header_bytes).sum::<usize>();
        let delivery_mode = 1;
        let priority = self.properties.priority().map_or(0, |_| 1);
        let timestamp = self.properties.timestamp().map_or(0, |_| 8);
        EMPTY_FRAME_BYTES + texts + headers + delivery_mode + priority + timestamp
    }

    /// Checks the size of the header frame, because RabbitMQ closes the whole connection if it is too
    /// large. A dead letter loses its largest headers instead.
    pub(super) fn within_frame(mut self: Arc<Self>, limit: usize) -> Result<Arc<Self>, String> {
        let mut omitted = 0;
        while self.frame_bytes() > limit {
            let Some((name, value)) = self.headers().max_by_key(|header| header_bytes(*header))
            else {
                return Err(format!("the properties exceed a frame of {limit} bytes"));
            };
            if !self.is_dead_letter {
                return Err(format!(
                    "the headers need a frame of {} bytes, but the limit is {limit}; the largest is {:?}",
                    self.frame_bytes(),
                    headers::display_name(name.as_str())
                ));
            }

            omitted += header_bytes((name, value));
            let name = name.clone();
            Arc::make_mut(&mut self).edit_headers(|headers| {
                headers.extend([error_header("header.size", omitted.to_string())]);
                headers.remove(&name);
            });
        }
        Ok(self)
    }

    /// Returns the dead letter that replaces this message if `exchange` cannot route it.
    pub(super) fn to_dead_letter(&self, exchange: &str) -> Self {
        let mut letter = self.clone();
        letter.is_dead_letter = true;
        letter.expiration = None;
        letter.edit_headers(|headers| {
            let reason = "no queue is bound to its exchange with its routing key";
            headers.extend([
                error_header("topic", exchange),
                error_header("reason", reason),
            ]);
        });
        letter
    }

    fn edit_headers(&mut self, edit: impl FnOnce(&mut BTreeMap<ShortString, AMQPValue>)) {
        let headers = self.properties.headers().as_ref();
        let mut headers = headers
            .map(|table| table.inner().clone())
            .unwrap_or_default();
        edit(&mut headers);
        self.properties = std::mem::take(&mut self.properties).with_headers(headers.into());
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::model::Properties;
    use crate::sink::rabbitmq::DebeziumFormat;

    const REASON: (&str, &str) = ("__outboxd.error.reason", "r");

    fn encode_as(
        format: &Format,
        value: Option<&str>,
        headers: &[(&str, &str)],
        mapped: &[(MessageProperty, &str)],
    ) -> Result<Arc<Content>, String> {
        let mut properties = Properties::default();
        for (property, value) in mapped {
            properties.set(*property, Some(value.as_bytes()));
        }
        let headers = Vec::from_iter(headers.iter().map(|(name, value)| Header {
            name,
            value: Some(value.as_bytes()),
        }));
        let record = Record {
            topic: "orders",
            timestamp: Some(1_800_000_000_999),
            key: Some(b"k"),
            value: value.map(str::as_bytes),
            headers: &headers,
            partition: None,
            properties: &properties,
        };
        RabbitMessage::from_record(&record, format).map(|it| it.content)
    }

    fn encode(headers: &[(&str, &str)]) -> Result<Arc<Content>, String> {
        encode_as(&Format::Plain, Some("{}"), headers, &[])
    }

    pub(in crate::sink::rabbitmq) fn content(routing_key: &str, body: &str) -> Arc<Content> {
        encode_as(
            &Format::Plain,
            Some(body),
            &[],
            &[(MessageProperty::RoutingKey, routing_key)],
        )
        .unwrap()
    }

    fn header_texts(content: &Content) -> Vec<String> {
        let text = |(name, value): (&ShortString, &AMQPValue)| {
            format!("{name}={}", value.as_long_string().unwrap())
        };
        content.headers().map(text).collect()
    }

    const HEADERS: [(&str, &str); 4] = [
        ("id", "\"7\""),
        ("eventType", "\"Placed\""),
        ("correlation-id", "c"),
        ("tenant", "\"north\""),
    ];

    const MAPPED: [(MessageProperty, &str); 4] = [
        (MessageProperty::Expiration, "60000"),
        (MessageProperty::Priority, "9"),
        (MessageProperty::ReplyTo, "replies"),
        (MessageProperty::ContentEncoding, "utf-8"),
    ];

    #[test]
    fn only_a_mapped_expiry_applies_and_never_to_a_dead_letter() {
        let expiration = |content: &Content| content.to_properties().expiration().clone();
        let content = encode_as(&Format::Plain, None, &[], &MAPPED).unwrap();
        assert_eq!(expiration(&content), Some("60000".into()));
        assert_eq!(expiration(&content.to_dead_letter("orders")), None);
        assert_eq!(expiration(&encode(&[("expiration", "1")]).unwrap()), None);
    }

    #[test]
    fn invalid_property_is_rejected() {
        use MessageProperty::*;
        let (longest, long) = ("x".repeat(255), "x".repeat(256));
        for (property, valid, invalid) in [
            (RoutingKey, &*longest, &*long),
            (ReplyTo, "ab", "a\0b"),
            (Expiration, "0", "-1"),
            (Expiration, "315360000000", "315360000001"),
            (Priority, "255", "256"),
            (Priority, "0", "high"),
        ] {
            let is_sent =
                |value| encode_as(&Format::Plain, None, &[], &[(property, value)]).is_ok();
            assert!(is_sent(valid) && !is_sent(invalid), "{invalid}");
        }
    }

    #[test]
    fn plain_message_has_properties_and_unquoted_headers() {
        let content = encode(&HEADERS).unwrap();
        let mut headers = FieldTable::default();
        for (name, value) in &HEADERS {
            let value = AMQPValue::LongString(value.trim_matches('"').into());
            headers.insert((*name).into(), value);
        }
        let expected = BasicProperties::default()
            .with_message_id("7".into())
            .with_type("Placed".into())
            .with_correlation_id("c".into())
            .with_content_type("application/json".into())
            .with_timestamp(1_800_000_000)
            .with_delivery_mode(2)
            .with_headers(headers);
        assert_eq!(content.properties, expected);
    }

    #[test]
    fn debezium_message_has_only_verbatim_headers() {
        let format = Format::Debezium(DebeziumFormat {
            null_value: "default".to_owned(),
            delivery_mode: 1,
            declared_queue: None,
        });
        let content = encode_as(&format, None, &HEADERS, &[]).unwrap();
        assert_eq!(
            header_texts(&content).join(" "),
            r#"correlation-id=c eventType="Placed" id="7" tenant="north""#
        );
        let headers = content.properties.headers().clone().unwrap();
        let expected = BasicProperties::default().with_headers(headers);
        assert_eq!(content.properties, expected.with_delivery_mode(1));
        assert_eq!(content.body, "default");
    }

    #[test]
    fn what_amqp_cannot_carry_is_rejected_except_for_dead_letters() {
        let (longest, long) = ("x".repeat(255), "x".repeat(256));
        for name in ["id", "type", "correlationId", "contentType"] {
            assert!(encode(&[(name, &longest)]).is_ok(), "{name}");
            for value in [long.as_str(), "a\0b"] {
                assert!(encode(&[(name, value)]).is_err(), "{name}");
                let letter = encode(&[(name, value), REASON]).unwrap();
                assert!(header_texts(&letter).iter().any(|it| it.ends_with(value)));
            }
        }
        for name in ["CC", "BCC", &long] {
            assert!(encode(&[(name, "v")]).is_err(), "{name}");
            let letter = encode(&[(name, "v"), REASON]).unwrap();
            assert_eq!(header_texts(&letter), ["__outboxd.error.reason=r"]);
        }
    }

    #[test]
    fn routing_key_keeps_its_quotes() {
        assert_eq!(content("\"eu\"", "").routing_key.as_str(), "\"eu\"");
    }

    #[test]
    fn routing_key_is_not_shown_if_it_is_the_key() {
        assert_eq!(content("a", "").describe_routing_key(), "routing key \"a\"");
        assert!(!content("k", "").describe_routing_key().contains("\"k\""));
    }

    #[test]
    fn frame_size_matches_the_encoding() {
        let mut content =
            Content::clone(&encode_as(&Format::Plain, None, &HEADERS, &MAPPED).unwrap());
        content.edit_headers(|headers| {
            headers.insert("null".into(), AMQPValue::Void);
            headers.insert("binary".into(), AMQPValue::ByteArray(vec![255].into()));
        });
        let properties = content.to_properties();
        let generate = lapin::protocol::basic::gen_properties(&properties);
        let encoded: Vec<u8> = generate(Vec::new().into()).unwrap().into_inner().0;
        // The frame adds 8 bytes, and the class, weight and body size 12.
        assert_eq!(content.frame_bytes(), encoded.len() + 20);
    }

    #[test]
    fn headers_must_fit_into_one_frame_except_for_dead_letters() {
        let room = MAX_FRAME_BYTES - encode(&[("trace", "")]).unwrap().frame_bytes();
        assert!(encode(&[("trace", &"x".repeat(room))]).is_ok());
        let oversized = "x".repeat(room + 1);
        let reason = encode(&[("trace", &oversized)]).err().unwrap();
        assert!(reason.contains("131073 bytes") && reason.contains("trace"));
        let letter = encode(&[("trace", &oversized), ("tenant", "t"), REASON]).unwrap();
        let size = format!("__outboxd.error.header.size={}", room + 12);
        assert_eq!(
            header_texts(&letter),
            [size.as_str(), "__outboxd.error.reason=r", "tenant=t"]
        );
    }
}
