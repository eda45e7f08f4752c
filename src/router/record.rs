//! A record as Kafka Connect's transforms see it, before the converters turn it into bytes.

use std::sync::Arc;

use crate::convert::{Data, Schema};

/// The end of the schema name by which Debezium's transforms recognise a change envelope.
pub(crate) const ENVELOPE_SUFFIX: &str = ".Envelope";

/// A record with typed parts (`org.apache.kafka.connect.source.SourceRecord`).
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ConnectRecord {
    /// The topic. Only its final form must be a valid name.
    pub(crate) topic: Arc<str>,
    pub(crate) partition: Option<i32>,
    /// The time in milliseconds since the Unix epoch.
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Part,
    pub(crate) value: Part,
    pub(crate) headers: Vec<RecordHeader>,
}

/// A key, a value or a header's value (`SchemaAndValue`).
///
/// Records share their schemas, so whatever is derived from one can be cached by its address. Bytes
/// without a schema have already been converted, and are sent as they are.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Part {
    pub(crate) schema: Option<Arc<Schema>>,
    pub(crate) data: Data,
}

/// A header. Cloning it allocates nothing.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct RecordHeader {
    pub(crate) name: Arc<str>,
    pub(crate) value: Arc<Part>,
}

impl ConnectRecord {
    /// Creates a record without headers, a partition or a timestamp.
    pub(crate) const fn new(topic: Arc<str>, key: Part, value: Part) -> Self {
        Self {
            topic,
            partition: None,
            timestamp: None,
            key,
            value,
            headers: Vec::new(),
        }
    }
}

impl Part {
    /// A Kafka null with every converter, unlike a null that has a schema.
    pub(crate) const NULL: Self = Self {
        schema: None,
        data: Data::Null,
    };

    pub(crate) fn new(schema: impl Into<Arc<Schema>>, data: Data) -> Self {
        Self {
            schema: Some(schema.into()),
            data,
        }
    }

    /// Creates a part that bypasses its converter.
    pub(crate) fn converted(bytes: Option<&[u8]>) -> Self {
        Self {
            schema: None,
            data: bytes.map_or(Data::Null, |bytes| Data::Bytes(bytes.to_vec())),
        }
    }

    /// Returns the bytes of a part that [`Self::converted`] has created.
    #[inline]
    pub(crate) fn converted_bytes(&self) -> Option<&[u8]> {
        match &self.data {
            Data::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Returns whether the schema is that of a change envelope (`SmtManager.isValidEnvelope`).
    pub(crate) fn is_envelope(&self) -> bool {
        let name = self.schema.as_ref().and_then(|it| it.name.as_deref());
        name.is_some_and(|name| name.ends_with(ENVELOPE_SUFFIX))
    }
}

impl RecordHeader {
    pub(crate) fn new(name: impl Into<Arc<str>>, value: Part) -> Self {
        Self {
            name: name.into(),
            value: Arc::new(value),
        }
    }
}
