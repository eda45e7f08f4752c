//! A record after conversion.

use std::sync::Arc;

use smallvec::SmallVec;

use super::headers::HeaderList;
use crate::convert::Piece;
use crate::model::{Properties, Record, TopicName};
use crate::router::EventTrace;

/// A record whose parts are borrowed from the row and from the translator.
pub(crate) struct TranslatedRecord<'a> {
    pub(crate) topic: Arc<TopicName>,
    pub(crate) partition: Option<i32>,
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: HeaderList<'a>,
    pub(crate) properties: &'a Properties,
    /// The event's trace, if the connector is configured for tracing.
    pub(crate) trace: Option<&'a EventTrace>,
}

impl TranslatedRecord<'_> {
    /// Returns the record in the form that a sink accepts.
    pub(crate) fn record(&self) -> Record<'_> {
        Record {
            topic: self.topic.as_str(),
            partition: self.partition,
            timestamp: self.timestamp,
            key: self.key,
            value: self.value,
            headers: &self.headers,
            properties: self.properties,
        }
    }
}

/// A list of header names and encoded values.
pub(crate) type Headers<'a> = SmallVec<[(&'a str, Piece<'a>); 8]>;

/// The encoded parts of a record. Converted values are stored in the arena.
pub(crate) struct EncodedRecord<'a> {
    pub(crate) topic: Arc<TopicName>,
    pub(crate) partition: Option<i32>,
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Piece<'a>,
    pub(crate) value: Piece<'a>,
    pub(crate) headers: Headers<'a>,
    /// The place among these headers at which the context headers have yet to be inserted.
    pub(super) context_index: Option<usize>,
    /// The topic before the topic map, unless the record has taken the shortcut.
    pub(super) unmapped_topic: Option<&'a str>,
}
